"""The components of a Maelstrom member: one node, its storage, and the request handler."""

from __future__ import annotations

import base64
import binascii
import secrets
from collections.abc import Callable, Sequence
from typing import Any

from pykka import ActorDeadError, ActorRef

from actors.runtime.timers import MonotonicClock
from actors.storage.directory import DirectoryStorage
from actors.storage.memory import MemoryStorage
from actors.storage.ownership import check_may_begin, identity_of
from actors.supervision.node import NodeActor
from quorate.daemon.logs import EventLog
from quorate.daemon.settings import Settings
from raft.machines.kv import KeyValue
from raft.machines.session_table import SessionLimits
from raft.membership import Configuration
from raft.messages import Message
from transport_zmq.refusal import NOT_OURS, SENDER, Refusal
from transport_zmq.statistics import NODE_DOWN, Statistics
from transport_zmq.wire.codec import MessageUnpacker
from transport_zmq.wire.frame import PEER, split
from transport_zmq.wire.framing import Framer
from transport_zmq.wire.limits import Limits

from .envelope import Envelope
from .request_handler import RequestHandler

SEED_BITS = 30
STOP_S = 1.0

FRAME = "raft"  # the body type that carries a frame


class MaelstromMember:
    """A cluster member that runs under the Maelstrom test harness.

    Args:
        members: the ids of all members, including this one.
        durable: whether to store everything in the data directory.
        send: called with (receiver, body) to send a message through Maelstrom.
        on_down: called with the error when the node has failed.

    Raises:
        InvalidConfig: there are more members than a cluster may have.
        DirectoryInUse, StorageError, OSError: the directory cannot be used.
    """

    def __init__(
        self,
        settings: Settings,
        members: Sequence[str],
        durable: bool,
        send: Callable[[str, dict[str, Any]], None],
        on_down: Callable[[BaseException | None], None],
    ) -> None:
        self._transport = MaelstromTransport(settings.name, Limits.of(settings.config), send)
        initial_members = Configuration(tuple(sorted(members)))
        self._storage: DirectoryStorage | None = None
        if durable:
            if identity_of(settings.data_dir) is None:
                check_may_begin(settings.data_dir, besides=settings.files)
            self._storage = DirectoryStorage(settings.data_dir, settings.name, first=initial_members, may_wait=True)
        machine = KeyValue()
        try:
            self._actor = NodeActor.spawn(
                settings.name,
                initial_members,
                settings.config,
                secrets.randbits(SEED_BITS),
                clock=MonotonicClock(),
                storage=self._storage or MemoryStorage(),
                transport=self._transport,
                machine=machine,
                limits=SessionLimits(),
                observer=EventLog(settings.log_level),
                on_down=on_down,
            )
        except BaseException:
            self._release()
            raise
        self._handler = RequestHandler(self._actor, machine, send)

    @property
    def position(self) -> dict[str, Any]:
        """The node's term, role and commit index, for log messages."""
        return self._actor.position

    def receive(self, envelope: Envelope) -> None:
        if envelope.type == FRAME:
            self._transport.receive(envelope.source, envelope.body)
        else:
            self._handler.take(envelope)

    def close(self) -> None:
        """Stop the node cleanly, and sync all data to disk."""
        self._handler.close()
        self._actor.actor_ref.stop()
        self._actor.join(STOP_S)
        self._release()

    def _release(self) -> None:
        if self._storage is not None:
            try:
                self._storage.settle()
            finally:
                self._storage.release()


# The peer transport over Maelstrom's network; implements `actors.ports.Transport`.
#
# Each Maelstrom message carries one frame in base64, with the same bytes as over ZeroMQ.


class MaelstromTransport:
    """A peer transport that sends one member's Raft messages through Maelstrom.

    Args:
        send: called with (receiver, body) to send a message through Maelstrom.
    """

    def __init__(self, member: str, limits: Limits, send: Callable[[str, dict[str, Any]], None]) -> None:
        self.statistics = Statistics()
        self._member = member
        self._send = send
        self._framer = Framer(member, "")
        self._unpacker = MessageUnpacker(limits)
        self._mailbox: ActorRef[Any] | None = None
        self._cluster = 0  # the cluster id on this node's messages, once known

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
            header.check(PEER, self._member, self._cluster)
            if header.sender != sender:
                raise Refusal(SENDER, f"{sender} claims to be {header.sender}")
            messages = self._unpacker.unpack(content, header)
        except Refusal as refusal:
            self.statistics.refuse(refusal.reason, refusal.detail, sender)
            return
        self.statistics.frames_received += 1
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
    except (KeyError, TypeError, ValueError, binascii.Error):
        raise Refusal(NOT_OURS, "a frame in base64 is required") from None
