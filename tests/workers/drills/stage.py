"""A service for a single drill, which may therefore have any plan, and need not leave it usable.

Nothing else happens there, so every delay, message and line in the log must have a cause.
"""

import itertools
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from unittest.mock import patch

from quorate.actors.client.deadline import Deadline
from quorate.raft.errors import QuorateError
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.rng import RandomSource
from tests.service.environment import Plan
from tests.service.service import Service
from tests.service.worker import Worker
from tests.support.drills import happens_within
from tests.workers.apps import Apps, unwrapped_answers
from tests.workers.audit import why_untrue
from tests.workers.drills.steps import add_command
from tests.workers.releases import First
from tests.workers.user_log import UserLog

KEY = "key"
PIPE_S = 0.003  # for a few messages between two processes
WRITE_S = 0.03
PROMPT_S = 0.05  # for an app's write: twice the longest delays of its messages and syncs, and half a heartbeat interval
REPORT_S = 0.1 + PIPE_S  # until the owner's next regular report has arrived


class Stage(Service):
    """The steps and checks of a drill. `promise` is for the checks that name none."""

    def __init__(self, promise, rng, plan):
        super().__init__(rng, plan)
        self.promise = promise
        self.site = self.sites["n1"]
        self.buffer_bytes = 1 << 17
        self.pipe_us = 100
        self.warnings = UserLog(self)
        self._numbers = itertools.count()

    def change(self, target, **values):
        """Replace attributes until the end of the drill."""
        self.enter_context(patch.multiple(target, **values))

    # Apps, which have threads

    def create_app(self, site=None, start_timeout=10, **how):
        """Return an app that has not started its member."""
        site = site or self.site
        self.run(0.002)  # editions are ordered by the millisecond
        app = site.worker_type(site, is_bare=True, start_timeout=start_timeout, **how)
        site.started.append(app)
        return app

    def start_app(self, site=None, **how):
        app = self.create_app(site, **how)
        app.call(app.open)
        return app

    def start_cluster(self):
        """Return an owner with a session for each member: the leader first, and witnesses last."""
        owners = [self.create_app(site) for site in self.deployed_sites]
        self.join("H1", 10, *[app.spawn(app.member.start) for app in owners])
        self.run(1)
        for app in owners:
            self.add(app)
            app.call(app.member.incr, KEY)
        return sorted(owners, key=lambda app: not app.member.is_leader)

    def fork(self, parent):
        child = parent.fork()
        parent.site.started.append(child)
        return child

    def add(self, app):
        app.call(app.member.propose, add_command(next(self._numbers)))

    def join(self, promise, seconds, *threads):
        self.within(promise, seconds, lambda: all(each.dead for each in threads), "a call has not returned")

    # Workers, which have none

    def start(self, release=None, site=None, *, options=0, is_dev=False, **how):
        """Start a worker, which stays if its member fails or closes."""

        def new_worker(site, **how):
            worker = Worker(site, **how)
            worker.on_over = lambda: None
            worker.lifecycle.settings = replace(worker.lifecycle.settings, is_dev=is_dev)
            return worker

        site = site or self.site
        site.release = release or self.plan.machine
        site.options = options
        site.worker_type = new_worker
        worker = site.start(**how)
        worker.process.machine._typed = getattr(site.release, "_typed", None)  # the recorder around it hides that
        return worker

    def ready(self, *workers):
        """Wait until these workers are ready, and return them."""
        self.expect(self.promise, lambda: [*filter(None, (each.process.why_not_ready() for each in workers))], 10)
        return workers

    def pairs(self):
        """Return the owner and an attached process of each member, those of the leader first."""
        self.ready(*[self.start(site=site) for site in self.deployed_sites * 2])
        self.audit()
        return sorted((site.workers for site in self.deployed_sites), key=lambda pair: not pair[0].jobs.is_leader)

    # The calls of workers

    def begin(self, worker, function, *arguments):
        """Begin to run a coroutine function; return a list that will get its result or its error."""
        outcome = []

        async def run():
            try:
                outcome.append(await function(*arguments))
            except QuorateError as error:
                outcome.append(error)

        worker.loop.spawn(run)
        return outcome

    def result(self, outcome, at_most, at_least=0):
        self.until("the end of a call", lambda: outcome, at_most, at_least)
        if isinstance(outcome[0], Exception):
            raise outcome[0]
        return outcome[0]

    def write(self, worker, times=1, *, command=None, at_most=WRITE_S):
        for _ in range(times):
            outcome = self.begin(worker, worker.calls.propose, command or add_command(self.scheduler.events))
            self.result(outcome, at_most)

    def reading(self, worker, timeout_s=1):
        """Begin a local read of the number of commands."""
        return self.begin(worker, partial(_read, worker.process), timeout_s)

    def read(self, worker, at_most=0, at_least=0, timeout_s=1):
        count = self.result(self.reading(worker, timeout_s), at_most, at_least)
        self.require(count == len(self.releases.model.commands), f"{worker} reads {count} commands")

    def copied(self, worker, at_most=2):
        """Wait until a worker's copy has its member's state, and return that copy."""
        attached = worker.process.attachment
        host = worker.site.host
        attached.ask_for_copy()

        def is_current():
            copy = attached.readable
            return copy and worker.site.runtime and copy.index == worker.site.runtime.node.applied_index

        self.until(f"the copy of {worker}", is_current, at_most)
        states = [(each.commands, each.inner.count) for each in (attached.readable.machine, host.machine)]
        self.require(states[0] == states[1], f"the copy of {worker} differs from its member's state")
        return attached.readable

    # Checks

    def require(self, condition, otherwise):
        if not condition:
            raise InvariantError(self.promise, otherwise)

    def within(self, promise, seconds, condition, otherwise):
        """Like `expect`, but checks the condition after every event."""
        if not happens_within(self, seconds, condition):
            raise InvariantError(promise, f"after {seconds:g} s, {otherwise}")

    def until(self, what, condition, at_most, at_least=0):
        """Run up to the event after which a condition holds, and require that this takes a time within these bounds."""
        began_s = self.now_s()
        self.within(self.promise, at_most, condition, f"{what} is overdue")
        took_s = self.now_s() - began_s
        self.require(took_s >= at_least, f"{what} comes after only {took_s:.3f} s")

    def never(self, what, condition, seconds):
        self.require(not self.scheduler.run_until(self.scheduler.now_us + int(seconds * 1e6), condition), what)

    def says(self, text, words):
        self.require(words in str(text), f"a process says {text!r} instead of {words!r}")

    @contextmanager
    def raising(self, kind, words=""):
        try:
            yield
        except kind as error:
            self.says(error, words)
        else:
            self.require(False, f"a call raises no {kind.__name__} with {words!r}")

    def logged(self, words, times=1):
        self.warnings.take(self.promise, words, times, times)

    def exchanged(self, worker, **wanted):
        """Require that a worker and its present owner have exchanged this many messages of some kinds."""
        counts = {kind: flow_of(worker).counts[kind] for kind in wanted}
        self.require(counts == wanted, f"{worker} and its owner have exchanged {counts} instead of {wanted}")

    def audit(self):
        self.expect(self.promise, partial(why_untrue, self), 5)


