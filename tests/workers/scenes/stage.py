"""A *scene* is a drill on a service of its own, so it may need any plan, and need not leave the service usable.

Nothing else happens there, so every delay, message and line in the log must have a cause. Unlike the drills in `bare/`,
scenes are about what goes on between the processes of a member, so their workers have no threads.
"""

from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from unittest.mock import patch

from quorate.actors.client.deadline import Deadline
from quorate.member.sharing import attachment, copies
from quorate.member.sharing.copies import MAX_QUEUED_BYTES, MESSAGE_BYTES
from quorate.raft.errors import QuorateError
from quorate.transport_sim.service.environment import Plan
from quorate.transport_sim.service.service import Service
from quorate.transport_sim.service.worker import Worker
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.machine import addressed
from tests.workers.audit import why_untrue
from tests.workers.releases import First
from tests.workers.user_log import UserLog

PIPE_S = 0.003  # for a few messages between two processes
WRITE_S = 0.03
REPORT_S = 0.1 + PIPE_S  # until the owner's next regular report has arrived


def scene(scenes, promise, members=1, **plan):
    """Return a decorator that lists a function of a `Stage`, as a function of a random source."""

    def add(function, name=None):
        def play(rng):
            with Stage(promise, rng.fork(play.__name__), Plan(members, **{"machine": First} | plan)) as stage:
                function(stage)
                stage.require(not stage.warnings.lines, f"a member logs without a cause: {stage.warnings.lines}")

        play.__name__ = name or function.__name__
        scenes.append(play)

    return add


class Stage(Service):
    """The service of a scene, with its steps and its checks."""

    def __init__(self, promise, rng, plan):
        super().__init__(rng, plan)
        self.promise = promise
        self.site = self.sites["n1"]
        self.buffer_bytes = 1 << 17
        self.pipe_us = 100
        self.warnings = UserLog(self)
        self.change(copies, MESSAGE_BYTES=MESSAGE_BYTES)  # the surrounding run may have lowered these
        self.change(attachment, MAX_QUEUED_BYTES=MAX_QUEUED_BYTES)

    def change(self, target, **values):
        """Replace attributes until the end of the scene."""
        self.enter_context(patch.multiple(target, **values))

    def start(self, release=None, site=None, *, options=0, is_dev=False, has_roster=True, **how):
        """Start a worker, which stays if its member fails or closes. Release 0.3 has no roster."""

        def new_worker(site, **how):
            worker = Worker(site, **how)
            worker.on_over = lambda: None
            worker.lifecycle.settings = replace(worker.lifecycle.settings, is_dev=is_dev)
            if not has_roster:
                vars(worker.rendezvous.roster).update(pid=0, enter=lambda *_: None, note_owner=lambda _: None)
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

    # Calls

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
            add = addressed(f"scene-{self.scheduler.events}", First._typed.calls["add"].encode((), {}))
            self.result(self.begin(worker, worker.calls.propose, command or add), at_most)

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

    def until(self, what, condition, at_most, at_least=0):
        """Run up to the event after which a condition holds, and require that this takes so many seconds."""
        began_s = self.now_s()
        has_come = condition() or self.scheduler.run_until(self.scheduler.now_us + int(at_most * 1e6), condition)
        self.require(has_come, f"{what} takes more than {at_most:g} s")
        self.require(self.now_s() - began_s >= at_least, f"{what} comes after only {self.now_s() - began_s:.3f} s")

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


def flow_of(worker):
    return worker.process.attachment.pipe.flow


async def _read(process, timeout_s):
    replica = await process.find_replica(Deadline(timeout_s))
    return await process.read_at_owner(None, Deadline(timeout_s)) if replica is None else len(replica.machine.commands)
