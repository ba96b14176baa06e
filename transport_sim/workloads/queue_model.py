"""A model of work queues (contract Q1 to Q4), for `store_model`. It has no index: every answer scans the keys.

`quorate.queues.stored` lists those keys. Commands and queries are tuples:

    ("queue-add", name, wall_ms, limit, jobs)  ("queue-cancel", name, id)  ("queue-requeue", name, id)
    ("queue-exchange", name, wall_ms, ticket, ttl_ms, max_attempts, wanted, is_undo, reports)
    ("queue-count", name)  ("queue-wait", names)
"""

from __future__ import annotations

import json
import re
from contextlib import suppress
from functools import lru_cache
from typing import Any, NamedTuple

ROOT = b"quorate/queues/"
TAKEN = b"jobs/held/00000000000000/"
RUNNING, FINISHED, RETRY, DEAD = 1, 2, 3, 4

_SLOT = re.compile(rb"slots/[0-9a-f]{8}")
_ATTRIBUTES = re.compile(rb"([^,/]*),(\d+),(\d+)/(.*)", re.DOTALL)


class NewJob(NamedTuple):
    """A job to add."""

    delay_ms: int = 0
    key: bytes = b""
    value: bytes = b""
    priority: int = 0
    context: bytes = b""


class Report(NamedTuple):
    """What a worker says about a job."""

    id: bytes
    ticket: int = 0
    state: int = RUNNING
    attempts: int = 0
    tally: int = 0
    delay_ms: int = 0
    error: bytes = b""


class Record(NamedTuple):
    """The stored state of a job."""

    id: bytes
    slot: int
    put_ms: int
    attempts: int = 0
    worker: str = ""
    tally: int = 0

    def encode(self, error: bytes = b"") -> bytes:
        fields = [self.id.decode(), self.slot, self.put_ms, self.attempts, self.worker, error.decode()]
        return json.dumps([*fields, self.tally] if self.tally else fields).encode()


class _Slot(NamedTuple):
    id: bytes = b""
    priority: int = 0
    context: bytes = b""
    key: bytes = b""


