"""The callers' side of an embedded member's calls: waiting in a thread, a greenlet or an asyncio task."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeVar

from gevent import get_hub

from actors.client.deadline import Deadline
from actors.client.in_time import LATE_S
from actors.runtime import background
from actors.runtime.gevent_actor import GeventFuture
from actors.runtime.guarded_loop import may_switch
from actors.runtime.native_threads import MAX_WAIT_S, NativeLock, new_lock
from quorate.client.asyncio_loop import AsyncioLoop
from quorate.client.dispatch import Dispatcher, Runner
from quorate.client.thread_dispatch import BackgroundRunner
from raft.driver.requests import LINEARIZABLE
from transport_zmq.errors import ClientClosed

from .core import MemberCore
from .handoff import Call, Handoff

if TYPE_CHECKING:
    from quorate.daemon.member import MemberRuntime

T = TypeVar("T")

SWEEP_S = 0.25  # how often an asyncio loop with pending calls checks whether the background thread is blocked


def member_dispatcher(runtime: MemberRuntime, machine: Callable[[], Any] | None) -> MemberDispatcher:
    """Return the dispatcher for a running member's blocking calls, which any thread or greenlet may use."""
    return MemberDispatcher(ThreadRunner(_handoff(runtime, machine)))


def async_member_dispatcher(
    runtime: MemberRuntime, machine: Callable[[], Any] | None, loop: AsyncioLoop
) -> MemberDispatcher:
    """Return the dispatcher for a running member's calls on the running asyncio loop."""
    dispatcher = _AsyncioDispatcher(_AsyncioRunner(_handoff(runtime, machine)))
    dispatcher.caller_loop = loop
    return dispatcher


def _handoff(runtime: MemberRuntime, machine: Callable[[], Any] | None) -> Handoff:
    return background.call(lambda: Handoff(MemberCore(runtime, machine)))


class MemberDispatcher(Dispatcher[MemberCore]):
    """Passes calls to the background thread. That thread's own calls, such as lease renewals, run directly."""

    is_thread_safe = True

    def __init__(self, runner: _HandoffRunner) -> None:
        super().__init__(runner)
        self.handoff = runner.handoff
        self._direct = Runner(runner.core)

    def here(self) -> Runner[MemberCore]:
        return self._direct if background.is_here() else self._runner


class _AsyncioDispatcher(MemberDispatcher):
    caller_loop: AsyncioLoop

    def here(self) -> Runner[MemberCore]:
        if background.is_here():
            return self._direct
        self.caller_loop.check_runs_here()
        return self._runner


class _HandoffRunner(BackgroundRunner[MemberCore]):
    """Sends commands and linearizable reads through the `Handoff`."""

    def __init__(self, handoff: Handoff) -> None:
        super().__init__(handoff.core)
        self.handoff = handoff

    def propose(
        self, command: bytes, deadline: Deadline, session: bool, store: bool = False
    ) -> Coroutine[Any, Any, Any]:
        if session and type(command) is bytes:
            return self._request(command, deadline, False, store)
        return super().propose(command, deadline, session, store)

    def read(
        self, query: Any, deadline: Deadline, consistency: str, node: str | int | None, store: bool = False
    ) -> Coroutine[Any, Any, Any]:
        if consistency == LINEARIZABLE and node is None and type(query) is bytes:
            return self._request(query, deadline, True, store)
        return super().read(query, deadline, consistency, node, store)

    def do(self, function: Callable[[], object]) -> None:
        """Queue a function for the background thread, which may be blocked."""
        if self.is_in_process:
            background.spawn(function)

    def close(self) -> None:
        self.do(self.handoff.close)

    def _request(self, command: bytes, deadline: Deadline, is_read: bool, store: bool) -> Coroutine[Any, Any, Any]:
        raise NotImplementedError


class ThreadRunner(_HandoffRunner):
    """For callers that block their thread or their greenlet."""

    async def call(
        self, coroutine: Coroutine[Any, Any, T], deadline: Deadline | None = None, is_read: bool = False
    ) -> T:
        """Run a coroutine in the background thread; if the member stops meanwhile, the error says why."""
        try:
            return await super().call(coroutine, deadline, is_read)
        except ClientClosed:
            pass
        raise self.core.why_closed()

    async def _request(self, command: bytes, deadline: Deadline, is_read: bool, store: bool) -> Any:
        call = BlockingCall(self.core, command, deadline, is_read, store)
        try:
            self.handoff.submit(call)
            is_finished = call.wait(deadline.left_s + LATE_S)
        except BaseException:
            self.handoff.abandon(call)
            raise
        if not is_finished:
            raise self.handoff.abandon(call)
        return call.get()


