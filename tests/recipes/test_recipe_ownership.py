"""What holders know about their keys, and how recipe objects behave when they are tried, shared or dropped."""

import gc
import itertools

import gevent
import pytest

from quorate import (
    AlreadyHeld,
    Barrier,
    Counter,
    Election,
    InvalidConfig,
    Lock,
    NotHeld,
    PlaceLost,
    Semaphore,
    StoreFull,
)
from quorate.client.store import held_keys, lease_keepalive
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.recipes.barrier import AsyncBarrier
from quorate.recipes.wait_queue import WaitQueue
from tests.support.waiting import T, until

LONG = 1000  # a ttl with which no renewal happens during a test


def keys(cluster, name):
    return [item.key for item in sorted(cluster.prefix(name + "/", timeout=T).items, key=lambda item: item.revision)]


def acquired(kind, cluster, ttl=LONG):
    """Return a recipe named "x" that was taken without waiting."""
    recipe = kind(cluster, "x", *([1] if kind in (Semaphore, Barrier) else []), ttl=ttl)
    take = recipe.campaign if kind is Election else recipe.enter if kind is Barrier else recipe.acquire
    assert take(timeout=0)
    return recipe


@pytest.fixture(autouse=True)
def ready(cluster):
    cluster.put("first", "1", timeout=T)


@pytest.fixture
def watched(monkeypatch):
    """The prefixes of the watches that were started."""
    prefixes = []
    real = AsyncKeyValueCalls.watch

    async def watch(calls, *arguments, **settings):
        started = await real(calls, *arguments, **settings)
        prefixes.append(settings.get("prefix"))
        return started

    monkeypatch.setattr(AsyncKeyValueCalls, "watch", watch)
    return prefixes


# Concurrent release


def outcome_with_thread_switch(monkeypatch, kind, call, step, other_thread):
    """Call `call`, and run `other_thread` just after its `step`th read of an attribute of a `kind` object.

    Return the result or the type of the exception, and whether the switch happened.
    """
    caller, reads, switches = gevent.getcurrent(), itertools.count(), []

    def read(instance, name):
        value = object.__getattribute__(instance, name)
        if gevent.getcurrent() is caller and next(reads) == step:
            switches.append(name)
            other_thread()
        return value

    with monkeypatch.context() as patch:
        patch.setattr(kind, "__getattribute__", read, raising=False)
        try:
            return call(), bool(switches)
        except (NotHeld, PlaceLost) as error:
            return type(error), bool(switches)


@pytest.mark.parametrize("waits_again", [False, True])
@pytest.mark.parametrize("name", ["held", "lost", "token", "check"])
def test_lock_reports_its_state_from_before_or_after_a_concurrent_release(cluster, monkeypatch, name, waits_again):
    lock, rival, waiters = Lock(cluster, "x", ttl=LONG), Lock(cluster, "x", ttl=LONG), []

    def release():
        lock.release(T)
        if waits_again:
            assert rival.acquire(T)
            waiters.append(gevent.spawn(lock.acquire, T))
            until(lambda: lock._queue._token > rival.token)

    assert lock.acquire(T)
    for step in itertools.count():
        allowed = {"held": (True, False), "lost": (False,), "token": (lock.token, NotHeld), "check": (None, NotHeld)}
        call = lock.check if name == "check" else lambda: getattr(lock, name)
        outcome, has_switched = outcome_with_thread_switch(monkeypatch, WaitQueue, call, step, release)
        assert outcome in allowed[name]
        if not has_switched:
            break
        if waits_again:
            rival.release(T)
        assert waiters.pop().get() if waits_again else lock.acquire(T)
    lock.release(T)
    assert step > 0


def test_barrier_is_not_lost_because_another_thread_leaves_it(cluster, monkeypatch):
    barrier = acquired(Barrier, cluster)
    lost, has_switched = outcome_with_thread_switch(monkeypatch, AsyncBarrier, lambda: barrier.lost, 0, barrier.leave)
    assert has_switched
    assert lost is False


# Deleted keys


