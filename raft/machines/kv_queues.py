"""Resolves the commands and queries of `kv_queue_commands`.

A command makes the writes that release 0.3 made with transactions, so the jobs in its logs need no conversion.
Only `ADD` is subject to the quota: workers must be able to drain a full store.
"""

from . import kv_queue_commands as commands
from .kv_commands import PUT, PUT_WITH_TTL, QUEUE_ROOT, MalformedCommand, check_end
from .kv_outcomes import CROWDED, DONE, Result
from .kv_queue_index import DEAD, LEASE, READY, RESERVE, RESERVE_BYTES, TAKEN, VALUES, Attributes, QueueIndex, Record
from .kv_quota import LEASE_OVERHEAD_BYTES, size_of
from .kv_transactions import MIN_TTL_MS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from .kv_queue_commands import Exchange, NewJob, Report
    from .kv_transactions import Operation
    from .protocols import QueueStore

    # A job's id and value, its attempts including this one, its tally, its claim's revision, and its trace context.
    Claimed = tuple[bytes, bytes, int, int, int, bytes]

MAX_CLAIMED_BYTES = 256 * 1024  # a result ends with the job that reaches this size
ABANDONED = b"its worker died or lost its lease"


class Queues:
    """The index of each queue that has keys, and the queries that wait for a job at this member.

    Args:
        values: the store's table.
    """

    def __init__(self, values: "dict[bytes, bytes]") -> None:
        self._values = values
        self._indexes: dict[bytes, QueueIndex] = {}
        self._watchers: dict[bytes, list[ReadyWatcher]] = {}

    def __getstate__(self) -> "dict[str, Any]":
        return dict(self.__dict__, _watchers={})  # nobody waits on a copy

    def follow(self, key: bytes, added: int) -> None:
        """Take note of a write under `QUEUE_ROOT`. `added` is 1 for a new key, -1 for a deleted one, and else 0."""
        end = key.find(b"/", len(QUEUE_ROOT))
        if end < 0:
            return
        name = key[len(QUEUE_ROOT) : end]
        index = self._indexes.get(name)
        if index is None:
            index = self._index(name)
            self._indexes[name] = index
        index.follow(key, end + 1)
        index.key_count += added
        if not index.key_count:
            del self._indexes[name]
        if name in self._watchers and index.has_ready:
            self._wake(name)

    def apply(self, store: "QueueStore", command: bytes) -> Result:
        """Apply a command, or raise `MalformedCommand`. The methods of `_Queue` describe the results."""
        kind, name, at = commands.decode_head(command)
        if kind == commands.ADD:
            wall_ms, limit, jobs = commands.decode_add(command, at)
            # The index is looked up for each job, since the first may create the queue.
            return Result(DONE, [_Queue(store, self._index(name)).add(wall_ms, limit, job) for job in jobs])
        queue = _Queue(store, self._index(name))
        if kind == commands.EXCHANGE:
            return Result(DONE, queue.exchange(commands.decode_exchange(command, at)))
        if kind == commands.CANCEL:
            return Result(DONE, queue.cancel(commands.decode_id(command, at)))
        if kind == commands.REQUEUE:
            return Result(DONE, queue.requeue(commands.decode_id(command, at)))
        raise MalformedCommand(f"a queue has no command {kind}")

    def read(self, query: bytes) -> Result:
        """Answer a query, or raise `MalformedCommand`."""
        kind, name, at = commands.decode_head(query)
        if kind != commands.COUNT:
            raise MalformedCommand(f"a queue has no query {kind}")
        check_end(query, at)
        return Result(DONE, self._index(name).counts())

    def counts(self) -> "list[tuple[bytes, int, int, int, int, int]]":
        """Return each queue's name with its `QueueIndex.counts`, sorted."""
        return [(name,) + self._indexes[name].counts() for name in sorted(self._indexes)]

    def watcher(self, store: "QueueStore", query: bytes) -> "ReadyWatcher":
        """Return the function that answers a blocking query, or raise `MalformedCommand`."""
        return ReadyWatcher(store, commands.decode_wait(query))

    def has_ready(self, name: bytes) -> bool:
        """Whether a queue has a job that waits for a worker."""
        return name in self._indexes and self._indexes[name].has_ready

    def subscribe(self, name: bytes, watcher: "ReadyWatcher") -> None:
        """Wake a watcher once, when a queue next has a job ready."""
        self._watchers.setdefault(name, []).append(watcher)

    def unsubscribe(self, name: bytes, watcher: "ReadyWatcher") -> None:
        """Undo `subscribe`, if it is still in effect."""
        watchers = self._watchers.get(name, [])
        if watcher in watchers:
            watchers.remove(watcher)
            if not watchers:
                del self._watchers[name]

    def wake_all(self) -> None:
        """Wake all watchers, because the store replaces this object."""
        for name in sorted(self._watchers):
            self._wake(name)

    def _wake(self, name: bytes) -> None:
        for watcher in self._watchers.pop(name):
            assert watcher.wake is not None
            watcher.wake()

    def _index(self, name: bytes) -> QueueIndex:
        return self._indexes.get(name) or QueueIndex(QUEUE_ROOT + name + b"/", self._values)


