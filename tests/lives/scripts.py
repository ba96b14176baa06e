"""What the scripted tests of a platform share."""

from contextlib import contextmanager

from quorate.runtime.options import AUTO
from quorate.transport_sim.world.rng import RandomSource
from tests.service.service import Service, draw_plan

from .commands import INIT
from .platforms import Platform


@contextmanager
def scripted(kind=Platform):
    """Yield a platform with three seats, no replicas yet, and a name server that answers in full."""
    with Service(RandomSource(0), draw_plan(RandomSource(0), 3, [kind])) as service:
        (platform,) = service.workloads
        platform.dns.lag_s = platform.dns.missing = 0
        platform.dns.is_truncating = False
        yield platform


def use_auto(platform):
    platform.service.plan.join = AUTO
    for site in platform.service.sites.values():
        site.join = AUTO


def start(platform, number):
    """Add replicas, run `quorate init` if they need it, and wait until the service has settled."""
    ids = [platform.create() for _ in range(number)]
    if not platform.accounts.clusters and platform.service.plan.join != AUTO:
        platform.command(INIT)
    platform.service.settle()
    return ids


def finish(platform, words, backup=None):
    """Run a command to its end; return its error as a string, or ""."""
    command = platform.command(words, backup)
    platform.wait_over(command)
    return str(command.error or "")


def run(platform, timeouts):
    platform.service.run(timeouts * platform.service.timeout_s)


def follower(platform):
    return next(id for id in platform.committed.voters if id != platform.service.cluster.leader().id)


def cut_off(platform, id):
    platform.service.network.partition([id], platform.service.sites.keys() - {id})
