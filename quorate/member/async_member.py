"""The embedded member for asyncio."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Self, TypeVar, overload

from quorate.actors.client.deadline import Deadline
from quorate.client.admin import AsyncClusterAdmin
from quorate.client.core import EndpointStatus
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.system import clocks
from quorate.transport_zmq.errors import WrongLoop

from .async_changes import TaskChanges
from .async_dispatch import AsyncMemberDispatcher, HostLoop, in_background
from .async_leadership import AsyncJobs, AsyncLead
from .base import BaseMember, M, M_co, checked_timeout

if TYPE_CHECKING:
    from prometheus_client import CollectorRegistry

    from quorate.typed.calls import AsyncCalls

_Job = TypeVar("_Job", bound=Callable[[AsyncLead], Awaitable[object]])


class AsyncMember(BaseMember[M_co], AsyncKeyValueCalls):
    """A member of a cluster that runs inside this program, for asyncio. It has the arguments and errors of `Member`.

        member = AsyncMember(Flags, name="n1", peers=peers, data_dir="data", secret=secret)
        app = FastAPI(lifespan=member.lifespan)  # or: async with member

        await member.calls.set("dark", True)

    It can be created outside an event loop. Its calls belong to the loop that starts it. The member itself runs on a
    background thread, so a blocked loop does not stop its heartbeats.
    """

    _changes: TaskChanges
    _jobs: AsyncJobs
    _dispatcher: AsyncMemberDispatcher

    @overload
    def __init__(
        self: AsyncMember[M],
        machine: type[M],
        *,
        wait_ready: bool = True,
        start_timeout: float | None = 60.0,
        registry: CollectorRegistry | None = None,
        **settings: Any,
    ) -> None: ...

    @overload
    def __init__(
        self: AsyncMember[Any],
        machine: Callable[[], Any] | None = None,
        *,
        wait_ready: bool = True,
        start_timeout: float | None = 60.0,
        registry: CollectorRegistry | None = None,
        **settings: Any,
    ) -> None: ...

    def __init__(
        self,
        machine: Callable[[], Any] | None = None,
        *,
        wait_ready: bool = True,
        start_timeout: float | None = 60.0,
        registry: CollectorRegistry | None = None,
        **settings: Any,
    ) -> None:
        BaseMember.__init__(
            self,
            machine,
            wait_ready=wait_ready,
            start_timeout=start_timeout,
            registry=registry,
            settings=settings,
            new_jobs=AsyncJobs,
            changes=TaskChanges(in_background),
        )
        self._loop = HostLoop(self._start_tasks)
        if self._lifecycle.settings.is_guest:
            self._loop.bind_at_first_use()
        dispatcher = AsyncMemberDispatcher(self._lifecycle, self._loop)
        AsyncKeyValueCalls.__init__(self, dispatcher, self._loop)

    @cached_property
    def calls(self) -> AsyncCalls:
        """The machine's commands and queries, as coroutines: `await member.calls.set("dark", True)`.

        Type checkers check only the form `await member.calls.call(Flags.set, "dark", True)`.
        """
        calls: AsyncCalls = self._typed_machine().on(self)
        return calls

    @cached_property
    def cluster(self) -> AsyncClusterAdmin:
        """Administration: membership, leadership and backups."""
        return AsyncClusterAdmin(self._dispatcher)

    async def status(self, timeout: float = 5.0, *, cluster: bool = False) -> list[EndpointStatus]:
        """Return the status of this member, or with `cluster=True` of every member. See `Client.status`."""
        return await self._status(timeout, cluster)

    def while_leader(self, job: _Job) -> _Job:
        """Decorate an `async def` function to run as a task whenever this member becomes the leader.

        The job gets an `AsyncLead`, and is cancelled when leadership is lost. See `Member.while_leader`.

        Raises:
            InvalidConfig: the job is not an `async def` function, or does not take one argument.
        """
        self._jobs.add(job)
        return job

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @asynccontextmanager
    async def lifespan(self, app: object = None) -> AsyncIterator[None]:
        """Run the member for as long as an ASGI application runs: `FastAPI(lifespan=member.lifespan)`."""
        async with self:
            yield

    async def start(self) -> None:
        """Start the member, as an `async with` block does. See `Member.start` for the errors."""
        with self._lifecycle.starting():
            if self._must_defer:
                self._defer()
                return
            if self._lifecycle.is_open:  # a forked child has attached by itself
                self._loop.check_runs_here()
            else:
                self._loop.bind()
            self._lifecycle.read_machine()
            began_s = clocks.monotonic_s()
            if not self._lifecycle.settings.listen.is_literal:
                await in_background(partial(self._lifecycle.wait_for_name, self._start_timeout))
            try:
                if not self._lifecycle.is_open:
                    await in_background(self._lifecycle.start, must_finish=True)
                    self._start_tasks()
                await in_background(partial(self._finish_start, began_s))
            except BaseException:
                await self.close()
                raise

    async def wait_until_ready(self, timeout: float | None = None) -> None:
        """Wait until the member is `ready`, for example after a start with `wait_ready=False`.

        Args:
            timeout: the seconds to wait; None for no limit.

        Raises:
            MemberNotReady: the member was not ready in time. The message says why.
        """
        self._lifecycle.running()  # a forked child attaches first
        await in_background(partial(self._lifecycle.wait_ready, checked_timeout("timeout", timeout)))

    async def leave(self, timeout: float = 10.0) -> None:
        """Remove this member from its cluster, then close it. See `Member.leave`."""
        self._lifecycle.running()  # a forked child attaches first
        try:
            await self._pause_work()
            await in_background(partial(self._lifecycle.leave, Deadline(timeout)))
        except BaseException:
            self._resume_work()
            raise
        await self.close()

    async def close(self) -> None:
        """Finish or cancel all jobs, hand over leadership, and release the data and the ports. See `Member.close`."""
        self._lifecycle.cancel_start()
        if not self._lifecycle.is_open:
            return
        async with AsyncExitStack() as steps:  # in reverse order, and even if the wait for the jobs is cancelled
            steps.push_async_callback(self._loop.run_blocking, self._lifecycle.stop)
            steps.callback(self._dispatcher.close)
            steps.push_async_callback(self._changes.stop)
            steps.push_async_callback(self._dispatcher.drain_workers)
            self._dispatcher.stop_workers()
            await self._jobs.stop()

    def _defer(self) -> None:
        if not self._lifecycle.is_open:
            self._loop.bind_at_first_use()
        super()._defer()

    def _on_first_use(self) -> None:
        # If an asyncio loop is running, this check has a side effect: `HostLoop` adopts it, and starts the tasks.
        with suppress(WrongLoop):  # without one, the tasks start when the member is first used on a loop
            self._loop.check_runs_here()

    def _start_tasks(self) -> None:
        self._lifecycle.started()  # a forked child attaches first
        self._changes.start()
        self._dispatcher.start_workers()  # first, since a leader-only job may call `take`
        self._jobs.start()