class BlockingCall(Call, GeventFuture[Any]):
    """A call that is also the future for its result."""

    _locks: Sequence[NativeLock] = ()  # one for each waiting thread; most calls of a pipeline have none

    def finish(self, error: Exception | None, result: Any) -> None:
        self.answer(error, result)
        for lock in self._locks:
            lock.release()

    def wait(self, timeout: float) -> bool:
        """Wait for the outcome in any thread; return False on timeout."""
        timeout = min(timeout, MAX_WAIT_S)
        if background.waits_by_gevent() and may_switch():
            return self._is_set or self._wait(timeout)
        lock: NativeLock = new_lock()
        lock.acquire()
        vars(self).setdefault("_locks", []).append(lock)  # atomic, since several threads may wait
        return self._is_set or lock.acquire(timeout=timeout)


class _AsyncioRunner(_HandoffRunner):
    """For the tasks of one asyncio loop, which is woken once for all calls that finish together."""

    def __init__(self, handoff: Handoff) -> None:
        super().__init__(handoff)
        self._loop = asyncio.get_running_loop()
        self._finished: list[tuple[asyncio.Future[Any], Any]] = []  # belongs to the background thread
        self._pending: set[_AsyncioCall] = set()  # the calls that have a deadline
        self._is_sweeping = False

    async def call(
        self, coroutine: Coroutine[Any, Any, T], deadline: Deadline | None = None, is_read: bool = False
    ) -> T:
        """Run a coroutine in the background thread, and time out even if that thread is blocked."""
        result: T = await self._request(b"", deadline or Deadline(MAX_WAIT_S), is_read, False, coroutine)
        return result

    def finish(self, future: asyncio.Future[Any], outcome: tuple[Exception | None, Any]) -> None:
        """Resolve a future from the background thread, after the current batch."""
        if not self._finished:
            get_hub().loop.run_callback(self._hand_back)
        self._finished.append((future, outcome))

    async def _request(
        self,
        command: bytes,
        deadline: Deadline,
        is_read: bool,
        store: bool,
        coroutine: Coroutine[Any, Any, Any] | None = None,
    ) -> Any:
        call = _AsyncioCall(self.core, command, deadline, is_read, store)
        call.runner, call.future, call.coroutine = self, self._loop.create_future(), coroutine
        self.handoff.submit(call)
        timer = None
        if coroutine is not None:  # a watch may wait for hours, which must not keep the sweep running
            timer = self._loop.call_later(deadline.left_s + LATE_S, self._give_up, call)
        else:
            self._pending.add(call)
            if not self._is_sweeping:
                self._is_sweeping = True
                self._loop.call_later(SWEEP_S, self._sweep)
        try:
            error, result = await call.future
        except asyncio.CancelledError:
            self.handoff.abandon(call)
            raise
        finally:
            self._pending.discard(call)
            if timer is not None:
                timer.cancel()
        if error is not None:
            raise error
        return result

    def _hand_back(self) -> None:
        finished, self._finished = self._finished, []
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(_resolve, finished)

    def _sweep(self) -> None:
        for call in [call for call in self._pending if not call.deadline.left_s]:
            self._pending.remove(call)
            self._loop.call_later(LATE_S, self._give_up, call)
        self._is_sweeping = bool(self._pending)
        if self._is_sweeping:
            self._loop.call_later(SWEEP_S, self._sweep)

    def _give_up(self, call: _AsyncioCall) -> None:
        if not call.future.done():
            call.future.set_result((self.handoff.abandon(call), None))


class _AsyncioCall(Call):
    runner: _AsyncioRunner
    future: asyncio.Future[Any]

    def finish(self, error: Exception | None, result: Any) -> None:
        self.runner.finish(self.future, (error, result))


def _resolve(finished: list[tuple[asyncio.Future[Any], Any]]) -> None:
    for future, outcome in finished:
        if not future.done():
            future.set_result(outcome)
