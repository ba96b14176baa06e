"""Locks, semaphores, elections, counters and barriers, on real clusters in one process whose leaders are killed."""

import time

import gevent
import pytest

from quorate import (
    AlreadyHeld,
    Barrier,
    Compacted,
    Counter,
    Election,
    Leader,
    Lock,
    NotANumber,
    NotHeld,
    OutOfBounds,
    PlaceLost,
    Semaphore,
    Unavailable,
)
from quorate.actors.runtime.loop import run
from quorate.client.store import lease_keepalive
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.client.store.watches import AsyncWatch
from quorate.raft.errors import InvalidConfig, OutcomeUnknown
from quorate.recipes import barrier as barrier_module
from quorate.recipes import prefix_cache, wait_queue
from quorate.recipes.prefix_cache import PrefixCache
from quorate.recipes.wait_queue import FrontWaiter
from tests.support.local_clusters import others
from tests.support.waiting import T, until

TTL = 0.6


@pytest.fixture(autouse=True)
def ready(cluster):
    cluster.put("first", "1", timeout=T)


@pytest.fixture
def unwatched(monkeypatch):
    """Keep holders from watching their own keys."""
    monkeypatch.setattr(lease_keepalive, "WATCH_DELAY_S", 10 * T)


def begin(function, *arguments):
    """Begins something beside the test; gives its start a moment."""
    greenlet = gevent.spawn(function, *arguments)
    gevent.sleep(0)
    return greenlet


def die(held):
    """Lets a holder end as its process would: its lease is kept alive no more, and not revoked."""
    held._queue.keepalive.stop_renewing()


def places(cluster, name):
    return [item.key for item in cluster.prefix(name + "/").items]


def in_line(cluster, name, count):
    until(lambda: len(places(cluster, name)) == count)


# Locks


def test_lock_is_granted_in_order_with_increasing_tokens(cluster):
    held = []

    def use(number):
        with Lock(cluster, "l") as lock:
            held.append((number, lock.token))
            gevent.sleep(0.01)
            assert held[-1] == (number, lock.token), "nobody came in between"

    with Lock(cluster, "l"):
        using = []
        for number in range(5):
            using.append(begin(use, number))
            in_line(cluster, "l", number + 2)
    gevent.joinall(using, T, raise_error=True)

    assert [number for number, _ in held] == [0, 1, 2, 3, 4]
    assert [token for _, token in held] == sorted({token for _, token in held})
    assert places(cluster, "l") == []


def test_free_lock_takes_one_read(cluster, monkeypatch, unwatched):
    reads = []
    read = AsyncKeyValueCalls._query
    monkeypatch.setattr(AsyncKeyValueCalls, "_query", lambda *a, **s: reads.append(a) or read(*a, **s))

    with Lock(cluster, "l"):
        assert len(reads) == 1


def test_release_wakes_only_the_next_waiter(cluster, monkeypatch, unwatched):
    monkeypatch.setattr(FrontWaiter, "of", lambda calls, prefix: FrontWaiter(calls.loop))  # as if of many clients
    locks = [Lock(cluster, "l") for _ in range(4)]
    locks[0].acquire()
    waiting = []
    for number, lock in enumerate(locks[1:], 2):
        waiting.append(begin(lock.acquire))
        in_line(cluster, "l", number)
    reads = []
    read = AsyncKeyValueCalls._query
    monkeypatch.setattr(AsyncKeyValueCalls, "_query", lambda *a, **s: reads.append(a) or read(*a, **s))

    locks[0].release()
    assert waiting[0].get(timeout=T)
    gevent.sleep(0.1)
    assert len(reads) == 1, "the new holder checks that its own entry is still there"
    for lock, wait in zip(locks[1:], waiting, strict=True):
        assert wait.get(timeout=T)
        lock.release()


