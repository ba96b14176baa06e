"""A Maelstrom member: the usual assembly, with Maelstrom as its network, and a handler for Maelstrom's requests."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast

from pykka import ActorDeadError, ActorRef

from quorate.actors.address_book import AddressBook
from quorate.actors.runtime.loop import run
from quorate.actors.storage.memory import MemoryStorage
from quorate.raft.membership import Configuration
from quorate.raft.messages import Message
from quorate.raft.storage.identity import Identity
from quorate.runtime.assembly import assemble
from quorate.runtime.memory import MemoryFiles
from quorate.runtime.ports import Peers
from quorate.runtime.settings import Settings
from quorate.runtime.system import system_ports
from quorate.transport_zmq.refusal import NOT_OURS, SENDER, Refusal
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.statistics import NODE_DOWN
from quorate.transport_zmq.wire.codec import MessageUnpacker
from quorate.transport_zmq.wire.frame import PEER, split
from quorate.transport_zmq.wire.framing import Framer
from quorate.transport_zmq.wire.limits import Limits

from .envelope import Envelope
from .request_handler import RequestHandler

if TYPE_CHECKING:
    from quorate.actors.logging.process_log import ProcessLog

FRAME = "raft"  # the body type that carries a frame

Send = Callable[[str, dict[str, Any]], None]


class MaelstromMember:
    """A cluster member that runs under the Maelstrom test harness.

    Args:
        members: the ids of all members, including this one.
        durable: whether to store everything in the data directory.
        send: called with (receiver, body) to send a message through Maelstrom.
        on_down: called with the error when the node has failed.
        log: the process log; None if the caller manages logging.

    Raises:
        InvalidConfig: there are more members than a cluster may have.
        DirectoryInUse, StorageError, OSError: the directory cannot be used.
    """

    def __init__(
        self,
        settings: Settings,
        members: Sequence[str],
        durable: bool,
        send: Send,
        on_down: Callable[[BaseException | None], None],
        log: ProcessLog | None = None,
    ) -> None:
        def connect(network: Network, book: AddressBook, *_: object) -> MaelstromTransport:
            return MaelstromTransport(network, book, Limits.of(settings.config), send)

        addresses = {id: id for id in members}  # Maelstrom routes by id
        settings = replace(settings, peers=addresses, client_listen=None, http=None)
        ports = replace(system_ports(settings), connect=connect, account_secrets=None)
        if not durable:
            ports = replace(ports, directory=_NoDirectory())
        self._member = assemble(settings, ports, on_down, log)
        self._transport = cast(MaelstromTransport, self._member.forwarding.transport)
        self._handler = RequestHandler(self._member.node, self._member.node.machine, send)

    def receive(self, envelope: Envelope) -> None:
        if envelope.type == FRAME:
            self._transport.receive(envelope.source, envelope.body)
        else:
            self._handler.take(envelope)

    def close(self) -> BaseException | None:
        """Stop the node cleanly, and sync all data to disk; return what has failed, if anything."""
        self._handler.close()
        run(self._member.end(0))  # no time for a transfer: its messages would come through stdin, which has ended
        self._member.close()
        return self._member.failure


class _NoDirectory(MemoryFiles):
    """The `Directory` of a member that forgets everything when it exits."""

    def identity(self) -> Identity | None:
        return None

    def disk(self, first: Configuration | None, is_witness: bool, fsyncs: object) -> _NoDisk:
        return _NoDisk(is_witness)


class _NoDisk(MemoryStorage):
    hangs_s = 0.0

    def preload(self) -> None:
        pass

    def settle(self) -> None:
        pass

    def release(self) -> None:
        pass


class MaelstromTransport(Peers):
    """Sends one member's Raft messages through Maelstrom: each frame in base64, with the same bytes as over ZeroMQ.

    It carries no calls and no reports, because a Maelstrom member neither forwards requests nor joins a cluster.

    Args:
        send: called with (receiver, body) to send a message through Maelstrom.
    """

    def __init__(self, network: Network, book: AddressBook, limits: Limits, send: Send) -> None:
        self.member = book.member
        self.book = book
        self.statistics = network.statistics
        self._send = send
        self._framer = Framer(self.member, "")
        self._unpacker = MessageUnpacker(limits)
        self._mailbox: ActorRef[Any] | None = None
        self._cluster = 0  # the cluster id on this node's messages, once known

    @property
    def connected(self) -> dict[str, bool]:
        return {id: True for id in self.book.entries if id != self.member}

    @property
    def wire_version(self) -> int:
        return self._framer.version

    def open(self, mailbox: ActorRef[Any]) -> None:
        """Deliver received messages to `mailbox` from now on."""
        self._mailbox = mailbox

    def send(self, messages: list[tuple[str, Message]]) -> None:
        """Send a list of (receiver id, message); each receiver gets one frame, unless that would be too large."""
        for_each: dict[str, list[Message]] = {}
        for receiver, message in messages:
            for_each.setdefault(receiver, []).append(message)
            self._cluster = message.cluster or self._cluster
        for receiver, to_send in for_each.items():
            for frame in self._framer.frames(receiver, to_send):
                self._send(receiver, {"type": FRAME, "frame": base64.b64encode(frame).decode()})
                self.statistics.frames_sent += 1
        self._framer.forget()

    def receive(self, sender: str, body: dict[str, Any]) -> None:
        """Handle a message body from another member; reject and count it if it is invalid."""
        mailbox = self._mailbox
        if mailbox is None:
            self.statistics.dropped[NODE_DOWN] += 1
            return
        try:
            header, content = split(_frame_in(body))
            header.check(PEER, self.member, self._cluster)
            if header.sender != sender:
                raise Refusal(SENDER, f"{sender} claims to be {header.sender}")
            messages = self._unpacker.unpack(content, header)
        except Refusal as refusal:
            self.statistics.refuse(refusal.reason, refusal.detail, sender)
            return
        self.statistics.frames_received += 1
        self.book.hear(sender, sender, header.incarnation, header.cluster)
        try:
            for message in messages:
                mailbox.tell(message)
        except ActorDeadError:
            self.statistics.dropped[NODE_DOWN] += 1

    def close(self) -> None:
        """Stop delivering; a no-op if already closed."""
        self._mailbox = None
        self._cluster = 0


def _frame_in(body: dict[str, Any]) -> bytes:
    try:
        return base64.b64decode(body["frame"], validate=True)
    except KeyError, TypeError, ValueError, binascii.Error:
        raise Refusal(NOT_OURS, "a frame in base64 is required") from None
