"""A node's recent events, kept for live pages that connect later."""

from __future__ import annotations

import secrets
import time
from collections import deque
from collections.abc import Callable
from typing import Any

from quorate.raft.events.observer import INFO
from quorate.raft.membership import Configuration

MAX_EVENTS = 200  # a healthy cluster emits few events, so this many may cover days
MAX_CHARACTERS = 300  # per string in an event
STARTED = "Started"
ENDING = "Ending"


class EventHistory:
    """Keeps the newest events of one node; an `Observer`.

    Args:
        on_event: called after each event; must not block or raise.

    Attributes:
        level: the most detailed event level to observe.
        run: a random id; event numbers are only comparable within the same run.
        newest: number of the newest event, 0 if there is none.
    """

    level = INFO

    def __init__(self, on_event: Callable[[], object]) -> None:
        self.run = secrets.token_hex(6)
        self.newest = 0
        self._on_event = on_event
        self._events: deque[dict[str, Any]] = deque(maxlen=MAX_EVENTS)

    def observe(self, event: object) -> None:
        names = getattr(type(event), "FIELDS", ())
        self._add(type(event).__name__, {name: _plain(getattr(event, name)) for name in names if name != "node"})

    def note(self, what: str) -> None:
        """Record the member's start or shutdown, as opposed to a node event."""
        self._add(what, {})

    def after(self, number: int) -> list[dict[str, Any]]:
        """Return the retained events after the given event number, oldest first, as JSON objects.

        Each has its `number`, the wall-clock time (`at_ms`), its name (`event`), and the fields of the event.
        """
        return [event for event in self._events if event["number"] > number]

    def _add(self, what: str, fields: dict[str, Any]) -> None:
        self.newest += 1
        self._events.append({"number": self.newest, "at_ms": time.time_ns() // 1_000_000, "event": what, **fields})
        self._on_event()


def _plain(value: object) -> Any:
    if isinstance(value, Configuration):
        return {part: list(getattr(value, part)) for part in ("voters", "outgoing", "learners", "witnesses")}
    if isinstance(value, tuple):
        return [_plain(part) for part in value]
    return value if isinstance(value, (int, type(None))) else str(value)[:MAX_CHARACTERS]
