"""A node's most recent events, for `quorate debug dump` and crash reports."""

from __future__ import annotations

import time
from collections import deque
from typing import Any

from quorate.raft.events.observer import INFO

from .redaction import redacted

MAX_EVENTS = 1000


class FlightRecorder:
    """An `Observer` that keeps the most recent events.

    It subscribes only to infrequent events, but also records verbose events while the log level enables them.
    """

    level = INFO

    def __init__(self) -> None:
        self._events: deque[dict[str, Any]] = deque(maxlen=MAX_EVENTS)

    def observe(self, event: object) -> None:
        """Record an event, with user data redacted."""
        names = [name for name in getattr(type(event), "FIELDS", ()) if name != "node"]
        fields = {name: redacted(getattr(event, name)) for name in names}
        self._events.append({"at_ms": time.time_ns() // 1_000_000, "event": type(event).__name__, **fields})

    def events(self) -> list[dict[str, Any]]:
        """Return the events as JSON objects, oldest first."""
        return list(self._events)