def failing(app, promise, kind, words, call, *arguments, **keywords):
    """Return a new thread, whose call must raise this kind of error with these words."""

    def fail():
        with app.raising(promise, kind, words):
            call(*arguments, **keywords)

    return app.spawn(fail)


def flow_of(worker):
    return worker.process.attachment.pipe.flow


async def _read(process, timeout_s):
    replica = await process.find_replica(Deadline(timeout_s))
    if replica is None:
        return await process.read_at_owner(None, Deadline(timeout_s))
    return len(replica.machine.commands)


@contextmanager
def app_stage(seed, members=1, **plan):
    """Yield a stage for the whole `Member` on simulated threads. Its apps declare nothing, and make no calls."""
    with Stage("H2", RandomSource(seed), Plan(members, machine=First, workloads=[Apps], **plan)) as stage:
        (apps,) = stage.workloads
        stage.warnings = apps.log
        with apps.drilling():
            yield stage
            stage.run(0)  # for the checks that have just failed
        stage.warnings.require_empty(stage.promise)


@contextmanager
def worker_stage(seed, promise, members=1, machine=First, **plan):
    """Yield a stage for what happens between the processes of a member, which needs no threads."""
    with Stage(promise, RandomSource(seed), Plan(members, machine=machine, **plan)) as stage, unwrapped_answers():
        yield stage
        stage.warnings.require_empty(promise)