class Queue:
    """One queue of a store.

    Attributes:
        state: a `store_model.State`, which each write replaces.
        values: by *path*, the part of a key after the queue's name.
    """

    def __init__(self, state: Any, name: bytes, now_ms: int = 0) -> None:
        self.state = state
        self._prefix = prefix = ROOT + name + b"/"
        self._now_ms = now_ms
        self.values: dict[bytes, bytes] = {
            key[len(prefix) :]: item.value for key, item in state.items.items() if key.startswith(prefix)
        }

    def records(self, folder: bytes) -> list[Record]:
        """Return the valid records under a path."""
        return [record for path in self._paths(folder) if (record := self._record(path))]

    def ready(self) -> list[bytes]:
        """Return the paths of the jobs that wait for a worker."""
        return self._paths(b"jobs/ready/") + self._held(has_lease=False)

    def counts(self) -> tuple[int, ...]:
        """Return how many jobs are ready, delayed, running and dead, and since when one has been due."""
        held = self._held(has_lease=True)
        running = sum(path.startswith(TAKEN) for path in held)
        due_ms = min(map(self._due_ms, self._heads()), default=0)
        return len(self.ready()), len(held) - running, running, len(self.records(b"dead/")), due_ms

    def _paths(self, folder: bytes) -> list[bytes]:
        return sorted([path for path in self.values if path.startswith(folder)])

    def _held(self, has_lease: bool) -> list[bytes]:
        paths = [path for path in self._paths(b"jobs/held/") if not path.endswith(b"/lease")]
        return [path for path in paths if (path + b"/lease" in self.values) == has_lease]

    def _record(self, path: bytes) -> Record | None:
        return _record_in(_id_in(path), self.values.get(path, b"null"))

    def _slots(self) -> dict[int, _Slot]:
        paths = filter(_SLOT.fullmatch, self._paths(b"slots/"))
        return {int(path[-8:], 16): _slot_in(self.values[path]) for path in paths}

    def _holder(self, key: bytes) -> bytes | None:
        """Return the id of the waiting or running job that was put with a key."""
        if not key:
            return None
        dead = [record.slot for record in self.records(b"dead/")]
        return next((slot.id for number, slot in self._slots().items() if slot.key == key and number not in dead), None)

    def _due_ms(self, path: bytes) -> int:
        if delayed := re.fullmatch(rb"jobs/held/0*([1-9]\d*)/.*", path):
            return int(delayed[1])
        record = self._record(path)
        return record.put_ms if record else 0

    def _heads(self) -> list[bytes]:
        """Return the next job of each priority, highest first. A job whose worker is gone precedes the others."""
        priorities = {slot.id: slot.priority for slot in reversed(self._slots().values()) if slot.priority}
        heads: dict[int, bytes] = {}
        for path in self.ready():
            priority = priorities.get(_id_in(path), 0)
            head = heads.setdefault(priority, path)
            if head.startswith(b"jobs/ready/") and path <= b"jobs/held/%014d/" % self._due_ms(head):
                heads[priority] = path
        return [heads[priority] for priority in sorted(heads, reverse=True)]

    # Commands, each of which returns the value of its result

    def add(self, wall_ms: int, limit: int, jobs: tuple[NewJob, ...]) -> list[bytes | str]:
        return [self._holder(job.key) or self._add(wall_ms, limit, job) for job in jobs]

    def cancel(self, id: bytes) -> bool:
        for path in self._paths(b"jobs/ready/") + self._paths(b"jobs/held/"):
            is_running = path == TAKEN + id and path + b"/lease" in self.values
            if _id_in(path) == id and not is_running:
                if record := self._record(path):
                    self._forget(path, record)
                return record is not None
        return False

    def requeue(self, id: bytes) -> bytes | None:
        record = self._record(b"dead/" + id)
        if record is None:
            return None
        if holder := self._holder(self._slots().get(record.slot, _Slot()).key):
            return holder
        self._enqueue(record._replace(attempts=0, tally=0))
        self._release(b"dead/" + id)
        return id

    def exchange(
        self,
        wall_ms: int,
        ticket: int,
        ttl_ms: int,
        max_attempts: int,
        wanted: int,
        is_undo: bool,
        reports: tuple[Report, ...],
    ) -> tuple[object, ...]:
        worker = f"{ticket:016x}"
        accepted = bytes(self._accept(report, wall_ms, ttl_ms) for report in reports)
        for taken in self.records(TAKEN):
            if is_undo and taken.worker == worker:
                self._enqueue(taken._replace(attempts=max(taken.attempts - 1, 0)))
                self._release(TAKEN + taken.id)
        claimed: list[tuple[Any, ...]] = []
        buried: list[bytes] = []
        for _ in range(wanted):
            size_bytes = sum(len(value + context) for _, value, *_, context in claimed)
            if not self.ready() or size_bytes >= self.state.limit("kv_queues", "MAX_CLAIMED_BYTES"):
                break
            path = self._heads()[0]
            record = self._record(path)
            if record is None:
                return accepted, claimed, buried, self._prefix + path, True
            if path.startswith(TAKEN) and record.attempts >= max_attempts:
                self._bury(record, b"its worker died or lost its lease")
                buried.append(record.id)
            else:
                claimed.append(self._claim(path, record._replace(attempts=record.attempts + 1, worker=worker), ttl_ms))
        return accepted, claimed, buried, None, bool(self.ready())

    def _add(self, wall_ms: int, limit: int, job: NewJob) -> bytes | str:
        slot = next((slot for slot in range(limit) if b"slots/%08x" % slot not in self.values), None)
        if slot is None:
            return "crowded"
        before = self.state
        values = dict(self.values)
        id = b"%016x%012x" % (before.revision, wall_ms)
        attributes = b"%b,%d,%d/%b" % (id, 100 - job.priority, len(job.context), job.context + job.key)
        self._put(b"slots/%08x" % slot, attributes if job.key or job.priority or job.context else b"")
        self._put(b"values/" + id, job.value)
        if b"reserve" not in self.values:
            self._put(b"reserve", b" " * before.limit("kv_queue_index", "RESERVE_BYTES"))
        self._enqueue(Record(id, slot, wall_ms), wall_ms, job.delay_ms)
        if not before.quota or self.state.used_bytes <= before.quota:
            return id
        growth_bytes = self.state.used_bytes - before.used_bytes
        self.state = before
        self.values = values
        return (
            f"the store is full: it uses {before.used_bytes} bytes of its quota of {before.quota}, "
            f"and this write needs {growth_bytes} more; delete keys, or raise the quota"
        )

    def _claim(self, path: bytes, record: Record, ttl_ms: int) -> tuple[Any, ...]:
        self._put(TAKEN + record.id + b"/lease", record.worker.encode(), ttl_ms)
        self._put(TAKEN + record.id, record.encode())
        if not path.startswith(TAKEN):
            self._delete(path)
        value = self.values.get(b"values/" + record.id, b"")
        context = self._slots().get(record.slot, _Slot()).context
        return record.id, value, record.attempts, record.tally, self.state.revision, context

    def _accept(self, report: Report, wall_ms: int, ttl_ms: int) -> bool:
        path = TAKEN + report.id
        stored = self._record(path)
        if stored is None or stored.worker != f"{report.ticket:016x}":
            return False
        record = stored._replace(attempts=report.attempts, tally=report.tally)
        marker = self.state.items.get(self._prefix + path + b"/lease")
        if report.state == RUNNING:
            if record.attempts != stored.attempts:
                self._put(path, record.encode())
            if marker and marker.lease and not (self.state.clock and report.delay_ms):
                self.state = self.state.renew(marker.lease, self._now_ms)
            elif self.state.clock:
                self._put(path + b"/lease", stored.worker.encode(), max(ttl_ms, report.delay_ms))
            else:
                return False
        elif report.state == FINISHED:
            if marker is None and not self.state.clock:
                return False
            self._forget(path, record)
        elif report.state == RETRY:
            self._enqueue(record, wall_ms, report.delay_ms)
            self._release(path)
        else:
            self._bury(record, report.error)
        return True

    def _enqueue(self, record: Record, wall_ms: int = 0, delay_ms: int = 0) -> None:
        path = b"jobs/ready/" + record.id
        if delay_ms:
            path = b"jobs/held/%014d/%b" % (wall_ms + delay_ms, record.id)
            self._put(path + b"/lease", b"", max(delay_ms, 100))
        self._put(path, record._replace(worker="").encode())

    def _bury(self, record: Record, error: bytes) -> None:
        self._put(b"dead/" + record.id, record._replace(worker="").encode(error))
        self._release(TAKEN + record.id)

    def _forget(self, path: bytes, record: Record) -> None:
        self._release(path)
        self._delete(b"values/" + record.id)
        self._delete(b"slots/%08x" % record.slot)

    def _release(self, path: bytes) -> None:
        self._delete(path)
        self._delete(path + b"/lease")

    def _put(self, path: bytes, value: bytes, ttl_ms: int = 0) -> None:
        self.values[path] = value
        self.state = self.state.put_with_ttl(self._prefix + path, value, ttl_ms, self._now_ms)

    def _delete(self, path: bytes) -> None:
        self.values.pop(path, None)
        self.state = self.state.delete(self._prefix + path)


