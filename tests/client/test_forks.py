"""A forked process opens its own connections to the cluster."""

import gevent

from quorate import Barrier, Client, Lock
from tests.support.forked import in_a_fork
from tests.support.threads import in_a_thread
from tests.support.waiting import until

T = 20


def test_client_reconnects_after_a_fork(client):
    client.put("key", "parent", timeout=T)
    lease = client.grant(60, T)

    def use():
        seen = client.get("key", T)
        client.put("key", "child", timeout=T, lease=lease)
        lease.keep_alive(T)
        client.close()
        return seen

    assert in_a_fork(use) == "b'parent'"
    assert client.get("key", T) == b"child"


def test_any_thread_may_use_the_client_first_after_a_fork(client):
    assert in_a_thread(lambda: client.put("key", "parent", timeout=T)) is None
    assert in_a_fork(lambda: (in_a_thread(lambda: client.get("key", T)), client.get("key", T))) == str((b"parent",) * 2)
    assert in_a_thread(lambda: client.get("key", T)) == b"parent"


def test_forked_child_can_create_its_own_client(client, endpoints):
    def use():
        with Client(endpoints) as own:
            return own.get("key", T)

    client.put("key", "parent", timeout=T)
    assert in_a_fork(use) == "b'parent'"


def test_closing_a_client_in_a_forked_child_leaves_it_open_in_the_parent(client):
    client.put("key", "parent", timeout=T)
    assert in_a_fork(client.close) == "None"
    assert in_a_fork(lambda: (client.close(), client.get("key", T))).startswith("ClientClosed")
    assert client.get("key", T) == b"parent"


def test_forked_child_does_not_release_the_parents_lock(client):
    with Lock(client, "lock", ttl=60) as lock:
        assert in_a_fork(lambda: (lock.held, lock.lost, lock.release())) == "(False, True, None)"
        assert [item.key for item in client.prefix("lock/").items] == [lock._queue.key]
        lock.check()


def test_forked_child_is_another_party_of_a_barrier(client):
    barrier = Barrier(client, "round", 1, ttl=60)
    assert barrier.enter(T)

    assert in_a_fork(lambda: barrier.leave(T)).startswith("NotHeld")
    assert in_a_fork(lambda: (barrier.enter(T), len(client.prefix("round/").items))) == "(True, 2)"
    assert not barrier.leave(0), "the child has not left"


def test_forked_child_does_not_inherit_the_parents_lock_waiters(client):
    def waits():
        with Lock(client, "lock"):
            pass

    first = Lock(client, "lock")
    first.acquire()
    second = gevent.spawn(waits)
    until(lambda: len(client.prefix("lock/").items) == 2)
    gevent.spawn_later(0.1, first.release)
    assert in_a_fork(lambda: Lock(client, "lock").acquire(T / 4)) == "True"
    second.get()


def test_watch_continues_after_a_fork(client):
    with client.watch("key") as watch:
        client.put("key", "1", timeout=T)
        assert in_a_fork(lambda: watch.next(T).value) == "b'1'"
        assert in_a_fork(watch.close) == "None"
        assert watch.next(T).value == b"1"


def test_pipeline_cannot_be_used_after_a_fork(client):
    pipeline = client.pipeline()
    assert in_a_fork(pipeline.wait).startswith(
        "WrongThread: a pipeline can only be used in the process that created it"
    )
    assert in_a_fork(lambda: pipeline.put("key", "1")).startswith("WrongThread: ")
