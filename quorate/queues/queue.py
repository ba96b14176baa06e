"""`Queue` and `AsyncQueue`."""

from __future__ import annotations

import math
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from datetime import datetime
from typing import Any, TypeVar

from quorate.actors.arguments import check_function
from quorate.actors.client.deadline import Deadline
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import run
from quorate.client.store.calls import AsyncKeyValueCalls, KeyValueCalls
from quorate.client.store.results import ttl_in_ms
from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.kv_commands import MAX_KEY_BYTES
from quorate.raft.machines.kv_leases import MAX_TTL_MS
from quorate.raft.machines.kv_queue_commands import MAX_PRIORITY
from quorate.recipes.clients import awaitable, coroutines_of
from quorate.recipes.wait_queue import TTL_S
from quorate.typed.annotations import Kinds
from quorate.typed.encoding import Misfit
from quorate.typed.errors import InvalidMachine, WrongArgument
from quorate.typed.packing import pack
from quorate.typed.payloads import PAYLOAD

from . import hooks, operations
from .claims import MAX_BACKOFF_S, MAX_COUNT, Policy
from .consumer import Consumer
from .pool import Pool, holders_on, is_asyncio
from .producer import MAX_VALUE_BYTES, MIN_TIMEOUT_S
from .stored import StoredJobs
from .tracing import QueueTracing, context_to_store
from .worker import Job, Worker, decode
from .workforce import Workforce

F = TypeVar("F", bound=Callable[[Any], object])
AsyncF = TypeVar("AsyncF", bound=Callable[[Any], Awaitable[object]])

TAKE_ATTEMPTS = 5
WORKER_ATTEMPTS = 13  # with the default backoff, the last comes after 68 minutes
GRACE_S = 15.0  # half of what gunicorn and Kubernetes allow a process by default
MAX_CONCURRENCY = 10_000
MAX_SECONDS = MAX_TTL_MS / 1000
_ANY: Any = Any


@dataclass(frozen=True)
class DeadLetter[T]:
    """A job that has used up its attempts. It stays in the queue until you `requeue` or `discard` it.

    Attributes:
        id: what `put` returned.
        value: the job's value; None if this program cannot decode it.
        put_at: when the job was added, by the clock of the process that added it.
        attempts: how many attempts it has had.
        error: why its last attempt failed.
    """

    id: str
    value: T | None
    put_at: datetime
    attempts: int
    error: str


