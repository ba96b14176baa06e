"""Draws workers that share members: they start, close and reload, and are killed or frozen at any step.

python -m tests.workers.cases 1000 2000    run 2,000 seeds from 1000 on
python -m tests.workers.cases 1042 1       run one seed, and print its story if it fails
"""

from quorate.daemon.options import AUTO
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.network import NetworkConditions
from quorate.transport_sim.world.rng import RandomSource
from tests.lives.cases import main
from tests.workers import workloads
from tests.workers.ports import BAD_REPLAY, BAD_SCHEMA, BREAKING
from tests.workers.service import TIMEOUT_S, Service, Worker

TAKEOVER_STEPS = "lock", "listen", "connect", "welcome", "hello", "claim", "shut down", "release", "unlock"
WORK_STEPS = "view", "calls", "results", "follow", "chunk", "snapshot", "restore", "entries", "jobs", "job"


class Case:
    """One run. A gentle one only starts, closes and kills workers, and lets the service recover each time."""

    def __init__(self, seed, kinds):
        self.rng = rng = RandomSource(seed).fork("script")
        self.service = Service(seed, rng.pick((1, 1, 3)), kinds, rng.pick((False, AUTO)), is_gentle=rng.happens(0.2))
        self.sites = list(self.service.sites.values())

    def run(self):
        rng, service = self.rng, self.service
        for site in self.sites:
            for _ in range(rng.between(1, 4 if len(self.sites) == 1 else 2)):
                site.start()
        steps = [self._add, self._kill, self._close, self._reload]
        if not service.is_gentle:
            steps += [self._freeze, self._trap, self._trap, self._trap, self._refuse, self._rare]
            steps += [self._disturb] * (len(self.sites) - 1)
        if rng.happens(0.8):
            self._settle()
        for _ in range(rng.between(2, 7)):
            if service.is_gentle or rng.happens(0.2):
                self._settle()
            self._pause()
            leader = service.cluster.leader()
            site = service.sites[leader.id] if leader and rng.happens(0.5) else rng.pick(self.sites)
            for workload in service.workloads:
                workload.before_fault()
            service.run(0.005 * rng.unit())
            rng.pick(steps)(site)
        self._pause()
        self._finish()

    # Steps

    def _pause(self):
        self.service.run(self.rng.pick((0, 0.02, 0.3, 1, 3)) * TIMEOUT_S * (0.5 + self.rng.unit()))

    def _victim(self, site):
        if len(site.workers) < 2:
            self._add(site)
        return site.holder if site.holder and self.rng.happens(0.65) else self.rng.pick(site.workers)

    def _add(self, site):
        accepted = [each.edition for each in site.started if not site.refuses(each.code)]
        site.start(*accepted[-1])

    def _kill(self, site):
        self._victim(site).kill()

    def _close(self, site):
        self._victim(site).close()

    def _freeze(self, site):
        self._victim(site).freeze()

    def _reload(self, site, code=None):
        """Deploy or roll back code or settings. Some of the old workers stay."""
        old, edition = site.workers, (code or self.rng.pick((b"a", b"b", b"c")), self.rng.pick((b"", b"", b"tuned")))
        for _ in range(self.rng.between(1, 2)):
            site.start(*edition)
        self._pause()
        for worker in old:
            if worker.is_alive and self.rng.happens(0.5):
                worker.close()

    def _refuse(self, site):
        self._reload(site, self.rng.pick((BAD_SCHEMA, BAD_REPLAY, BREAKING)))

    def _trap(self, site):
        for steps in (TAKEOVER_STEPS, WORK_STEPS):
            site.traps[self.rng.pick(steps)] = self.rng.pick((Worker.kill, Worker.kill, Worker.freeze, Worker.close))
        self.rng.pick((self._add, self._kill, self._close, self._reload, self._reload))(site)

    def _disturb(self, site):
        network = self.service.network
        network.network_conditions = NetworkConditions(drop=self.rng.pick((0, 0.1)), reorder=0.1)
        if self.rng.happens(0.7):
            self.service.log(f"{site.host.id} is cut off")
            network.partition([site.host.id], [each.host.id for each in self.sites if each is not site])

    def _rare(self, site):
        """Have a calm member lose its disk at a takeover if the others can replace it, or else fail."""
        self._settle()
        if len(self.sites) > 1 and self.service.join:
            self.service.run(2 * TIMEOUT_S)
            site.loses_disk = True
            site.holder.kill()
            self._settle()
            self.service.run(2 * TIMEOUT_S)
            return
        doomed = [each for each in site.workers if each.edition == site.holder.edition]
        for worker in doomed:
            worker.may_fail = True
        site.holder.log("has a disk failure")
        site.runtime.stop(OSError("the disk has failed"))
        self.service.run(TIMEOUT_S)
        if self.service.buffer_bytes > 10_000 and (spared := [each for each in doomed if each.is_open]):
            raise InvariantError("H10", f"the member has failed, but not in {spared}")
        for worker in doomed:
            if worker.is_alive:
                worker.kill()  # as after a liveness check

    # Checks

    def _settle(self):
        self.service.network.heal()
        self.service.network.network_conditions = NetworkConditions()
        for site in self.sites:
            site.traps.clear()
        self.service.expect("H11", lambda: [*filter(None, map(self._why_unsettled, self.sites))])

    def _why_unsettled(self, site):
        able = [each for each in site.workers if not site.refuses(each.code)]
        if not able:
            self._add(site)
            return f"{site.host.id} has no worker"
        for worker in site.workers:
            if worker.is_frozen or not worker.is_open or worker.process.why_not_ready():
                return f"{worker} is not ready: {worker.process.failure or worker.process.why_not_ready()}"
        # A later worker that is gone may have rolled back to the edition of an earlier one.
        latest = [each.edition for each in site.started[site.started.index(able[-1]) :]]
        if site.holder not in able or site.holder.edition not in latest or site.holder.process.owner.successor:
            return f"{site.holder} owns the member, although {able[-1]} is later"
        return None

    def _finish(self):
        service = self.service
        self._settle()
        service.run(TIMEOUT_S / 2)  # for a claim that is on its way
        self._settle()
        launches = [site.launches for site in self.sites]
        service.is_ending = True
        service.run(TIMEOUT_S)
        service.expect("H9", lambda: [reason for each in service.workloads if (reason := each.why_not_done())])
        if launches != [site.launches for site in self.sites]:
            raise InvariantError("H11", "a member is handed over without a reason")
        for workload in service.workloads:
            workload.check()


def run(seed, kinds=workloads.ALL):
    """Run one case with these workloads, and return what has happened in it."""
    case = Case(seed, kinds)
    with case.service:
        case.run()
    return case.service.seen


if __name__ == "__main__":
    main(run)
