"""The faults that strike a platform's replicas at any moment of its steps."""

from functools import partial

KINDS = ("crash", "crash", "pause", "partition", "partition", "drop")


class Strikes:
    """Plans faults, and repairs each after a while.

    Attributes:
        are_possible: whether this run has any.
    """

    def __init__(self, platform, rng):
        self.are_possible = rng.happens(0.5)
        self._platform = platform
        self._service = platform.service
        self._rng = rng
        self._due = []  # when, and what

    @property
    def are_over(self):
        return not self._due and not any(worker.is_frozen for worker in self._service.workers)

    def plan(self):
        service = self._service
        for _ in range(self.are_possible * self._rng.between(0, 2)):
            self.after(3 * service.timeout_s * self._rng.unit(), self._strike_any)

    def after(self, seconds, act):
        self._due.append((self._service.now_s() + seconds, act))

    def look(self):
        now_s = self._service.now_s()
        for due in [each for each in self._due if each[0] <= now_s]:
            self._due.remove(due)
            _, act = due
            act()

    def _strike_any(self):
        platform = self._platform
        service = self._service
        rng = self._rng
        if not platform.alive:
            return
        kind = rng.pick(KINDS)
        leader = service.cluster.leader()
        site = service.sites[leader.id if leader and rng.happens(0.4) else rng.pick(platform.alive)]
        self.strike(site, kind)

    def strike(self, site, kind):
        platform = self._platform
        service = self._service
        rng = self._rng
        if kind not in service.plan.kinds or site.holder is None or not rng.strikes(kind):
            return
        platform.is_calm = False
        platform.changes += 1
        service.log(f"{site.host.id} suffers a {kind}")
        if kind == "crash":
            rng.pick((site.lose_power, site.holder.kill))()
        elif kind == "pause":
            site.holder.freeze()
        elif kind == "partition":
            others = [id for id in service.sites if id != site.host.id]
            service.network.partition(*rng.pick((([site.host.id], others), rng.split(service.plan.ids))))
        else:
            service.degrade_network(drop=rng.pick((0.05, 0.2)), reorder=0.1)
        lasts_s = rng.pick((0.2, 2, 5, 9)) * service.timeout_s
        self.after(lasts_s, partial(self._repair, site, kind))

    def _repair(self, site, kind):
        platform = self._platform
        id = site.host.id
        self._service.log(f"the {kind} of {id} is over")
        self._service.heal()
        platform.changes += 1
        if not site.workers and id in platform.alive and not platform.is_stopping(id):
            site.deploy()
