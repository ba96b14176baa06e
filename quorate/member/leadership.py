"""Leader-only jobs, which run during a member's tenures (see `raft.members.tenure`).

A tenure is an unbroken period as the leader. It has a fencing token, and expires unless heartbeats keep extending it.
If several processes share the member, each of them sees the tenure, but it is *granted* to only one, which runs the
jobs.

The background thread publishes the current tenure with its expiry time. The host's threads compare that time with the
clock themselves, so a tenure ends on time even if the background thread is blocked.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from contextvars import Context
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

import gevent

from quorate.actors.arguments import check_function, check_has_run
from quorate.actors.log import logger
from quorate.actors.ports import Clock
from quorate.actors.runtime import background
from quorate.actors.runtime.forks import this_process
from quorate.actors.runtime.loop import run
from quorate.actors.runtime.native_threads import host_hub
from quorate.actors.runtime.timers import MonotonicClock
from quorate.raft.members.tenure import Tenure
from quorate.system import clocks

if TYPE_CHECKING:
    from quorate.runtime.settings import Settings

MIN_BACKOFF_S = 0.1
MAX_BACKOFF_S = 30.0
MAX_SLEEP_S = 0.25  # timers pause while the machine is suspended, but the member's clock does not

Job = Callable[[Any], Any]
Task = Callable[[], Coroutine[Any, Any, None]]


class TenureWatch:
    """Follows one member's tenures from its start to its close, and lets threads, greenlets and tasks wait for them."""

    def __init__(self, clock: Clock, now_s: Callable[[], float]) -> None:
        self.is_closed = False
        self.now_s = now_s
        self._clock = clock
        self._process = this_process()
        self._tenure: Tenure | None = None
        self._granted: Tenure | None = None  # the same, if jobs may run in this process
        self._waiters: dict[Callable[[], object], bool] = {}  # a set with an atomic `pop`; every value is True

    def publish(self, tenure: Tenure | None, *, is_granted: bool) -> None:
        """Set the member's tenure, and whether its jobs run in this process. Runs on the background thread."""
        granted = tenure if is_granted else None
        old_tenure = self._tenure
        old_granted = self._granted
        if tenure is old_tenure and granted is old_granted:
            return
        self._tenure = tenure
        self._granted = granted
        # Jobs hold on to their tenure, and must see it as lost from now on (contract H7).
        if old_tenure is not None and old_tenure is not tenure:
            old_tenure.end()
        if old_granted is not None and old_granted is not granted:
            old_granted.end()
        self.notify()

    def granted(self) -> Tenure | None:
        """Return the current tenure if this process may run jobs in it, and otherwise None."""
        tenure = self._granted
        return tenure if tenure is not None and self.holds(tenure) else None

    def current(self) -> Tenure | None:
        """Return the tenure that holds at this moment, if any."""
        tenure = self._tenure
        return tenure if tenure is not None and self.holds(tenure) else None

    @property
    def is_inherited(self) -> bool:
        """Whether the caller is in a forked child. Jobs that are greenlets live on there."""
        return self._process is not this_process()

    def holds(self, tenure: Tenure) -> bool:
        return not self.is_closed and not self.is_inherited and tenure.holds(self._clock.now_ms())

    def close(self) -> None:
        self.is_closed = True
        self.notify()

    def notify(self) -> None:
        """Make all waiters check their conditions again."""
        for wake in self._waiters.copy():  # other threads add and remove waiters meanwhile
            self._wake(wake)

    def wait(self, condition: Callable[[], object], timeout: float | None = None) -> bool:
        """Block this thread or greenlet until the condition holds; return False on timeout."""
        for seconds in self.sleeps(condition, timeout):
            alarm = background.new_alarm()
            with self.woken_by(alarm.ring):
                if not condition():  # again: a notification before `woken_by` would have been missed
                    alarm.wait(seconds)
        return bool(condition())

    def sleeps(self, condition: Callable[[], object], timeout: float | None) -> Iterator[float | None]:
        """Yield how long to sleep before each check of the condition, until it holds or the timeout has passed.

        Nothing notifies the waiters when a tenure expires, so no sleep lasts beyond its expiry time.
        """
        until_s = math.inf if timeout is None else self.now_s() + timeout
        while True:
            tenure = self.current()  # first: if it expires after the check, the sleep must still be short
            seconds = until_s - self.now_s()
            if condition() or not seconds > 0:  # unlike `<= 0`, this also ends a timeout of NaN
                return
            if tenure is not None:
                expires_in_s = max(0, tenure.expires_ms - self._clock.now_ms()) / 1000
                seconds = min(seconds, MAX_SLEEP_S, expires_in_s)
            yield None if seconds == math.inf else seconds

    @contextmanager
    def woken_by(self, wake: Callable[[], object]) -> Iterator[None]:
        """Have a function called exactly once: by the next `notify`, or else at the end of the block."""
        self._waiters[wake] = True
        try:
            yield
        finally:
            self._wake(wake)  # a gevent alarm releases its watcher only when it rings

    def _wake(self, wake: Callable[[], object]) -> None:
        was_waiting = self._waiters.pop(wake, False)  # atomic, so only one thread calls it
        if was_waiting:
            wake()


