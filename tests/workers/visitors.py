"""Commands, shells and guests of any release beside a running service. They cause no deploy and no outage (H11)."""

from functools import partial

from quorate.actors.errors import SchemaDiffers
from quorate.transport_sim.world.checker_state import InvariantError
from tests.service.worker import Worker
from tests.service.workload import Step
from tests.workers.releases import Extended, First, Migrating, Retyped
from tests.workers.workers import Workers

DEPLOYED = Extended, 0
VISITING = {"older": (First, 0), "newer": (Migrating, 0), "unfit": (Retyped, 0), "configured": (Extended, 1)}


class Visitors(Workers):
    """Has the faults of `Workers`, with visits in place of its reloads. `Calls` checks that calls succeed meanwhile.

    A process that is left alone is a deploy. So each host keeps a worker of the service, or loses its visitors too.
    """

    def __init__(self, service):
        super().__init__(service)
        self._deploys_code = False
        self._visitors = set()
        self._switches = None  # once the service has its release

    def start(self):
        """Deploy the service's release, so that there is an older one."""
        service = self.service
        service.settle()
        service.expect("T5", partial(self._sites_without, First))
        for site in service.deployed_sites:
            old = site.workers
            site.release = Extended
            site.deploy()
            for worker in old:
                worker.close()
            service.settle()
        service.release = Extended
        service.expect("T5", partial(self._sites_without, Extended))
        self._switches = site.host.machine.typed.release.switches

    def _sites_without(self, release):
        def has_adopted(site):
            typed = site.host.machine.typed
            is_in_force = typed.release.code == typed.release.own_code and typed.schema.is_settled
            return site.runtime is not None and site.holder.release is release and is_in_force

        return [site.host.id for site in self.service.deployed_sites if not has_adopted(site)]

    def begin(self, worker):
        worker.loop.spawn(partial(self._add_to_tally, worker))

    # Steps

    def steps(self):
        steps = [*super().steps(), Step("rolling-restart", self._visit_calm_service)]
        if not self.service.plan.is_gentle:
            steps += [Step("worst-moment", self._visit_between_owners), Step("crash", self._lose_power)]
        return steps

    def _visit(self, site):
        if not self._servers(site):
            site.start()
        kind = self._rng.pick(list(VISITING))
        is_guest = self._rng.happens(0.4)
        site.release, site.options = VISITING[kind]
        visitor = site.start(is_guest=is_guest)
        site.release, site.options = DEPLOYED
        visitor.log(f"visits as {'a guest' if is_guest else 'a command'} that is {kind}")
        self._visitors.add(visitor)
        return visitor

    def _reload(self, site=None):
        visitor = self._visit(site or self._site())
        self.service.pause()
        if visitor.is_alive and self._rng.happens(0.5):
            visitor.close()

    def _visit_calm_service(self):
        service = self.service
        service.settle()
        site = self._site()
        launches = site.launches
        visitor = self._visit(site)
        service.settle()
        if visitor.is_alive and visitor.release is Retyped and not visitor.is_guest:
            raise InvariantError("H11", f"{visitor} has started, although the schema refuses its class")
        service.pause()
        if visitor.is_alive:
            visitor.close()
        service.settle()
        if site.launches != launches:
            raise InvariantError("H11", f"the visit of {visitor} has restarted the member")

    def _visit_between_owners(self):
        site = self._site()
        site.start()
        for worker in self._servers(site):
            worker.freeze()
        self.service.run(0)
        if site.holder is not None:
            self._strike(Worker.kill, site.holder)
        self._visit(site)

    def _lose_power(self):
        site = self._site()
        site.lose_power()
        site.deploy()

    def _fail_disk(self):
        for visitor in self.service.workers:
            if visitor in self._visitors and not visitor.is_guest:
                visitor.kill()
        super()._fail_disk()

    def _strike(self, fault, worker):
        if fault is Worker.freeze or self._servers(worker.site) != [worker]:
            fault(worker)

    def _servers(self, site):
        staying = [each for each in site.workers if each.edition == DEPLOYED and not each.is_closing]
        return [each for each in staying if each.lifecycle.process is None or each.is_open]

    # Checks

    def excuses(self, worker, error):
        is_undeclared = worker.release is Retyped and not worker.is_guest
        return is_undeclared and isinstance(error, SchemaDiffers) and not worker.process.has_started

    def after_batch(self, site):
        if self._switches is None:
            return
        machine = site.host.machine
        has_switched = machine.typed.release.switches > self._switches
        if site.holder.edition != DEPLOYED or has_switched or machine.in_force > Extended.version:
            raise InvariantError("H11", f"a visitor has been deployed, and {site.holder} runs the member")

    def _why_unsettled(self, site):
        if self._switches is not None and not self._servers(site):
            site.start()
        return super()._why_unsettled(site)