def test_last_waiter_reads_only_nearby_queue_entries(cluster, monkeypatch):
    monkeypatch.setattr(FrontWaiter, "of", lambda calls, prefix: FrontWaiter(calls.loop))  # as if of many clients
    monkeypatch.setattr(wait_queue, "NEAR", 2)
    locks = [Lock(cluster, "l") for _ in range(6)]
    whole = []
    read_all = wait_queue.items_under
    monkeypatch.setattr(wait_queue, "items_under", lambda *a: whole.append(a) or read_all(*a))
    locks[0].acquire()
    waiting = []
    for number, lock in enumerate(locks[1:], 2):
        waiting.append(begin(lock.acquire))
        in_line(cluster, "l", number)
    gevent.sleep(0.1)
    assert whole == []
    waiting.pop(1).kill()  # the one behind it looks further ahead, and waits for its turn
    del locks[2]
    for lock, wait in zip(locks, waiting, strict=False):
        gevent.sleep(0.01)
        assert not wait.ready()
        lock.release()
        assert wait.get(timeout=T)
    locks[-1].release()


def test_lock_waiter_that_gives_up_leaves_the_queue(cluster):
    first, second, third = (Lock(cluster, "l", owner=f"{number}") for number in range(3))
    assert first.acquire()
    waiting = begin(second.acquire, 0.3)
    in_line(cluster, "l", 2)
    last = begin(third.acquire)
    in_line(cluster, "l", 3)

    assert waiting.get(timeout=T) is False
    in_line(cluster, "l", 2)
    assert not last.ready()
    assert not second.held
    with pytest.raises(NotHeld):
        second.release()
    first.release()
    assert last.get(timeout=T)
    assert cluster.prefix("l/").items[0].value == b"2"
    third.release()
    assert second.acquire(T)
    second.release()


def test_successor_of_a_dead_lock_holder_gets_a_greater_token(cluster):
    dead, heir = Lock(cluster, "l", ttl=TTL), Lock(cluster, "l", ttl=TTL)
    dead.acquire()
    waiting = begin(heir.acquire)
    in_line(cluster, "l", 2)
    token = dead.token
    gevent.sleep(2 * TTL)
    assert dead.held, "it is kept alive"
    assert not waiting.ready()

    die(dead)
    assert waiting.get(timeout=T)
    assert heir.token > token
    assert dead.lost
    assert not dead.held
    with pytest.raises(PlaceLost, match="b'l' may have another holder"):
        dead.check()
    assert not dead.txn().put("guarded", "stale").commit().succeeded
    assert heir.txn().put("guarded", "fresh").commit().succeeded
    assert cluster.get("guarded") == b"fresh"
    dead.release()
    assert heir.held
    heir.release()


def test_partitioned_holder_is_warned_in_time_of_possible_lock_loss(cluster):
    lock = Lock(cluster, "l", ttl=TTL)
    lock.acquire()
    down = others(cluster, cluster.wait_for_leader(T))
    for node in down:
        cluster.kill(node)

    started = time.monotonic()
    assert lock.wait_lost(T)
    assert time.monotonic() - started < TTL + 5
    assert lock.lost
    for node in down:
        cluster.restart(node)
    cluster.put("k", "1", timeout=T)
    with pytest.raises(PlaceLost):
        lock.check()
    lock.release()
    assert lock.acquire(T)
    lock.release()


@pytest.mark.real_time
def test_with_block_raises_on_exit_if_the_lock_was_lost(cluster):
    with pytest.raises(PlaceLost), Lock(cluster, "l", ttl=0.1):
        time.sleep(0.3)  # gevent does not run
    with pytest.raises(ZeroDivisionError), Lock(cluster, "l", ttl=0.1) as lock:
        time.sleep(0.3)
        assert lock.lost
        raise ZeroDivisionError
    with Lock(cluster, "l") as lock:
        assert not lock.wait_lost(0.01)
        lock.check()