COMMANDS: dict[str, Any] = {
    "queue-add": Queue.add,
    "queue-exchange": Queue.exchange,
    "queue-cancel": Queue.cancel,
    "queue-requeue": Queue.requeue,
}


def all_counts(state: Any) -> list[tuple[object, ...]]:
    """Return the name and the counts of each queue that has a key."""
    names = {key.split(b"/")[2] for key in state.items if key.startswith(ROOT) and key.count(b"/") > 2}
    return [(name, *Queue(state, name).counts()) for name in sorted(names)]


def _id_in(path: bytes) -> bytes:
    return path.rpartition(b"/")[2]


@lru_cache
def _record_in(id: bytes, value: bytes) -> Record | None:
    with suppress(ValueError):
        match json.loads(value):
            case [str(named), int(slot), int(put_ms), int(attempts), str(worker), str(), *rest]:
                has_id = named.encode() == id and re.fullmatch("[0-9a-f]{1,64}", named)
                if has_id and all(0 <= number < 10**14 for number in (slot, put_ms, attempts)):
                    return Record(id, slot, put_ms, attempts, worker, *[each for each in rest if type(each) is int])
    return None


@lru_cache
def _slot_in(value: bytes) -> _Slot:
    if found := _ATTRIBUTES.fullmatch(value):
        id, rank, size, rest = found.groups()
        if int(rank) <= 200 and int(size) <= len(rest):
            return _Slot(id, 100 - int(rank), rest[: int(size)], rest[int(size) :])
    return _Slot()
