"""A work queue in simulated processes: what it costs, and scripted faults."""

import json
from asyncio import CancelledError
from contextlib import suppress
from functools import partial
from unittest.mock import patch

import pytest

from quorate import AsyncQueue, JobLost, OutcomeUnknown, QueueEmpty
from quorate.queues import operations
from quorate.queues.workforce import WATCHES
from quorate.transport_sim.world.rng import RandomSource
from tests.service.environment import Plan
from tests.service.service import Service
from tests.workers import queues


@pytest.fixture
def service(request):
    plan = Plan(1)
    plan.config |= getattr(request, "param", {})
    with Service(RandomSource(0), plan) as service:
        service.buffer_bytes, service.pipe_us = 1 << 17, 100
        queues.seed_queues(service)
        yield service


def start(service, processes):
    """Return ready workers that have opened their sessions. The first owns the member."""
    workers = [service.sites["n1"].start() for _ in range(processes)]
    service.expect("H9", lambda: [each for each in workers if each.process.why_not_ready()])
    for worker in workers:
        worker.loop.spawn(partial(worker.calls.put, "key", ""))
    service.run(1)
    return workers


async def consume(queue, done, timeout=None):
    while True:
        with suppress(QueueEmpty):
            async with queue.take(timeout) as job:
                done.append((job.value, job.attempt))


@pytest.mark.contract("Q4")
@pytest.mark.parametrize(
    ("processes", "tasks", "timeout"),
    [
        (1, 1, None),
        (1, 1, 0.3),
        (1, 20, 0.3),
        (1, 100, None),
        (6, 2, None),
        pytest.param(100, 1, None, marks=pytest.mark.long),
    ],
)
def test_job_costs_three_entries_and_waiting_costs_none(service, processes, tasks, timeout):
    workers, done, site = start(service, processes), [], service.sites["n1"]
    users = [(worker, AsyncQueue(worker.calls, "q")) for worker in workers] * tasks
    for worker, queue in users:
        worker.loop.spawn(partial(consume, queue, done, timeout))
    before = site.runtime.actor.applied_index

    service.run(4)
    assert site.runtime.actor.applied_index == before
    for number, (worker, queue) in enumerate((users * 20)[:20]):
        worker.loop.spawn(partial(queue.put, number))
        service.run(0.1)

    assert done == [(number, 1) for number in range(20)]
    lost_races = site.runtime.actor.applied_index - before - 3 * 20
    assert 0 <= lost_races <= 2 * (processes - 1)


@pytest.mark.contract("Q4")
def test_workers_that_will_not_wait_share_a_backlog_without_competing(service):
    (worker,), done = start(service, 1), []
    queue, node = AsyncQueue(worker.calls, "q"), worker.site.runtime.actor
    before = node.applied_index

    async def take():
        async with queue.take(0) as job:
            done.append(job)

    for call in (partial(queue.put, "job"), take):
        for _ in range(20):
            worker.loop.spawn(call)
        service.run(1)

    assert (len(done), node.applied_index - before) == (20, 4)  # the first put, the others, claims, outcomes


@pytest.mark.contract("Q4")
def test_standby_takes_over_from_a_dead_process_within_a_second(service):
    (owner, *others), winners = start(service, 3), []

    async def work(worker, job):
        winners.append(worker)

    for worker in others:
        AsyncQueue(worker.calls, "q").worker()(partial(work, worker))
    for _ in others:
        service.run(0.1)
        owner.loop.spawn(partial(AsyncQueue(owner.calls, "q").put, "job"))
        service.run(1)
        winners[-1].kill()

    assert sorted(winners, key=repr) == others


@pytest.mark.contract("Q4")
def test_idle_queues_share_a_few_watches(service):
    (worker,), done = start(service, 1), []
    all_queues = [AsyncQueue(worker.calls, f"q{number}") for number in range(200)]
    for queue in all_queues:
        worker.loop.spawn(partial(consume, queue, done))
    service.run(1)
    watchers = worker.site.host.machine.store._work_queues._watchers
    assert (len(watchers), len({each for found in watchers.values() for each in found})) == (200, WATCHES)

    worker.loop.spawn(partial(all_queues[77].put, "job"))
    service.run(0.1)

    assert done == [("job", 1)]


