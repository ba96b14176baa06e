"""The work queues in a member's status, from which its metrics and its live page take them."""

from __future__ import annotations

from typing import Any, NamedTuple

from quorate.raft.machines.kv import KeyValue

MAX_QUEUES = 1000
MAX_NAME = 200
OTHERS = "/others"  # no queue's or group's name has a slash
_END_MS = 10**14


class _Counts(NamedTuple):
    name: str
    ready: int
    delayed: int
    running: int
    dead: int
    oldest_ms: int  # since when the next job has been ready, or 0


def queues_in(store: KeyValue) -> list[dict[str, Any]]:
    """Return each queue's counts, as JSON objects. Beyond `MAX_QUEUES`, the quietest are added up as `OTHERS`."""
    named = []
    others = []
    for raw_name, *numbers in store.queue_counts():
        counts = _Counts(raw_name.decode(errors="surrogateescape"), *numbers)
        if not 0 <= counts.oldest_ms < _END_MS:  # any client can write a queue's keys
            counts = counts._replace(oldest_ms=0)
        if counts.name.isprintable() and 0 < len(counts.name) <= MAX_NAME:
            named.append(counts)
        else:
            others.append(counts)  # no `Queue` has this name
    if len(named) > MAX_QUEUES:
        named.sort(key=lambda each: (each.dead, each.ready, each.running, each.delayed), reverse=True)
        others += named[MAX_QUEUES:]
        named = sorted(named[:MAX_QUEUES])
    if others:
        named.append(_total(others))
    return [counts._asdict() for counts in named]


def _total(queues: list[_Counts]) -> _Counts:
    _, ready, delayed, running, dead, times_ms = zip(*queues, strict=True)
    oldest_ms = min(filter(None, times_ms), default=0)
    return _Counts(OTHERS, sum(ready), sum(delayed), sum(running), sum(dead), oldest_ms)