def test_mutual_exclusion_holds_while_leaders_are_killed(cluster):
    tokens = []

    def work():
        lock = Lock(cluster, "l", ttl=5)
        for _ in range(6):
            with lock:
                tokens.append(lock.token)
                found = int(cluster.get("sum", T) or 0)
                gevent.sleep(0.005)
                cluster.put("sum", str(found + 1), timeout=T)

    working = [gevent.spawn(work) for _ in range(4)]
    for _ in range(2):
        before = len(tokens)
        until(lambda before=before: len(tokens) >= before + 3)
        killed = cluster.wait_for_leader(T)
        cluster.kill(killed)
        cluster.wait_for_leader(T)
        cluster.restart(killed)
    gevent.joinall(working, 2 * T, raise_error=True)

    assert cluster.get("sum") == b"24"
    assert tokens == sorted(set(tokens))
    assert len(tokens) == 24


def test_waiter_whose_lease_expired_queues_again(cluster):
    first, second = Lock(cluster, "l"), Lock(cluster, "l", ttl=TTL)
    first.acquire()
    waiting = begin(second.acquire)
    in_line(cluster, "l", 2)
    die(second)
    in_line(cluster, "l", 1)

    first.release()
    assert waiting.get(timeout=T)
    assert second.held
    second.release()


def test_uncertain_or_deleted_queue_entry_does_not_grant_the_lock(cluster):
    first, second, third = Lock(cluster, "l"), Lock(cluster, "l"), Lock(cluster, "l")
    first.acquire()
    waiting = [begin(second.acquire)]
    in_line(cluster, "l", 2)
    waiting.append(begin(third.acquire))
    in_line(cluster, "l", 3)
    second._queue.keepalive._is_lost = True  # as when the cluster was not reached for long
    cluster.delete(third._queue.key)

    first.release()
    for lock, wait in zip((second, third), waiting, strict=True):
        assert wait.get(timeout=T)
        assert lock.held
        assert lock._queue.key in places(cluster, "l")
        lock.release()


def test_waiter_rereads_the_queue_after_history_is_compacted(cluster, monkeypatch, unwatched):
    first, second = Lock(cluster, "l"), Lock(cluster, "l")
    seen = []

    def observe():
        for leader in Election(cluster, "l").observe():
            seen.append(leader and leader.token)

    first.acquire()
    real, kept = AsyncWatch.next, [False] * 3  # of the first three

    async def next_kept(watch, timeout=None):
        if kept and not kept.pop():
            raise Compacted(1, 2)
        return await real(watch, timeout)

    monkeypatch.setattr(AsyncWatch, "next", next_kept)
    observing = begin(observe)
    waiting = begin(second.acquire)
    until(lambda: not kept and len(places(cluster, "l")) == 2)
    first_token = first.token
    first.release()
    assert waiting.get(timeout=T)
    until(lambda: seen == [first_token, second.token])
    second.release()
    until(lambda: seen[-1] is None)
    observing.kill()


def test_lock_release_just_before_the_watch_starts_is_not_missed(cluster, monkeypatch, unwatched):
    first, second = Lock(cluster, "l"), Lock(cluster, "l")
    first.acquire()
    real = AsyncKeyValueCalls.watch

    def watch(*arguments, **settings):
        first.release()
        return real(*arguments, **settings)

    monkeypatch.setattr(AsyncKeyValueCalls, "watch", watch)
    assert second.acquire(T)
    second.release()


def test_lock_is_not_reentrant_and_rejects_misuse(cluster):
    lock = Lock(cluster, "l")
    for use in (lock.release, lock.check, lock.wait_lost, lock.txn, lambda: lock.token):
        with pytest.raises(NotHeld):
            use()
    with lock:
        with pytest.raises(AlreadyHeld):
            lock.acquire()
        assert lock.held
    with pytest.raises(OutOfBounds):
        Lock(cluster, "l", ttl=0).acquire()
    with pytest.raises(InvalidConfig):
        lock.acquire(-1)
    with pytest.raises(OutOfBounds):
        Lock(cluster, "l" * 1020).acquire()
    with lock:
        pass
    assert places(cluster, "l") == []
    assert "Lock(b'l')" in repr(lock)


