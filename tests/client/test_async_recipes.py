"""The asyncio recipes against a real node, alone and together with blocking clients."""

import asyncio
import time
from contextlib import suppress

import gevent
import pytest
from gevent import monkey

from quorate import (
    AlreadyHeld,
    AsyncBarrier,
    AsyncCounter,
    AsyncElection,
    AsyncLock,
    AsyncSemaphore,
    Client,
    Counter,
    Election,
    Leader,
    Lock,
    NotANumber,
    NotHeld,
    PlaceLost,
)
from quorate.actors.errors import Unavailable
from quorate.raft.errors import InvalidConfig, OutcomeUnknown
from tests.support.front_ends import InAsyncio
from tests.support.served import cluster, endpoints_of
from tests.support.waiting import T, until

Event = monkey.get_original("threading", "Event")


@pytest.fixture
def nodes(tmp_path, closing):
    return cluster(closing, tmp_path, ids=("n1",))


@pytest.fixture
def front(nodes, closing):
    return closing(InAsyncio(endpoints_of(nodes)))


@pytest.fixture
def client(nodes, closing):
    return closing(Client(endpoints_of(nodes)))


async def gives_up(wait):
    """Whether a call with a timeout returns False. It gets more time if the cluster did not even answer."""
    for timeout in (0.02, 0.2, 2, 20):
        with suppress(Unavailable, OutcomeUnknown):
            return not await wait(timeout)
    return None


async def in_line(client, name, count):
    while len((await client.prefix(name + "/")).items) != count:
        await asyncio.sleep(0.001)


def test_tasks_acquire_the_lock_in_order(front):
    async def use():
        held = []

        async def work(number):
            async with AsyncLock(front.client, "l") as lock:
                held.append((number, lock.token))
                await asyncio.sleep(0.001)
                assert held[-1] == (number, lock.token), "nobody came in between"
                lock.check()
                assert (await lock.txn().put("sum", str(number)).commit()).succeeded

        lock = AsyncLock(front.client, "l", owner="me")
        async with lock:
            assert lock.held
            assert not await lock.wait_lost(0.001)
            with pytest.raises(AlreadyHeld):
                await lock.acquire()
            assert (await front.client.prefix("l/")).items[0].value == b"me"
            assert await gives_up(AsyncLock(front.client, "l").acquire)
            tasks = []
            for number in range(5):
                tasks.append(asyncio.create_task(work(number)))
                await in_line(front.client, "l", number + 2)
        await asyncio.gather(*tasks)
        with pytest.raises(NotHeld):
            await lock.release()
        return held

    held = front.run(use())
    assert [number for number, _ in held] == [0, 1, 2, 3, 4]
    assert held == sorted(held, key=lambda each: each[1])
    assert front.get("sum") == b"4"


def test_cancelled_waiter_leaves_the_queue_immediately(front):
    async def use():
        async with AsyncLock(front.client, "l", ttl=60):
            for others in (1, 2):  # one alone watches the store; of two the second waits for the first
                waiting = [asyncio.create_task(AsyncLock(front.client, "l", ttl=60).acquire()) for _ in range(others)]
                await in_line(front.client, "l", 1 + others)
                for task in waiting:
                    task.cancel()
                assert {type(end) for end in await asyncio.gather(*waiting, return_exceptions=True)} == {
                    asyncio.CancelledError
                }
                await in_line(front.client, "l", 1)
        with pytest.raises(TimeoutError):
            async with AsyncLock(front.client, "l", ttl=60), asyncio.timeout(0.05):
                await AsyncLock(front.client, "l", ttl=60).acquire()
        await in_line(front.client, "l", 0)

    front.run(use())


def test_blocking_and_async_clients_share_a_lock_and_an_election(front, client):
    seen = []

    async def observe():
        async for leader in AsyncElection(front.client, "e").observe():
            seen.append(leader)
            if len(seen) == 4:
                return

    observing = gevent.spawn(front.run, observe())
    until(lambda: seen == [None])
    candidate = AsyncElection(front.client, "e")
    with Lock(client, "l"):
        other = AsyncLock(front.client, "l")
        waiting = gevent.spawn(front.run, other.acquire())
        until(lambda: len(client.prefix("l/").items) == 2)
        assert not waiting.ready()
        assert front.run(candidate.campaign("asyncio"))
    assert waiting.get(timeout=T)
    front.run(other.release())

    elected = Election(client, "e")
    first = Leader(b"asyncio", candidate.token)
    assert candidate.leads
    assert (elected.leader(), front.run(candidate.leader())) == (first, first)
    campaign = gevent.spawn(elected.campaign, "gevent")
    until(lambda: len(client.prefix("e/").items) == 2)
    front.run(candidate.resign())
    assert campaign.get(timeout=T)
    second = Leader(b"gevent", elected.token)
    elected.resign()
    observing.get(timeout=T)
    assert seen == [None, first, second, None]


def test_semaphore_limits_the_number_of_holders(front):
    async def use():
        inside, most = [], []

        async def work():
            async with AsyncSemaphore(front.client, "s", 3):
                inside.append(1)
                most.append(len(inside))
                while max(most) < 3:
                    await asyncio.sleep(0.01)
                await asyncio.sleep(0.01)  # in which another could come
                inside.pop()

        await asyncio.gather(*[work() for _ in range(10)])
        return max(most)

    assert front.run(use()) == 3


