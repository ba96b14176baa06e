"""The embedded member for asyncio."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Self, TypeVar, overload

from actors.runtime import background
from quorate.client.admin import AsyncClusterAdmin
from quorate.client.asyncio_loop import AsyncioLoop
from quorate.client.client_core import EndpointStatus
from quorate.client.kv_calls import AsyncKeyValueCalls

from .async_leadership import AsyncJobs, AsyncLead
from .base import BaseMember, M, M_co, checked_timeout
from .changes import TaskChanges
from .dispatch import async_member_dispatcher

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
        BaseMember.__init__(self, machine, wait_ready, start_timeout, registry, settings)
        self._loop = self._gate.caller_loop = _HostLoop()
        AsyncKeyValueCalls.__init__(self, self._gate, self._loop)
        self._changes = TaskChanges(self._lifecycle, _in_background)
        self._jobs: AsyncJobs = AsyncJobs(self._lifecycle.settings)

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
        return AsyncClusterAdmin(self._gate)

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
        """Start the member, as entering it does. See `Member.start`."""
        with self._lifecycle.starting():
            self._gate.inner = None
            self._loop.bind()
            began_s = time.monotonic()
            if not self._lifecycle.settings.listen.is_literal:
                await _in_background(partial(self._lifecycle.wait_for_name, self._start_timeout))
            try:
                await _in_background(self._launch, finishes=True)
                runtime = self._lifecycle.running()
                self._gate.inner = async_member_dispatcher(runtime, self._machine, self._loop)
                self._changes.start()
                self._jobs.start()
                if self._waits_for_ready:
                    await _in_background(partial(self._lifecycle.wait_ready, self._start_timeout, began_s))
            except BaseException:
                await self.close()
                raise

    async def wait_until_ready(self, timeout: float | None = None) -> None:
        """Wait until the member is `ready`; raise `MemberNotReady` after `timeout` seconds."""
        self._lifecycle.running()
        await _in_background(partial(self._lifecycle.wait_ready, checked_timeout("timeout", timeout)))

    async def close(self) -> None:
        """Cancel the leader-only jobs, hand over leadership, and release the data and the ports. See `Member.close`."""
        self._lifecycle.cancel_start()
        if not self._lifecycle.is_open:
            return
        async with AsyncExitStack() as steps:  # in reverse order, and even if the wait for the jobs is cancelled
            steps.push_async_callback(self._loop.run_blocking, self._lifecycle.stop)
            steps.callback(self._gate.close)
            steps.push_async_callback(self._changes.stop)
            await self._jobs.stop()


class _HostLoop(AsyncioLoop):
    """The event loop that starts the member. Recipes may take hold of this object before that loop exists."""

    def __init__(self) -> None:
        pass

    def bind(self) -> None:
        """Adopt the running loop."""
        super().__init__()


async def _in_background(function: Callable[[], object], *, finishes: bool = False) -> None:
    """Run a function on the background thread. Cancelling kills it or, with `finishes`, waits for it to return."""
    loop = asyncio.get_running_loop()
    outcome: asyncio.Future[Exception | None] = loop.create_future()

    def run() -> None:
        error = None
        try:
            function()
        except Exception as raised:
            error = raised
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(outcome.set_result, error)

    kill = background.spawn(run)
    try:
        error = await asyncio.shield(outcome)
    except asyncio.CancelledError:
        if finishes:
            await asyncio.shield(outcome)
        else:
            kill()
        raise
    if error is not None:
        raise error
