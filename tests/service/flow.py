"""Checks what an owner and an attached process say to each other: nothing unasked, twice or unbounded (contract H9)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from quorate.member.sharing import copies
from quorate.member.sharing.protocol import Message
from quorate.transport_sim.world.checker_state import InvariantError

_OF_FEED = frozenset(("entries", "begin", "chunk", "last_chunk", "no_snapshot"))


class Flow:
    """What one end of a pipe may send, given what it has sent and received.

    Attributes:
        counts: how many messages of each kind have passed, in either direction.
        last: the latest message of each kind.
    """

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self.last: dict[str, Message] = {"follow": ("follow", None), "throttle": ("throttle", False)}
        self._view: dict[str, object] = {}  # all reports, merged

    def note(self, message: Message) -> None:
        kind = message[0]
        self.counts[kind] += 1
        self.last[kind] = message
        if kind == "view":
            self._view.update(message[1])
        elif kind == "clock":  # a guest's times get a new offset, so a later one may equal an earlier one
            self._view = {name: value for name, value in self._view.items() if not name.endswith("_ms")}

    def check_sent(self, messages: Sequence[Message], *, has_backlog: bool) -> None:
        if not messages:
            raise InvariantError("H9", "a process wakes another for nothing")
        for message in messages:
            kind = message[0]
            is_needless = kind == "applied" and message is messages[-1]  # results would follow it
            if has_backlog and (kind == "view" or kind in _OF_FEED or is_needless):
                raise InvariantError("H9", f"an owner queues {kind!r} for a process that does not read")
            if problem := self._why_not_fed(message) if kind in _OF_FEED else self._why_not_said(message):
                raise InvariantError("H9", f"a process sends {kind!r} {problem}")
            self.note(message)

    def _why_not_fed(self, message: Message) -> str:
        kind, content, *_ = message
        if self.last["throttle"][1] or self.last["follow"][1] is None:
            return "to one that has asked for none"
        if kind in ("chunk", "last_chunk") and len(content) > copies.MESSAGE_BYTES:
            return f"with {len(content)} bytes"
        if kind == "entries" and sum(len(data) for *_, data, _ in content[:-1]) > copies.MESSAGE_BYTES:
            return f"with {len(content)} entries, which exceed the size of a message"
        if kind == "begin" and kind in self.last and content <= self.last[kind][1]:
            return "with the number of an earlier snapshot"
        return ""

    def _why_not_said(self, message: Message) -> str:
        kind = message[0]
        last = self.last.get(kind)
        view = self._view
        if kind == "view":
            if "hello" not in self.last:
                return "before the other's hello"
            if any(name in view and view[name] == value for name, value in message[1].items()):
                return "with a field that has not changed"
        elif kind == "applied" and last is not None and message[1] <= last[1]:
            return f"with the index {message[1]} after {last[1]}"
        elif (kind in ("throttle", "parent") and message == last) or (kind == "results" and message is last):
            return "twice"
        elif kind == "claim" and view["successor"]:
            return "during a handover"
        elif kind == "follow" and message[1] is not None and not view["has_state"]:
            return "to an owner that has no state to give"
        return ""