def test_lock_times_out_without_a_leader_and_is_acquired_after_recovery(cluster):
    lock = Lock(cluster, "l")
    down = others(cluster, cluster.wait_for_leader(T))
    for node in down:
        cluster.kill(node)
    until(lambda: cluster.leader() is None)

    with pytest.raises((Unavailable, OutcomeUnknown)):  # who led may not know yet that it does not
        lock.acquire(0.2)
    waiting = begin(lock.acquire)
    gevent.sleep(0.1)
    for node in down:
        cluster.restart(node)
    assert waiting.get(timeout=T)
    lock.release()


@pytest.mark.parametrize("permits", [1, 2])
def test_waiters_on_one_client_share_one_watch(cluster, permits, monkeypatch, unwatched):
    watches = []
    begin_watch, end_watch = AsyncKeyValueCalls.watch, AsyncWatch.close

    async def watch(*arguments, **settings):
        watch = await begin_watch(*arguments, **settings)
        watches.append(watch)
        most.append(len(watches))
        return watch

    def close(watch):
        watches.remove(watch)
        end_watch(watch)

    monkeypatch.setattr(AsyncKeyValueCalls, "watch", watch)
    monkeypatch.setattr(AsyncWatch, "close", close)
    most, tokens = [], []

    def use():
        with Semaphore(cluster, "l", permits) as held:
            tokens.append(held.token)
            gevent.sleep(0)

    first = [Semaphore(cluster, "l", permits) for _ in range(permits)]
    for held in first:
        held.acquire()
    using = [gevent.spawn(use) for _ in range(50)]
    in_line(cluster, "l", 50 + permits)
    for held in first:
        held.release()
    gevent.joinall(using, T, raise_error=True)
    assert len(tokens) == 50
    assert tokens == sorted(tokens)
    assert max(most) <= 2, "one that comes first may hear later that it does"


def test_earlier_waiter_is_not_blocked_by_a_later_waiters_watch(cluster):
    held, earlier = Lock(cluster, "l"), Lock(cluster, "l")
    held.acquire()
    front = FrontWaiter.of(cluster._async, b"l/")
    assert run(front.become(10**6, None))
    waiting = begin(earlier.acquire)
    in_line(cluster, "l", 2)
    held.release()
    assert waiting.get(timeout=T)
    earlier.release()


# Users' own keys under the same name


def test_user_keys_are_not_treated_as_queue_entries(cluster):
    lease = cluster.grant(60)
    for key in ("config", "0123456789abcdef", f"{lease.id + 100:016x}", f"{lease.id:016x}/more"):
        cluster.put(f"l/{key}", "mine", timeout=T, lease=lease if key[-1] == "0" else 0)
    seen = []

    def observe():
        for leader in Election(cluster, "l").observe():
            seen.append(leader and leader.value)

    observing = begin(observe)
    until(lambda: seen == [None])
    for held in (Lock(cluster, "l"), Semaphore(cluster, "l", 1)):
        assert held.acquire(T)
        held.release()
    cluster.put("l/fedcba9876543210", "mine")
    elected = Election(cluster, "l")
    assert elected.leader() is None
    assert elected.campaign("me", T)
    assert elected.leader().value == b"me"
    until(lambda: seen[-1] == b"me")
    assert b"mine" not in seen
    elected.resign()
    observing.kill()


def test_user_keys_are_not_treated_as_barrier_parties(cluster):
    cluster.put("b/config", "mine")
    cluster.put("b/0123456789abcdef", "mine")
    first, second = Barrier(cluster, "b", 2), Barrier(cluster, "b", 2)
    entering = begin(first.enter, T)
    in_line(cluster, "b", 3)
    cluster.put("b/fedcba9876543210", "mine")
    gevent.sleep(0.1)
    assert not entering.ready()
    assert second.enter(T)
    assert entering.get(timeout=T)
    leaving = begin(first.leave, T)
    assert second.leave(T)
    assert leaving.get(timeout=T)


