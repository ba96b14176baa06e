"""One `take`: a worker joins the line, claims a job and finishes it, with one log entry each.

Joining writes a key with a TTL. The claim moves that key's lease to the job, and finishing deletes the lease's last
key, so no entry is spent on granting or revoking it.

Only the first worker in line watches the jobs; each of the others watches the worker before it. The line merely keeps
workers from competing. A claim is safe without it, so a worker skips the line if those ahead leave a job waiting.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from operator import attrgetter
from traceback import format_exception_only
from typing import Any, Generic, NamedTuple, TypeVar

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Compacted, StoreFull, TookEffect, Unavailable
from quorate.actors.log import logger
from quorate.actors.runtime import background
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.forks import this_process
from quorate.actors.runtime.loop import Loop, run
from quorate.client.store.lease_keepalive import LeaseKeepalive, now_s
from quorate.client.store.results import in_doubt_without_result
from quorate.client.store.transactions import AsyncTransaction
from quorate.client.store.types import BaseLease, Item
from quorate.raft.errors import NoSpace, OutcomeUnknown, Overloaded, QuorateError, TooManyReads
from quorate.recipes.wait_queue import TTL_S
from quorate.typed.encoding import VALUE_2, Misfit
from quorate.typed.kinds import Kind
from quorate.typed.packing import unpack

from . import stored
from .errors import JobLost, QueueEmpty
from .stored import LEASE, Record, StoredJobs

T = TypeVar("T")

CALL_S = 5.0  # the timeout of a request
CANCEL_S = 1.0  # how long an interrupted worker waits for the cluster
RETRY_S = 0.5
MAX_BACKOFF_S = 3600.0
STALL_TTLS = 0.1  # how long a job may be ready before the workers ahead count as stalled
MAX_STALLS = 10  # between two looks of a worker at the back
GRACE_S = 0.1  # how long a worker whose time is up leaves a ready job to those ahead
LINGER_TTLS = 0.02  # how long a position outlasts a timeout, so that a loop of timed takes writes nothing
MAX_EVICTED = 100  # fits a transaction

# These two ensure that neither claiming nor finishing grows the store, which may be full.
PADDING = b" " * 128
MAX_ERROR_BYTES = 300

_TRANSIENT = (Unavailable, OutcomeUnknown, TookEffect, Overloaded, TooManyReads, StoreFull, NoSpace)


@dataclass(frozen=True)
class Job(Generic[T]):
    """A job that this worker has taken.

    Attributes:
        id: what `put` returned. It is the same in every attempt, so it can serve as an idempotency key.
        attempt: 1 for the first attempt.
        token: a fencing token, which increases each time a job is taken.
    """

    id: str
    value: T
    attempt: int
    token: int
    _keepalive: LeaseKeepalive = field(repr=False, compare=False)

    @property
    def lost(self) -> bool:
        """Whether the lease may have ended, so that another worker may have the job. If true, stop work."""
        return self._keepalive.lost


class Position(NamedTuple):
    """A worker's entry in the line."""

    worker: str
    keepalive: LeaseKeepalive


@dataclass(frozen=True)
class Crew:
    """What the workers of one queue object share. Thread-safe, because single dict operations are atomic."""

    jobs: StoredJobs
    kind: Kind
    attempts: int
    backoff: float
    ttl: float
    lingering: dict[Worker, Position] = field(default_factory=dict)

    def decode(self, data: bytes) -> tuple[Any, str]:
        """Return a value and "", or None and the reason why it cannot be decoded."""
        try:
            return self.kind.read(unpack(data), VALUE_2), ""
        except Exception as error:  # see `Kind.read`
            return None, f"cannot be decoded: {error.describe('value') if isinstance(error, Misfit) else repr(error)}"


