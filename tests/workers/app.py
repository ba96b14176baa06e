"""A worker whose threads use the shipped `Member`, through its public methods (H1, H2)."""

import weakref
from contextlib import contextmanager, nullcontext
from copy import copy
from dataclasses import replace
from functools import partial
from types import MethodType
from unittest.mock import patch

from greenlet import getcurrent

from quorate.actors.errors import AlreadyRunning
from quorate.actors.runtime.forks import this_process
from quorate.member import base
from quorate.member.errors import MemberClosed, MemberFailed, MemberNotStarted
from quorate.member.lifecycle import Lifecycle
from quorate.member.local import local_reads
from quorate.member.member import Member
from quorate.raft.errors import QuorateError
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.loop import SimLoop
from quorate.transport_sim.world.machine import Machine
from tests.service.worker import Worker
from tests.workers.threads import Thread, block_on

EXIT_SHARE = 0.3  # of the programs, which exit without closing their member
MAX_CLOSE_S = 20  # above the sum of the limits for ticks, jobs, callbacks and the handover
MAX_EXIT_S = 8

_HOST_SIDE = "app", "program", "lifecycle", "leadership", "changes", "local", "dispatch", "runner", "schedule", "calls"


class _Member(Member):
    def _resolve_settings(self, keywords):
        return keywords["resolved"]


class _Lifecycle(Lifecycle):
    def start(self, is_implicit=False):
        super().start(is_implicit)
        getcurrent().app.on_started()


