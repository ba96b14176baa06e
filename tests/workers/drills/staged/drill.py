"""The two kinds of drills that get a `Stage`, and the decorators that list them."""

from collections.abc import Callable
from dataclasses import dataclass

from quorate.member.sharing import attachment, copies
from quorate.member.sharing.copies import MAX_QUEUED_BYTES, MESSAGE_BYTES
from quorate.transport_sim.world.rng import RandomSource
from tests.service.environment import Plan
from tests.workers.drills.staged.stage import Stage
from tests.workers.releases import First


@dataclass(frozen=True)
class Drill:
    """A function of a stage, with the arguments of its `Plan`. It runs within a run of the workload `apps`."""

    name: str
    script: Callable[[Stage], None]
    promise: str
    plan: dict

    def _stage(self, rng, workloads=()):
        plan = {"machine": First} | self.plan
        return Stage(self.promise, rng, Plan(**plan, workloads=workloads))


class AppDrill(Drill):
    """Uses the whole `Member` on simulated threads, in apps that declare nothing and make no calls of their own."""

    def run(self, apps):
        with self._stage(RandomSource(apps.service.rng.seed), [type(apps)]) as stage:
            (own_apps,) = stage.workloads
            stage.warnings = own_apps.log
            with own_apps.drilling():
                self.script(stage)
                stage.run(0)  # for the checks that have just failed
            stage.warnings.require_empty(self.promise)


class WorkerDrill(Drill):
    """Checks what happens between the processes of a member, which needs no threads."""

    def run(self, apps):
        with self._stage(RandomSource(apps.service.rng.seed).fork(self.name)) as stage:
            stage.change(copies, MESSAGE_BYTES=MESSAGE_BYTES)  # the surrounding run may have lowered these
            stage.change(attachment, MAX_QUEUED_BYTES=MAX_QUEUED_BYTES)
            self.script(stage)
            stage.warnings.require_empty(self.promise)


def app_drill(drills, **plan):
    """Return a decorator that lists an `AppDrill`. Each of its checks names its own promise."""
    return _listing(drills, AppDrill, "H2", **plan)


def worker_drill(drills, promise, **plan):
    """Return a decorator that lists a `WorkerDrill`, whose checks all name this promise."""
    return _listing(drills, WorkerDrill, promise, **plan)


def _listing(drills, kind, promise, **plan):
    def add(script, name=None):
        drills.append(kind(name or script.__name__, script, promise, {"members": 1} | plan))
        return script

    return add
