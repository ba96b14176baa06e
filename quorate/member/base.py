"""What `Member` and `AsyncMember` share."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import replace
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Generic, Literal, NoReturn, TypeVar

from quorate.actors.client.deadline import Deadline
from quorate.actors.runtime import background
from quorate.actors.runtime.timers import SystemWall
from quorate.actors.text import hiding_secrets
from quorate.client.core import EndpointStatus
from quorate.raft.errors import InvalidConfig
from quorate.runtime.settings import Settings
from quorate.system import clocks

from . import uwsgi
from .changes import Changes, Subscription
from .dispatch import MemberDispatcher
from .errors import MemberFailed
from .leadership import BaseJobs
from .lifecycle import Lifecycle
from .local import LocalState, LocalStore, is_typed, local_query, local_reads
from .settings import settings_from

if TYPE_CHECKING:
    from zoneinfo import ZoneInfo

    from prometheus_client import CollectorRegistry

    from quorate.typed.machine import Machine

    from .ticks.runner import Ticks
    from .timetables import Cron, Every

M_co = TypeVar("M_co", covariant=True, default=Any)  # the typed machine, or Any for a member without one
M = TypeVar("M", bound="Machine")
Missed = Literal["one", "all", "none"]
Callback = TypeVar("Callback", bound=Callable[[Any], object])


class BaseMember(Generic[M_co]):  # noqa: UP046 (a type parameter cannot be declared covariant)
    """The settings and the state of an embedded member. Subclasses add the calls, and start and close it."""

    _dispatcher: MemberDispatcher

    @hiding_secrets()
    def __init__(
        self,
        machine: Callable[[], Any] | None,
        *,
        wait_ready: bool,
        start_timeout: float | None,
        registry: CollectorRegistry | None,
        settings: dict[str, Any],
        new_jobs: Callable[[Settings], BaseJobs],
        changes: Changes,
    ) -> None:
        if registry is not None and not (hasattr(registry, "register") and hasattr(registry, "unregister")):
            raise InvalidConfig("registry", registry, "a CollectorRegistry, such as prometheus_client.REGISTRY")
        self._machine = machine
        self._waits_for_ready = wait_ready
        self._start_timeout = checked_timeout("start_timeout", start_timeout)
        resolved = self._resolve_settings(settings)
        self._jobs = new_jobs(resolved)
        self._changes = changes
        self._lifecycle = Lifecycle(resolved, registry, self._jobs, changes, self._on_first_use)
        self._state = LocalState(self._lifecycle.running)
        self._be_guest_in_spooler()

    def _be_guest_in_spooler(self) -> None:
        if uwsgi.is_spooler():
            self._lifecycle.settings = replace(self._lifecycle.settings, is_guest=True)
            self._jobs.become_guest()

    def _resolve_settings(self, keywords: dict[str, Any]) -> Settings:
        return settings_from(self._machine, keywords)

    @property
    def name(self) -> str:
        """This member's id in the cluster, from the setting `name`."""
        return self._lifecycle.settings.name

    @property
    def ready(self) -> bool:
        """Whether the member is running, knows a leader, and has caught up with it.

        This never blocks, with one exception: a guest or a forked child connects at its first use, and may wait up to a
        second for that.
        """
        return not self._lifecycle.why_not_ready()

    @property
    def why_not_ready(self) -> str | None:
        """Why `ready` is False, in words for a health check or a log; None if the member is ready."""
        return self._lifecycle.why_not_ready() or None

    @property
    def failure(self) -> MemberFailed | None:
        """The error that stopped the member, or None. A failed member stays down until it is closed and started."""
        process = self._lifecycle.current()
        return None if process is None else process.failure

    @cached_property
    def local(self) -> M_co:
        """The machine's queries, run on this member's own copy of the state: `member.local.get("dark")`.

        They are plain synchronous calls that any thread may make. They need no network and no majority, so the answer
        may lag behind the leader's; `staleness_s` says by how much. The results are copies, which you may change.

        With a machine that is not typed, use `local.read(query)`. Without a machine, `local` is like `local_store`.

        A local read raises:

        - `ReadFailed` until the member has caught up after its start, or if the state stays busy for 5 seconds;
        - `MemberRemoved` on a member that was removed from its cluster;
        - `UsageError` on a witness, which has no state.
        """
        reads: M_co = local_reads(self._state, self._machine)
        return reads

    @cached_property
    def local_store(self) -> LocalStore:
        """Like `local`, for the key-value store: `member.local_store.get("key")`."""
        return LocalStore(self._state)

    @property
    def staleness_s(self) -> float | None:
        """How far local reads may lag: the seconds since this member was last known to have every committed write.

        It is None until the member has first caught up after its start. It keeps growing while the member is cut off,
        stalled or down. See `StaleRead` for its precision.
        """
        process = self._lifecycle.current()
        return None if process is None else process.staleness_s

    def on_change(self, query: Any, /, *args: Any, **kwargs: Any) -> Callable[[Callback], Callback]:
        """Decorate a function to be called with the answer to a local query, whenever that answer changes.

            @member.on_change(Flags.get, "dark")
            def repaint(is_dark): ...

        After each start of the member, the first call comes once it has caught up. Calls are in order and never
        overlap. If the answer changes several times in quick succession, the function may miss some of the values, but
        it always gets the latest one while the member runs.

        `Member` calls the function in a thread of its own. `AsyncMember` calls it on its event loop, and awaits it if
        it is async. An exception is logged, and does not stop later calls.

        Args:
            query: a query of the machine's class, or a method of `local` or `local_store`.
            args: the query's positional arguments.
            kwargs: the query's keyword arguments.

        Raises:
            UsageError: `query` is not one of this member's queries, or a `Member` was given an `async def` function.
        """
        found = local_query(self.local, self._state, query)
        request = found.encode(*args, **kwargs)

        def subscribe(callback: Callback) -> Callback:
            self._lifecycle.current()  # a forked child attaches first
            self._changes.add(Subscription(found, request, callback))
            self._connect_for_callbacks()
            return callback

        return subscribe

    def cron(
        self,
        expression: str,
        timezone: str | ZoneInfo = "UTC",
        *,
        name: str | None = None,
        missed: Missed = "one",
        grace: float = 15.0,
        warn_after: float | None = None,
    ) -> Callable[[Callback], Callback]:
        """Decorate a function to be called at the times of a cron expression, in one process of the cluster.

            @member.cron("0 9 * * 1-5", timezone="Europe/Berlin")
            def report(tick): ...

        Each due time is a *tick*. The function gets a `Tick`, and runs in a thread of its own or, with `AsyncMember`,
        in a task. Of the processes that declare the schedule, the one that started last runs it, so that a deploy moves
        the schedule to the new code.

        An exception is logged, and the next tick comes as usual. If the process dies during a tick, the tick runs
        again, for up to three attempts in all.

        Args:
            expression: minute, hour, day of the month, month and day of the week; or a nickname such as "@daily".
            timezone: the time zone in which the expression is read.
            name: identifies the schedule across deploys; by default, the function's name. If you rename the function,
                pass its old name here.
            missed: what to do about ticks that became due during an outage or a long run. "one" runs only the latest,
                "all" runs each of them, and "none" skips them.
            grace: how many seconds `close` and the program's exit wait for a running tick. After that, `tick.lost` is
                set, and the tick is left to another process.
            warn_after: log a warning if a tick runs for longer than this many seconds.

        Raises:
            InvalidConfig: an argument is invalid, or another schedule has this name. Also if the function does not take
                one argument, or is of the wrong kind: `AsyncMember` needs `async def`, and `Member` a plain function.
        """
        from .timetables import Cron

        return partial(
            self._schedule, Cron(expression, timezone), name=name, missed=missed, grace=grace, warn_after=warn_after
        )

    def every(
        self,
        seconds: float,
        *,
        name: str | None = None,
        missed: Missed = "one",
        grace: float = 15.0,
        warn_after: float | None = None,
    ) -> Callable[[Callback], Callback]:
        """Decorate a function to be called at a fixed interval, in one process of the cluster.

            @member.every(seconds=30)
            def sweep(tick): ...

        Ticks are due at the multiples of the interval since 1970, so all processes agree on them, whenever they
        started. The other arguments and the errors are those of `cron`.

        Args:
            seconds: the interval, from 0.1 seconds to a year.
        """
        from .timetables import Every

        return partial(self._schedule, Every(seconds), name=name, missed=missed, grace=grace, warn_after=warn_after)

    def _schedule(self, timetable: Cron | Every, function: Callback, **options: Any) -> Callback:
        from .schedule import Schedule

        self._lifecycle.current()  # a forked child attaches first
        self._jobs.check(function, "schedule", "tick")
        self._ticks.add(Schedule(function, timetable, self._ticks.wall_ms, **options))
        return function

    @cached_property
    def _ticks(self) -> Ticks:
        from .ticks.runner import Ticks

        return Ticks(self._jobs, self._lifecycle, SystemWall().wall_ms, lambda: os.urandom(8).hex())

    @property
    def is_leader(self) -> bool:
        """Whether this member leads, with a current state, and has heard from a majority within an election timeout.

        This never blocks. It is a hint, not a lock: another member may have been elected in the meantime.
        """
        process = self._lifecycle.current()  # a forked child attaches first
        return process is not None and self._jobs.is_leader and self._lifecycle.is_open

    def __repr__(self) -> str:
        is_ready = self._lifecycle.is_here and self.ready  # `ready` alone would make a forked child attach
        return f"{type(self).__name__}({self.name}, {'ready' if is_ready else 'not ready'})"

    def __getstate__(self) -> NoReturn:
        raise TypeError("cannot pickle a member; import and start it in the other process, or use a Client there")

    async def _status(self, timeout: float, cluster: bool) -> list[EndpointStatus]:
        return await self._dispatcher.call(lambda core, deadline: core.status(deadline, cluster), timeout, is_read=True)

    async def _pause_work(self) -> None:
        """Let running ticks and queue jobs finish before `leave`: once removed, the member cannot record them."""
        self._dispatcher.stop_workers()
        await self._jobs.drain_ticks()
        if self._dispatcher.workforce is not None:
            await self._dispatcher.workforce.join()

    def _resume_work(self) -> None:
        self._jobs.start_ticks()
        if self._dispatcher.workforce is not None:
            self._dispatcher.workforce.resume()

    def _on_first_use(self) -> None:
        """Start the callbacks and the jobs, when the member has started at its first use instead of in `start`."""
        raise NotImplementedError

    @property
    def _must_defer(self) -> bool:
        return self._lifecycle.settings.is_guest or uwsgi.is_before_fork()

    def _defer(self) -> None:
        """Put off the real start: a guest connects at its first use, and uWSGI's workers start after the fork."""
        self._lifecycle.defer()
        if uwsgi.is_before_fork():
            uwsgi.after_fork(self._start_in_worker)
        self._connect_for_callbacks()

    def _connect_for_callbacks(self) -> None:
        """Connect a guest that has `on_change` callbacks, since it may never make a call that would connect it."""
        if self._lifecycle.is_deferred and self._changes.has_subscriptions and not uwsgi.is_before_fork():
            self._lifecycle.started()

    def _start_in_worker(self) -> None:
        """In a new uWSGI worker, carry out the start that the master has put off.

        Unlike `start`, this does not close the member after an error: uWSGI only prints it, and keeps the worker.
        """
        lifecycle = self._lifecycle
        self._be_guest_in_spooler()
        if lifecycle.settings.is_guest:
            self._connect_for_callbacks()
        elif lifecycle.is_deferred and not lifecycle.is_here:
            began_s = clocks.monotonic_s()
            background.call(partial(lifecycle.wait_for_name, self._start_timeout))
            lifecycle.started()
            background.call(partial(self._finish_start, began_s))

    def _finish_start(self, began_s: float) -> None:
        """Wait until the member is ready or, with `wait_ready=False`, has started. Runs on the background thread."""
        if self._waits_for_ready:
            self._lifecycle.wait_first_ready(self._start_timeout, began_s)
        else:
            self._lifecycle.wait_started(self._lifecycle.settings.stop_timeout_ms / 1000)

    def _typed_machine(self) -> type[Machine]:
        if not is_typed(self._machine):
            raise AttributeError(
                "only a member whose machine is a subclass of Machine has `calls`; use put and get for the store, "
                "or propose and read for another state machine"
            )
        return self._machine


def checked_timeout(name: str, seconds: float | None) -> float | None:
    """Return a timeout, after checking that it is None or a number of seconds."""
    if seconds is not None:
        try:
            Deadline(seconds)  # for its check
        except InvalidConfig as error:
            raise InvalidConfig(name, seconds, f"{error.bound}, or None") from None
    return seconds
