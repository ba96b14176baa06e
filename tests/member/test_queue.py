"""Work queues with real threads, tasks and forks."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate import AsyncMember, AsyncQueue, Member, MemberClosed, Queue, UsageError
from tests.support.forked import in_a_fork
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("Q2", "Q3")


def take(queue, timeout=None):
    with queue.take(timeout) as job:
        return job.value


def test_threads_share_a_queue_until_its_member_closes(tmp_path):
    member = Member(dev=True, data_dir=tmp_path)
    queue = Queue(member, "q", int, ttl=600)
    with ThreadPoolExecutor(8) as pool, member:
        taken = pool.map(take, [queue] * 20)
        for number in range(20):
            queue.put(number, timeout=T)
        assert sorted(taken) == list(range(20))
        waiting = pool.submit(take, queue)
        until(lambda: queue._queue._consumer._takers)

    assert isinstance(waiting.exception(), MemberClosed)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
@pytest.mark.posix
def test_forked_child_takes_its_own_job_and_leaves_its_parents(tmp_path):
    with Member(dev=True, data_dir=tmp_path) as member:
        queue = Queue(member, "q", int, ttl=600)
        queue.put(1, timeout=T)
        with (taking := queue.take()) as job:
            queue.put(2, timeout=T)

            in_child = in_a_fork(lambda: (job.lost, taking.__exit__(None, None, None), take(queue, 0)))

            assert (in_child, queue.length(T)) == ("(True, False, 2)", 1)


def test_cancelled_tasks_lose_no_job(tmp_path):
    member = AsyncMember(dev=True, data_dir=tmp_path)
    queue = AsyncQueue(member, "q", int)

    async def hang(started):
        async with queue.take():
            started.set()
            await asyncio.Future()

    async def main():
        async with member:
            started = asyncio.Event()
            tasks = [asyncio.create_task(hang(started)) for _ in range(3)]
            await queue.put(1, timeout=T)
            await started.wait()
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            assert all(task.cancelled() for task in tasks)
            async with queue.take(T) as job:
                assert (job.value, job.attempt) == (1, 2)

    asyncio.run(main())


def test_cancellation_at_the_end_of_the_block_still_marks_the_job_done(tmp_path):
    member = AsyncMember(dev=True, data_dir=tmp_path)
    queue = AsyncQueue(member, "q", int, ttl=600)

    async def work():
        async with queue.take(T):
            asyncio.current_task().cancel()

    async def main():
        async with member, asyncio.timeout(T):
            await queue.put(1, timeout=T)
            await asyncio.wait([asyncio.create_task(work())])
            while await queue.length(T):
                pass

    asyncio.run(main())


def test_job_whose_lease_has_ended_is_done_if_nobody_has_taken_it(tmp_path):
    with Member(dev=True, data_dir=tmp_path) as member:
        queue = Queue(member, "q", int, ttl=600)
        queue.put(1, timeout=T)

        with queue.take(T):
            member.revoke(member.leases(T)[0].id, T)

        assert queue.length(T) == 0


def test_foreign_key_is_named(tmp_path):
    with Member(dev=True, data_dir=tmp_path) as member:
        member.put("quorate/queues/q/jobs/ready/0", "x", timeout=T)

        with pytest.raises(UsageError, match=r"ready/0.*delete it"):
            take(Queue(member, "q"), T)