def test_counter_applies_each_add_from_tasks_and_greenlets_once(front, client):
    async def add():
        return await asyncio.gather(*[AsyncCounter(front.client, "n").add() for _ in range(10)])

    adding = gevent.spawn(front.run, add())
    found = [Counter(client, "n").add() for _ in range(10)]
    assert sorted(found + adding.get(timeout=T)) == list(range(1, 21))
    assert front.run(AsyncCounter(front.client, "n").value()) == 20
    front.put("n", "many")
    with pytest.raises(NotANumber):
        front.run(AsyncCounter(front.client, "n").add())


def test_barrier_releases_tasks_together_and_ignores_a_cancelled_task(front):
    async def use():
        first, second = AsyncBarrier(front.client, "b", 2), AsyncBarrier(front.client, "b", 2)
        entering = asyncio.create_task(first.enter())
        await in_line(front.client, "b", 1)
        entering.cancel()
        await asyncio.gather(entering, return_exceptions=True)
        await in_line(front.client, "b", 0)
        assert await gives_up(second.enter)
        for _ in range(2):
            assert await asyncio.gather(first.enter(), second.enter()) == [True, True]
            with pytest.raises(AlreadyHeld):
                await first.enter()
            assert await asyncio.gather(first.leave(), second.leave()) == [True, True]

    front.run(use())


def test_lock_reports_its_loss_when_renewals_stop(front):
    async def use():
        with pytest.raises(PlaceLost):
            async with AsyncLock(front.client, "l", ttl=0.2) as lock:
                lock._queue.keepalive.stop_renewing()
                assert await lock.wait_lost(T)
                assert lock.lost

    front.run(use())


def test_lock_stays_held_while_its_thread_is_blocked(front):
    lock, blocked, over = AsyncLock(front.client, "l", ttl=3.1), Event(), Event()
    front.run(lock.acquire())
    begun_s = lock._queue.keepalive._until_s

    async def work():
        blocked.set()
        assert over.wait(T)  # as `subprocess.run` or `time.sleep` would
        lock.check()

    working = gevent.spawn(front.run, work())
    until(blocked.is_set)
    until(lambda: lock._queue.keepalive._until_s > begun_s)
    over.set()
    working.get(timeout=T)
    front.run(lock.release())


def test_lock_is_lost_immediately_when_its_lease_is_revoked(front):
    async def use():
        lock = AsyncLock(front.client, "l", ttl=2)
        await lock.acquire()
        await front.client.revoke(lock._queue.keepalive.lease)
        assert await lock.wait_lost(1.5)
        await lock.release()
        assert await lock.acquire(T)
        await lock.release()

    front.run(use())


def test_wrong_client_type_is_rejected_with_a_remedy(front, client):
    for make in (Lock, Election, Counter):
        with pytest.raises(InvalidConfig, match="use the recipe with Async in its name"):
            make(front.client, "l")
    for make in (AsyncLock, AsyncElection, AsyncCounter):
        with pytest.raises(InvalidConfig, match="use the recipe without Async in its name"):
            make(client, "l")
    for make in (Lock, Election, Counter, AsyncLock, AsyncElection, AsyncCounter):
        with pytest.raises(InvalidConfig, match="pass the client first"):
            make("l", client)


def test_async_recipes_work_whatever_machine_the_client_expects(nodes, closing):
    front = closing(InAsyncio(endpoints_of(nodes), machine=list))
    lock = AsyncLock(front.client, "l")
    assert front.run(lock.acquire())
    front.run(lock.release())


@pytest.mark.contract("C10")
def test_holder_notices_a_deleted_key_while_its_loop_is_blocked(front, client):
    lock, blocked = AsyncLock(front.client, "l", ttl=1000), Event()
    assert front.run(lock.acquire(T))

    async def work():
        blocked.set()
        until_s = time.monotonic() + T
        while not lock.lost and time.monotonic() < until_s:
            time.sleep(0.01)
        return lock.lost

    working = gevent.spawn(front.run, work())
    until(blocked.is_set)
    client.delete(client.prefix("l/", timeout=T).items[0].key, T)
    assert working.get(timeout=2 * T)
    front.run(lock.release())


def test_tasks_that_share_a_lock_wait_for_each_other(front):
    lock, inside = AsyncLock(front.client, "l", ttl=1000), []

    async def use():
        async with lock:
            inside.append(lock.token)
            with pytest.raises(AlreadyHeld):
                await lock.acquire()
            assert not await AsyncLock(front.client, "l").acquire(0)
            assert inside[-1] == lock.token

    async def use_all():
        await asyncio.gather(use(), use(), use())

    front.run(use_all())
    assert len(set(inside)) == 3


def test_self_renewing_lease_is_revoked_when_its_block_ends(front):
    async def use():
        async with await front.client.grant(1000, T, keep_alive=True) as lease:
            await front.client.put("alive", "yes", timeout=T, lease=lease)
            assert not await lease.wait_lost(0)
        assert lease.lost
        assert await front.client.get("alive", T) is None

    front.run(use())