class Queue[T]:
    """A first-in, first-out work queue, which gives each job to one worker at a time.

        mail = Queue(member, "mail", Email)

        @mail.worker(concurrency=8)
        def send(job): ...

        mail.put(Email(to="a@example.com"), delay=60)

    A job runs at least once. If its worker raises an exception or crashes, the job is retried. After its last attempt
    it becomes a `DeadLetter`.

    Creating a queue sends nothing, so a module may do that before its member starts. Threads, greenlets and forked
    children may share the object. The arguments are not stored in the cluster, so give every process the same ones.

    Args:
        client: a `Member`, a `Client` or a `LocalCluster`.
        name: 1 to 200 characters, without a slash.
        value_type: the type of the jobs' values, which may be any annotation that a typed command accepts. By default,
            a value may be anything that JSON can hold.
        attempts: how many times a job is tried before it becomes a dead letter. The default is 13 with `worker`, which
            spans more than an hour, and 5 with `take`.
        backoff: the seconds before the first retry. The pause doubles with each retry, up to an hour.
        limit: how many jobs the queue may hold, including those that are delayed, running or dead.
        ttl: the seconds after which the job of a crashed worker returns to the queue. A live worker keeps renewing its
            lease, so this does not limit how long a job may run.
        grace: the seconds for which `close` and the program's exit wait for a running job. After that, the job is cut
            off: `job.lost` becomes true, and the job returns to the queue without using an attempt.
        warn_after: log a warning about each job that runs for more than this many seconds.

    Raises:
        InvalidConfig: an argument is out of bounds, or values of `value_type` cannot be stored.
    """

    def __init__(
        self,
        client: KeyValueCalls,
        name: str,
        value_type: type[T] = _ANY,
        *,
        attempts: int | None = None,
        backoff: float = 1.0,
        limit: int = 100_000,
        ttl: float = TTL_S,
        grace: float = GRACE_S,
        warn_after: float | None = None,
    ) -> None:
        self._client = client
        self._queue = AsyncQueue(
            coroutines_of(client),
            name,
            value_type,
            attempts=attempts,
            backoff=backoff,
            limit=limit,
            ttl=ttl,
            grace=grace,
            warn_after=warn_after,
        )

    def __repr__(self) -> str:
        return repr(self._queue).removeprefix("Async")

    def put(
        self, value: T, *, delay: float = 0.0, key: str | None = None, priority: int = 0, timeout: float = 5.0
    ) -> str:
        """Add a job exactly once, and return its id.

        Args:
            value: what the worker gets as `job.value`.
            delay: the seconds before any worker may get the job, up to a year.
            key: prevents duplicates. If a waiting or running job has the same key, nothing is added, and the id of that
                job is returned.
            priority: from -100 to 100. Of the jobs that are ready, workers get those with the highest priority first.
            timeout: the seconds to wait for the cluster.

        Raises:
            WrongArgument, OutOfBounds: the value has the wrong type, or exceeds 1 MiB. Nothing was added.
            QueueFull, StoreFull, Unavailable: nothing was added.
            OutcomeUnknown: the job may have been added, or still may be. If you repeat the call, you may get two jobs.
        """
        return run(self._queue.put(value, delay=delay, key=key, priority=priority, timeout=timeout))

    def cancel(self, id: str, timeout: float = 5.0) -> bool:
        """Delete a job that is ready or delayed.

        Args:
            id: what `put` returned.
            timeout: the seconds to wait for the cluster.

        Returns:
            True if the job was deleted; False if it is running, done or a dead letter.
        """
        return run(self._queue.cancel(id, timeout))

    def worker(self, concurrency: int = 1) -> Callable[[F], F]:
        """Decorate a function to be called with each `Job` of this queue.

        A job is done when the function returns. If it raises an exception, that is logged, and the job is retried or
        becomes a dead letter.

        With a `Member`, the workers start when the member does, unless it is a guest. With a `Client`, they start at
        once. When the member or client closes, or the program exits, they get `grace` seconds to finish their jobs.

        Args:
            concurrency: how many jobs this process runs at once, each in a thread.

        Raises:
            InvalidConfig: the function is `async def` or does not take one argument, or the queue already has a worker
                function.
        """
        return self._queue._declaring(concurrency)

    @contextmanager
    def take(self, timeout: float | None = None) -> Iterator[Job[T]]:
        """Return a context manager that waits for a job, and marks it done at the end of the block.

            with mail.take() as job:
                send(job.value)

        If the block raises an exception, that propagates, and the job is retried or becomes a dead letter. After a
        cancellation or `SystemExit`, the retry comes without backoff.

        If the program is stopping, the job is not to blame, so it returns to the queue without using an attempt. That
        applies to Ctrl-C, to `sys.exit` in a handler of SIGTERM, and to a cancellation that is followed within 2
        seconds by `close` or the program's exit.

        Args:
            timeout: the seconds to wait for a job to become ready. None waits indefinitely, even while the cluster is
                unavailable. The call can take longer while workers that came earlier are served, or while a request is
                in flight. A request may take `ttl` or 5 seconds, whichever is more.

        Raises:
            QueueEmpty: no job was ready within `timeout` seconds.
            JobLost: at the end of the block, the job's lease had ended, or a stop had cut the job off.
            Unavailable, OutcomeUnknown: the cluster did not respond in time. After the block, the job may run again.
        """
        worker = self._queue._new_worker()
        job = run(worker.take(timeout))
        try:
            with self._queue._tracing.attempt(job):
                try:
                    run(hooks.before(job, is_async=False, is_borrowed=True))
                    yield job
                finally:
                    run(hooks.after(job, is_async=False, is_borrowed=True))
        except BaseException as error:
            run(worker.finish(job, error))
            raise
        run(worker.finish(job, None))

    def length(self, timeout: float = 5.0) -> int:
        """Count the jobs that are ready, delayed or running."""
        return run(self._queue.length(timeout))

    def dead_letters(self, timeout: float = 5.0) -> list[DeadLetter[T]]:
        """Return the dead letters, oldest first. The timeout applies to each request."""
        return run(self._queue.dead_letters(timeout))

    def requeue(self, id: str | None = None, timeout: float = 5.0) -> int:
        """Put dead letters back into the queue, with fresh attempts and ahead of newer jobs. Return how many.

        If another job has taken a dead letter's `key` in the meantime, it stays a dead letter, and a warning is logged.

        Args:
            id: the id of one dead letter, or None for all of them.
            timeout: the seconds to wait for each request.
        """
        return run(self._queue.requeue(id, timeout))

    def discard(self, id: str | None = None, timeout: float = 5.0) -> int:
        """Delete dead letters, and return how many were deleted.

        Args:
            id: the id of one dead letter, or None for all of them.
            timeout: the seconds to wait for each request.
        """
        return run(self._queue.discard(id, timeout))