@pytest.mark.contract("Q5")
@pytest.mark.parametrize("is_killed", [False, True], ids=["cut off", "killed in its grace period"])
def test_stops_use_no_attempts(service, is_killed):
    (owner, *others), jobs = start(service, 5), []  # more stops than crashes are free

    async def hang(worker, job):
        jobs.append(job)
        await worker.loop.sleep(60)

    owner.loop.spawn(partial(AsyncQueue(owner.calls, "q").put, "video"))
    for worker in others:
        AsyncQueue(worker.calls, "q", attempts=1, ttl=1 if is_killed else 600, grace=1).worker()(partial(hang, worker))
        service.run(0.2)
        worker.close()
        service.run(0.1)
        assert not jobs[-1].lost
        if is_killed:
            worker.kill()
        service.run(1.2)
        assert jobs[-1].lost

    assert [job.attempt for job in jobs] == [1, 1, 1, 1]


@pytest.mark.contract("Q5")
@pytest.mark.parametrize("service", [{"feature_level": 7}], indirect=True, ids=["level 7"])
def test_job_that_ends_in_a_stop_after_its_lease_keeps_its_attempt(service):
    (owner, worker), done = start(service, 2), []
    queue = AsyncQueue(owner.calls, "q", attempts=1)

    async def work():
        with suppress(JobLost):
            async with AsyncQueue(worker.calls, "q").take():
                (lease,) = await worker.calls.leases()
                await worker.calls.revoke(lease.id)
                worker.calls._dispatcher.stop_workers()

    worker.loop.spawn(work)
    owner.loop.spawn(partial(queue.put, "job"))
    service.run(1)
    records = [json.loads(record) for record in queues.items_under(owner.site.host, "jobs/").values()]
    owner.loop.spawn(partial(consume, queue, done))
    service.run(1)

    assert done == [("job", 1)]
    assert records[0][3] == 0  # its attempts


@pytest.mark.contract("Q3")
def test_claim_that_arrives_after_its_renewal_is_due_is_kept(service):
    (worker,), done = start(service, 1), []
    queue, exchange = AsyncQueue(worker.calls, "q", ttl=1), operations.exchange

    async def slowly(*arguments):
        await worker.loop.sleep(0.4)
        return await exchange(*arguments)

    service.enter_context(patch.object(operations, "exchange", slowly))
    worker.loop.spawn(partial(queue.put, "job"))
    worker.loop.spawn(partial(consume, queue, done))
    service.run(2)

    assert done == [("job", 1)]


@pytest.mark.contract("Q3")
def test_claim_whose_result_is_lost_is_undone(service):
    (owner, worker), done = start(service, 2), []
    exchange = operations.exchange

    async def lose_result(*arguments):
        patched.stop()
        await exchange(*arguments)
        raise OutcomeUnknown("the result was lost")

    patched = patch.object(operations, "exchange", lose_result)
    patched.start()
    service.callback(patched.stop)
    owner.loop.spawn(partial(AsyncQueue(owner.calls, "q").put, "job"))
    worker.loop.spawn(partial(consume, AsyncQueue(worker.calls, "q", ttl=600), done))
    service.run(2)

    assert done == [("job", 1)]


@pytest.mark.contract("Q3")
@pytest.mark.parametrize("is_late", [False, True])
def test_take_that_is_cancelled_before_its_block_costs_no_attempt(service, is_late):
    (worker,), done = start(service, 1), []
    queue = AsyncQueue(worker.calls, "q", attempts=1)

    async def cancel_and_take():
        await queue.put("job")
        with pytest.raises(CancelledError):
            await queues.cancelled_at(1, consume(queue, done), is_late)
        await consume(queue, done)

    worker.loop.spawn(cancel_and_take)
    service.run(1)

    assert done == [("job", 1)]


@pytest.mark.contract("Q3")
def test_job_that_kills_its_workers_becomes_a_dead_letter(service):
    owner, *others = start(service, 6)

    async def die(worker):
        async with AsyncQueue(worker.calls, "q", attempts=2, ttl=1).take():
            worker.kill()

    owner.loop.spawn(partial(AsyncQueue(owner.calls, "q").put, "poison"))
    for worker in others:
        worker.loop.spawn(partial(die, worker))
    service.run(12)

    assert sum(worker.is_alive for worker in others) == 1
    assert len(queues.keys_under(owner.site.host, "dead/")) == 1
