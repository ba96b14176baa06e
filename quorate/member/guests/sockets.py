"""The pipes between guests and members on other hosts, over ZeroMQ.

A guest first sends `KNOCK` to the member's peer port, so that the member opens its `GuestPort`. A connection to that
port begins with `KNOCK` too, and continues as a stream of msgpack, cut into frames. An empty frame ends it.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial

import msgpack

from quorate.actors.runtime.alarm import Alarm
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.storage.real_disk import DirectoryInUse
from quorate.member.sharing.owner import Owner
from quorate.member.sharing.protocol import MAX_BACKLOG_BYTES, Message, Pipe, Receiver
from quorate.member.sharing.rendezvous import DirectoryRendezvous
from quorate.runtime.keys import MemberKeys
from quorate.runtime.settings import Settings
from quorate.system.paths import is_dir
from quorate.transport_zmq.errors import InvalidSecret, KeyFileError
from quorate.transport_zmq.security import account
from quorate.transport_zmq.security.allow_list import PEER
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.sockets.client_connection import ClientConnection
from quorate.transport_zmq.sockets.client_listener import FULL, GONE, SENT
from quorate.transport_zmq.sockets.connection import Connection, Route
from quorate.transport_zmq.sockets.knock import guest_address
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.sockets.security import Security
from quorate.transport_zmq.wire.frame import KNOCK

from .visit import MemberEnd, NotReached

FRAME_BYTES = 1 << 18
RETRY_S = 0.005  # while ZeroMQ's queue is full
OPENING_S = 0.01  # about what a member needs to open the port; ZeroMQ retries only after 100 ms
LINGER_MS = 100  # for a guest's last frames, which close its session
SWEEP_S = 10.0


class FramePipe:
    """A `Pipe` over one ZeroMQ connection.

    Args:
        send: sends a frame, and returns `SENT`, `FULL` or `GONE`.
        release: called when the pipe is closed.
    """

    peer_pid = 0

    def __init__(self, send: Callable[[bytes], str], release: Callable[[], object]) -> None:
        self._send = send
        self._release = release
        self._is_closed = False
        self._backlog = bytearray()
        self._pack = msgpack.Packer(unicode_errors="backslashreplace").pack
        self._unpacker = msgpack.Unpacker(max_buffer_size=MAX_BACKLOG_BYTES, strict_map_key=False)
        self._receiver = Receiver()
        self._retry = Alarm(RETRY_S, self._resume)

    @property
    def backlog_bytes(self) -> int:
        return len(self._backlog)

    def open(self, receiver: Receiver) -> None:
        self._receiver = receiver

    def send(self, *messages: Message) -> None:
        if not self._is_closed:
            self._backlog += self._pack(messages)
            self._write()

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._receiver = Receiver()
            self._retry.cancel()
            self._send(b"")
            self._release()

    def receive(self, frame: bytes) -> None:
        try:
            self._unpacker.feed(frame)
            batches = list(self._unpacker)
        except ValueError, msgpack.BufferFull:
            self.end()
            return
        for messages in batches:
            self._receiver.receive_all(messages)
        if not frame:
            self.end()

    def end(self) -> None:
        """Close the pipe, and report that to its receiver."""
        receiver = self._receiver
        self.close()
        receiver.closed()

    def _write(self) -> str:
        while self._backlog:
            outcome = self._send(bytes(self._backlog[:FRAME_BYTES]))
            if outcome != SENT:
                self._retry.set()  # also for `GONE`: `send` must not call the receiver, so `_resume` reports it
                return outcome
            del self._backlog[:FRAME_BYTES]
        return SENT

    def _resume(self) -> None:
        outcome = self._write()
        if outcome == GONE:
            self.end()
        elif outcome == SENT:
            self._receiver.drained()


class Guests:
    """The guests at a member's guest port, until the member stops in this process."""

    def __init__(self, owner: Owner) -> None:
        self._owner = owner
        self._port = owner.runtime.forwarding.guest_port
        self._pipes: dict[bytes, FramePipe] = {}  # by routing id
        self._sweep_alarm = Alarm(SWEEP_S, self._sweep)
        owner.runtime.resources.callback(self._close)

    def receive(self, connection: bytes, frame: bytes) -> None:
        if connection in self._pipes:
            self._pipes[connection].receive(frame)
        elif frame == KNOCK:  # anything else is the rest of a stream that has broken
            pipe = FramePipe(partial(self._port.send, connection), partial(self._pipes.pop, connection))
            self._pipes[connection] = pipe
            MemberEnd(self._owner, pipe)
            self._sweep_alarm.set()

    def _sweep(self) -> None:
        """Drop guests that disconnected before they sent `enter`. Only sending reveals that, so send each a frame."""
        for pipe in self._pipes.values():
            pipe.send()
            self._sweep_alarm.set()

    def _close(self) -> None:
        self._sweep_alarm.cancel()
        for pipe in list(self._pipes.values()):
            pipe.end()


