"""`Queue` and `AsyncQueue`."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Generic, TypeVar

from quorate.actors.client.deadline import Deadline
from quorate.actors.runtime.loop import run
from quorate.client.store.calls import AsyncKeyValueCalls, KeyValueCalls
from quorate.client.store.results import ttl_in_ms
from quorate.raft.errors import InvalidConfig, QuorateError
from quorate.raft.machines.kv_leases import MAX_TTL_MS
from quorate.recipes.clients import awaitable, coroutines_of
from quorate.recipes.wait_queue import TTL_S
from quorate.typed.annotations import Kinds
from quorate.typed.encoding import VALUE_2, Misfit
from quorate.typed.errors import InvalidMachine, WrongArgument
from quorate.typed.packing import pack

from .stored import StoredJobs
from .worker import MAX_BACKOFF_S, Crew, Job, Worker

T = TypeVar("T")

MAX_COUNT = 1_000_000_000
_ANY: Any = Any


@dataclass(frozen=True)
class DeadLetter(Generic[T]):
    """A job that has used up its attempts, or could not be decoded.

    Attributes:
        value: None if this program cannot decode it.
        put_at: when it was put, by its producer's clock.
        error: why its last attempt failed.
    """

    id: str
    value: T | None
    put_at: datetime
    attempts: int
    error: str


class Queue(Generic[T]):
    """A first-in, first-out work queue, which gives each job to one worker at a time.

        mail = Queue(member, "mail", Email, attempts=5)
        mail.put(Email(to="a@example.com"), delay=60)
        with mail.take() as job:
            send(job.value)

    Creating a queue sends nothing, so a module may do that before its member starts. Threads, greenlets and forked
    children may share the object. The settings are not stored: give all users of a queue the same ones.

    Args:
        client: a `Member`, a `Client` or a `LocalCluster`.
        name: 1 to 200 characters, without a slash.
        value_type: any annotation that a typed command accepts. By default, the values are those of JSON.
        attempts: how often a job is taken before it becomes a dead letter.
        backoff: the seconds before the first retry. They double with each retry, up to an hour.
        limit: how many jobs the queue may hold, including those that are delayed, running or dead.
        ttl: the seconds after which the job of a crashed worker returns. It does not limit how long a job may run.
    """

    def __init__(
        self,
        client: KeyValueCalls,
        name: str,
        value_type: type[T] = _ANY,
        *,
        attempts: int = 5,
        backoff: float = 1.0,
        limit: int = 100_000,
        ttl: float = TTL_S,
    ) -> None:
        self._client = client
        self._queue = AsyncQueue(
            coroutines_of(client), name, value_type, attempts=attempts, backoff=backoff, limit=limit, ttl=ttl
        )

    def __repr__(self) -> str:
        return repr(self._queue).removeprefix("Async")

    def put(self, value: T, *, delay: float = 0.0, timeout: float = 5.0) -> str:
        """Add a job exactly once, and return its id. No worker gets it for `delay` seconds, at most a year.

        Raises:
            WrongArgument, OutOfBounds: the value has the wrong type, or exceeds 1 MiB. Nothing was added.
            QueueFull, StoreFull, Unavailable: nothing was added.
            OutcomeUnknown: the job may have been added, or still may be, at most once.
        """
        return run(self._queue.put(value, delay=delay, timeout=timeout))

    @contextmanager
    def take(self, timeout: float | None = None) -> Iterator[Job[T]]:
        """Return a context manager that waits for a job, and marks it done at the end of the block.

        If the block raises, the exception propagates, and the job is retried or becomes a dead letter. After an
        interruption such as `KeyboardInterrupt` or a cancellation, the retry has no backoff.

        Without a timeout this waits indefinitely, even while the cluster is unavailable. A timeout limits the wait
        for a job to become ready. The call outlasts it while earlier workers are served, or a request is in flight: a
        request may take `ttl` or 5 seconds, whichever is more.

        Raises:
            QueueEmpty: no job was ready within `timeout` seconds.
            JobLost: at the end of the block, the job's lease had ended. The attempt counts as failed.
            Unavailable, OutcomeUnknown: the cluster did not respond in time. After the block, the job may run again.
        """
        with closing(Worker(self._queue._crew)) as worker:
            job = None
            try:
                job = self._client.run_here(worker.take(timeout))
                yield job
            except BaseException as error:
                with suppress(QuorateError):  # the lease expires instead
                    self._client.run_here(worker.cancel() if job is None else worker.finish(error))
                raise
            run(worker.finish(None))

    def length(self, timeout: float = 5.0) -> int:
        """Count the jobs that are ready, delayed or running. This reads them in pages, so it is not a snapshot."""
        return run(self._queue.length(timeout))

    def dead_letters(self, timeout: float = 5.0) -> list[DeadLetter[T]]:
        """Return the dead letters, oldest first. The timeout applies to each request."""
        return run(self._queue.dead_letters(timeout))

    def requeue(self, id: str | None = None, timeout: float = 5.0) -> int:
        """Give a dead letter, or all of them, fresh attempts ahead of newer jobs. Return how many there were."""
        return run(self._queue.requeue(id, timeout))

    def discard(self, id: str | None = None, timeout: float = 5.0) -> int:
        """Delete a dead letter, or all of them. Return how many there were."""
        return run(self._queue.discard(id, timeout))


class AsyncQueue(Generic[T]):
    """A `Queue` for an `AsyncMember` or an `AsyncClient`, with the same arguments and errors. Tasks may share it.

    Example:
        async with mail.take() as job:
            await send(job.value)
    """

    def __init__(
        self,
        client: AsyncKeyValueCalls,
        name: str,
        value_type: type[T] = _ANY,
        *,
        attempts: int = 5,
        backoff: float = 1.0,
        limit: int = 100_000,
        ttl: float = TTL_S,
    ) -> None:
        self._jobs = StoredJobs(awaitable(client), name)
        for setting, count in (("attempts", attempts), ("limit", limit)):
            if type(count) is not int or not 1 <= count <= MAX_COUNT:
                raise InvalidConfig(setting, count, f"a whole number from 1 to {MAX_COUNT:,}")
        _check_seconds("backoff", backoff, MAX_BACKOFF_S)
        kinds = Kinds()
        try:
            kind = kinds.of(value_type)
            kinds.finish()
        except InvalidMachine as error:
            raise InvalidConfig("value_type", value_type, f"a type that can be stored: {error}") from None
        self._limit = limit
        self._crew = Crew(self._jobs, kind, attempts, backoff, ttl_in_ms(ttl) / 1000)

    def __repr__(self) -> str:
        return f"AsyncQueue({self._jobs.name!r})"

    async def put(self, value: T, *, delay: float = 0.0, timeout: float = 5.0) -> str:
        """Add a job exactly once, and return its id. A cancelled call may still add it."""
        _check_seconds("delay", delay, MAX_TTL_MS / 1000)
        try:
            data = pack(self._crew.kind.encode(value, VALUE_2))
        except Misfit as misfit:
            raise WrongArgument(misfit.describe("value")) from None
        except UnicodeEncodeError:
            raise WrongArgument("value has a string with surrogates, which UTF-8 cannot encode") from None
        return await self._jobs.put(data, delay, self._limit, Deadline(timeout))

    @asynccontextmanager
    async def take(self, timeout: float | None = None) -> AsyncIterator[Job[T]]:
        """Return a context manager that waits for a job, and marks it done at the end of the block."""
        with closing(Worker(self._crew)) as worker:
            job = None
            try:
                job = await worker.take(timeout)
                yield job
            except GeneratorExit:
                raise  # a coroutine that is being closed cannot wait
            except BaseException as error:
                with suppress(QuorateError):  # the lease expires instead
                    await (worker.cancel() if job is None else worker.finish(error))
                raise
            await worker.finish(None)

    async def length(self, timeout: float = 5.0) -> int:
        """Count the jobs that are ready, delayed or running."""
        return sum(map(len, (await self._jobs.records(timeout)).values()))

    async def dead_letters(self, timeout: float = 5.0) -> list[DeadLetter[T]]:
        """Return the dead letters, oldest first."""
        letters = []
        for record in await self._jobs.dead(timeout):
            if data := await self._jobs.value(record.id, timeout):
                value, _ = self._crew.decode(data)
                letters.append(DeadLetter(record.id, value, record.put_at, record.attempts, record.error))
        return letters

    async def requeue(self, id: str | None = None, timeout: float = 5.0) -> int:
        """Give a dead letter, or all of them, fresh attempts ahead of newer jobs. Return how many there were."""
        return await self._jobs.clear_dead(id, timeout, requeue=True)

    async def discard(self, id: str | None = None, timeout: float = 5.0) -> int:
        """Delete a dead letter, or all of them. Return how many there were."""
        return await self._jobs.clear_dead(id, timeout, requeue=False)


def _check_seconds(name: str, seconds: float, most: float) -> None:
    if type(seconds) not in (int, float) or not 0 <= seconds <= most:
        raise InvalidConfig(name, seconds, f"0 to {most:,.0f} seconds")
