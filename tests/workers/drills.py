"""What the drills share. Each disturbs a calm site with at least two apps, and checks what the user sees meanwhile."""

from contextlib import contextmanager

from quorate.member.errors import MemberClosed
from quorate.raft.errors import LastVoter, QuorateError
from quorate.transport_sim.service.workload import Step
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.machine import addressed
from tests.workers.releases import First

HELD_UP = "other code or settings stay in force"
WAITING = "schedules wait"


def drill(kind, drills):
    """Return a decorator that lists a drill, for the runs with this kind of fault."""

    def add(function):
        drills.append(Step(kind, function))
        return function

    return add


def pick(site, options):
    return site.service.step_rng.pick(options)


def attached(site):
    return pick(site, [each for each in site.workers if each is not site.holder])


def add(app):
    command = addressed(f"drill-{app.service.scheduler.events}", First._typed.calls["add"].encode((), {}))
    app.call(app.member.propose, command)


@contextmanager
def outsider(site, app=None, **how):
    """Yield an app that has not started, and that exits after the block."""
    app = app or site.worker_type(site, **how)
    site.started.append(app)
    yield app
    site.service.run(0)
    app.vanish()


@contextmanager
def stalled(app):
    """Block an app's background thread during a block. The node of an owner must be `paused` too."""
    app.log("is stalled")
    app.is_frozen = True
    yield
    app._thaw()


@contextmanager
def paused(site, seconds):
    """Pause a node, and let the rest of that time pass after a block."""
    service = site.service
    until_s = service.now_s() + seconds
    site.host.pause(int(seconds * 1e6))
    yield
    service.run(until_s - service.now_s())


def kill_others(app):
    for other in app.site.workers:
        if other is not app:
            other.kill()
    app.service.run(0)


def until_copied(site):
    site.service.expect("H9", lambda: [f"{each} has no copy" for each in site.workers if not each.process.replica()], 3)


def job_holder(service):
    (app,) = [each for each in service.workers if each.program.lead is not None]
    return app


def leave(apps, site):
    """End the run: the member leaves its cluster, and closes in all processes, unless it is the last one."""
    service = site.service
    service.buffer_bytes = 1 << 17
    service.run(0.1)  # for the pipes to drain
    service.expect("H9", apps.why_not_calm)
    app = pick(site, site.workers)
    if service.plan.members == 1:
        with app.raising("H10", LastVoter):
            app.call(app.member.leave)
        runs = len(apps.runs)
        service.expect("H13", lambda: len(apps.runs) == runs and "no tick runs after a refused leave", 6)
        return
    for each in site.workers:
        each.is_closing = True
    try:
        app.call(app.member.leave)
    except QuorateError as error:
        raise InvariantError("H10", f"{app} cannot leave a calm cluster: {error}") from error
    service.expect("H10", lambda: [f"{each} is open" for each in site.workers if not each.process.is_over], 5)
    for each in site.workers:
        each.call(each.check_is_down, MemberClosed)
    service.run(0)
