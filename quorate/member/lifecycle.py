"""Starts and stops a member on the background thread, and tells the host's threads what state it is in."""

from __future__ import annotations

import math
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

import gevent

from quorate.actors import log_queue
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import AlreadyRunning
from quorate.actors.log import logger
from quorate.actors.runtime import background
from quorate.actors.runtime.collector import COLLECTOR, States
from quorate.actors.runtime.forks import this_process
from quorate.actors.runtime.loop import Event, Stop, run
from quorate.actors.runtime.native_threads import new_lock
from quorate.actors.supervision.supervisor import explain_missing_snapshot
from quorate.raft.errors import QuorateError, UsageError
from quorate.runtime.advice import awaits_operator, is_one_off
from quorate.runtime.member import READY_POLL_S, MemberRuntime
from quorate.runtime.ports import Ports
from quorate.runtime.settings import Settings
from quorate.runtime.system import system_ports
from quorate.system import clocks, processes
from quorate.transport_zmq.errors import CannotListen
from quorate.transport_zmq.sockets.address import resolve

from . import dev, uwsgi
from .changes import Changes
from .departure import LIVES_ON_S, Departure, Listener, Notice
from .errors import MemberClosed, MemberNotReady, MemberNotStarted
from .launcher import RealLauncher
from .leadership import BaseJobs
from .sharing.process import Process
from .sharing.protocol import Rendezvous
from .sharing.rendezvous import DirectoryRendezvous
from .sharing.roster import is_child_of_master, is_child_of_reloader, new_workers

if TYPE_CHECKING:
    from quorate.client.dispatch import Workforce

    from .guests.search import Dialer
    from .recycling import Recycling
    from .relief import Relief

RESOLVE_POLL_S = 0.25
FLUSH_S = 5.0  # how long `stop` waits for the disk, on top of `stop_timeout_ms`
ATTACH_S = 1.0  # how long a forked child's first use waits for the owner's first report
EXIT_JOBS_S = 1.0  # how long the interpreter's exit waits for jobs
EXIT_S = 2.0  # how long it then waits for the handover; contract H2 limits the sum
EXIT_FLUSH_S = 0.5  # the part of that which is kept for syncing and releasing the files
NOTICE_S = 5.0  # how long a signal that is held back waits for a background thread that is blocked
ATTACH_POLL_S = 0.005
MAX_WORK_TIMEOUTS = 5  # how many times `start_timeout` a start may spend on a large state, on top of that timeout
PYTHON_SWITCH_INTERVAL_US = 5000
RECYCLING_SERVERS = ("gunicorn", "uvicorn", "uwsgi")

# Keeps alive the objects that a forked child has inherited. If they were garbage collected, their cleanup would run on
# a member that the parent still uses.
_abandoned: list[object] = []


class OwnRendezvous(Rendezvous, Protocol):
    """A `Rendezvous` as seen by the code that opened it, which must also close it."""

    def close(self) -> None: ...


def _system_rendezvous(directory: Path) -> OwnRendezvous:
    rendezvous = DirectoryRendezvous(directory)  # creates the directory
    dev.hide_from_git(directory)
    return rendezvous


def _system_dialer(settings: Settings) -> Dialer:
    from .guests.sockets import SystemDialer  # a program without guests need not load that package

    return SystemDialer(settings)


def _system_stop_signals(listener: Listener) -> AbstractContextManager[object]:
    if not processes.CAN_ASK_TO_EXIT:
        return nullcontext()
    from .stop_signals import watching  # which loads ctypes

    return watching(listener)


def _system_recycling(process: Process, workforce: Callable[[], Workforce | None]) -> Recycling | None:
    if not any(name in sys.modules for name in RECYCLING_SERVERS):
        return None
    from .recycling import Recycling  # which loads the queues

    return Recycling(process, workforce)


def _system_relief(process: Process, jobs: BaseJobs, workforce: Callable[[], Workforce | None]) -> Relief | None:
    if process.settings.is_dev:
        return None  # no other member could lead
    from .relief import Relief

    return Relief(process, jobs, workforce)


def _no_ctrl_c() -> AbstractContextManager[Callable[[], bool]]:
    return nullcontext(lambda: False)


