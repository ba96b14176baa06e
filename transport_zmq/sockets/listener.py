"""A node's listening port: a single socket to which all senders connect."""

from __future__ import annotations

import math
import time
from collections.abc import Callable

import zmq

from quorate.actors.log import logger
from quorate.actors.runtime.alarm import Alarm
from quorate.system import tcp
from quorate.transport_zmq.errors import CannotListen
from quorate.transport_zmq.refusal import HANDSHAKE
from quorate.transport_zmq.security.allow_list import READER

from .address import Address
from .binding import IN_USE, hosts_of
from .inbound import Inbound
from .inheritance import Port, withhold
from .monitor import ACCEPTED, CONNECTED, DISCONNECTED, HANDSHAKE_FAILED, Monitor
from .network import Network
from .watchdog import unanswered_ms
from .watcher import FEW, NOBLOCK, UNBOUNDED, Watcher

TURN_FRAMES = 64  # limits on frames, bytes and time before reading yields to the event loop
TURN_BYTES = 4 * 1024 * 1024
TURN_S = 0.01
HANDSHAKE_MS = 5000  # a connection that has not completed its handshake by then is closed
SILENCE_MS = 10_000  # a connection that sends or acknowledges nothing for this long is dead
CREDENTIAL_S = 30.0  # a connection that has not presented a credential by then is closed
REOPEN_S = 0.005  # interval between attempts to reopen the port
STUCK_S = 5.0  # after this long, failed attempts are logged, and made at this interval
BACKLOG = 4096  # the listen backlog; the kernel may lower it