class BaseLost:
    """The end of a tenure. Subclasses add `wait`."""

    def __init__(self, watch: TenureWatch, tenure: Tenure) -> None:
        self._watch = watch
        self._tenure = tenure

    def is_set(self) -> bool:
        """Whether the tenure has ended. Never blocks, and stays True even if the member becomes the leader again."""
        return not self._watch.holds(self._tenure)

    def __bool__(self) -> bool:
        return self.is_set()


class Lost(BaseLost):
    """The end of a tenure, as an event for threads and greenlets. It is true once it is set."""

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until the tenure ends, and return True; return False after `timeout` seconds."""
        return self._watch.wait(self.is_set, timeout)


class Lead:
    """The argument of a `Member.while_leader` job. It stands for one tenure: an unbroken period as the leader.

    Attributes:
        token: a fencing token, which is an integer below 2**53. Each tenure in the cluster has a greater one than those
            before it. Pass it with everything that the job writes, and have the receiver reject a token below the
            highest it has seen. That keeps out the late writes of a former leader.
        lost: an event that is set when the tenure ends, with the methods `is_set()` and `wait(timeout)`. The job must
            then return.
    """

    def __init__(self, token: int, lost: Lost) -> None:
        self.token = token
        self.lost = lost

    def __repr__(self) -> str:
        return f"Lead(token={self.token}, lost={self.lost.is_set()})"


class AnyLead(Protocol):
    """A `Lead` or an `AsyncLead`."""

    @property
    def token(self) -> int: ...

    @property
    def lost(self) -> BaseLost: ...


class Runner(Protocol):
    """What `BaseJobs` needs of the `ticks.runner.Runner`, which it starts and stops along with the jobs."""

    watch: TenureWatch
    is_stopping: bool

    def wake(self) -> None: ...
    def begin_stop(self) -> None: ...
    def prepare_wait(self) -> float: ...


class BaseJobs:
    """A member's leader-only jobs, and their supervisor.

    Subclasses run the jobs in threads or in asyncio tasks. The ticks of schedules get their threads or tasks here too.

    Attributes:
        is_retired: whether this process leaves the jobs to others, because it has been told to stop.
    """

    cancellation: tuple[type[BaseException], ...] = ()  # what `_cancel` raises in a job
    is_async = True

    def __init__(self, settings: Settings) -> None:
        self.is_retired = False
        self._member = settings.name
        self._is_guest = settings.is_guest
        self._stop_timeout_s = settings.stop_timeout_ms / 1000
        self._jobs: list[Job] = []
        self._running: dict[Any, Job] = {}  # by thread or task; a job that ignores `stop` stays here
        self._watch = TenureWatch(MonotonicClock(), clocks.monotonic_s)
        self._watch.close()  # a member that has not started is like one that is closed
        self._new_runner: Callable[[float], Runner] | None = None  # once a schedule has been declared
        self._runner: Runner | None = None
        self._started_s: list[float] = []  # holds the member's start time until a runner pops it, or a stop clears it
        self._are_ticks_paused = False  # whether only `pause_ticks` has stopped them

    @property
    def is_leader(self) -> bool:
        return self._watch.current() is not None and not self._is_guest

    @property
    def has_tenure(self) -> bool:
        """Whether jobs may run in this process now."""
        return self._watch.granted() is not None

    @property
    def has_declarations(self) -> bool:
        """Whether the program has declared a leader-only job or a schedule."""
        return bool(self._jobs) or self._new_runner is not None

    @property
    def is_willing(self) -> bool:
        """Whether this process has jobs, and would run them."""
        return bool(self._jobs) and not self._watch.is_closed and not self.is_retired

    @property
    def is_busy(self) -> bool:
        """Whether a job is running, even if its tenure has ended."""
        return bool(self._running)

    @property
    def is_closed(self) -> bool:
        return self._watch.is_closed

    def open(self, clock: Clock, now_s: Callable[[], float]) -> None:
        """Prepare for the tenures of a new start. Runs on the background thread."""
        if self._watch.is_inherited:
            self._running = {}  # those are the parent's jobs
        self.is_retired = False
        self._are_ticks_paused = False
        self._runner = None
        self._started_s = []
        self._watch = TenureWatch(clock, now_s)

    def publish(self, tenure: Tenure | None, *, is_granted: bool) -> None:
        """See `TenureWatch.publish`."""
        self._watch.publish(tenure, is_granted=is_granted)

    def stop_at_exit(self, timeout_s: float) -> None:
        """Let the ticks finish as the interpreter exits, end the tenure, and let the jobs return if they still can."""
        self.begin_stop()
        runner = self._runner
        try:
            if runner is not None:
                runner.watch.wait(lambda: runner.watch.is_closed, runner.prepare_wait())
        finally:
            self._watch.close()

    def begin_stop(self) -> None:
        """Claim no more ticks, and begin the grace period of those that run. Idempotent, and never blocks."""
        self._are_ticks_paused = False
        self._started_s = []
        if self._runner is not None:
            self._runner.begin_stop()

    def pause_ticks(self) -> None:
        """Like `begin_stop`, until `resume`."""
        if self._started_s or (self._runner is not None and not self._runner.is_stopping):
            self.begin_stop()
            self._are_ticks_paused = True

    @property
    def has_ticks(self) -> bool:
        """Whether ticks may still run here. After a stop has begun, that lasts for at most their grace period."""
        return self._runner is not None and not self._runner.watch.is_closed

    def resume(self) -> None:
        """Take jobs and ticks again, unless the member is being closed. Runs on the background thread."""
        self.is_retired = False
        if self._are_ticks_paused:
            self._are_ticks_paused = False
            self._in_host(self.start_ticks)

    def become_guest(self) -> None:
        """Run nothing in this process. Call this before the start."""
        self._is_guest = True

    def _in_host(self, function: Callable[[], object]) -> None:
        """Call a function where the tasks that it starts belong to the host program."""
        function()

    async def drain_ticks(self) -> None:
        """Like `begin_stop`, and wait until the running ticks have finished or been cut off."""
        self.begin_stop()
        runner = self._runner
        if runner is not None:
            await self.wait_for(runner.watch, lambda: runner.watch.is_closed, runner.prepare_wait())

    def run_ticks(self, new_runner: Callable[[float], Runner]) -> None:
        """Register the factory of the runner of ticks, which is called once for each start of the member.

        Its argument is the number of seconds since that start.
        """
        self._new_runner = new_runner
        if self._runner is not None:
            self._runner.wake()
        self._ensure_runner()

    @property
    def can_start_tasks(self) -> bool:
        return True

    def start_task(self, name: str, task: Task) -> None:
        """Run a coroutine in a new thread or task of the host program, with no context variables set."""
        raise NotImplementedError

    def canceller(self) -> Callable[[], object] | None:
        """Return a function with which any thread can cancel the caller, if that is possible."""
        return None

    def on_member_loop(self, function: Callable[[], object]) -> None:
        background.spawn(function)

    def start_ticks(self) -> None:
        """Begin to claim ticks, also after `drain_ticks`."""
        if not self._is_guest and (self._runner is None or self._runner.is_stopping):
            self._started_s = [self._watch.now_s()]
            self._ensure_runner()

    def _ensure_runner(self) -> None:
        if self._new_runner is not None and not (self._watch.is_inherited or self._watch.is_closed):
            with suppress(IndexError):
                started_s = self._started_s.pop()  # atomic, since any thread may add a schedule
                self._runner = self._new_runner(self._watch.now_s() - started_s)

    async def _end_tenure(self) -> None:
        """End the tenure, but let the ticks finish first, since they may be using its token."""
        try:
            await self.drain_ticks()
        finally:
            self._watch.close()

    def check(self, job: Any, what: str, argument: str) -> None:
        """Raise `InvalidConfig` unless `attempt` can call this function."""
        check_function(what, job, argument, is_async=self.is_async, async_class="AsyncMember")

    def add(self, job: Job) -> None:
        self.check(job, "while_leader", "lead")
        self._jobs.append(job)
        if not self._watch.is_inherited:  # otherwise the waiters are the parent's
            self._watch.notify()

    async def wait_for(self, watch: TenureWatch, condition: Callable[[], object], timeout: float | None = None) -> bool:
        """Wait until the condition holds; return False on timeout."""
        raise NotImplementedError

    def _spawn(self, job: Job, watch: TenureWatch, lead: AnyLead) -> None:
        """Start `_run` concurrently, enter it in `_running`, and call `_finished` when it ends."""
        raise NotImplementedError

    async def attempt(self, job: Job, argument: object) -> BaseException | None:
        """Call a job once, with its lead or its tick, and return what it has raised."""
        raise NotImplementedError

    def _cancel(self) -> None:
        """Interrupt the running jobs, if that is possible."""

    def _lead(self, watch: TenureWatch, tenure: Tenure) -> AnyLead:
        return Lead(tenure.token, Lost(watch, tenure))

    async def _supervise(self, watch: TenureWatch) -> None:
        """Run the jobs in each tenure that this process is granted, until the member closes."""
        while True:
            has_work = await self.wait_for(watch, partial(self._can_begin, watch))
            if not has_work or watch.is_closed:
                return
            tenure = watch.granted()
            if tenure is None:
                continue  # it has expired since the wait
            lead = self._lead(watch, tenure)
            await self._run_all(watch, lead)
            have_returned = await self.wait_for(watch, lambda: watch.is_closed or self._is_idle(), self._stop_timeout_s)
            if not have_returned:
                self._warn_of_stragglers()

    async def _run_all(self, watch: TenureWatch, lead: AnyLead) -> None:
        """Start every job, also those that are added meanwhile, and cancel them when the tenure ends."""
        started = 0
        try:
            while not lead.lost:
                for job in self._jobs[started:]:
                    self._spawn(job, watch, lead)
                    started += 1
                await self.wait_for(watch, partial(self._has_news, lead.lost, started))
        finally:
            self._cancel()

    async def _run(self, job: Job, watch: TenureWatch, lead: AnyLead) -> None:
        """Run a job until it returns or its tenure ends, with exponential backoff after failures."""
        delay_s = 0.0
        while not lead.lost:
            started_s = watch.now_s()
            error = await self.attempt(job, lead)
            if error is None:
                return
            was_stable = watch.now_s() - started_s > MAX_BACKOFF_S
            if was_stable:
                delay_s = 0.0
            delay_s = min(max(2 * delay_s, MIN_BACKOFF_S), MAX_BACKOFF_S)
            sequel = "its tenure has ended" if lead.lost else f"restarting it in {delay_s:g} s"
            self.report(name_of(job), error, sequel)
            del error  # its traceback keeps the job's variables alive
            await self.wait_for(watch, lead.lost.is_set, delay_s)

    def report(self, name: str, error: BaseException, sequel: str) -> None:
        """Log a job's exception with its traceback, and what happens next."""
        from quorate.queues import failures  # few programs need it

        failures.report(f"member {self._member}: the job {name} raised {failures.one_line(error)}; {sequel}", error)

    def _can_begin(self, watch: TenureWatch) -> bool:
        """Whether the supervisor has work: jobs to start, or its own exit."""
        if watch.is_closed:
            return True
        if not self._jobs or self._running:  # those of the previous tenure must return first (contract H6)
            return False
        return watch.granted() is not None

    def _has_news(self, lost: BaseLost, started: int) -> bool:
        return lost.is_set() or len(self._jobs) > started

    def _is_idle(self) -> bool:
        return not self._running

    def _finished(self, runner: object) -> None:
        self._running.pop(runner, None)
        self._watch.notify()

    def _warn_of_stragglers(self) -> None:
        for job in self._running.copy().values():
            logger.warning(
                "member {}: the job {} is still running {:g} s after its tenure ended, and no job starts here until it "
                "returns; make it return when it is cancelled or lead.lost is set",
                self._member,
                name_of(job),
                self._stop_timeout_s,
            )