class AsyncQueue[T]:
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
        attempts: int | None = None,
        backoff: float = 1.0,
        limit: int = 100_000,
        ttl: float = TTL_S,
        grace: float = GRACE_S,
        warn_after: float | None = None,
    ) -> None:
        self._jobs = StoredJobs(awaitable(client), name)
        self._client = client
        if attempts is not None:
            _check_count("attempts", attempts, MAX_COUNT)
        _check_count("limit", limit, MAX_COUNT)
        _check_seconds("backoff", backoff, MAX_BACKOFF_S)
        _check_seconds("grace", grace, MAX_SECONDS)
        if warn_after is not None:
            _check_seconds("warn_after", warn_after, MAX_SECONDS)
        kinds = Kinds()
        try:
            self._kind = kinds.of(value_type)
            kinds.finish()
        except InvalidMachine as error:
            raise InvalidConfig("value_type", value_type, f"a type that can be stored: {error}") from None
        self._limit = limit
        ttl = ttl_in_ms(ttl) / 1000
        self._take_policy = Policy(name, attempts or TAKE_ATTEMPTS, backoff, ttl, grace, warn_after, is_pool=False)
        self._pool_policy = self._take_policy._replace(attempts=attempts or WORKER_ATTEMPTS, is_pool=True)
        self._tracing = QueueTracing(name, client._dispatcher.tracing)
        self._workforce = Workforce.of(client)
        self._consumer: Consumer | None = None  # kept alive, for what it has learned about the queue

    def __repr__(self) -> str:
        return f"AsyncQueue({self._jobs.name!r})"

    async def put(
        self, value: T, *, delay: float = 0.0, key: str | None = None, priority: int = 0, timeout: float = 5.0
    ) -> str:
        """Add a job exactly once, and return its id; see `Queue.put`. A cancelled call may still add the job."""
        _check_seconds("delay", delay, MAX_SECONDS)
        if type(priority) is not int or abs(priority) > MAX_PRIORITY:
            raise InvalidConfig("priority", priority, f"a whole number from -{MAX_PRIORITY} to {MAX_PRIORITY}")
        try:
            data = pack(self._kind.encode(value, PAYLOAD))
        except Misfit as misfit:
            raise WrongArgument(misfit.describe("value")) from None
        except UnicodeEncodeError:
            raise WrongArgument("value has a string with surrogates, which UTF-8 cannot encode") from None
        job_key = b"" if key is None else _encoded("key", key)
        job = operations.NewJob(math.ceil(1000 * delay), job_key, data, priority)
        return await self._tracing.put(self._put(job, timeout))

    async def _put(self, job: operations.NewJob, timeout: float) -> str:
        job = job._replace(context=context_to_store())
        deadline = Deadline(timeout)
        producer = None
        if len(job.value) <= MAX_VALUE_BYTES and timeout >= MIN_TIMEOUT_S:
            producer = self._workforce.producer(self._jobs.name, self._limit, timeout)
        return await operations.put(self._jobs, job, self._limit, deadline, producer.add if producer else None)

    async def cancel(self, id: str, timeout: float = 5.0) -> bool:
        """Delete a job that is ready or delayed. Return False if it is running, done or dead."""
        return await operations.cancel(self._jobs, _encoded("id", id), Deadline(timeout))

    def worker(self, concurrency: int = 1) -> Callable[[AsyncF], AsyncF]:
        """Like `Queue.worker`, for an `async def` function.

        Each job runs in a task, which is cancelled if it is still running `grace` seconds after a stop has begun.
        """
        return self._declaring(concurrency)

    @asynccontextmanager
    async def take(self, timeout: float | None = None) -> AsyncIterator[Job[T]]:
        """Return an async context manager that waits for a job, and marks it done at the end; see `Queue.take`."""
        worker = self._new_worker()
        is_async = is_asyncio(self._client.loop)
        job = await worker.take(timeout)
        try:
            with self._tracing.attempt(job):
                try:
                    await hooks.before(job, is_async=is_async, is_borrowed=True)
                    yield job
                finally:
                    if not isinstance(sys.exception(), GeneratorExit):  # a coroutine that is being closed cannot wait
                        await hooks.after(job, is_async=is_async, is_borrowed=True)
        except BaseException as error:
            await worker.finish(job, error)
            raise
        await worker.finish(job, None)

    async def length(self, timeout: float = 5.0) -> int:
        """Count the jobs that are ready, delayed or running."""
        return await operations.length(self._jobs, timeout)

    async def dead_letters(self, timeout: float = 5.0) -> list[DeadLetter[T]]:
        """Return the dead letters, oldest first."""
        letters = []
        for record in await self._jobs.dead(timeout):
            if data := await self._jobs.value(record.id, timeout):
                value, _ = decode(self._kind, data)
                letters.append(DeadLetter(record.id, value, record.put_at, record.attempts, record.error))
        return letters

    async def requeue(self, id: str | None = None, timeout: float = 5.0) -> int:
        """Put one dead letter, or all of them, back into the queue, and return how many; see `Queue.requeue`."""
        return await operations.requeue(self._jobs, id, timeout)

    async def discard(self, id: str | None = None, timeout: float = 5.0) -> int:
        """Delete a dead letter, or all of them. Return how many there were."""
        return await self._jobs.discard_dead(id, timeout)

    def _new_worker(self) -> Worker:
        consumer = self._workforce.consumer(self._take_policy)
        self._consumer = consumer
        return Worker(consumer, self._kind, holders_on(self._client.loop))

    def _declaring(self, concurrency: int) -> Callable[[F], F]:
        if callable(concurrency):
            raise InvalidConfig("concurrency", concurrency, "a number; write @queue.worker() with the parentheses")
        _check_count("concurrency", concurrency, MAX_CONCURRENCY)
        loop = self._client.loop

        def declare(function: F) -> F:
            check_function("worker", function, "job", is_async=loop is not GEVENT, async_class="AsyncQueue")
            if has_workers(self):
                bound = f"the only one of the queue {self._jobs.name!r}; use a queue for each kind of job"
                raise InvalidConfig("worker", function, bound)
            self._workforce.add(Pool(function, concurrency, self._pool_policy, self._kind, loop, self._tracing))
            return function

        return declare


