"""The steps of a scripted run of a `Service`."""

from contextlib import contextmanager

from quorate.transport_sim.world.rng import RandomSource
from tests.service.environment import Plan
from tests.service.run import ServiceRun
from tests.service.service import Service


def scripted(members, **plan):
    return Service(RandomSource(0), Plan(members, **plan))


@contextmanager
def drawn(seed, members, *workloads):
    """Yield a service that begins and ends like a random run, but takes no random steps."""
    with ServiceRun(seed, members, workloads=workloads).service as service:
        service.start_workloads()
        yield service
        service.finish()


def start(site, release, **how):
    site.release = release
    return site.start(**how)


def until_ready(service):
    service.expect("H9", lambda: [each for each in service.workers if each.process.why_not_ready() or not each.is_open])


def result(worker, coroutine, seconds=10):
    results = []

    async def run():
        results.append(await coroutine)

    worker.loop.spawn(run)
    worker.service.expect("H9", lambda: not results and "the call has not returned", seconds)
    return results[0]
