"""The peer transport over Maelstrom's network; implements `actors.ports.Transport`.

Each Maelstrom message carries one frame in base64, with the same bytes as over ZeroMQ.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable
from typing import Any

from pykka import ActorDeadError, ActorRef

from raft.messages import Message
from transport_zmq.refusal import NOT_OURS, SENDER, Refusal
from transport_zmq.statistics import NODE_DOWN, Statistics
from transport_zmq.wire.codec import MessageUnpacker
from transport_zmq.wire.frame import PEER, split
from transport_zmq.wire.framing import Framer
from transport_zmq.wire.limits import Limits

FRAME = "raft"  # the body type that carries a frame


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
