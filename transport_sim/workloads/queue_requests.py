"""Random requests for work queues: those of producers and workers, and direct writes to a queue's keys."""

from __future__ import annotations

import json

from quorate.transport_sim.world.rng import RandomSource

from .queue_model import DEAD, FINISHED, RETRY, ROOT, RUNNING, TAKEN, NewJob, Queue, Record, Report
from .store_model import Command, State

NAMES = (b"q", b"q", b"q", b"q", b"q", b"r")
DELAYS_MS = (0, 0, 0, 1, 300)
MAX_JOBS = 6

_UNKNOWN = Record(b"ab", 1, 500)
_FOLDERS = (b"jobs/ready/", TAKEN, b"jobs/held/00000000000500/", b"dead/", b"dead/", b"jobs/other/")
_BAD_IDS = (b"", b"xy", b"a" * 65)
_SLOT_ENDS = (b",99,1/ck", b",101,0/", b",100,0/k", b",99,0", b",99/k", b",x,0/k", b",99,x/k", b",201,0/k", b",9,3/k")


def command(rng: RandomSource, state: State, direct_share: float) -> Command:
    """Return a command that is likely to concern the jobs in a state."""
    name = rng.pick(NAMES)
    queue = Queue(state, name)
    if rng.happens(direct_share):
        return _direct_write(rng, ROOT + name + b"/", queue)
    kind = rng.unit()
    wall_ms = rng.between(0, 1000)
    if kind < 0.3:
        jobs = tuple(_job(rng) for _ in range(rng.between(1, 2)))
        return "queue-add", name, wall_ms, rng.pick((2, MAX_JOBS, MAX_JOBS)), jobs
    if kind < 0.42:
        return "queue-cancel", name, _some(rng, queue, b"jobs/").id
    if kind < 0.54:
        return "queue-requeue", name, _some(rng, queue, b"dead/").id
    reports = tuple(_report(rng, _some(rng, queue, TAKEN)) for _ in range(rng.between(0, 2)))
    claim = rng.between(1, 2), rng.pick((100, 300)), rng.between(1, 3), rng.pick((0, 1, 1, 3)), rng.happens(0.15)
    return "queue-exchange", name, wall_ms, *claim, reports


def wait(rng: RandomSource) -> Command:
    """Return a blocking query."""
    return "queue-wait", tuple(rng.pick((b"q", b"r", b"unused")) for _ in range(rng.between(1, 3)))


def _some(rng: RandomSource, queue: Queue, folder: bytes) -> Record:
    return rng.pick([*queue.records(folder) * 4, _UNKNOWN])


def _job(rng: RandomSource) -> NewJob:
    key = rng.pick((b"", b"", b"k", b"k/,"))
    priority = rng.pick((0, 0, 0, 0, 1, -100, 100))
    return NewJob(rng.pick(DELAYS_MS), key, rng.pick((b"", b"v", b"value")), priority, rng.pick((b"", b"", b"c/,")))


def _report(rng: RandomSource, record: Record) -> Report:
    ticket = int(record.worker or "0", 16) if rng.happens(0.9) else 3
    state = rng.pick((RUNNING, FINISHED, RETRY, DEAD))
    attempts = rng.pick((record.attempts, record.attempts, 0))
    error = rng.pick((b"", b'"\\, 7'))
    return Report(record.id, ticket, state, attempts, rng.between(0, 1), rng.pick(DELAYS_MS), error)


def _direct_write(rng: RandomSource, prefix: bytes, queue: Queue) -> Command:
    """Return a write as a client of release 0.3 makes them, or as a careless user does."""
    kind = rng.unit()
    record = _some(rng, queue, b"jobs/")
    if kind < 0.1:  # a key without a record blocks the queue until then
        return "delete-range", prefix + rng.pick((b"", b"jobs/ready/")), prefix + b"z", 1000
    if kind < 0.25:
        return "delete", prefix + rng.pick([*queue.values, b"reserve"])
    if kind < 0.35:
        path = rng.pick(_FOLDERS) + record.id + b"/lease" * rng.between(1, 2)
        return "put", rng.pick((prefix + path, prefix + path, prefix[:-1] + b"s", prefix + b"slots/whatever")), b""
    if kind < 0.6:
        slot = rng.pick((record.slot, rng.between(0, MAX_JOBS)))
        return "put", prefix + b"slots/%08x" % slot, record.id + rng.pick(_SLOT_ENDS)
    id = rng.pick(_BAD_IDS) if rng.happens(0.2) else rng.pick((record.id, _UNKNOWN.id))
    fields: list[object] = [id.decode(), record.slot, record.put_ms, record.attempts, record.worker, ""]
    if rng.happens(0.4):
        fields[rng.between(0, 3)] = rng.pick(("cd", 10**14))
    fields = rng.pick((fields, fields, fields, fields[:5], [*fields, "later"]))
    return "put", prefix + rng.pick(_FOLDERS) + id, json.dumps(fields).encode()