class SystemDialer:
    """The `Dialer` of a real process."""

    def __init__(self, settings: Settings) -> None:
        self._settings = replace(settings, board_keys=None)

    def connect_locally(self) -> Pipe | None:
        directory = self._settings.data_dir
        try:
            if not is_dir(directory):
                return None  # the rendezvous would create it
            with closing(DirectoryRendezvous(directory)) as rendezvous:
                return rendezvous.connect()
        except (DirectoryInUse, OSError) as error:
            raise NotReached(str(error)) from None

    async def dial(self, address: Address, timeout_s: float) -> Pipe:
        default = account.secrets if address.is_loopback else None
        try:
            security = MemberKeys(self._settings, default).security  # each time, since the secret may have been rotated
        except (KeyFileError, InvalidSecret) as error:
            raise NotReached(str(error)) from None
        with ExitStack() as resources:
            network = resources.enter_context(closing(Network(security)))
            for key in _server_keys(security):
                with closing(_Knock(network, Route(address, address.endpoint, key))) as knock:
                    was_let_in = await knock.send(timeout_s)
                    if was_let_in:
                        await GEVENT.sleep(OPENING_S)
                        return await _connect(network, guest_address(address), key, timeout_s, resources)
        if security is None:
            raise NotReached("it has hung up, probably because it needs a secret; set QUORATE_SECRET")
        if not self._settings.has_credentials:
            raise NotReached(
                "it has hung up, probably because it does not have this account's secret; run this guest as the "
                "members' account, or set QUORATE_SECRET or QUORATE_INSECURE_BIND as they do"
            )
        raise NotReached("it has hung up, probably because it has another secret; give this guest the members' secret")


class _Knock:
    """A connection to a peer port."""

    def __init__(self, network: Network, route: Route) -> None:
        self._changed = GEVENT.event()
        self._has_hung_up = False
        self._connection = Connection(network, route, FRAME_BYTES, self._changed.set, on_refused=self._changed.set)
        self._connection.on_failed_handshake = self._note_hang_up

    async def send(self, timeout_s: float) -> bool:
        """Knock; return False if the member has other keys, and raise `NotReached` if there is none."""
        has_changed = await GEVENT.wait(self._changed, timeout_s)
        if self._has_hung_up:
            return False
        if not self._connection.connected:
            raise NotReached("connection refused" if has_changed else "no answer")
        self._connection.send(KNOCK)
        return True

    def close(self) -> None:
        self._connection.close()

    def _note_hang_up(self) -> None:
        self._has_hung_up = True
        self._changed.set()


async def _connect(network: Network, address: Address, key: str | None, timeout_s: float, resources: ExitStack) -> Pipe:
    """Connect to a guest port. The pipe takes the resources over."""

    def send(frame: bytes) -> str:
        if not connection.connected:
            return GONE
        if connection.has_backlog:
            return FULL
        connection.send(frame)
        return SENT

    def on_change() -> None:
        if changed.is_set():
            pipe.end()  # ZeroMQ would reconnect, but frames may have been lost
        changed.set()

    changed = GEVENT.event()
    taken_over = ExitStack()
    pipe = FramePipe(send, taken_over.close)
    route = Route(address, address.endpoint, key)
    connection = ClientConnection(network, route, on_change, pipe.receive, lambda: None, lambda _: None)
    resources.callback(connection.close, LINGER_MS)
    await GEVENT.wait(changed, timeout_s)
    if not connection.connected:
        raise NotReached(
            f"its guest port {address.port} cannot be reached; check that no firewall blocks it and no other program "
            "uses it"
        )
    connection.send(KNOCK)
    taken_over.push(resources.pop_all())
    return pipe


def _server_keys(security: Security | None) -> list[str | None]:
    if security is None:
        return [None]
    listed = [key for key, grant in security.allow_list.grants.items() if grant.may_act_as(PEER)]
    return [*security.shared_keys, *listed]