class App(Worker):
    """A freeze stalls only its background thread, as a blocked state machine does.

    Args:
        new_program: takes the app, and returns its `Program`.
        is_bare: whether that declares nothing before the start.

    Attributes:
        member, program: a forked child has copies of them.
        forked_from: the parent of such a child.
        is_starting: whether a thread is in `Member.start`.
        started_s: when its member last started.
        refused_threads: the names of the threads whose next start fails.
        states: returns what its member keeps out of garbage collections.
        log_ending: whether its queue of log records was last "flushed" or "discarded".
    """

    def __init__(self, new_program, site, *, start_timeout=None, is_bare=False, registry=None, **how):
        self.threads = []
        self.refused_threads = []
        self.forked_from = None
        self.is_starting = False
        self.started_s = None
        self.host_loop = SimLoop(site.service.scheduler)
        self.states = list
        self.log_ending = None
        self._start_timeout = start_timeout
        self._registry = registry
        self._inherited = None
        super().__init__(site, **how)
        self.loop.block_on = block_on
        self.host_loop.block_on = block_on
        self.program = new_program(self)
        if not is_bare and (self.is_guest or self.rng.happens(0.5)):
            self.program.declare()

    def _create_member(self, settings):
        self.waits_for_ready = self._start_timeout is not None or self.rng.happens(0.7)
        self.ports = replace(self.ports, watch_states=self._watch_states)
        with patch.object(base, "Lifecycle", partial(_Lifecycle, ports=self.ports)):
            self.member = _Member(
                self.release,
                wait_ready=self.waits_for_ready,
                start_timeout=self._start_timeout,
                registry=self._registry,
                resolved=settings,
            )
        self.member.commands = local_reads(self.member._state, Machine)  # the recorder around the typed machine

    def _watch_states(self, states):
        self.states = states
        return nullcontext()

    @property
    def lifecycle(self):
        return self.member._lifecycle

    @property
    def jobs(self):
        return self.member._jobs

    def spawn(self, function):
        return Thread(function, app=self).start()

    def call(self, function, *arguments):
        """Run the service until a new thread has called a function; return its result, or raise its error."""
        outcome = []

        def call():
            try:
                outcome.append(function(*arguments))
            except Exception as error:
                outcome.append(error)

        self.spawn(call)
        scheduler = self.service.scheduler
        if not scheduler.run_until(scheduler.now_us + 60_000_000, lambda: outcome):
            raise InvariantError("H1", f"a thread of {self} hangs")
        if isinstance(outcome[0], Exception):
            raise outcome[0]
        return outcome[0]

    # Checks, which raise outside the caller, since a member catches what its jobs and callbacks raise

    def require(self, promise, condition, otherwise):
        def fail():
            raise InvariantError(promise, f"{self} {otherwise}")

        if not condition and self.is_alive:
            self.service.scheduler.next(fail)

    @contextmanager
    def raising(self, promise, kind, words=""):
        """Require that a block raises this kind of error, whose message has these words."""
        try:
            yield
        except (QuorateError, AttributeError) as error:
            is_right = isinstance(error, kind) and words in str(error)
            self.require(promise, is_right, f"gets {error!r} instead of {kind} with {words!r}")
        else:
            self.require(promise, False, f"gets no {kind} with {words!r}")

    @contextmanager
    def within(self, promise, seconds, what, at_least=0):
        began_s = self.service.now_s()
        yield
        took_s = self.service.now_s() - began_s
        self.require(promise, at_least <= took_s <= seconds, f"takes {took_s:.3f} s for {what}")

    def check_is_down(self, kind):
        member = self.member
        is_forked = kind is MemberNotStarted and self.forked_from is not None
        with self.within("H1", 0, "a refusal"):
            for use in (member.get, member.delete, member.local_store.get, lambda _: member.wait_until_ready(1)):
                with self.raising("H1", kind, "in this forked process" if is_forked else ""):
                    use("key")
            self.require("H1", not (member.ready or member.is_leader), "is ready or leads, although it is down")
            with self.raising("H1", kind, ""):
                member._state.cache()

    # From start to exit

    def start(self):
        self.service.log(f"{self} starts with {self.release.__name__} and options {self.options}")
        self.spawn(self._main)

    def _main(self):
        try:
            if not self.is_guest:
                self.check_is_down(MemberNotStarted)
            self.open()
        except QuorateError as error:
            if not self.is_closing:
                self._fail(error.__cause__ or error if isinstance(error, MemberFailed) else error)
            return
        if self.process.is_over:
            self.on_over()
        self.site.begin(self)

    def open(self):
        """Start the member, in the calling thread."""
        self.is_starting = True
        self.member.start()
        self.is_starting = False
        if not self.is_guest and self.is_open:
            if self.waits_for_ready and self.thaws_s < 0:  # after a freeze, much happens at once
                self.require("H1", self.member.ready, "has started, but is not ready")
            with self.raising("H1", AlreadyRunning):
                self.member.start()

    def on_started(self):
        super().on_started()
        self.started_s = self.service.now_s()
        self.process.machine._typed = self.release._typed
        self.log_ending = None
        if self._inherited is not None:
            self.require("H9", self._inherited(), "has let the garbage collector clean up its parent's member")
        self.program.on_started()

    def _begin_close(self):
        def close():
            if self.rng.happens(EXIT_SHARE):
                self.run_exit_handlers()
            else:
                self.close_member()
            self._exit()

        if not self.is_closing:
            self.is_closing = True
            self.spawn(close)

    def close_member(self):
        """Close the member, in the calling thread. The process stays."""
        self.log("closes")
        self.is_closing = True
        was_open = self.lifecycle.is_open
        with self.within("H1", MAX_CLOSE_S, "its close"):
            self.member.close()
        self.require("H2", self.log_ending or not was_open, "closes without waiting for its log records")
        has_started = self.is_guest or self.lifecycle.process is not None
        self.check_is_down(MemberClosed | MemberFailed if has_started else MemberNotStarted)
        self.program.on_closed()

    def run_exit_handlers(self):
        self.log("exits")
        self.is_closing = True
        with self.within("H2", MAX_EXIT_S + self.lifecycle.settings.handover_timeout_s, "its exit"):
            while self.ports.at_exit:
                was_open = self.lifecycle.is_open
                self.ports.at_exit.pop()()
                self.require("H2", self.log_ending or not was_open, "logs to handlers that its host has closed")

    def reopen(self):
        self.log("starts again")
        self.is_closing = False
        self.joined_ms = None
        self.open()

    def on_over(self):
        def fail():
            self.check_is_down(MemberFailed)
            self.require("H1", self.member.failure, "does not report its failure")
            Worker.on_over(self)

        if not (self.is_closing or self.is_starting):  # otherwise that call's thread continues
            self.spawn(fail)

    def _end_jobs(self):
        self.jobs._watch.close()
        for thread in list(self.threads):
            thread.unwind()

    def fork(self):
        """Return a child, which has not used the member yet."""
        self.log("forks")
        child = App(lambda _: None, self.site, is_bare=True)
        child.forked_from = self
        inherited = copy(self.process)
        inherited.rendezvous = child.rendezvous
        child._inherited = weakref.ref(inherited)
        # All simulated processes have the same token, so the child finds another in what it inherits.
        pairs = (self, child), (self.ports, child.ports), (self.process, inherited), (this_process(), object())
        child.member, child.program = _inherit([self.member, self.program], {id(old): new for old, new in pairs})
        child.program.on_forked()
        return child


def _inherit(value, copies):
    """Copy the objects of the host's side. Those of the background thread do not run in a child, and are shared."""
    if id(value) in copies:
        return copies[id(value)]
    inherit = partial(_inherit, copies=copies)
    kind = type(value)
    if kind is MethodType:
        return MethodType(value.__func__, inherit(value.__self__))
    if kind is partial:
        return partial(inherit(value.func), *inherit(value.args), **value.keywords)
    if kind in (list, tuple, set):
        return kind(map(inherit, value))
    if kind is dict:
        twin = copies[id(value)] = {}
        twin.update(map(inherit, value.items()))
        return twin
    if kind is not App and kind.__module__.rpartition(".")[2] in _HOST_SIDE:
        twin = copies[id(value)] = object.__new__(kind)
        vars(twin).update(map(inherit, vars(value).items()))
        return twin
    return value
