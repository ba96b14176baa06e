"""Checks the flow control between an owner and an attached process, which bounds the memory of both (contract H9)."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.member.sharing.protocol import Message
from quorate.transport_sim.world.checker_state import InvariantError

_OF_FEED = frozenset(("entries", "begin", "chunk", "last_chunk"))


class Flow:
    """What one end of a pipe may send, given what it has received."""

    def __init__(self) -> None:
        self._is_followed = False
        self._is_throttled = False
        self._applied_index = 0

    def note_received(self, messages: Sequence[Message]) -> None:
        for message in messages:
            if message[0] == "follow":
                self._is_followed = message[1] is not None
            elif message[0] == "throttle":
                self._is_throttled = message[1]

    def check_sent(self, message: Message, *, has_backlog: bool) -> None:
        kind = message[0]
        if has_backlog and (kind == "view" or kind in _OF_FEED):
            raise InvariantError("H9", f"an owner queues {kind!r} for a process that does not read")
        if kind in _OF_FEED and (self._is_throttled or not self._is_followed):
            raise InvariantError("H9", f"an owner sends {kind!r} to a process that has asked for none")
        if kind == "applied":
            if message[1] <= self._applied_index:
                raise InvariantError("H9", f"an owner reports the index {message[1]} after {self._applied_index}")
            self._applied_index = message[1]