# Semaphores


def test_semaphore_never_exceeds_its_permits(cluster):
    inside = []
    most = []

    def use():
        with Semaphore(cluster, "s", 3):
            inside.append(1)
            most.append(len(inside))
            gevent.sleep(0.02)
            inside.pop()

    gevent.joinall([gevent.spawn(use) for _ in range(10)], T, raise_error=True)
    assert max(most) == 3
    assert places(cluster, "s") == []
    with pytest.raises(InvalidConfig, match="permits"):
        Semaphore(cluster, "s", 0)


def test_dead_holders_permit_goes_to_the_next_waiter(cluster):
    first, second, third = (Semaphore(cluster, "s", 2, ttl=TTL) for _ in range(3))
    assert first.acquire()
    assert second.acquire()
    assert not third.acquire(0.1)
    waiting = begin(third.acquire)
    die(second)
    assert waiting.get(timeout=T)
    assert third.token > second.token
    assert first.held
    for held in (first, second, third):
        held.release()


# Elections


def test_election_observer_sees_successive_leaders_in_order(cluster):
    candidates = {name: Election(cluster, "e", ttl=ttl) for name, ttl in (("a", 10), ("b", TTL), ("c", 10))}
    seen = []

    def watch():
        for leader in Election(cluster, "e").observe():
            seen.append(leader)

    watching = begin(watch)
    until(lambda: seen == [None])
    assert candidates["a"].campaign("a")
    campaigns = [begin(candidates["b"].campaign, "b")]
    in_line(cluster, "e", 2)
    campaigns.append(begin(candidates["c"].campaign, "c"))
    in_line(cluster, "e", 3)
    tokens = [candidates["a"].token]
    gevent.sleep(0.1)
    assert seen == [None, Leader(b"a", tokens[0])]
    assert candidates["b"].leader(T) == Leader(b"a", tokens[0])

    candidates["a"].resign()
    assert campaigns[0].get(timeout=T)
    tokens.append(candidates["b"].token)
    cluster.kill(cluster.wait_for_leader(T))
    die(candidates["b"])
    assert campaigns[1].get(timeout=T)
    tokens.append(candidates["c"].token)
    assert candidates["b"].lost
    assert not candidates["b"].leads
    assert candidates["c"].leads
    assert candidates["c"].txn().put("k", "c").commit(T).succeeded
    candidates["c"].resign()
    candidates["b"].resign()

    until(lambda: seen[-1] is None and len(seen) == 5)
    watching.kill()
    assert seen == [None, Leader(b"a", tokens[0]), Leader(b"b", tokens[1]), Leader(b"c", tokens[2]), None]
    assert tokens == sorted(set(tokens))
    assert candidates["a"].leader() is None
    for use in (candidates["a"].resign, candidates["a"].check, candidates["a"].wait_lost, candidates["a"].txn):
        with pytest.raises(NotHeld):
            use()


# Counters


@pytest.mark.contract("C1")
def test_counter_applies_each_add_once_while_leaders_are_killed(cluster):
    counted = []

    def count():
        counter = Counter(cluster, "n")
        for _ in range(20):
            counted.append(counter.add(timeout=T))

    counting = [gevent.spawn(count) for _ in range(4)]
    until(lambda: len(counted) > 20)
    cluster.kill(cluster.wait_for_leader(T))
    gevent.joinall(counting, T, raise_error=True)

    assert sorted(counted) == list(range(1, 81))
    counter = Counter(cluster, "n")
    assert counter.value() == 80
    assert counter.add(-81) == -1
    assert Counter(cluster, "none").value() == 0
    cluster.put("n", "many")
    for use in (counter.add, counter.value):
        with pytest.raises(NotANumber, match="b'n' holds b'many'"):
            use()
    with pytest.raises(InvalidConfig, match="amount"):
        counter.add(0.5)


