"""Steps that the drills of several subjects share."""

from contextlib import contextmanager

from quorate.transport_sim.world.machine import addressed
from tests.workers.apps import Apps
from tests.workers.releases import First
from tests.workers.scripts import drawn
from tests.workers.workers import Workers

HELD_UP = "processes with other code or settings are still running"


@contextmanager
def calm_service(seed):
    """Yield the workload `Apps` and the site of its sole member, to be disturbed once. It must then recover."""
    with drawn(seed, 1, Workers, Apps) as service:
        _, apps = service.workloads
        (site,) = service.deployed_sites
        with apps.disturbing(site):
            yield apps, site


def pick(site, options):
    return site.service.step_rng.pick(options)


def attached(site):
    return pick(site, [each for each in site.workers if each is not site.holder])


def encoded(name, *arguments, release=First):
    return release._typed.calls[name].encode(arguments, {})


def add_command(number):
    return addressed(f"drill-{number}", encoded("add"))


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