# For `quorate work`


def client_of(queue: Queue[Any] | AsyncQueue[Any]) -> KeyValueCalls | AsyncKeyValueCalls:
    """Return the member or client with which a queue was created."""
    return queue._client


def has_workers(queue: Queue[Any] | AsyncQueue[Any]) -> bool:
    """Whether a function has been declared with `worker`."""
    inner = queue._queue if isinstance(queue, Queue) else queue
    return inner._workforce.has_pool(inner._jobs.name)


def start_workers(queue: Queue[Any] | AsyncQueue[Any]) -> None:
    """Start a queue's workers, even in a guest."""
    inner = queue._queue if isinstance(queue, Queue) else queue
    inner._client._check_open()
    inner._workforce.start(inner._jobs.name)


def _encoded(name: str, text: object) -> bytes:
    data = text.encode(errors="surrogatepass") if isinstance(text, str) else b""
    if not 0 < len(data) <= MAX_KEY_BYTES:
        raise InvalidConfig(name, text, f"a string of 1 to {MAX_KEY_BYTES} bytes")
    return data


def _check_count(name: str, count: int, most: int) -> None:
    if type(count) is not int or not 1 <= count <= most:
        raise InvalidConfig(name, count, f"a whole number from 1 to {most:,}")


def _check_seconds(name: str, seconds: float, most: float) -> None:
    if type(seconds) not in (int, float) or not 0 <= seconds <= most:
        raise InvalidConfig(name, seconds, f"0 to {most:,.0f} seconds")