# Barriers


def test_barrier_blocks_enter_and_leave_until_all_parties_arrive(cluster):
    happened = []

    def party(number):
        barrier = Barrier(cluster, "b", 3)
        for turn in range(4):
            gevent.sleep(0.01 * number)
            happened.append(("comes", turn))
            assert barrier.enter(T)
            happened.append(("enters", turn))
            assert barrier.leave(T)
            happened.append(("leaves", turn))

    gevent.joinall([gevent.spawn(party, number) for number in range(3)], T, raise_error=True)
    for turn in range(4):
        last_comes = max(index for index, one in enumerate(happened) if one == ("comes", turn))
        enters = [index for index, one in enumerate(happened) if one == ("enters", turn)]
        leaves = [index for index, one in enumerate(happened) if one == ("leaves", turn)]
        assert last_comes < min(enters)
        assert max(enters) < min(leaves)
    assert places(cluster, "b") == []


def test_slow_party_leaves_the_barrier_although_another_has_re_entered(cluster, monkeypatch):
    first, second = Barrier(cluster, "b", 2), Barrier(cluster, "b", 2)
    entering = begin(first.enter)
    assert second.enter(T)
    assert entering.get(timeout=T)
    again = gevent.spawn(lambda: first.leave() and first.enter())
    gevent.sleep(0.1)

    class SlowCache(PrefixCache):
        def __init__(self, *arguments):
            monkeypatch.setattr(barrier_module, "PrefixCache", PrefixCache)
            in_line(cluster, "b", 1)  # the other one has seen that all had left, and has entered again
            super().__init__(*arguments)

    monkeypatch.setattr(barrier_module, "PrefixCache", SlowCache)
    assert second.leave(5)
    assert second.enter(T)
    assert again.get(timeout=T)
    leaving = begin(first.leave)
    assert second.leave(T)
    assert leaving.get(timeout=T)


def test_barrier_handles_a_missing_or_dead_party(cluster):
    first, second = Barrier(cluster, "b", 2, ttl=TTL), Barrier(cluster, "b", 2, ttl=TTL)
    assert not first.enter(0.1)
    in_line(cluster, "b", 0)
    with pytest.raises(NotHeld):
        first.leave()
    entering = begin(first.enter)
    assert second.enter(T)
    assert entering.get(timeout=T)
    with pytest.raises(AlreadyHeld):
        second.enter()
    second._barrier._keepalive.stop_renewing()
    assert first.leave(T), "the other one is gone when its lease has expired"
    second.leave()
    with pytest.raises(InvalidConfig, match="parties"):
        Barrier(cluster, "b", 0)


def test_key_left_by_a_failed_barrier_entry_is_not_counted_as_a_party(cluster):
    barrier = Barrier(cluster, "b", 2)
    cluster.put(barrier._barrier._key, b"")

    assert barrier.enter(0.5) is False


def test_lock_does_not_read_the_users_keys_under_its_name(cluster, monkeypatch):
    for key in ("l/0", "l/17", "l/report"):
        cluster.put(key, "mine")
    read = []
    is_place = wait_queue.is_place
    monkeypatch.setattr(wait_queue, "is_place", lambda prefix, item: read.append(item.value) or is_place(prefix, item))

    with Lock(cluster, "l"):
        assert read and b"mine" not in read


def test_barrier_confirms_its_parties_without_reading_the_users_keys_again(cluster, monkeypatch):
    cluster.put("b/5", "mine")
    read = []
    items_under = prefix_cache.items_under

    async def recording(*arguments):
        items, revision = await items_under(*arguments)
        read.extend(item.value for item in items)
        return items, revision

    monkeypatch.setattr(prefix_cache, "items_under", recording)
    parties = [Barrier(cluster, "b", 3) for _ in range(3)]
    for step in (Barrier.enter, Barrier.leave):
        assert all(each.get(timeout=T) for each in [begin(step, party, T) for party in parties])

    assert set(read) == {b""}
