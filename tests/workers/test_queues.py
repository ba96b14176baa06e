"""A work queue in simulated processes: what it costs, scripted faults, and random runs."""

from asyncio import CancelledError
from contextlib import suppress
from functools import partial
from itertools import count

import pytest

from quorate import AsyncQueue, QueueEmpty
from quorate.transport_sim.service.environment import Plan
from quorate.transport_sim.service.service import Service
from quorate.transport_sim.world.rng import RandomSource
from tests.workers import queues
from tests.workers.workers import Workers
from tests.workloads import check_reached, simulation


@pytest.fixture
def service():
    with Service(RandomSource(0), Plan(1)) as service:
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
    [(1, 1, None), (1, 1, 0.3), (1, 20, 0.3), (1, 100, None), pytest.param(100, 1, None, marks=pytest.mark.long)],
)
def test_job_costs_four_entries_and_waiting_costs_none(service, processes, tasks, timeout):
    workers, done, site = start(service, processes), [], service.sites["n1"]
    users = [(worker, AsyncQueue(worker.calls, "q", ttl=600)) for worker in workers] * tasks
    for worker, queue in users:
        worker.loop.spawn(partial(consume, queue, done, timeout))
    service.run(1)
    assert len(queues.keys_under(site.host, "line/")) == len(users)
    before = site.runtime.actor.applied_index

    service.run(2)
    assert site.runtime.actor.applied_index == before
    for number, (worker, queue) in enumerate((users * 10)[:10]):
        worker.loop.spawn(partial(queue.put, number))
    service.run(2)

    assert sorted(done) == [(number, 1) for number in range(10)]
    assert site.runtime.actor.applied_index - before == 4 * 10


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

    assert (len(done), node.applied_index - before) == (20, 4 * 20)


@pytest.mark.contract("Q4")
def test_dead_workers_at_the_front_are_passed_before_their_leases_expire(service):
    (owner, doomed), done = start(service, 2), []
    for worker in (doomed, doomed, owner):
        queue = AsyncQueue(worker.calls, "q")
        worker.loop.spawn(partial(consume, queue, done))
        service.run(0.1)

    doomed.kill()
    for number in range(10):
        owner.loop.spawn(partial(queue.put, number))
    service.run(4)

    assert len(done) == 10


@pytest.mark.contract("Q3")
@pytest.mark.parametrize("is_late", [False, True])
def test_take_that_is_cancelled_at_any_wait_costs_no_attempt(service, is_late):
    (worker,), attempts, steps = start(service, 1), [], []
    queue = AsyncQueue(worker.calls, "q", attempts=1)

    async def take():
        async with queue.take() as job:
            attempts.append(job.attempt)

    async def cancel_ever_later():
        await queue.put("job")
        for step in count(1):
            with suppress(CancelledError):
                await queues.cancelled_at(step, take(), is_late)
            if attempts:
                steps.append(step)
                return
            assert not queues.keys_under(worker.site.host, "line/")

    worker.loop.spawn(cancel_ever_later)
    service.run(3)

    assert attempts == [1]
    assert steps[0] > 5


@pytest.mark.contract("Q3")
def test_job_that_kills_its_workers_becomes_a_dead_letter(service):
    owner, *others = start(service, 4)

    async def die(worker):
        async with AsyncQueue(worker.calls, "q", attempts=2, ttl=1).take():
            worker.kill()

    owner.loop.spawn(partial(AsyncQueue(owner.calls, "q").put, "poison"))
    for worker in others:
        worker.loop.spawn(partial(die, worker))
    service.run(5)

    assert sum(worker.is_alive for worker in others) == 1
    assert len(queues.keys_under(owner.site.host, "dead/")) == 1


@pytest.mark.long
def test_seed_repeats_its_run():
    assert simulation(3, Workers, queues.Queues).run().check() == simulation(3, Workers, queues.Queues).run()


@pytest.mark.contract("Q1", "Q2", "Q3")
@pytest.mark.long
def test_every_job_ends_done_or_dead_under_all_faults():
    wanted = {"dead letters", "put raises QueueFull", "put raises OutcomeUnknown", "take raises JobLost"}

    check_reached(wanted, 40, Workers, queues.Queues)
