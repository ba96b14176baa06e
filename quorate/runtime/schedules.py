"""A schedule's progress as the store holds it, which every member shows in its status.

The key is `PREFIX` and the schedule's name. The value is a `Progress` as a JSON object; unknown fields are ignored.
"""

from __future__ import annotations

import json
from contextlib import suppress
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Any, NamedTuple

from quorate.raft.machines import kv_ranges
from quorate.raft.machines.kv import KeyValue

PREFIX = b"quorate/schedules/"
MAX_SCHEDULES = kv_ranges.MAX_LIMIT
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_END_MS = 10**14  # in the year 5138
_OPTIONAL = ("succeeded_ms", "holder", "attempts", "cut_offs", "failed_ms", "failures")


class Progress(NamedTuple):
    """How far a schedule has got. Times are milliseconds since 1970.

    Attributes:
        when: describes the timetable.
        next_ms: the earliest tick that has neither finished nor been skipped.
        token: the shared token when that tick was claimed.
        has_begun: whether that tick has begun, so that it must run again unless it finishes or is given up.
        is_running: whether its function may still be running.
        last_ms, has_failed: the last tick that has finished, or 0, and whether it was given up.
        succeeded_ms: when a tick last returned without an error, or 0. Values of 0.3 lack this field and the next.
        holder: identifies the latest claim of the tick that has begun.
        attempts, cut_offs: how many of its claims count against it, and how many were given back.
        failed_ms, failures: the last tick that was given up, or 0, and how many have been. Values of 0.4 lack these.
    """

    when: str
    next_ms: int
    token: int = 0
    has_begun: bool = False
    is_running: bool = False
    last_ms: int = 0
    has_failed: bool = False
    succeeded_ms: int = 0
    holder: str = ""
    attempts: int = 0
    cut_offs: int = 0
    failed_ms: int = 0
    failures: int = 0

    def encode(self) -> bytes:
        fields = {name: value for name, value in self._asdict().items() if value or name not in _OPTIONAL}
        return json.dumps(fields, separators=(",", ":")).encode()

    @classmethod
    def decode(cls, value: bytes | None) -> Progress | None:
        """Return None unless the value is valid: any client can write the key."""
        with suppress(ValueError, TypeError, KeyError, RecursionError):
            fields = json.loads(value or b"")
            found = cls(**{name: fields[name] for name in cls._fields if name not in _OPTIONAL or name in fields})
            if list(map(type, found)) == list(map(type, cls("", 0))) and found.when.isprintable():
                times = found.next_ms, found.last_ms, found.succeeded_ms, found.failed_ms
                numbers = *times, found.attempts, found.cut_offs, found.failures
                return found if min(numbers) >= 0 and max(numbers) < _END_MS else None
        return None


def as_datetime(at_ms: int, zone: tzinfo = UTC) -> datetime:
    return (_EPOCH + timedelta(milliseconds=at_ms)).astimezone(zone)


def progress_in(store: KeyValue) -> dict[str, Progress]:
    """Return each schedule's progress, by name."""
    _, items, _ = KeyValue.read(store, kv_ranges.between(PREFIX, kv_ranges.after_prefix(PREFIX), MAX_SCHEDULES)).value
    return {
        key.removeprefix(PREFIX).decode(errors="replace"): progress
        for key, value, *_ in items
        if (progress := Progress.decode(value))
    }


def schedules_in(store: KeyValue) -> list[dict[str, Any]]:
    """Return each schedule's last and next run, as JSON objects."""
    return [
        {
            "name": name,
            "when": progress.when,
            "last": as_datetime(progress.last_ms).isoformat() if progress.last_ms else None,
            "failed": progress.has_failed,
            "next": as_datetime(progress.next_ms).isoformat(),
            "running": progress.is_running,
            "succeeded": as_datetime(progress.succeeded_ms).isoformat() if progress.succeeded_ms else None,
            "failures": progress.failures,
            "last_failed": as_datetime(progress.failed_ms).isoformat() if progress.failed_ms else None,
        }
        for name, progress in progress_in(store).items()
    ]