@pytest.mark.contract("C10")
@pytest.mark.parametrize("kind", [Lock, Semaphore, Election, Barrier])
def test_holder_notices_a_deleted_key_without_a_renewal(cluster, kind):
    recipe = acquired(kind, cluster)
    assert not recipe.lost
    cluster.delete(keys(cluster, "x")[0], T)
    until(lambda: recipe.lost)


@pytest.mark.contract("C10")
def test_holder_notices_an_overwritten_key(cluster, watched):
    with pytest.raises(PlaceLost, match="deleted or overwritten"), Lock(cluster, "x", ttl=LONG) as lock:
        until(lambda: watched)
        cluster.put(keys(cluster, "x")[0], "no lease", timeout=T)
        assert lock.wait_lost(T)


@pytest.mark.contract("C10")
def test_holder_notices_a_key_that_was_deleted_before_its_watch_started(cluster, monkeypatch):
    real = AsyncKeyValueCalls.watch

    def watch(calls, **settings):
        cluster.delete(settings["prefix"], T)
        return real(calls, **settings)

    monkeypatch.setattr(AsyncKeyValueCalls, "watch", watch)
    assert acquired(Lock, cluster).wait_lost(T)


@pytest.mark.contract("C10")
def test_renewal_notices_a_deleted_key_while_the_watch_is_silent(cluster, monkeypatch):
    monkeypatch.setattr(lease_keepalive, "WATCH_DELAY_S", 10 * T)
    lock = acquired(Lock, cluster, ttl=2)
    cluster.delete(keys(cluster, "x")[0], T)
    assert lock.wait_lost(T)


@pytest.mark.contract("C10")
def test_many_held_locks_share_a_few_watches(cluster, monkeypatch, watched):
    monkeypatch.setattr(held_keys, "MAX_WATCHES", 2)
    locks = {name: Lock(cluster, name, ttl=LONG) for name in ("a1", "b1", "a2", "b2", "a3", "b3")}
    for lock in locks.values():
        assert lock.acquire(T)
    until(lambda: {b"a", b"b"} <= set(watched))
    held = held_keys.HeldKeys.of(cluster._async)
    assert len(held._watches) == 2

    while locks:
        name, lock = locks.popitem()
        cluster.delete(keys(cluster, name)[0], T)
        assert lock.wait_lost(T)
        assert all(other.held for other in locks.values())
    until(lambda: not held._watches)


def test_waiters_with_deleted_keys_rejoin_while_the_lock_is_still_held(cluster):
    holder = acquired(Lock, cluster)

    def use():
        lock = Lock(cluster, "x", ttl=2)
        lock.acquire()
        lock.release()

    waiting = [gevent.spawn(use) for _ in range(2)]  # one watches the store, the other waits behind it
    until(lambda: len(keys(cluster, "x")) == 3)
    for key in keys(cluster, "x")[:0:-1]:
        cluster.delete(key, T)
        until(lambda: len(keys(cluster, "x")) == 3)
    holder.release()
    gevent.joinall(waiting, T, raise_error=True)
    assert all(each.successful() for each in waiting)


def test_barrier_party_whose_key_is_deleted_stops_waiting(cluster):
    def enter():
        with pytest.raises(PlaceLost):
            Barrier(cluster, "x", 2, ttl=LONG).enter()

    entering = gevent.spawn(enter)
    until(lambda: keys(cluster, "x"))
    cluster.delete(keys(cluster, "x")[0], T)
    entering.get(timeout=T)


# Trying


def test_failed_try_lock_leaves_no_key(cluster):
    holder = acquired(Lock, cluster)
    assert Lock(cluster, "x").acquire(0) is False
    assert len(keys(cluster, "x")) == 1
    holder.release()


def test_concurrent_tries_get_all_free_permits(cluster):
    semaphores = [Semaphore(cluster, "x", 3) for _ in range(3)]
    trying = [gevent.spawn(each.acquire, 0) for each in semaphores]
    assert [each.get(timeout=T) for each in trying] == [True] * 3


