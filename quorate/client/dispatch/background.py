"""Dispatch to a core in the background thread. Timeouts hold even if that thread is blocked (ADR 0021)."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from inspect import CORO_CREATED, getcoroutinestate
from typing import Any, TypeVar

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Unavailable
from quorate.actors.runtime import background
from quorate.actors.runtime.background import Function, Work
from quorate.actors.runtime.forks import cached_pid, this_process
from quorate.actors.runtime.loop import run
from quorate.actors.tracing.context import API
from quorate.client.core import Call, Core, L
from quorate.raft.driver.requests import LINEARIZABLE
from quorate.raft.errors import OutcomeUnknown, RaftError
from quorate.raft.machines.session_commands import StoreBytes
from quorate.transport_zmq.errors import ClientClosed

from . import Dispatcher

T = TypeVar("T")

LATE_S = 1.0  # grace period after the timeout; a call that takes longer means that the thread is blocked
BLOCKED = "the background thread is blocked, possibly by a state machine"


class BackgroundCall(Call, Work):
    """A call that crosses to the background thread, where the core starts all queued calls as one batch."""

    begin = Work.begin
    finish = Work.finish

    @property
    def starter(self) -> Callable[[Sequence[Any]], None]:
        return self.core.start

    def abandon(self) -> bool:
        self.timeout = 0.0  # if its first attempt fails, the session makes only one more
        return super().abandon()


class BackgroundDispatcher(Dispatcher[L]):
    """Accepts calls from any thread. The background thread's own calls, such as lease renewals, run directly."""

    is_thread_safe = True

    def __init__(self, core: Core[L], check_caller: Callable[[], None] = lambda: None) -> None:
        super().__init__(core, self.caller_loop, check_caller)
        self._process = this_process()
        self._core_by_pid = {os.getpid(): core}

    @property
    def is_in_process(self) -> bool:
        """Whether the core's thread runs: False in a forked child, and while the interpreter exits."""
        return self._process is this_process() and not sys.is_finalizing()

    def propose(self, command: bytes, timeout: float, session: bool = True) -> Coroutine[Any, Any, Any]:
        is_traced = API in sys.modules and _is_in_trace()  # a batch would not carry the span to the leader
        if session and not is_traced and not background.is_here():
            return self._request(command, timeout, False)
        return super().propose(command, timeout, session)

    def read(
        self, query: Any, timeout: float, consistency: str, node: str | int | None = None
    ) -> Coroutine[Any, Any, Any]:
        is_encodable = type(query) in (bytes, StoreBytes)  # an invalid query would fail its whole batch
        if consistency == LINEARIZABLE and node is None and is_encodable and not background.is_here():
            return self.traced(self._request(query, timeout, True), "query", request=query)
        return super().read(query, timeout, consistency, node)

    async def run(
        self, coroutine: Coroutine[Any, Any, T], deadline: Deadline | None = None, is_read: bool = False
    ) -> T:
        if background.is_here():
            return await coroutine
        links, work = self.core.links, Function(partial(run, coroutine))
        try:
            if not await self._cross(work, None if deadline is None else deadline.left_s + LATE_S):
                raise give_up(work, 0.0 if deadline is None else deadline.timeout_s, is_read)
            result: T = work.take_result()
            return result
        except ClientClosed:
            pass
        finally:
            if getcoroutinestate(coroutine) == CORO_CREATED:
                with suppress(ValueError):  # the background thread has just started it
                    coroutine.close()  # avoids the warning "never awaited"
        raise links.why_closed()

    def do(self, function: Callable[[], object]) -> None:
        if self.is_in_process:
            (background.call if background.is_here() else background.spawn)(function)

    def close(self) -> None:
        if self.is_in_process:
            background.call(self.core.close)

    async def _request(self, request: bytes, timeout: float, is_read: bool) -> Any:
        # A member has another core in a forked child.
        core = self._core_by_pid.get(cached_pid[0] or os.getpid()) or self.core
        core.check_open()
        call = BackgroundCall(core, request, timeout, is_read)
        if not await self._cross(call, timeout + LATE_S):
            raise give_up(call, timeout, is_read)
        return call.take_result()

    async def _cross(self, work: Work, timeout: float | None) -> bool:
        """Do as `Work.run` does. Callers on asyncio must wait differently."""
        return work.run(timeout)


def _is_in_trace() -> bool:
    from quorate.actors.tracing.client import spans_for

    spans = spans_for(None)
    return spans is not None and spans.is_in_trace()


def give_up(work: Work, timeout_s: float, is_read: bool) -> RaftError:
    """Abandon work that is overdue, and return the error that says what may have happened."""
    if work.abandon() and not is_read:
        return OutcomeUnknown(BLOCKED)
    return Unavailable("there was no answer", timeout_s, {}, BLOCKED)
