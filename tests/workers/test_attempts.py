"""Why a job's attempt ends: scripted stalls, outages and crashes, with a queue's default settings."""

import json
from functools import partial

import pytest

from quorate import AsyncQueue
from tests.workers import queues
from tests.workers.releases import First
from tests.workers.scripts import result, scripted, start, until_ready

STALL_S = 11  # longer than the queue's `ttl`


class Shop:
    """Processes that run jobs. A job's value says what it does; `starts` has the worker and the job of each call."""

    def __init__(self, service):
        queues.seed_queues(service)
        self.service = service
        self.owners = [start(site, First) for site in service.sites.values()]
        self.starts = []
        self.ends = []
        self.overlaps = []
        self._running = []
        until_ready(service)
        service.run(2)  # the feature level rises

    def start(self, worker=None, concurrency=4, names=("q",), **settings):
        worker = worker or start(self.service.sites["n1"], First)
        self.service.expect("H9", worker.process.why_not_ready)
        for name in names:
            AsyncQueue(worker.calls, name, **settings).worker(concurrency)(partial(self._run, worker))
        return worker

    def put(self, *values, name="q"):
        queue = AsyncQueue(self.owners[0].calls, name)
        for value in values:
            result(self.owners[0], queue.put(value))

    def until(self, condition, seconds=30):
        self.service.expect("Q3", lambda: not condition() and f"the jobs have begun as {self.attempts()}", seconds)

    def attempts(self):
        return [(job.value, job.attempt) for _, job in self.starts]

    def left(self, path="jobs/"):
        return queues.items_under(self.service.cluster.leader(), path)

    async def _run(self, worker, job):
        self.starts.append((worker, job))
        if (worker, job.id) in self._running:
            self.overlaps.append(job)
        self._running.append((worker, job.id))
        kind, seconds = job.value
        if kind == "stall":
            worker.freeze(STALL_S)
        if seconds:
            await worker.loop.sleep(seconds)
        self._running.remove((worker, job.id))
        if kind == "kill":
            worker.kill()
        elif kind == "fail":
            raise queues.JobFailed
        else:
            self.ends.append(job.value)


@pytest.fixture
def shop(request):
    with scripted(getattr(request, "param", 1), machine=First) as service:
        yield Shop(service)


def cut_off(shop, seconds):
    """Leave n1 without a majority."""
    shop.service.network.partition(["n1"], ["n2", "n3"])
    shop.service.run(seconds)
    shop.service.heal()


@pytest.mark.contract("Q2")
@pytest.mark.parametrize("in_owner", [False, True])
@pytest.mark.parametrize("seconds", [0.01, 30], ids=["ends", "continues"])
def test_result_counts_after_a_stall_if_nobody_has_taken_the_job(shop, in_owner, seconds):
    shop.start(shop.owners[0] if in_owner else None)
    shop.put(["stall", seconds])

    shop.until(lambda: shop.ends and not shop.left(), 60)

    assert len(shop.starts) == 1


@pytest.mark.contract("Q3")
def test_job_that_stalls_each_of_several_workers_gets_a_lease_that_is_long_enough(shop):
    for _ in range(3):
        shop.start()
    shop.put(["stall", 0.01])

    shop.until(lambda: shop.ends and not shop.left(), 60)

    assert len(shop.starts) == 3
    assert not shop.left("dead/")


@pytest.mark.contract("Q2")
@pytest.mark.parametrize("shop", [3], indirect=True)
def test_worker_keeps_its_job_through_an_outage(shop):
    shop.start()
    shop.put(["sleep", 60])
    shop.until(lambda: shop.starts)

    shop.service.network.partition(["n1"], ["n2"], ["n3"])
    shop.service.run(25)
    shop.service.heal()
    shop.start()
    shop.until(lambda: shop.ends and not shop.left(), 60)

    assert len(shop.starts) == 1


@pytest.mark.contract("Q2")
@pytest.mark.parametrize("shop", [3], indirect=True)
def test_job_does_not_start_beside_itself_after_another_worker_has_had_it(shop):
    shop.start()
    shop.put(["sleep", 60])
    shop.until(lambda: shop.starts)
    other = shop.start(start(shop.service.sites["n2"], First), grace=0)

    cut_off(shop, 15)
    other.close()
    shop.until(lambda: len(shop.ends) == 2 and not shop.left(), 150)

    assert shop.starts[1][0] is other
    assert not shop.overlaps


@pytest.mark.contract("Q2")
@pytest.mark.parametrize("shop", [3], indirect=True)
def test_job_that_has_seen_its_loss_runs_again_without_using_an_attempt(shop):
    worker = start(shop.service.sites["n1"], First)
    until_ready(shop.service)
    attempts = []

    @AsyncQueue(worker.calls, "q", attempts=1).worker()
    async def stop_if_lost(job):
        attempts.append(job.attempt)
        while len(attempts) == 1 and not job.lost:
            await worker.loop.sleep(1)

    shop.put("job")
    shop.until(lambda: attempts)
    cut_off(shop, 15)
    shop.until(lambda: len(attempts) == 2 and not shop.left())

    assert attempts == [1, 1]


@pytest.mark.contract("Q3")
@pytest.mark.parametrize("attempts", [1, 3])
@pytest.mark.parametrize("name", ["q", "other"], ids=["same queue", "another queue"])
@pytest.mark.parametrize("after_s", [0, 1])
def test_job_that_kills_its_process_takes_no_attempt_from_its_neighbours(shop, attempts, name, after_s):
    healthy = [["sleep", seconds] for seconds in (3, 4, 5)]
    shop.put(["kill", after_s])
    shop.put(*healthy, name=name)

    def has_ended():
        return shop.left("dead/") and len(shop.ends) == len(healthy)

    while not has_ended():
        assert len(shop.left("dead/")) <= 1
        assert len(shop.starts) < 30
        worker = shop.start(names=("q", "other"), attempts=attempts)
        shop.until(lambda worker=worker: not worker.is_alive or has_ended(), 120)

    assert {attempt for value, attempt in shop.attempts() if value in healthy} == {1}
    assert [attempt for value, attempt in shop.attempts() if value not in healthy] == [1, 1, *range(1, attempts + 1)]


@pytest.mark.contract("Q3")
def test_jobs_of_one_crash_run_together_again(shop):
    shop.put(*[["sleep", 100]] * 4)
    worker = shop.start()
    shop.until(lambda: len(shop.starts) == 4)

    worker.kill()
    shop.start()

    shop.until(lambda: len(shop.starts) == 8)


@pytest.mark.contract("Q3")
def test_jobs_that_release_0_4_has_retried_are_no_suspects(shop):
    """That release leaves the number of its starts, and nothing in the tally."""
    shop.put(*[["sleep", 100]] * 4)
    owner = shop.owners[0]
    for path, record in shop.left("jobs/ready/").items():
        id, slot, put_ms, _, *rest = json.loads(record)
        result(
            owner,
            owner.calls.put(queues.PREFIX + f"jobs/ready/{path}".encode(), json.dumps([id, slot, put_ms, 5, *rest])),
        )

    shop.start()

    shop.until(lambda: len(shop.starts) == 4, 1)


@pytest.mark.contract("Q3")
def test_failures_are_not_taken_for_crashes(shop):
    shop.put(*[["fail", 10]] * 4)
    shop.start(attempts=4, backoff=0)

    shop.until(lambda: len(shop.left("dead/")) == 4, 45)

    assert [attempt for _, attempt in shop.attempts()] == sorted([1, 2, 3, 4] * 4)
    assert {json.loads(record)[3] for record in shop.left("dead/").values()} == {4}