# Sharing


def test_greenlets_that_share_a_lock_wait_for_each_other(cluster):
    lock, order = acquired(Lock, cluster), []

    def use(number):
        with lock:
            order.append(number)
            with pytest.raises(AlreadyHeld):
                lock.acquire()

    assert gevent.spawn(lock.acquire, 0).get(timeout=T) is False
    assert gevent.spawn(lock.acquire, 0.01).get(timeout=T) is False
    using = [gevent.spawn(use, number) for number in range(3)]
    gevent.sleep(0.01)
    using.pop(0).kill()
    assert lock.held
    assert order == []
    lock.release()
    gevent.joinall(using, T, raise_error=True)
    assert order == [1, 2]


# Dropping


@pytest.mark.parametrize("kind", [Lock, Semaphore, Election, Barrier])
def test_dropped_holder_warns_and_keeps_its_key(cluster, kind):
    with pytest.warns(ResourceWarning, match="b'x' was garbage-collected"):
        acquired(kind, cluster)
        gc.collect()
    assert len(keys(cluster, "x")) == 1


def test_released_lock_is_dropped_silently(cluster, recwarn):
    acquired(Lock, cluster).release()
    gc.collect()
    assert not [each for each in recwarn if "b'x'" in str(each.message)]


# A full store


def test_full_store_refuses_new_holders_but_lets_others_renew_release_and_take_over(cluster):
    holder, waiter = acquired(Lock, cluster, ttl=9), Lock(cluster, "x", ttl=LONG)
    waiting = gevent.spawn(waiter.acquire)
    until(lambda: len(keys(cluster, "x")) == 2)
    cluster.cluster.set_quota(1, T)
    with pytest.raises(StoreFull):
        Lock(cluster, "y").acquire(T)

    renewed_s = holder._queue.keepalive._until_s
    until(lambda: holder._queue.keepalive._until_s > renewed_s)
    holder.check()
    holder.release(T)
    assert waiting.get(timeout=T)
    waiter.release(T)
    assert keys(cluster, "x") == []


# Leases


def test_counter_keeps_its_key_on_its_lease(cluster):
    lease = cluster.grant(LONG, T)
    cluster.put("n", "1", timeout=T, lease=lease)
    assert Counter(cluster, "n").add(timeout=T) == 2
    lease.revoke(T)
    assert cluster.get("n", T) is None


def test_counter_keeps_the_time_to_live_of_its_key(cluster):
    cluster.put("n", "1", timeout=T, ttl=LONG)
    lease = cluster.prefix("n", timeout=T).items[0].lease
    assert Counter(cluster, "n").add(timeout=T) == 2
    assert cluster.revoke(lease, T)
    assert cluster.get("n", T) is None


def test_self_renewing_lease_is_renewed_until_its_block_ends(cluster):
    with cluster.grant(6, T, keep_alive=True) as lease:
        cluster.put("alive", "yes", timeout=T, lease=lease)
        first_s = lease._keepalive._until_s
        until(lambda: lease._keepalive._until_s > first_s)
        assert not lease.wait_lost(0)
    assert lease.lost
    assert cluster.get("alive", T) is None


def test_self_renewing_lease_reports_that_it_was_revoked(cluster):
    by_others, by_itself = cluster.grant(1, T, keep_alive=True), cluster.grant(LONG, T, keep_alive=True)
    cluster.revoke(by_others.id, T)
    assert by_others.wait_lost(T)
    assert by_itself.revoke(T)
    assert by_itself.lost


def test_dropped_self_renewing_lease_warns(cluster):
    with pytest.warns(ResourceWarning, match=r"Lease\(\d+, 1000 s\) was garbage-collected"):
        cluster.grant(LONG, T, keep_alive=True)
        gc.collect()


def test_plain_lease_is_revoked_by_with_but_cannot_report_its_loss(cluster):
    with cluster.grant(LONG, T) as lease, pytest.raises(InvalidConfig, match="keep_alive"):
        lease.wait_lost(0)
    assert not lease.revoke(T)
