"""A schedule's progress as the store holds it, which every member shows in its status.

The key is `PREFIX` and the schedule's name. The value is a `Progress` as a JSON object; unknown fields are ignored.
"""

from __future__ import annotations

import json
from contextlib import suppress
from datetime import UTC, datetime, timedelta, tzinfo
from operator import itemgetter
from typing import Any, NamedTuple

from quorate.raft.machines import kv_ranges
from quorate.raft.machines.kv import KeyValue

PREFIX = b"quorate/schedules/"
MAX_SCHEDULES = kv_ranges.MAX_LIMIT
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_END_MS = 10**14  # in the year 5138


class Progress(NamedTuple):
    """How far a schedule has got. Times are milliseconds since 1970.

    Attributes:
        when: describes the timetable.
        next_ms: the earliest tick that has neither finished nor been skipped.
        token: that of the latest tenure that has written this.
        has_begun: whether that tick has begun, so that it must run again unless it finishes.
        is_running: whether it may still be running in that tenure.
        last_ms, has_failed: the last tick that has finished, or 0, and whether it raised.
    """

    when: str
    next_ms: int
    token: int = 0
    has_begun: bool = False
    is_running: bool = False
    last_ms: int = 0
    has_failed: bool = False

    def encode(self) -> bytes:
        return json.dumps(self._asdict(), separators=(",", ":")).encode()

    @classmethod
    def decode(cls, value: bytes | None) -> Progress | None:
        """Return None unless the value is valid: any client can write the key."""
        with suppress(ValueError, TypeError, KeyError, RecursionError):
            found = cls(*itemgetter(*cls._fields)(json.loads(value or b"")))
            if list(map(type, found)) == list(map(type, cls("", 0))) and found.when.isprintable():
                return found if 0 <= found.next_ms < _END_MS and 0 <= found.last_ms < _END_MS else None
        return None


def as_datetime(at_ms: int, zone: tzinfo = UTC) -> datetime:
    return (_EPOCH + timedelta(milliseconds=at_ms)).astimezone(zone)


def schedules_in(store: KeyValue) -> list[dict[str, Any]]:
    """Return each schedule's last and next run, as JSON objects."""
    _, items, _ = KeyValue.read(store, kv_ranges.between(PREFIX, kv_ranges.after_prefix(PREFIX), MAX_SCHEDULES)).value
    return [
        {
            "name": key.removeprefix(PREFIX).decode(errors="replace"),
            "when": progress.when,
            "last": as_datetime(progress.last_ms).isoformat() if progress.last_ms else None,
            "failed": progress.has_failed,
            "next": as_datetime(progress.next_ms).isoformat(),
            "running": progress.is_running,
        }
        for key, value, *_ in items
        if (progress := Progress.decode(value))
    ]
