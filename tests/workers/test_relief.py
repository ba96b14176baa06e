"""A leader whose jobs starve it hands over, and the leadership comes to rest. Only the GIL's watch is simulated."""

from functools import partial
from itertools import pairwise
from unittest.mock import patch

import pytest

from quorate import AsyncQueue
from quorate.member.relief import REST_S, Relief
from quorate.runtime.diagnostics import Diagnostics
from tests.workers import queues
from tests.workers.releases import First
from tests.workers.scripts import result, scripted, start, until_ready

pytestmark = pytest.mark.contract("Q6")


async def compute(worker, job):
    await worker.loop.sleep(3600)


class Hosts:
    """Three hosts of one process, each with a queue of its own."""

    def __init__(self, service):
        queues.seed_queues(service)
        self.service = service
        self.workers = {id: start(site, First) for id, site in service.sites.items()}
        self.starved = set()
        until_ready(service)
        ids = {worker.process.owner.runtime.diagnostics: id for id, worker in self.workers.items()}
        starved_s = property(lambda diagnostics: 10.0 * (ids[diagnostics] in self.starved))
        service.enter_context(patch.object(Diagnostics, "starved_s", starved_s))
        for worker in self.workers.values():
            Relief(worker.process, worker.jobs, worker.lifecycle.workforce)

    @property
    def leader(self):
        self.service.expect("Q6", lambda: self.service.cluster.leader() is None and "there is no leader")
        return self.service.cluster.leader().id

    def give_jobs(self, *ids):
        for id in ids:
            worker = self.workers[id]
            queue = AsyncQueue(worker.calls, id)
            queue.worker()(partial(compute, worker))
            result(worker, queue.put(None))

    def handovers_during(self, seconds):
        leaders = [self.leader]
        for _ in range(10 * round(seconds)):
            self.service.run(0.1)
            leaders.append(self.leader)
        return sum(before != after for before, after in pairwise(leaders))


@pytest.fixture
def hosts():
    with scripted(3, machine=First) as service:
        yield Hosts(service)


def test_leader_hands_over_only_if_it_is_starved_and_runs_jobs(hosts):
    first = hosts.leader
    hosts.starved = {first}
    assert hosts.handovers_during(3) == 0

    hosts.starved = set()
    hosts.give_jobs(first)
    assert hosts.handovers_during(3) == 0

    hosts.starved = {first}
    assert hosts.handovers_during(3) == 1


def test_leadership_rests_while_every_host_is_busy(hosts):
    hosts.give_jobs(*hosts.workers)
    hosts.starved = set(hosts.workers)
    assert 1 <= hosts.handovers_during(5) <= 3
    assert hosts.handovers_during(2 * REST_S) == 0

    hosts.starved = set()
    hosts.service.run(1)
    hosts.starved = {hosts.leader}
    assert hosts.handovers_during(3) == 1


def test_load_that_follows_the_leader_moves_it_at_most_once_a_minute_from_each_host(hosts):
    hosts.give_jobs(*hosts.workers)
    handovers = 0
    for _ in range(20):
        hosts.starved = {hosts.leader}
        handovers += hosts.handovers_during(2)

    assert 2 <= handovers <= 3


def test_leader_only_job_is_not_interrupted(hosts):
    first = hosts.leader
    worker = hosts.workers[first]
    with patch.object(type(worker.jobs), "is_busy", True):
        hosts.give_jobs(first)
        hosts.starved = {first}
        assert hosts.handovers_during(3) == 0
