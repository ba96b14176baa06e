"""The last events of a node, for `quorate debug dump` and for the time after a crash."""

from __future__ import annotations

import time
from collections import deque
from typing import Any

from raft.events.observer import INFO

from .redaction import redacted

MOST_EVENTS = 1000


class FlightRecorder:
    """Keeps the newest events; an `Observer`.

    It asks only for events that are rare. Events of higher levels are there, too, while the log wants them.
    """

    level = INFO

    def __init__(self) -> None:
        self._events: deque[dict[str, Any]] = deque(maxlen=MOST_EVENTS)

    def observe(self, event: object) -> None:
        """Add an event, without what users have stored."""
        names = [name for name in getattr(type(event), "FIELDS", ()) if name != "node"]
        fields = {name: redacted(getattr(event, name)) for name in names}
        self._events.append({"at_ms": time.time_ns() // 1_000_000, "event": type(event).__name__, **fields})

    def events(self) -> list[dict[str, Any]]:
        """Return the events as JSON objects, oldest first."""
        return list(self._events)
