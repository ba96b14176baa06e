"""The host program's side of schedules: it calls each tick's function in a new thread or task."""

from __future__ import annotations

import math
import sys
import threading
from collections import deque
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.actors.runtime.forks import this_process
from quorate.actors.runtime.loop import run
from quorate.member.leadership import MAX_SLEEP_S, BaseJobs, Lost, TenureWatch
from quorate.member.schedule import MAX_NAME, AsyncTick, Schedule, Tick
from quorate.queues import hooks
from quorate.raft.errors import InvalidConfig
from quorate.runtime.schedules import MAX_SCHEDULES

from .claim import RETURN_S, Claim, Ending
from .scheduler import RECORD_S, Scheduler

if TYPE_CHECKING:
    from quorate.member.lifecycle import Lifecycle

SHUTDOWN_S = 0.01

_CURRENT: ContextVar[Claim | None] = ContextVar("claim", default=None)  # of the function that is running


class Ticks:
    """A member's schedules, which outlive its restarts. Any thread may use it.

    Args:
        new_id: returns a string that no other process has.

    Attributes:
        declared_in: the process that has last added a schedule.
        calling: the functions that are running, even from before a restart, as pairs of a process and a name.
    """

    def __init__(
        self, jobs: BaseJobs, lifecycle: Lifecycle, wall_ms: Callable[[], int], new_id: Callable[[], str]
    ) -> None:
        self.jobs = jobs
        self.lifecycle = lifecycle
        self.wall_ms = wall_ms
        self.new_id = new_id
        self.schedules: dict[str, Schedule] = {}
        self.declared_in: object = None
        self.calling: set[tuple[object, str]] = set()

    def add(self, schedule: Schedule) -> None:
        name = schedule.name
        if name in self.schedules:
            raise InvalidConfig("name", name, f"at most {MAX_NAME} characters that no other schedule has; pass name=")
        if len(self.schedules) >= MAX_SCHEDULES:
            raise InvalidConfig("schedule", name, f"one of at most {MAX_SCHEDULES}; put delayed jobs into a Queue")
        self.schedules[name] = schedule
        self.declared_in = this_process()
        self.jobs.run_ticks(partial(Runner, self))


