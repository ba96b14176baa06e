"""Routes each call to a core, in the thread that owns the core's sockets and event loop.

This module must not import gevent, which would slow down the command line. `background` and `threads` have the
parts that need it.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Coroutine
from contextlib import closing
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypeVar

from quorate.actors.client.blocking_query import Waiter
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Unavailable
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import Loop
from quorate.actors.tracing.context import API
from quorate.client.core import Core, Era, L
from quorate.client.links import Links

if TYPE_CHECKING:
    from quorate.actors.tracing.client import ClientTracing

T = TypeVar("T")


class Workforce(Protocol):
    """The workers of a client's queues; see `quorate.queues.workforce`."""

    def reopen(self) -> None: ...

    def stop(self) -> None: ...

    async def join(self) -> None: ...

    def resume(self) -> None: ...

    def pause(self) -> None: ...

    def unpause(self) -> None: ...

    @property
    def has_jobs(self) -> bool: ...

    @property
    def has_pending_writes(self) -> bool: ...

    @property
    def has_busy_pool(self) -> bool: ...

    @property
    def served_queues(self) -> list[str]: ...

    def close(self) -> None: ...


class Dispatcher(Generic[L]):  # noqa: UP046 (as `Core`)
    """Runs calls on a core. This base class does so directly, in the calling thread.

    Args:
        caller_loop: the event loop on which callers wait.
        check_caller: raises an error if no call may be made from where it is called.

    Attributes:
        is_thread_safe: whether any thread may make calls.
        workforce: set by the first queue.
        tracing: set by a client that has its own tracer.
    """

    is_thread_safe = False
    workforce: Workforce | None = None
    tracing: ClientTracing | None = None
    caller_loop: Loop = GEVENT

    def __init__(
        self, core: Core[L], caller_loop: Loop = GEVENT, check_caller: Callable[[], None] = lambda: None
    ) -> None:
        self.core = core
        self.caller_loop = caller_loop
        self._check_caller = check_caller

    @property
    def era(self) -> Era:
        """The present `Era` of the calls. Any thread may ask."""
        return self.core.era

    def here(self) -> Dispatcher[L]:
        """Return the dispatcher whose `core`, `run` and `do` the calling thread may use."""
        self._check_caller()
        return self

    def shared(self) -> Dispatcher[L]:
        """Like `here`, but return the dispatcher that any thread may use, if there is one."""
        return self.here()

    def call(
        self, start: Callable[[Core[L], Deadline], Coroutine[Any, Any, T]], timeout: float, is_read: bool = False
    ) -> Coroutine[Any, Any, T]:
        """Return a coroutine that runs `start(core, deadline)` on the calling thread's core."""
        here = self.here()
        here.core.check_open()
        deadline = Deadline(timeout)
        return here.run(start(here.core, deadline), deadline, is_read)

    def propose(self, command: bytes, timeout: float, session: bool = True) -> Coroutine[Any, Any, Any]:
        """Call `Core.propose`."""
        call = self.call(lambda core, deadline: core.propose(command, deadline, session), timeout)
        if self.tracing is not None:
            call = self.tracing.follow(call)  # samples the commands outside a trace
        return self.traced(call, "command", request=command)

    def read(
        self, query: Any, timeout: float, consistency: str, node: str | int | None = None
    ) -> Coroutine[Any, Any, Any]:
        """Call `Core.read`."""
        call = self.call(lambda core, deadline: core.read(query, deadline, consistency, node), timeout, True)
        return self.traced(call, "query", request=query)

    def traced(
        self, call: Coroutine[Any, Any, T], name: str, *, request: object = None, method: str = ""
    ) -> Coroutine[Any, Any, T]:
        """Give a call a span if the caller is in a trace. It names the store's operation, or the machine's method."""
        if API not in sys.modules:
            return call
        from quorate.actors.tracing.client import spans_for

        spans = spans_for(self.tracing)
        if spans is None or not spans.is_wanted():
            return call
        return spans.follow_request(call, name, request, method)

    def run(
        self, coroutine: Coroutine[Any, Any, T], deadline: Deadline | None = None, is_read: bool = False
    ) -> Coroutine[Any, Any, T]:
        """Return a coroutine that runs `coroutine` in the core's thread.

        Args:
            deadline: when the call times out by itself; None if it may take arbitrarily long.
            is_read: whether the call is free of side effects, so that its outcome is never unknown.
        """
        return coroutine

    def do(self, function: Callable[[], object]) -> None:
        """Have the core's thread call a non-blocking function, without waiting for that thread."""
        function()

    def close(self) -> None:
        """Close the core. Idempotent."""
        self.core.close()

    # Work queues

    def may_run_workers(self) -> bool:
        """Whether workers that are declared now start at once."""
        return not self.core.closed

    def leaves_work_to_others(self, queue: str | None = None) -> bool:
        """Whether a queue's declared workers should claim nothing for now, as other processes are better placed."""
        return False

    def has_failed(self) -> bool:
        """Whether the calls go to an embedded member that has failed."""
        return False

    def begin_exit(self) -> None:
        """Begin any other grace period, as the interpreter exits, so that it overlaps that of the workers."""

    def start_workers(self) -> None:
        if self.workforce is not None:
            self.workforce.reopen()

    def stop_workers(self) -> None:
        """Have the workers claim no more jobs, and begin their grace period."""
        if self.workforce is not None:
            self.workforce.stop()

    async def drain_workers(self) -> None:
        """Stop the workers, and wait until their jobs are finished or returned. Call this before `close`."""
        if self.workforce is not None:
            self.workforce.stop()
            with closing(self.workforce):
                await self.workforce.join()


class DispatchedWaiter(Waiter):
    """A waiter that may move between threads. When its core changes, it sends the pending query again."""

    def __init__(self, dispatcher: Dispatcher[Links], first: Waiter) -> None:
        self._waiter = first
        self._dispatcher = dispatcher
        self._home = dispatcher.here()
        self._core = self._home.core
        self._closed = False

    async def answer(self, query: Any, timeout: float | None = None) -> Any:
        """Return the state machine's next answer to the query; None on timeout or after `close`."""
        here = self._dispatcher.here()
        if here.core is not self._core:
            # A late answer to the old query must not be mistaken for the answer to the next one.
            self._close_waiter()
            waiter = here.core.new_waiter()
            waiter.take_over(self._waiter)
            self._home, self._core, self._waiter = here, here.core, waiter
            if self._closed:
                self._waiter.close()
        deadline = None if timeout is None else Deadline(timeout)
        try:
            call = here.run(self._waiter.answer(query, timeout), deadline, True)
            return await self._dispatcher.traced(call, "wait")
        except Unavailable:  # the background thread is blocked
            return None

    def close(self) -> None:
        """Stop waiting. Any thread may call this, more than once."""
        self._closed = True
        self._close_waiter()

    def _close_waiter(self) -> None:
        if self._waiter.is_in_process:
            self._home.do(self._waiter.close)

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        # A pending query counts against the client's limit. At exit, globals and the event loop may be gone already.
        if not is_finalizing():
            self._waiter.close_soon()