class Listener:
    """Receives frames from all authorized connections.

    Args:
        address: the address to bind; port 0 picks a free port.
        role: the role that a connection's key must have, with CURVE.
        frame_bytes: maximum size of a valid frame. Frames of up to twice that size are still passed on, so that they
            can be counted; a larger frame closes the connection before anything is buffered. The same limit applies to
            multipart messages, which are never valid.
        connections: maximum number of connections.
        on_frame: called with each frame, in one greenlet; must not block or raise.
        kind: the ZeroMQ socket type.

    Raises:
        CannotListen: the port is in use, or the address is not local.

    Attributes:
        address: the bound address, with the actual port.
    """

    def __init__(
        self,
        network: Network,
        address: Address,
        role: str,
        frame_bytes: int,
        connections: int,
        on_frame: Callable[[zmq.Frame], None],
        *,
        kind: int = zmq.PULL,
    ) -> None:
        self._network = network
        self._role = role
        self._on_frame = on_frame
        self._kind = kind
        self._frame_bytes = frame_bytes
        self._max_connections = connections
        self._reopen_alarm = Alarm(REOPEN_S, self._reopen)
        self._closed_s = 0.0  # when the port was closed in order to reopen it
        self._hosts = hosts_of(address, network.resolve)
        self._open(address)

    @property
    def connections(self) -> int:
        return len(self._inbound)

    def close(self) -> None:
        """Close all connections and the port."""
        self._reopen_alarm.cancel()
        if not self._socket.closed:
            self._watcher.stop()
            self._inbound.close()
            self._monitor.close()
            self._socket.close()
            withhold(self)

    def keys_changed(self) -> None:
        """Close connections whose keys are no longer allowed. Call after reloading the key files.

        ZeroMQ cannot change the key of an open port, so the port is reopened if this node's own key has changed.
        It is also reopened on a system that cannot close single connections.
        """
        security = self._network.security
        if security is None or self._socket.closed:
            return
        has_same_key = security.keys.public == self._key
        if has_same_key:
            self._inbound.keys_changed(lambda key: security.allows(key, self._role))
        if not (has_same_key and tcp.CAN_END):
            self._restart()

    def cut(self, descriptor: int, reason: str, detail: str) -> None:
        """Close the connection on a descriptor, if any, and count it under one of `refusal.REASONS`."""
        if self._inbound.cut(descriptor, reason, detail) and not tcp.CAN_END:
            self._restart()

    def _restart(self) -> None:
        """Close the port with all its connections, and open it again. Senders reconnect."""
        self.close()
        self._closed_s = time.monotonic()
        self._reopen_alarm.set()

    def _open(self, address: Address) -> None:
        network, security = self._network, self._network.security
        self._in_parts = False  # whether the next frame is another part of a refused message
        socket = self._socket = network.context.socket(self._kind)
        for option, value in (
            (zmq.LINGER, 0),
            (zmq.RCVHWM, UNBOUNDED),
            (zmq.MAXMSGSIZE, 2 * self._frame_bytes),
            (zmq.HANDSHAKE_IVL, HANDSHAKE_MS),
            (zmq.HEARTBEAT_IVL, SILENCE_MS // 2),
            (zmq.HEARTBEAT_TIMEOUT, unanswered_ms(SILENCE_MS)),
            (zmq.TCP_MAXRT, tcp.retransmission_limit(SILENCE_MS)),
            (zmq.BACKLOG, BACKLOG),
        ):
            socket.set(option, int(value))
        self._prepare()
        self._key = None if security is None else security.keys.public
        if security is not None:
            security.serve(socket, self._role)
        takes_tokens = self._role == READER and security is not None and security.verifier is not None
        self._monitor = Monitor(socket, ACCEPTED | CONNECTED | DISCONNECTED | HANDSHAKE_FAILED, self._on_event)
        self._inbound = Inbound(
            network.statistics,
            self._max_connections,
            self._frame_bytes,
            lambda: self._watcher.is_ready,
            security is not None,
            SILENCE_MS,
            CREDENTIAL_S if takes_tokens else math.inf,
        )
        try:
            self.address = self._bind(address)
        except CannotListen:
            self._monitor.close()
            socket.close()
            raise
        self._watcher = Watcher(socket, zmq.POLLIN, self._take)
        self._watcher.start()

    def _reopen(self) -> None:
        """Open the port again, retrying until ZeroMQ's I/O thread has released it."""
        try:
            self._open(self.address)
        except (CannotListen, zmq.ZMQError) as error:
            is_stuck = time.monotonic() - self._closed_s > STUCK_S
            if is_stuck:
                logger.error("cannot reopen a port, still trying: {}", error)
            self._reopen_alarm.set(STUCK_S if is_stuck else REOPEN_S)

    def _prepare(self) -> None:
        """Hook for subclasses to set more socket options."""

    def _bind(self, address: Address) -> Address:
        """Bind every local IP address of the host, and return the address with the actual port."""
        port, problems, bound = address.port, [], []
        hosts = self._hosts
        for host in hosts:
            self._socket.set(zmq.IPV6, int(":" in host))
            try:
                self._socket.bind(Address(host, port).endpoint)
            except zmq.ZMQError as error:
                problems.append(error)
            else:
                name, _, number = self._socket.get_string(zmq.LAST_ENDPOINT).removeprefix("tcp://").rpartition(":")
                port = int(number)
                bound.append(Port(name.strip("[]"), port))
        taken = [error for error in problems if error.errno == zmq.EADDRINUSE and address.port]
        if taken:
            raise CannotListen(str(address), IN_USE) from taken[0]
        if len(problems) == len(hosts):
            raise CannotListen(str(address), zmq.strerror(problems[0].errno or 0)) from problems[0]
        withhold(self, *bound)
        return address._replace(port=port)

    def _take(self) -> bool:
        """Read the waiting frames, up to a limit; return whether there may be more."""
        room = TURN_BYTES
        until_s = time.monotonic() + TURN_S
        for taken in range(TURN_FRAMES):
            try:
                room -= self._take_one()
            except zmq.Again:
                return False
            if room <= 0 or time.monotonic() > until_s or not self._watcher.active:
                break
            if taken < FEW and not self._watcher.is_still_ready:
                return False
        return True

    def _take_one(self) -> int:
        """Read a frame and return its size; raise `zmq.Again` if there is none."""
        frame = self._socket.recv(NOBLOCK, copy=False)
        begins, self._in_parts = not self._in_parts, frame.more
        self._inbound.count(frame)
        if begins and frame.more:
            self._inbound.refuse_parts(frame)  # disconnects the sender of a multipart message
        elif begins:
            self._on_frame(frame)
        return len(frame)

    def _on_event(self, event: int, value: int) -> None:
        statistics = self._network.statistics
        if event == ACCEPTED:
            statistics.connections += 1
            self._inbound.accept(value)
        elif event == DISCONNECTED:
            self._inbound.forget(value)
        elif event == CONNECTED:
            statistics.handshakes += 1
        else:
            statistics.refuse(HANDSHAKE, "", "a new connection")
