"""The metrics that all replicas agree on: those of queues, schedules and the groups of evictable keys.

They come from a member's status, which each of its processes can ask for.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Any

from .registry import Sample

MAX_STALENESS_MS = 60_000  # outlasts an election, and ends before an alert fires
MAX_NAME = 200


def replicated_samples(status: Mapping[str, Any]) -> Iterator[Sample]:
    """Yield the samples in a status."""
    staleness_ms = status.get("staleness_ms")
    if staleness_ms is None or staleness_ms > MAX_STALENESS_MS:
        # To a member that is cut off, every job looks stuck. While one replays its log, old losses look new.
        return
    now_s = time.time()
    for queue in status.get("queues", ()):
        yield from _of_queue(queue, now_s)
    for schedule in status.get("schedules", ()):
        if len(schedule["name"]) <= MAX_NAME:  # no schedule's is longer, but any client can write such a key
            yield from _of_schedule(schedule, now_s)
    for group in status.get("groups", ()):
        yield from _of_group(group)


def _of_queue(queue: Mapping[str, Any], now_s: float) -> Iterator[Sample]:
    labels = (queue["name"],)
    yield Sample("queue_waiting_jobs", queue["ready"], labels)
    yield Sample("queue_delayed_jobs", queue["delayed"], labels)
    yield Sample("queue_running_jobs", queue["running"], labels)
    yield Sample("queue_dead_jobs", queue["dead"], labels)
    age_s = now_s - queue["oldest_ms"] / 1000 if queue["oldest_ms"] else 0
    yield Sample("queue_oldest_job_age_seconds", max(0, age_s), labels)


def _of_schedule(schedule: Mapping[str, Any], now_s: float) -> Iterator[Sample]:
    labels = (schedule["name"],)
    succeeded = schedule["succeeded"]
    if succeeded is None and not schedule["failed"]:
        succeeded = schedule["last"]  # release 0.3 records only when the tick was due
    yield Sample("schedule_last_success_timestamp_seconds", _seconds(succeeded) if succeeded else 0, labels)
    yield Sample("schedule_lateness_seconds", max(0, now_s - _seconds(schedule["next"])), labels)
    yield Sample("schedule_failing", schedule["failed"], labels)


def _of_group(group: Mapping[str, Any]) -> Iterator[Sample]:
    labels = (group["name"],)
    yield Sample("group_size_bytes", group["bytes"], labels)
    yield Sample("group_budget_bytes", group["budget"], labels)
    yield Sample("group_evictions_total", group["evictions"], labels)
    yield Sample("group_losses_total", group["losses"], labels)


def _seconds(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()