class Worker:
    """Takes one job. Call `finish` if `take` returns and `cancel` if it raises, and then `close`."""

    _record: Record  # of the claimed job, including this attempt

    def __init__(self, crew: Crew) -> None:
        self._crew = crew
        self._jobs = crew.jobs
        self._calls = crew.jobs.calls
        self._process = this_process()
        self._capped_ttl_s = min(crew.ttl, TTL_S)  # a long ttl must not slow the line
        self._commit_s = max(crew.ttl, CALL_S)
        self._name = ""  # set while the store may have a key of this worker
        self._keepalive: LeaseKeepalive | None = None
        self._claimed: Item | None = None  # the job's previous record, from the moment that a claim is sent

    async def take(self, timeout: float | None) -> Job[Any]:
        """Wait for a job and claim it, or raise `QueueEmpty`."""
        deadline = None if timeout is None else Deadline(timeout)
        if timeout == 0 and await self._jobs.next_ready() is None:
            raise QueueEmpty(self._jobs.name)
        has_warned = False
        while True:
            try:
                if self._keepalive is None or self._keepalive.lost or self._claimed is not None:
                    await self._leave(CALL_S)
                    self._keepalive = self._resume() or await self._join()
                if job := await self._wait_in_line(self._keepalive, deadline):
                    return job
            except _TRANSIENT as error:
                if deadline is not None and not deadline.left_s:
                    raise
                if not has_warned:
                    has_warned = True
                    logger.warning("still waiting for a job of the queue {!r}: {}", self._jobs.name, error)
                await self._calls.loop.sleep(_within(deadline, RETRY_S))

    async def cancel(self) -> None:
        """Leave the line, and undo a claim. If this fails, the lease expires instead."""
        await self._leave(CANCEL_S)

    async def finish(self, error: BaseException | None) -> None:
        """Mark the job done, or record the error with which its attempt failed."""
        if self._process is not this_process():
            return  # the job belongs to the parent process
        if error is None and (self._keepalive is None or self._keepalive.lost):
            # The block may have stopped early. The store may still have the lease, as log time pauses in an outage.
            raise JobLost(self._jobs.name, self._record.id)
        change, record = self._release(), self._record
        is_interrupted = error is not None and not isinstance(error, Exception)
        if error is None:
            self._jobs.forget(change, record)
        elif record.attempts >= self._crew.attempts:
            self._bury(change, record, "".join(format_exception_only(error)).strip())
        else:
            backoff_s = min(self._crew.backoff * 2 ** min(record.attempts - 1, 64), MAX_BACKOFF_S)
            self._jobs.enqueue(change, record, 0 if is_interrupted else backoff_s)
        try:
            with in_doubt_without_result():
                outcome = await change.commit(CANCEL_S if is_interrupted else self._commit_s)
        except BaseException as interruption:
            if not isinstance(interruption, Exception | GeneratorExit):
                with suppress(QuorateError):  # a shutdown must not make a finished job run again
                    await change.commit(CANCEL_S)
            raise
        if not outcome.succeeded:
            raise JobLost(self._jobs.name, record.id)

    def close(self) -> None:
        """Stop renewing the lease. Any thread may call this."""
        if self._keepalive is not None:
            self._keepalive.end()

    # The line

    @property
    def _line_key(self) -> bytes:
        return self._jobs.key(f"line/{self._name}")

    async def _join(self) -> LeaseKeepalive:
        self._name = f"{stored.random.getrandbits(64):016x}"
        asked_s = now_s()
        joining = self._calls.txn().put(self._line_key, PADDING, ttl=self._crew.ttl).get(self._line_key)
        try:
            outcome = await joining.commit(CALL_S)
        except StoreFull:
            outcome = await joining.delete(self._jobs.key("reserve")).commit(CALL_S)
        entry = outcome.results[1]
        assert isinstance(entry, Item), entry
        return LeaseKeepalive(self._calls, BaseLease(entry.lease, self._crew.ttl), asked_s)

    def _resume(self) -> LeaseKeepalive | None:
        """Take over the position of a worker that has just timed out, if there is one."""
        with suppress(KeyError):
            _, position = self._crew.lingering.popitem()
            if not position.keepalive.lost:  # as it is in a forked child
                self._name = position.worker
                return position.keepalive
        return None

    def _linger(self, keepalive: LeaseKeepalive) -> None:
        """Give the position up unless it is resumed soon. The caller's own loop may not run again until then."""
        connect = self._calls.in_background()

        async def give_up(loop: Loop) -> None:
            await loop.sleep(LINGER_TTLS * self._capped_ttl_s)
            if self._crew.lingering.pop(self, None):
                keepalive.end()
                with suppress(QuorateError):
                    await (self._calls if connect is None else connect()._async).revoke(keepalive.lease.id, CALL_S)

        if connect is None:
            self._calls.loop.spawn(partial(give_up, self._calls.loop))
        else:
            background.spawn(lambda: run(give_up(GEVENT)))

    async def _leave(self, timeout: float) -> None:
        """Undo a claim that has taken effect, and keep one that is still in flight from doing so."""
        self.close()
        if self._name:
            change = self._calls.txn()
            if self._claimed is not None:
                key = self._jobs.held_key(self._record.id)
                change.if_value(key, self._signed_record()).delete(key).delete(key + LEASE)
                change.put(self._claimed.key, self._claimed.value).otherwise()
            await change.delete(self._line_key).commit(timeout)
        self._name, self._keepalive, self._claimed = "", None, None

    async def _wait_in_line(self, keepalive: LeaseKeepalive, deadline: Deadline | None) -> Job[Any] | None:
        """Wait for a job and try to claim it; return None if the caller should try again."""
        overlooked = None
        while not keepalive.lost:
            scan = await self._calls.scan(self._jobs.key("line/"))
            line = [item.key for item in sorted([item async for item in scan], key=attrgetter("revision"))]
            if self._line_key not in line:
                self._name = ""
                keepalive.end()
                break
            ahead = line[: line.index(self._line_key)]
            is_late = deadline is not None and not deadline.left_s
            ready = await self._jobs.next_ready()
            if ready is not None and (not ahead or ready == overlooked):
                return await self._claim(keepalive, ready, [] if is_late else ahead[:MAX_EVICTED])
            if is_late and ready is None:
                position = Position(self._name, keepalive)
                self._name, self._keepalive = "", None
                self._crew.lingering[self] = position
                self._linger(keepalive)
                raise QueueEmpty(self._jobs.name)
            stall_s = STALL_TTLS * self._capped_ttl_s
            if ready is None:
                # Workers further back look less often, so that a long line reads little more than a short one.
                wait_s = _within(deadline, stall_s * min(max(len(ahead), 1), MAX_STALLS))
            else:
                wait_s = max(_within(deadline, stall_s), GRACE_S)
            is_quiet = await self._is_quiet(keepalive, ahead, scan.revision, wait_s)
            overlooked = ready if is_quiet else None
        return None

    async def _is_quiet(self, keepalive: LeaseKeepalive, ahead: list[bytes], revision: int, seconds: float) -> bool:
        """Wait for the previous worker to leave or, at the front, for a job to change; return True on timeout."""
        key, prefix = (ahead[-1], None) if ahead else (None, self._jobs.key("jobs/"))
        async with await self._calls.watch(key, prefix=prefix, from_revision=revision + 1) as watch:
            with keepalive.on_loss(watch.close), suppress(Compacted):
                return await watch.next(seconds) is None
        return False

    # The job

    async def _claim(self, keepalive: LeaseKeepalive, ready: Item, stalled: list[bytes]) -> Job[Any] | None:
        before = replace(Record.of(ready), worker="")
        value, problem = self._crew.decode(await self._jobs.value(before.id, CALL_S))
        key = self._jobs.held_key(before.id)
        if ready.key == key and before.attempts >= self._crew.attempts:
            problem = "its worker died or lost its lease"
        # The attempt counts from now on, in case the job kills its worker.
        self._record = replace(before, attempts=before.attempts + 1)
        change = self._calls.txn().if_present(self._line_key).if_revision(ready.key, ready.revision)
        for each in (ready.key, self._line_key, *stalled):
            change.delete(each)
        if problem:
            self._bury(change, before, problem)
        else:
            change.put(key, self._signed_record()).put(key + LEASE, self._name, lease=keepalive.lease)
            self._claimed = ready
        outcome = await change.commit(self._commit_s)
        if not outcome.succeeded:
            self._claimed = None
        elif problem:
            logger.warning("job {} of the queue {!r} is a dead letter: {}", before.id, self._jobs.name, problem)
        elif not keepalive.lost:
            return Job(before.id, value, self._record.attempts, outcome.revision, keepalive)
        return None

    def _signed_record(self) -> bytes:
        return replace(self._record, worker=self._name).encode()

    def _release(self) -> AsyncTransaction:
        """Return a transaction that removes the job's record, provided that this worker still holds the job."""
        key = self._jobs.held_key(self._record.id)
        return self._calls.txn().if_value(key + LEASE, self._name).delete(key).delete(key + LEASE)

    def _bury(self, change: AsyncTransaction, record: Record, error: str) -> None:
        error = error.encode(errors="replace")[:MAX_ERROR_BYTES].decode(errors="ignore")
        error = "".join(each if each.isprintable() else " " for each in error)
        change.put(self._jobs.key(f"dead/{record.id}"), replace(record, error=error).encode())


def _within(deadline: Deadline | None, seconds: float) -> float:
    return seconds if deadline is None else min(seconds, deadline.left_s)