def _system_ctrl_c() -> AbstractContextManager[Callable[[], bool]]:
    if not processes.CAN_ASK_TO_EXIT:
        return _no_ctrl_c()
    from .stop_signals import noticing_ctrl_c

    return noticing_ctrl_c()


@dataclass(frozen=True)
class ProcessPorts:
    """The parts of the operating system that a `Lifecycle` uses. The simulator replaces them.

    Attributes:
        of_member: returns the `Ports` (clock, disk and network) from which the member is assembled.
        rendezvous: opens the lock and the socket through which the processes of a data directory find each other.
        at_exit: the functions to call when the interpreter exits.
        dialer: returns the `Dialer` with which a guest connects to members. If None, a guest uses the rendezvous.
        watch_states: a context manager, within which the garbage collector skips large states.
        watch_stop: a context manager, within which a listener learns that the process has been told to stop.
        watch_ctrl_c: a context manager, whose value returns whether the program has handled a Ctrl-C meanwhile.
        postpone_recycling: begins the `Recycling` of a process that may be a web worker.
        watch_load: begins its `Relief`.
    """

    of_member: Callable[[Settings], Ports]
    rendezvous: Callable[[Path], OwnRendezvous]
    at_exit: list[Callable[[], object]]
    dialer: Callable[[Settings], Dialer] | None = None
    watch_states: Callable[[States], AbstractContextManager[object]] = nullcontext
    watch_stop: Callable[[Listener], AbstractContextManager[object]] = nullcontext
    watch_ctrl_c: Callable[[], AbstractContextManager[Callable[[], bool]]] = _no_ctrl_c
    postpone_recycling: Callable[[Process, Callable[[], Workforce | None]], Recycling | None] = lambda *_: None
    watch_load: Callable[[Process, BaseJobs, Callable[[], Workforce | None]], Relief | None] = lambda *_: None


THIS_PROCESS = ProcessPorts(
    system_ports,
    _system_rendezvous,
    background.at_exit,
    _system_dialer,
    COLLECTOR.watching,
    _system_stop_signals,
    _system_ctrl_c,
    _system_recycling,
    _system_relief,
)