class Jobs(BaseJobs):
    """Runs each job in a thread of its own, which is a greenlet if gevent has patched `threading`."""

    is_async = False

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self._unsupervised: list[TenureWatch] = []  # a member without jobs needs no thread
        self._host_hub: Any = None

    def add(self, job: Job) -> None:
        super().add(job)
        self._ensure_supervisor()

    def start(self) -> None:
        """Begin to run the jobs, once the member accepts calls."""
        self._host_hub = host_hub()
        self._unsupervised = [self._watch]
        self._ensure_supervisor()
        self.start_ticks()

    def stop(self) -> None:
        """Let the ticks finish, end the tenure, and wait a limited time for the jobs to return."""
        self._finished(threading.current_thread())  # a job that closes its member cannot wait for itself
        run(self._end_tenure())
        have_returned = self._watch.wait(self._is_idle, self._stop_timeout_s)
        if not have_returned:
            self._warn_of_stragglers()

    def stop_at_exit(self, timeout_s: float) -> None:
        super().stop_at_exit(timeout_s)
        self._watch.wait(self._is_idle, timeout_s)

    def start_task(self, name: str, task: Task) -> None:
        watch = self._watch

        def work() -> None:
            Context().run(run, task())
            if watch.is_inherited and background.waits_by_gevent():
                threading.Event().wait()  # as in `_spawn`

        threading.Thread(target=work, name=name, daemon=True).start()

    def _in_host(self, function: Callable[[], object]) -> None:
        if self._host_hub is None:
            function()
        else:
            self._host_hub.loop.run_callback_threadsafe(gevent.spawn, function)

    def _ensure_supervisor(self) -> None:
        if not self._jobs or self._watch.is_inherited:
            return
        with suppress(IndexError):  # the member has not started, or has a supervisor already
            watch = self._unsupervised.pop()  # atomic, since any thread may add a job
            thread = threading.Thread(target=lambda: run(self._supervise(watch)), name="quorate jobs", daemon=True)
            thread.start()

    async def wait_for(self, watch: TenureWatch, condition: Callable[[], object], timeout: float | None = None) -> bool:
        return watch.wait(condition, timeout)

    def _spawn(self, job: Job, watch: TenureWatch, lead: AnyLead) -> None:
        def work() -> None:
            try:
                run(self._run(job, watch, lead))
            finally:
                self._finished(thread)
            if watch.is_inherited:
                threading.Event().wait()  # `threading` has forgotten this greenlet, and would print an error at its end

        thread = threading.Thread(target=work, name=name_of(job), daemon=True)
        self._running[thread] = job  # before the start, or a short job could finish first and stay here for ever
        thread.start()

    async def attempt(self, job: Job, argument: object) -> BaseException | None:
        try:
            check_has_run(job(argument), "AsyncMember")
        except BaseException as error:  # including SystemExit and gevent.Timeout
            return error
        return None


def name_of(job: Job) -> str:
    """Return the name of a job, for the log and for its thread or task."""
    return getattr(job, "__qualname__", None) or repr(job)
