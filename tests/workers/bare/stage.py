"""Drills that get a new service each, whose apps declare nothing and make no calls of their own.

Nothing else writes or wakes up there, so such a drill can also require that something does not happen.
"""

from functools import partial
from itertools import count

from quorate.transport_sim.service.environment import Plan
from quorate.transport_sim.service.service import Service
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.machine import addressed
from tests.workers.releases import First

KEY = "key"
PROMPT_S = 0.05  # for a write: twice the longest delays of its messages and syncs, and half a heartbeat interval


def encoded(name, *arguments, release=First):
    return release._typed.calls[name].encode(arguments, {})


def on_cluster(members, **plan):
    """Return a decorator for a drill that needs more than one member."""

    def mark(drill):
        drill.plan = partial(Plan, members, **plan)
        return drill

    return mark


def perform(drill, apps_type, rng):
    new_plan = getattr(drill, "plan", partial(Plan, 1))
    with Service(rng, new_plan(machine=First, workloads=[apps_type])) as service:
        (apps,) = service.workloads
        with apps.drilling():
            drill(Stage(apps))
            service.run(0)
        if apps.log.lines:
            raise InvariantError("H2", f"a member logs without a cause: {apps.log.lines[0]}")


class Stage:
    """What such a drill works with."""

    def __init__(self, apps):
        self.apps = apps
        self.service = apps.service
        self.log = apps.log
        self.run = self.service.run
        self.rng = self.service.step_rng
        self.site = self.service.deployed_sites[0]
        self._numbers = count()

    def create(self, site=None, start_timeout=10, **how):
        """Return an app that has not started its member."""
        site = site or self.site
        self.run(0.002)  # editions are ordered by the millisecond
        app = site.worker_type(site, is_bare=True, start_timeout=start_timeout, **how)
        site.started.append(app)
        return app

    def start(self, site=None, **how):
        app = self.create(site, **how)
        app.call(app.open)
        return app

    def start_cluster(self):
        """Return an owner with a session for each member: the leader first, and witnesses last."""
        owners = [self.create(site) for site in self.service.deployed_sites]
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
        app.call(app.member.propose, addressed(f"drill-{next(self._numbers)}", encoded("add")))

    def expect(self, promise, seconds, condition, otherwise):
        """Run until a condition holds, which it must within this time."""
        scheduler = self.service.scheduler
        if not (condition() or scheduler.run_until(scheduler.now_us + int(seconds * 1e6), condition)):
            raise InvariantError(promise, f"after {seconds:g} s, {otherwise}")

    def join(self, promise, seconds, *threads):
        self.expect(promise, seconds, lambda: all(each.dead for each in threads), "a call has not returned")


def failing(app, promise, kind, words, call, *arguments, **keywords):
    """Return a new thread, whose call must raise this kind of error with these words."""

    def fail():
        with app.raising(promise, kind, words):
            call(*arguments, **keywords)

    return app.spawn(fail)