class Lifecycle:
    """Starts, monitors and stops one member. After `stop` it can start again.

    A member is *open* when the program may use it. It can be open without running in this process: in a forked child,
    in a guest, and after `defer`. It then starts at its first use.

    `wait_for_name`, `start`, `wait_started`, `wait_ready` and the coroutines run on the member's loop, which in a real
    process is that of the background thread. Any thread may use the rest.

    Args:
        on_first_use: called in the thread whose use has just started the member.

    Attributes:
        process: this process's part in the member since the last `start`; None before the first.
        core_by_pid: that process's core, by its pid. Calls look here first, which is faster than `started`.
        is_deferred: whether `defer` has been called, and the member not been closed since.
        before_first_use: called before a use starts the member. It may replace `settings`, or raise.
        workforce: returns the workers of the member's queues, if it has any.
        why_no_work: why this process does not run its jobs and workers, and so is not ready; or "".
        owner_switch_interval_us: the switch interval from when this process runs the member, unless the program has
            chosen one; or 0.
    """

    def __init__(
        self,
        settings: Settings,
        registry: Any,
        jobs: BaseJobs,
        changes: Changes,
        on_first_use: Callable[[], object],
        ports: ProcessPorts = THIS_PROCESS,
    ) -> None:
        self.settings = settings
        self.process: Process | None = None
        self.core_by_pid: dict[int, Any] = {}
        self.is_deferred = False
        self.before_first_use: Callable[[], None] | None = None
        self.workforce: Callable[[], Workforce | None] = lambda: None
        self.why_no_work = ""
        self.owner_switch_interval_us = 0
        self._departure: Departure | None = None  # since the process was last told to stop
        self._recycling: Recycling | None = None  # in a process that may be a web worker
        self._relief: Relief | None = None
        self._registry = registry
        self._jobs = jobs
        self._changes = changes
        self._on_first_use = on_first_use
        self._ports = ports
        self._home: object = None  # the process that started the member
        self._is_open = settings.is_guest  # from `start` to `stop`, even if the node fails in between
        self._is_implicit = False  # whether it has attached by itself, so that the program may still call `start`
        self._forked_from: int | None = None  # the pid of the process whose open member this one has inherited
        self._is_cancelled = False  # whether `cancel_start` has been called since `starting`
        self._starting: dict[object, Any] = {}  # a lock for each process, since an inherited one may be held
        self._joining_in: object = None  # the process in which `start` is waiting for the member's launch
        self._launcher: RealLauncher | None = None
        self._task: Stop | None = None  # runs `_run`; a forked child must keep it from being collected
        self._has_ended: Event | None = None  # set when that task has returned

    @property
    def runtime(self) -> MemberRuntime | None:
        """The member's parts, when this process last ran it."""
        return None if self._launcher is None else self._launcher.runtime

    def started(self) -> Process:
        """Return `process`, first starting the member if this is its first use here; or raise `MemberNotStarted`."""
        if self._home is not this_process():
            if self.before_first_use is not None:
                self.before_first_use()
            self._check_may_start()
            # The outcome comes back in a list, not as a return value: a timeout or a signal may interrupt the wait, and
            # the jobs must start even then.
            started_here: list[object] = []
            try:
                background.call(partial(self._start_at_first_use, started_here), must_finish=True)
            finally:
                if started_here:
                    self._start_work()
        assert self.process is not None
        return self.process

    def _start_work(self) -> None:
        """Unlike after `start`, an error here does not stop the program, so it has to show in the readiness."""
        try:
            self._on_first_use()
        except Exception as error:
            self.why_no_work = "its jobs and workers could not start; see its log, and restart its process"  # public
            logger.error("member {} could not start its jobs and workers: {}", self.settings.name, error)

    def running(self) -> Process:
        """Like `started`, but also raise `MemberClosed` or `MemberFailed`."""
        process = self.process
        # Every local read begins here, so the usual case saves the call of `started`.
        if self._home is not this_process() or process is None:
            process = self.started()
        process.core.check_open()
        return process

    def current(self) -> Process | None:
        """Like `started`, but return None instead of raising. It does not connect a guest that has not been used."""
        if not self.is_here and (self.settings.is_guest or not self._is_open):
            return None
        try:
            return self.started()
        except QuorateError:
            return None

    @property
    def is_here(self) -> bool:
        """Whether the last `start` was in this process, and not in a parent."""
        return self._home is this_process()

    @property
    def is_open(self) -> bool:
        """Whether this process has started the member and not stopped it yet."""
        return self._is_open and self.is_here

    @property
    def _is_in_use(self) -> bool:
        """Whether the program has started the member in this process, and it has not finished stopping."""
        if not self.is_here:
            return False
        if self._is_open:
            return not self._is_implicit
        # `stop` gives up after a while, and the old run may then still hold the ports and the directory.
        return self._has_ended is not None and not self._has_ended.is_set()

    def leaves_work_to_others(self, queue: str | None = None) -> bool:
        """Whether other processes of this host should run the ticks, or the jobs of a queue. This never blocks.

        That is so if this process `is_helper`, or is about to be recycled. It is also so in a preloading master or a
        reloader's parent, while one of its children is attached. And the owner leaves a queue to its siblings.
        """
        process = self.process
        if not self.is_here or process is None:
            return False
        owner = process.owner
        if queue is not None and owner is not None and owner.has_sibling_for(queue):
            return True
        is_draining = self._recycling is not None and self._recycling.is_draining
        return is_draining or process.has_serving_child or self.is_helper()

    def _served_queues(self) -> list[str]:
        workforce = self.workforce()
        queues = [] if workforce is None else workforce.served_queues
        return [] if queues and self.leaves_work_to_others() else queues

    def is_helper(self) -> bool:
        """Whether this is a forked child that only uses the member of its parent, which is still running.

        A child of `multiprocessing` is an example. A worker that gunicorn's master has forked is not.
        """
        if not self._is_implicit or self._forked_from is None or self.process is None or is_child_of_master():
            return False
        return any(each.pid == self._forked_from for each in self.process.rendezvous.roster.present())

    def why_not_ready(self) -> str:
        """Return why the member is not ready, or "". Only a first use waits for anything."""
        try:
            if self.settings.is_guest and not self.is_here:
                self.started()
                with suppress(MemberNotReady):
                    background.call(partial(self.wait_ready, ATTACH_S))
            process = self.running()
            return self.why_no_work or process.why_not_ready()
        except QuorateError as error:
            return str(error)

    @contextmanager
    def starting(self) -> Iterator[None]:
        """Reserve the right to call `start`; raise `AlreadyRunning` if the member is starting, running or stopping."""
        lock = self._starting.setdefault(this_process(), new_lock())
        is_reserved = False
        if not self._is_in_use:
            is_reserved = lock.acquire(blocking=False)
        if not is_reserved:
            name = self.settings.name
            raise AlreadyRunning.received(f"member {name} has already been started; close it first", {"node": name})
        self._is_cancelled = False
        self._is_implicit = False
        try:
            yield
        finally:
            lock.release()

    def wait_for_name(self, timeout_s: float | None) -> None:
        """Wait until the member's host name resolves, as a new pod's does after a moment; else raise `CannotListen`."""
        own = self.settings.listen
        began_s = clocks.monotonic_s()
        if resolve(own.host):
            return
        logger.warning("member {} waits for its name {} to resolve; check it for a typo", self.settings.name, own.host)
        while timeout_s is None or clocks.monotonic_s() + RESOLVE_POLL_S < began_s + timeout_s:
            gevent.sleep(RESOLVE_POLL_S)
            is_resolved = resolve(own.host)
            if self._is_cancelled:  # checked after the lookup, during which `close` may have been called
                raise MemberClosed(self.settings.name)
            if is_resolved:
                return
        raise CannotListen.on_name(str(own), own.host)

    def cancel_start(self) -> None:
        """Make `wait_for_name` raise `MemberClosed`, and keep a first use from starting the member."""
        self._is_cancelled = True
        self.is_deferred = False
        if not self.is_here:
            self._is_open = False
            if self.process is not None:
                self.process.rendezvous.roster.withdraw()  # the fork hook has added this child to the roster

    def defer(self) -> None:
        """Open the member, and leave its start to its first use."""
        self.is_deferred = True
        if not self._is_open:
            self._abandon_inherited()
            self.core_by_pid.clear()
            self.process = None
            self._home = None
            self._is_open = True

    def read_machine(self) -> None:
        """Read the class for the name of its release, before `start` and in the caller's thread.

        That runs its lazy imports. Another thread would wait forever for a module that the caller is still importing.
        """
        if isinstance(self.settings.machine_class, type):
            from quorate.typed.releases.names import Name  # a program without a machine need not load that package

            Name(self.settings.machine_class)

    def start(self, is_implicit: bool = False) -> None:
        """Run the member, or begin to attach to the process that does."""
        settings = self.settings
        parent = self.process if self._is_open else None  # only a forked child has one that is open
        self._abandon_inherited()

        ports = self._ports.of_member(settings)
        launcher = RealLauncher(settings, ports, has_metrics=self._registry is not None)
        machine = launcher.new_machine()
        edition = launcher.edition(machine) if parent is None else parent.edition  # a fork is no deploy
        process_type, rendezvous = self._open_rendezvous(ports)
        try:
            self._jobs.open(launcher.clock, launcher.loop.now_s)
            # Local reads that worked before a fork must not fail after it, while the child attaches.
            has_caught_up = parent is not None and (parent.has_caught_up or parent.node.has_replayed)
            process = process_type(
                settings,
                edition,
                machine,
                self._jobs,
                launcher,
                rendezvous,
                has_caught_up=has_caught_up or settings.is_guest,  # its first use may be a local read
                is_preferred=is_child_of_reloader(),
            )
            process.moved.add(partial(_expect_guests, process))
            if self.owner_switch_interval_us and not settings.switch_interval_us:
                process.moved.add(partial(_shorten_switch_interval, process, self.owner_switch_interval_us))
            process.attachment.served_queues = self._served_queues
            self._changes.open(process)
            if not is_implicit:  # otherwise an error becomes the member's failure
                self._joining_in = this_process()
                process.join()
        except BaseException:
            rendezvous.close()
            raise
        finally:
            self._joining_in = None

        if settings.switch_interval_us:
            sys.setswitchinterval(settings.switch_interval_us / 1e6)
        self._is_implicit = is_implicit
        self._forked_from = None if parent is None else next(iter(self.core_by_pid), None)
        self.core_by_pid.clear()  # in place, since the dispatcher holds this very dict
        self.core_by_pid[os.getpid()] = process.core
        self._has_ended = launcher.loop.event()
        self._departure = None
        self._recycling = None
        resources = ExitStack()
        resources.callback(rendezvous.close)
        # A child of `multiprocessing` is terminated by its parent, which expects it to die at once.
        is_helper = is_implicit and parent is not None and not is_child_of_master()
        if not settings.is_guest and not is_helper:
            resources.enter_context(self._ports.watch_stop(self))
            self._recycling = self._ports.postpone_recycling(process, self.workforce)
            self._relief = self._ports.watch_load(process, self._jobs, self.workforce)
        self._task = launcher.loop.spawn(partial(self._run, process, resources, self._has_ended))
        self.process = process
        self._launcher = launcher
        # Last, because other threads take these two to mean that all the rest is in place.
        self._home = this_process()
        self._is_open = True

    def wait_started(self, timeout_s: float | None) -> None:
        """Wait until this process runs the member or is attached to it; raise what has prevented that."""
        run(self._until_started(timeout_s))

    def wait_ready(self, timeout_s: float | None) -> None:
        """Wait until the member is ready; raise `MemberNotReady` on timeout, and otherwise as `running` does."""
        run(self.until_ready(timeout_s))

    def wait_first_ready(self, timeout_s: float | None, began_s: float) -> None:
        """Like `wait_ready`, for `start`, which differs in three ways.

        Time spent on a large state extends the timeout, up to a limit, since the next start would repeat the same work.
        The timeout begins again while the member waits for `quorate init` or for more replicas, which must be able to
        reach it; only a request to stop ends that wait. And a one-off process need not be ready, as it never will be.
        """
        run(self.until_ready(timeout_s, began_s, is_start=True))

    async def until_ready(self, timeout_s: float | None, began_s: float | None = None, is_start: bool = False) -> None:
        """Like `wait_ready` or, with `is_start`, like `wait_first_ready`; on any loop."""
        deadline = None if timeout_s is None else Deadline(timeout_s, began_s)
        await self._until_started(None if deadline is None else deadline.left_s)
        max_work_s = MAX_WORK_TIMEOUTS * timeout_s if is_start and timeout_s else 0
        worked_s = 0.0
        while True:
            process = self.running()
            loop = process.launcher.loop
            reason = self._check(process)
            if not reason or (is_start and is_one_off(reason)):
                return
            if is_start and awaits_operator(reason):
                await self._await_operator(process)
                deadline = None if timeout_s is None else Deadline(timeout_s)
            if deadline is not None and not deadline.overdue_in_s(worked_s):
                raise MemberNotReady(self.settings.name, deadline.timeout_s, reason)
            polled_s = loop.now_s()
            await loop.sleep(READY_POLL_S)
            if _is_working(process):
                worked_s = min(max_work_s, worked_s + loop.now_s() - polled_s)

    async def _await_operator(self, process: Process) -> None:
        """Wait without a limit while the member `awaits_operator`; raise `MemberNotReady` if it should exit.

        Uvicorn's signal handlers only set a flag, at which it does not look before its `lifespan` has started.
        """
        loop = process.launcher.loop
        began_s = loop.now_s()
        with self._ports.watch_ctrl_c() as has_got_ctrl_c:
            while awaits_operator(reason := self._check(self.running())):
                if self._is_expected_to_exit or has_got_ctrl_c():
                    waited_s = round(loop.now_s() - began_s)
                    raise MemberNotReady(self.settings.name, waited_s, f"its process was told to stop, and {reason}")
                await loop.sleep(READY_POLL_S)

    @property
    def _is_expected_to_exit(self) -> bool:
        """Whether the program's own handler has got a request to stop."""
        departure = self._departure
        return departure is not None and departure.notice is Notice.TOLD and not departure.is_over

    async def _until_started(self, timeout_s: float | None) -> None:
        process = self.started()
        loop = process.launcher.loop
        until_s = math.inf if timeout_s is None else loop.now_s() + timeout_s
        while not (process.has_started or process.is_over) and loop.now_s() < until_s:
            await loop.sleep(ATTACH_POLL_S)
        if process.has_started:
            return
        failure = process.failure
        if failure is not None:
            # `start` raises the same error, such as `CannotListen`, whether its first try has failed or a later one.
            raise failure.__cause__ or failure

    def leave(self, deadline: Deadline) -> None:
        """Remove the member from its cluster; see `Member.leave`."""
        if self.settings.is_guest:
            raise UsageError(
                "a guest is not a member, so it cannot leave; call close() to disconnect it, or "
                "cluster.remove_member(name) to remove a member"
            )
        run(self.running().leave(deadline))

    def begin_exit(self) -> None:
        """Begin the ticks' grace period early, as the interpreter exits."""
        self._jobs.begin_stop()

    def depart(self, notice: Notice) -> Departure:
        """Begin the steps of a process that has been told to stop, unless they are in progress. Runs on the loop."""
        assert self.process is not None
        if self._departure is None or self._departure.is_over:
            self._departure = Departure(self.process, self._jobs, self.workforce, new_workers)
            self._departure.begin()
        self._departure.add_notice(notice)
        return self._departure

    def notify(self, notice: Notice) -> None:
        """See `Listener`."""
        background.spawn(partial(self.depart, notice))

    def prepare(self, notice: Notice) -> None:
        """See `Listener`."""
        with suppress(background.Late):
            departure = background.call(partial(self.depart, notice), NOTICE_S)
            background.call(lambda: run(departure.until_prepared()), LIVES_ON_S)
            if notice is Notice.ENDS:
                self._end_with_process(self.settings.stop_timeout_ms / 1000)
                log_queue.flush()

    def stop(self) -> None:
        """Hand the member over or detach from it, and release everything. Idempotent."""
        self._is_open = False
        self.why_no_work = ""
        timeout_s = self.settings.departure_timeout_s + self.settings.stop_timeout_ms / 1000 + FLUSH_S
        try:
            background.call(self._stop, timeout_s)
        except background.Late:
            background.spawn(self.started().end)  # if the thread is blocked, the call above will never begin
            logger.error(
                "member {} did not stop within {:g} s; check its disk and its state machine",
                self.settings.name,
                timeout_s,
            )
        if not background.is_here():  # waiting there would hold up the process's other members and clients
            log_queue.flush()

    async def end(self, timeout_s: float | None = None) -> None:
        """Do the part of `stop` that runs on the loop. A timeout replaces `stop_timeout_ms`."""
        process = self.started()
        process.end(timeout_s)
        await process.launcher.loop.wait(self._has_ended, None)

    def _stop(self, timeout_s: float | None = None) -> None:
        run(self.end(timeout_s))

    def _abandon_inherited(self) -> None:
        if self.process is not None and not self.is_here:
            for part in (self, self._jobs, self._changes):
                _abandoned.append(dict(vars(part)))  # a copy, since the next start replaces the attributes

    def _open_rendezvous(self, ports: Ports) -> tuple[type[Process], OwnRendezvous]:
        """Return where this process meets a member, and the kind of `Process` that goes with that."""
        settings = self.settings
        if settings.is_dev or not settings.is_guest or self._ports.dialer is None:
            return Process, self._ports.rendezvous(settings.data_dir)
        if settings.is_stand_in:
            from .guests.stand_in import StandInProcess, StandInSearch

            return StandInProcess, StandInSearch(settings, ports, self._ports.dialer(settings))
        from .guests.process import GuestProcess
        from .guests.search import Search

        return GuestProcess, Search(settings, ports, self._ports.dialer(settings))

    def _check_may_start(self) -> None:
        name = self.settings.name
        if not self._is_open and self.settings.is_guest:
            raise MemberClosed(name)
        if not self._is_open:
            raise MemberNotStarted(name, is_forked=self.process is not None)
        if uwsgi.is_before_fork():
            raise MemberNotStarted.received(uwsgi.BEFORE_FORK.format(name), {})

    def _start_at_first_use(self, started_here: list[object]) -> None:
        """Start the member, unless another thread has done so."""
        while self._joining_in is this_process():
            gevent.sleep(ATTACH_POLL_S)
        if not self.is_here:
            self.start(is_implicit=True)
            started_here.append(self.process)
        if not self.settings.is_guest:  # a guest waits in its calls instead, so it blocks no asyncio loop
            with suppress(Exception):  # it is the member's `failure`
                self.wait_started(ATTACH_S)
            # `ATTACH_S` limits the wait for another process, but not for a launch in this one.
            while self._launcher is not None and self._launcher.is_launching:
                gevent.sleep(ATTACH_POLL_S)

    async def _run(self, process: Process, resources: ExitStack, has_ended: Event) -> None:
        self._ports.at_exit.append(self._exit)
        try:
            with self._published(), self._ports.watch_states(partial(_states, process)):
                await process.run()
        finally:
            has_ended.set()  # its waiters run only after the rest of this block, even if that raises
            resources.close()
            with suppress(ValueError):
                self._ports.at_exit.remove(self._exit)

    def _published(self) -> AbstractContextManager[None]:
        if self._registry is None:
            return nullcontext()
        from .metrics import published  # imports prometheus_client

        return published(self._registry, self.current)

    def _exit(self) -> None:
        """Hand over as the interpreter exits."""
        if self.is_open:
            log_queue.discard(is_final=True)  # the host has closed its handlers
            remedy = "call the member's close() before the program exits, which waits for up to stop_timeout_ms"
            self._end_with_process(EXIT_S - EXIT_FLUSH_S, remedy)

    def _end_with_process(self, timeout_s: float, remedy: str = "raise stop_timeout_ms") -> None:
        """Hand over as the process ends. The core stays open, so other threads wait instead of raising."""

        def stop() -> None:
            core = self.started().core
            session_id = None
            if core.session is not None:
                session_id = core.session.leave()
            core.links.end_session(session_id)
            self._stop(timeout_s)

        actor = None if self.runtime is None else self.runtime.actor
        with suppress(background.Late, KeyboardInterrupt, SystemExit):
            self._jobs.stop_at_exit(EXIT_JOBS_S)
            background.call(stop, self.settings.departure_timeout_s + timeout_s + EXIT_FLUSH_S)
        if actor is not None and actor.needs_last_snapshot:
            with suppress(OSError):
                os.write(2, f"quorate: {explain_missing_snapshot(actor, remedy)}\n".encode(errors="replace"))

    def _check(self, process: Process) -> str:
        """Return why the member is not ready. An owner checks now, since its last result may be a second old."""
        if process.owner is not None:
            process.owner.check()
        return process.why_not_ready()


def _states(process: Process) -> list[object]:
    """Return the state machine and the store that this process has in memory, if any."""
    replica = process.attachment.copy if process.owner is None else process.owner.node
    return [] if replica is None else [replica.machine, replica.store]


def _is_working(process: Process) -> bool:
    owner = process.owner
    return process.attachment.node.is_working if owner is None else owner.runtime.node.is_working


def _shorten_switch_interval(process: Process, interval_us: int) -> None:
    """The owner's GIL delays the calls of all processes. Another's delays only its own, so it keeps its interval."""
    if process.owner is not None and round(1e6 * sys.getswitchinterval()) == PYTHON_SWITCH_INTERVAL_US:
        sys.setswitchinterval(interval_us / 1e6)


def _expect_guests(process: Process) -> None:
    """If this process runs the member, arrange to serve guests when the first one arrives."""
    owner = process.owner
    if owner is None or process.node is not owner.node or process.is_over:
        return
    port = owner.runtime.forwarding.guest_port

    def on_first_guest(connection: bytes, frame: bytes) -> None:
        from .guests.sockets import Guests

        port.on_guest = Guests(owner).receive
        port.on_guest(connection, frame)

    port.on_guest = on_first_guest
