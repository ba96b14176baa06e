"""A pool's short jobs share round trips, and its other jobs do not pay for that."""

import json
from functools import partial
from unittest.mock import patch

import pytest

from quorate import AsyncQueue
from quorate.queues import operations
from quorate.queues.claims import FREE_CRASHES
from quorate.queues.prefetch import HOLD_S
from tests.workers import queues
from tests.workers.releases import First
from tests.workers.scripts import result, scripted, start, until_ready

WARM_UP = [0] * 20
BEHIND = [0.001, 0.002, 0.003]  # the jobs that are prefetched with a slow one


class Shop:
    """Processes that run jobs. A job's value is how many seconds it takes, or "kill"."""

    def __init__(self, service):
        queues.seed_queues(service)
        self.service = service
        self.site = service.sites["n1"]
        self.owner = start(self.site, First)
        self.starts = []
        until_ready(service)
        service.run(2)  # the feature level rises

    def start(self, concurrency=1, **settings):
        worker = start(self.site, First)
        self.service.expect("H9", worker.process.why_not_ready)
        AsyncQueue(worker.calls, "q", **settings).worker(concurrency=concurrency)(partial(self._run, worker))
        return worker

    def put(self, *values, priority=0):
        for value in values:
            result(self.owner, AsyncQueue(self.owner.calls, "q").put(value, priority=priority))

    def start_with_prefetched_jobs(self, slow, **settings):
        """Return a process that has just begun a slow job, and holds those `BEHIND` it."""
        self.put(*WARM_UP, slow, *BEHIND)
        worker = self.start(**settings)
        self.until(lambda: slow in self.values())
        assert not self.left("jobs/ready/")
        return worker

    def until(self, condition, seconds=30):
        self.service.expect("Q3", lambda: not condition() and f"the jobs have begun as {self.values()}", seconds)

    def values(self):
        return [job.value for _, job in self.starts]

    def left(self, path="jobs/"):
        return queues.items_under(self.site.host, path)

    async def _run(self, worker, job):
        self.starts.append((worker, job))
        if job.value == "kill":
            worker.kill()
        elif job.value:
            await worker.loop.sleep(job.value)


@pytest.fixture
def shop():
    with scripted(1, machine=First) as service:
        yield Shop(service)


@pytest.mark.contract("Q1", "Q4")
def test_short_jobs_share_entries_and_keep_their_order(shop):
    values = [number / 1e9 for number in range(100)]
    shop.put(*values)
    before = shop.site.runtime.actor.applied_index

    shop.start()
    shop.until(lambda: not shop.left())

    assert shop.values() == values
    assert shop.site.runtime.actor.applied_index - before < 25


@pytest.mark.contract("Q4")
def test_longer_jobs_are_claimed_one_by_one(shop):
    shop.put(*[0.03] * 10)

    shop.start()
    shop.until(lambda: not shop.left())

    assert not any(job._keepalive.is_prefetched for _, job in shop.starts)


@pytest.mark.contract("Q4")
def test_slow_job_leaves_the_prefetched_ones_to_another_process(shop):
    shop.start_with_prefetched_jobs(60)
    other = shop.start()

    shop.until(lambda: shop.values()[-3:] == BEHIND, 2 * HOLD_S)

    assert {(worker, job.attempt) for worker, job in shop.starts[-3:]} == {(other, 1)}


@pytest.mark.contract("Q1")
def test_urgent_job_overtakes_those_that_were_prefetched_behind_a_slow_one(shop):
    shop.start_with_prefetched_jobs(0.5)

    shop.put(0.004, priority=1)
    shop.until(lambda: not shop.left())

    assert shop.values()[-4:] == [0.004, *BEHIND]


@pytest.mark.contract("Q1")
def test_prefetched_job_does_not_begin_late_while_a_request_hangs(shop):
    exchange = operations.exchange

    async def hang_on_outcomes(jobs, request, timeout):
        if not request.wanted:
            await jobs.calls.loop.sleep(1)
        return await exchange(jobs, request, timeout)

    shop.service.enter_context(patch.object(operations, "exchange", hang_on_outcomes))
    shop.start_with_prefetched_jobs(2 * HOLD_S)
    shop.until(lambda: not shop.left())

    (_, slow), (_, following) = shop.starts[-4:-2]
    assert following._keepalive.ticket != slow._keepalive.ticket


@pytest.mark.contract("Q5")
def test_stop_returns_prefetched_jobs_at_once(shop):
    worker = shop.start_with_prefetched_jobs(60)

    worker.close()

    shop.until(lambda: len(shop.left("jobs/ready/")) == len(BEHIND), HOLD_S / 4)
    assert [json.loads(record)[3:] for record in shop.left("jobs/ready/").values()] == [[0, "", ""]] * len(BEHIND)


@pytest.mark.contract("Q4")
def test_prefetch_pays_off_when_a_round_trip_outlasts_the_hold(shop):
    exchange = operations.exchange
    requests = []

    async def far_away(jobs, request, timeout):
        requests.append(request)
        await jobs.calls.loop.sleep(1.2 * HOLD_S)
        return await exchange(jobs, request, timeout)

    shop.service.enter_context(patch.object(operations, "exchange", far_away))
    shop.put(*[0] * 30)

    shop.start()
    shop.until(lambda: not shop.left())

    assert len(requests) < 15


@pytest.mark.contract("Q3")
def test_crash_uses_no_attempt_of_prefetched_jobs(shop):
    worker = shop.start_with_prefetched_jobs(60, attempts=1)

    worker.kill()
    for _ in range(2):
        shop.start(attempts=1)
    shop.until(lambda: set(BEHIND) <= set(shop.values()))

    assert {job.attempt for _, job in shop.starts} == {1}


@pytest.mark.contract("Q3")
def test_prefetched_job_that_kills_its_process_becomes_a_dead_letter_alone(shop):
    shop.put(5, *WARM_UP, 0, 0, "kill", *BEHIND)

    def has_ended():
        return shop.left("dead/") and not shop.left()

    while not has_ended():
        assert shop.values().count("kill") < 10
        worker = shop.start(concurrency=2, attempts=1)
        shop.until(lambda worker=worker: not worker.is_alive or has_ended(), 120)

    killers = [job._keepalive.is_prefetched for _, job in shop.starts if job.value == "kill"]
    assert len(shop.left("dead/")) == 1
    assert killers == [True] + [False] * FREE_CRASHES
    assert {job.attempt for _, job in shop.starts} == {1}