class ReadyWatcher:
    """Answers with those of some queues that have a job ready, once there is one; see `blocking_queries`."""

    def __init__(self, store: "QueueStore", names: "list[bytes]") -> None:
        self.wake: Callable[[], None] | None = None
        self._store = store
        self._names = names

    def __call__(self) -> "Result | None":
        """Return the names, or None if there is nothing to report."""
        queues = self._store._get_queues()
        ready = [name for name in self._names if queues.has_ready(name)]
        if ready:
            return Result(DONE, ready)
        if self.wake is not None:
            for name in self._names:
                queues.unsubscribe(name, self)
                queues.subscribe(name, self)
        return None

    def start_waking(self, wake: "Callable[[], None]") -> None:
        """After each call that returns None, call `wake` once there may be something to report."""
        self.wake = wake

    def stop_waking(self) -> None:
        """Undo `start_waking`."""
        self.wake = None
        queues = self._store._get_queues()
        for name in self._names:
            queues.unsubscribe(name, self)


class _Queue:
    """One queue during one command.

    A record is written before its old key is deleted: a queue that lost its last key in between would lose its index.
    """

    def __init__(self, store: "QueueStore", index: QueueIndex) -> None:
        self._store = store
        self._index = index
        self._prefix = index.prefix

    def add(self, wall_ms: int, limit: int, job: "NewJob") -> "bytes | str":
        """Return the id of the new job or of the one that has its key; or else `CROWDED`, or why the store is full."""
        store = self._store
        delay_ms, job_key, value, priority, context = job
        existing = self._index.id_with(job_key)
        if existing is not None:
            return existing
        slot = self._index.free_slot()
        if slot >= limit:
            return CROWDED
        id = f"{store.revision:016x}{wall_ms:012x}".encode()
        writes: list[Operation] = [
            (PUT, self._index.slot_key(slot), Attributes(id, job_key, priority, context).encode(), 0),
            (PUT, self._prefix + VALUES + id, value, 0),
        ]
        if self._prefix + RESERVE not in self._index.values:
            writes.append((PUT, self._prefix + RESERVE, b" " * RESERVE_BYTES, 0))
        writes += self._enqueuing(Record(id, slot, wall_ms), wall_ms, delay_ms)
        growth_bytes = sum([size_of(write[1], write[2]) for write in writes])
        if delay_ms:
            growth_bytes += LEASE_OVERHEAD_BYTES
        refusal: Result | None = store._refusal(growth_bytes)
        if refusal is not None:
            return str(refusal.problem)
        self._write(writes)
        return id

    def exchange(self, request: "Exchange") -> "tuple[bytes, list[Claimed], list[bytes], bytes | None, bool]":
        """Apply the reports, and then claim jobs.

        Returns:
            For each report, a byte that says whether it was accepted; the claimed jobs; the ids of those that turned
            out to be dead; the key that blocks the queue because it holds no record, or None; and whether more jobs are
            ready.
        """
        index = self._index
        worker = _worker_with(request.ticket)
        accepted = bytes([self._report(report, request) for report in request.reports])
        if request.is_undo:
            self._undo(worker)
        claimed: list[Claimed] = []
        buried: list[bytes] = []
        size_bytes = 0
        limit = request.wanted + (request.prefetch if self._store._is_level_8() else 0)
        while len(claimed) + len(buried) < limit and size_bytes < MAX_CLAIMED_BYTES:
            key = index.next_key()
            if key is None:
                break
            record = index.record_at(key)
            if record is None:
                return accepted, claimed, buried, key, True
            if len(claimed) + len(buried) >= request.wanted and not self._is_new(key, record):
                break
            if key in index.taken and record.attempts >= request.max_attempts:
                self._bury(key, record, ABANDONED)
                buried.append(record.id)
            else:
                claimed.append(self._claim(key, record, worker, request.ttl_ms))
                size_bytes += len(claimed[-1][1]) + len(claimed[-1][-1])
        return accepted, claimed, buried, None, index.has_ready

    def cancel(self, id: bytes) -> bool:
        """Return whether the job was waiting, and is now gone."""
        key = self._index.waiting_key(id)
        record = None if key is None else self._index.record_at(key)
        if key is None or record is None:
            return False
        self._forget(key, record)
        return True

    def requeue(self, id: bytes) -> "bytes | None":
        """Return the id of the job that now stands for a dead letter: its own, or that of another with its key."""
        key = self._prefix + DEAD + id
        record = self._index.record_at(key)
        if record is None:
            return None
        existing = self._index.id_with(self._index.attributes_of(record).job_key)
        if existing is not None:
            return existing
        self._retry(key, Record(record.id, record.slot, record.put_ms))
        return id

    def _is_new(self, key: bytes, record: Record) -> bool:
        """Whether a job cannot have killed a worker, and would return to the same position in the queue."""
        return key == self._prefix + READY + record.id and not record.attempts and not record.tally

    def _claim(self, key: bytes, record: Record, worker: bytes, ttl_ms: int) -> "Claimed":
        store = self._store
        taken = self._prefix + TAKEN + record.id
        record.attempts += 1  # it counts from now on, in case the job kills its worker
        store._operate(PUT_WITH_TTL, taken + LEASE, worker, ttl_ms)
        store._put(taken, record.encode(worker))
        if key != taken:
            store._delete(key)
        value = store._value_of(self._prefix + VALUES + record.id) or b""
        context = self._index.attributes_of(record).context[: commands.MAX_CONTEXT_BYTES]
        return record.id, value, record.attempts, record.tally, store.revision, context

    def _report(self, report: "Report", request: "Exchange") -> bool:
        """Return whether a report counts. From feature level 8 on, it does until another claim has replaced its own."""
        key = self._prefix + TAKEN + report.id
        record = self._index.record_at(key)
        if record is None or record.worker != _worker_with(report.ticket):
            return False
        if report.state == commands.FINISHED:
            counts = self._store._is_level_8() or key + LEASE in self._index.values
            if counts:
                self._forget(key, record)
            return counts
        is_refunded = report.attempts != record.attempts
        record.attempts = report.attempts
        record.tally = report.tally
        if report.state == commands.RUNNING:
            if is_refunded:
                self._store._put(key, record.encode(record.worker))
            return self._renew(key, record, request.ttl_ms, report.delay_ms)
        if report.state == commands.RETRY:
            self._retry(key, record, request.wall_ms, report.delay_ms)
        else:
            self._bury(key, record, report.error)
        return True

    def _renew(self, key: bytes, record: Record, ttl_ms: int, new_ttl_ms: int) -> bool:
        store = self._store
        if not store._is_level_8():
            return store._renew_lease_of(key + LEASE)
        if new_ttl_ms or not store._renew_lease_of(key + LEASE):
            store._operate(PUT_WITH_TTL, key + LEASE, record.worker, max(new_ttl_ms, ttl_ms))
        return True

    def _undo(self, worker: bytes) -> None:
        for key in sorted(self._index.taken):
            record = self._index.record_at(key)
            if record is not None and record.worker == worker:
                record.attempts = max(record.attempts - 1, 0)
                self._retry(key, record)

    def _retry(self, key: bytes, record: Record, wall_ms: int = 0, delay_ms: int = 0) -> None:
        self._write(self._enqueuing(record, wall_ms, delay_ms))
        self._delete(key, key + LEASE)

    def _bury(self, key: bytes, record: Record, error: bytes) -> None:
        self._store._put(self._prefix + DEAD + record.id, record.encode(error=error))
        self._delete(key, key + LEASE)

    def _forget(self, key: bytes, record: Record) -> None:
        self._delete(key, key + LEASE, self._prefix + VALUES + record.id, self._index.slot_key(record.slot))

    def _enqueuing(self, record: Record, wall_ms: int, delay_ms: int) -> "list[Operation]":
        if not delay_ms:
            return [(PUT, self._prefix + READY + record.id, record.encode(), 0)]
        key = self._index.held_key(record.id, wall_ms + delay_ms)
        # The lease comes first, or the job would be ready for a moment, and wake the watchers.
        return [(PUT_WITH_TTL, key + LEASE, b"", max(delay_ms, MIN_TTL_MS)), (PUT, key, record.encode(), 0)]

    def _write(self, operations: "list[Operation]") -> None:
        for operation in operations:
            self._store._operate(*operation)

    def _delete(self, *keys: bytes) -> None:
        for key in keys:
            if key in self._index.values:
                self._store._delete(key)


def _worker_with(ticket: int) -> bytes:
    return f"{ticket:016x}".encode()
