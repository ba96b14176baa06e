"""The base of the workloads that follow a script on three members, without random steps."""

from quorate.transport_sim.world.checker_state import InvariantError
from tests.deploys.rollouts import MIXES, Releases
from tests.workers.scripts import drawn


class Drill(Releases):
    """A rollout whose subclasses have scripts."""

    @classmethod
    def prepare(cls, plan, rng):
        super().prepare(plan, rng)
        first, _, _ = plan.drawn[cls]
        plan.drawn[cls] = first, [], MIXES[1]
        plan.witnesses = []
        plan.max_workers = 1
        plan.slow_restores = 0
        plan.pauses = (0, 0.02)
        plan.compare_ms = 60_000
        plan.config |= {"snapshot_entries": 10_000, "snapshot_tail_entries": 1000}

    def __init__(self, service):
        super().__init__(service)
        service.cluster.setting.long_work = 0

    @classmethod
    def perform(cls, script, seed):
        """Run one of the class's scripts on a new cluster."""
        with drawn(seed, 3, cls) as service:
            (drill,) = service.workloads
            service.settle()
            drill._perform(script)
        if not service.seen["writes"]:
            raise InvariantError("T5", "no write succeeded")

    def _perform(self, script):
        script(self)

    def _edited(self, *edits):
        release = self._current
        for edit in (*edits, "label"):
            release = release.edited(edit, len(self._releases) + 1)
        self._releases[release.machine] = release
        return release

    def _leader(self):
        service = self.service
        service.expect("P1", lambda: service.cluster.leader() is None and "there is no leader")
        return service.sites[service.cluster.leader().id]

    def _outcome(self, request, argument):
        """Make an operator's request, and return its error or None."""
        errors = []
        request(argument, lambda error, _: errors.append(error))
        self.service.expect("C2", lambda: not errors and "an operator's request gets no answer")
        return errors[0]


def status_of(site):
    return site.host.replay.release_status()