class Runner:
    """Calls the functions of the ticks that one `Scheduler` claims, from a start of the member to its stop.

    Under gevent, a thread that the member's loop started would be a greenlet on that same loop. So `_dispatch` runs in
    a thread or task of the host program, and starts them from there.
    """

    def __init__(self, ticks: Ticks, running_s: float) -> None:
        self.schedules = ticks.schedules
        self.wall_ms = ticks.wall_ms
        self.jobs = ticks.jobs
        self._ticks = ticks
        self._process = ticks.lifecycle.started()
        launcher = self._process.launcher
        self.watch = TenureWatch(launcher.clock, launcher.loop.now_s)  # closed when the scheduler has ended
        self._started_ms = ticks.wall_ms() - round(1000 * running_s)
        self._scheduler: Scheduler | None = None
        self._claimed: deque[Claim] = deque()
        self.is_stopping = False
        self._has_dispatcher = True
        self.jobs.start_task("quorate schedules", self._dispatch)
        self.tell(lambda: launcher.loop.spawn(self._schedule))

    def wake(self) -> None:
        """Have the scheduler look at a new schedule."""
        if self._scheduler is not None:
            self.tell(self._scheduler.wake)

    def begin_stop(self) -> None:
        if not self.watch.is_inherited:
            self.tell(self._stop_scheduler)  # first, so that it precedes the end of any function that sees the flag
            self.is_stopping = True
            self.watch.notify()

    def prepare_wait(self) -> float:
        """Return how many seconds a stop may take.

        If the caller is itself a tick's function, the stop cannot wait for it, so that tick is cut off at once.
        """
        own = _CURRENT.get()
        if own is not None and self.schedules.get(own.schedule.name) is own.schedule:
            own.interrupt = None
            self.tell(partial(own.stop, 0.0))
        graces = [self.schedules[name].grace for name in self.calling()]
        return max(graces, default=0.0) + RETURN_S + RECORD_S

    def tell(self, function: Callable[[], object]) -> None:
        """Call a function on the member's loop."""
        if not (self.watch.is_inherited or self.watch.is_closed):
            self.jobs.on_member_loop(function)

    # For the scheduler

    def can_call(self) -> bool:
        is_bystander = self._ticks.declared_in is not this_process() and self._ticks.lifecycle.is_helper()
        return self._has_dispatcher and self.jobs.can_start_tasks and not is_bystander

    def calling(self) -> list[str]:
        return [name for process, name in self._ticks.calling.copy() if process is this_process()]

    def is_eager(self) -> bool:
        if sys.flags.interactive or hasattr(sys, "ps1"):  # a shell
            return False
        return self._process.has_code_in_force and not self._ticks.lifecycle.leaves_work_to_others()

    def call(self, claim: Claim) -> None:
        self._claimed.append(claim)
        self.watch.notify()

    def _stop_scheduler(self) -> None:
        self.is_stopping = True
        if self._scheduler is not None:
            self._scheduler.stop()

    async def _schedule(self) -> None:
        try:
            self._scheduler = Scheduler(self, self._process, self._ticks.new_id(), self._started_ms)
            if not self.is_stopping:
                await self._scheduler.run()
        finally:
            self.is_stopping = True
            self.watch.close()

    # In the host's threads or tasks

    async def _dispatch(self) -> None:
        watch = self.watch
        try:
            while not (watch.is_closed or watch.is_inherited):
                while self._claimed:
                    claim = self._claimed.popleft()
                    try:
                        self.jobs.start_task(claim.schedule.name, partial(self._perform, claim))
                    except RuntimeError as error:  # no thread can be started
                        self.jobs.report(claim.schedule.name, error, "its tick will be tried again")
                        await self.jobs.wait_for(watch, lambda: self.is_stopping, RETURN_S)
                        self.tell(partial(claim.end, Ending.UNCALLED))
                await self.jobs.wait_for(watch, lambda: self._claimed or watch.is_closed)
        finally:
            self._has_dispatcher = False
            self.begin_stop()  # an asyncio loop may end without closing its member

    async def _perform(self, claim: Claim) -> None:
        entry = (this_process(), claim.schedule.name)
        lost = _AsyncLost(claim, self) if self.jobs.is_async else _Lost(claim, self)
        ending = Ending.UNCALLED
        self._ticks.calling.add(entry)
        try:
            claim.interrupt = partial(lost.interrupt, self.jobs.canceller())
            if not (self.is_stopping or claim.is_lost()):
                ending = Ending.STOPPED
                ending = await self._attempt(claim, lost)
        except self.jobs.cancellation:
            # A loop that shuts down cancels the dispatcher too. Let that report the stop first.
            await self.jobs.wait_for(self.watch, lambda: self.is_stopping, SHUTDOWN_S)
            raise
        finally:
            self._ticks.calling.discard(entry)
            self.tell(partial(claim.end, ending))

    async def _attempt(self, claim: Claim, lost: _Lost) -> Ending:
        schedule = claim.schedule
        jobs = self.jobs
        kind = AsyncTick if jobs.is_async else Tick
        at = schedule.timetable.moment(claim.progress.next_ms)
        tick = kind(at, claim.read_token, lost, claim_token=claim.revision, attempt=claim.progress.attempts)
        is_asyncio = bool(jobs.cancellation)
        error: BaseException | None
        _CURRENT.set(claim)
        try:
            try:
                await hooks.before(tick, is_async=is_asyncio)
            except Exception as failure:
                error = failure
            else:
                error = await jobs.attempt(schedule.function, tick)
            may_be_unfinished = lost.was_seen
        finally:
            claim.interrupt = None
            await hooks.after(tick, is_async=is_asyncio)
        if error is not None:
            jobs.report(schedule.name, error, f"its tick was due at {at.isoformat()} (attempt {tick.attempt})")
        if isinstance(error, RuntimeError) and getattr(threading, "_SHUTTING_DOWN", False):
            # The interpreter is exiting, and thread pools refuse work even before the exit handlers run. Wait for the
            # member's stop, so that this error costs no attempt.
            await jobs.wait_for(self.watch, lambda: self.is_stopping, schedule.grace)
        if may_be_unfinished or (error is not None and claim.is_lost()):
            return Ending.STOPPED
        return Ending.SUCCEEDED if error is None else Ending.RAISED


class _Lost(Lost):
    """`Tick.lost`, which also records whether the function has seen it set.

    A function that has never seen it cannot have stopped early because of it, so its tick counts as done.
    """

    def __init__(self, claim: Claim, runner: Runner) -> None:
        self.was_seen = False
        self._claim = claim
        self._runner = runner
        self._watch = runner.watch

    def is_set(self) -> bool:
        if self._claim.is_lost():
            self.was_seen = True
        return self.was_seen

    def wait(self, timeout: float | None = None) -> bool:
        return run(self._wait(timeout, blocks_function=_CURRENT.get() is self._claim))

    def interrupt(self, cancel: Callable[[], object] | None) -> None:
        if cancel is not None:
            self.was_seen = True  # the function may swallow its cancellation
            cancel()
        self._watch.notify()

    async def _wait(self, timeout: float | None, *, blocks_function: bool) -> bool:
        now_s = self._watch.now_s
        until_s = math.inf if timeout is None else now_s() + timeout
        while not self.is_set() and now_s() < until_s:
            if blocks_function and self._claim.cut_off_s < until_s:
                self._runner.tell(partial(self._claim.stop, 0.0))  # it would only sleep through its grace period
            # In short steps: a lease expires without notice if the member's loop is blocked.
            await self._runner.jobs.wait_for(self._watch, self.is_set, min(MAX_SLEEP_S, until_s - now_s()))
        return self.is_set()


class _AsyncLost(_Lost):
    def wait(self, timeout: float | None = None) -> Any:
        return self._wait(timeout, blocks_function=False)  # asyncio can wait for several things at once
