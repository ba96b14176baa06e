"""One client for all threads."""

import gc
import threading
import weakref

import gevent
import pytest

from quorate import AlreadyHeld, Barrier, Client, ClientClosed, Election, InvalidAddress, Lock
from quorate.actors.errors import Unavailable
from quorate.actors.runtime import background
from quorate.actors.runtime.gevent_actor import GeventFuture
from quorate.client import client as client_module
from quorate.client.core import Core
from tests.support.leaks import no_descriptor_leaked, open_descriptors
from tests.support.threads import directly, in_a_thread, in_threads
from tests.support.waiting import until

T = 20


def test_threads_share_a_client_without_leaking_descriptors(client):
    lease = client.grant(60, T)

    def use(number):
        key = f"key {number}"
        client.put(key, "1", timeout=T, lease=lease)
        lease.keep_alive(T)
        assert client.txn().if_value(key, "1").put(key, "2").commit(T).succeeded
        with client.batch(T) as batch:
            batch.put(f"{key} again", "1")
        with Lock(client, "lock", ttl=60) as lock:
            lock.check()
        return client.get(key, T)

    def round():
        return in_threads(*[lambda number=number: use(number) for number in range(5)])

    assert round() == [b"2"] * 5
    with no_descriptor_leaked():
        assert round() == [b"2"] * 5
    assert len(client.prefix("key").items) == 10


def test_lock_can_be_released_from_another_thread(client):
    for thread, other in ((directly, in_a_thread), (in_a_thread, directly), (in_a_thread, in_a_thread)):
        lock = Lock(client, "lock", ttl=60)
        assert thread(lambda lock=lock: lock.acquire(T)) is True
        assert other(lock.release) is None
        assert client.prefix("lock/").items == []


def test_threads_that_share_a_lock_wait_for_each_other(client):
    lock = Lock(client, "lock", ttl=60)

    def add():
        with lock:
            client.put("sum", str(int(client.get("sum", T) or 0) + 1), timeout=T)

    adding = [gevent.spawn(thread, add) for thread in (in_a_thread, directly, in_a_thread, in_a_thread)]
    gevent.joinall(adding, T, raise_error=True)
    assert client.get("sum", T) == b"4"


def test_traceback_through_a_lock_does_not_keep_the_greenlet_of_a_finished_thread(client):
    """Such a reference can crash the interpreter; `this_thread` says how."""

    def acquire_twice():
        with Lock(client, "lock", ttl=60) as lock:
            return weakref.ref(gevent.getcurrent()), directly(lock.acquire)

    greenlet, error = in_a_thread(acquire_twice)

    assert isinstance(error, AlreadyHeld)
    until(lambda: greenlet() is None, "is the greenlet freed")


def test_timeout_of_zero_takes_what_is_free(client):
    client.put("warm", "up", timeout=T)
    lock, election, barrier = Lock(client, "lock", ttl=60), Election(client, "e", ttl=60), Barrier(client, "b", 1)
    assert (lock.acquire(0), election.campaign("me", 0), barrier.enter(0)) == (True, True, True)
    assert (Lock(client, "lock").acquire(0), Election(client, "e").campaign("you", 0)) == (False, False)
    assert not Barrier(client, "other", 2).enter(0)
    assert [leader.value for leader in election.observe(0)] == [b"me"]
    assert barrier.leave(0)
    election.resign()
    lock.release()


def test_lock_loss_immediately_wakes_a_waiter_in_another_thread(client):
    lock = Lock(client, "lock", ttl=3)
    assert lock.acquire(T)
    hears = gevent.spawn(in_a_thread, lambda: lock.wait_lost(T))
    until(lambda: lock._queue.keepalive._waiting)
    client.revoke(lock._queue.keepalive.lease)
    assert hears.get(timeout=2) is True
    lock.release()


def test_client_creates_no_gevent_loop_in_a_plain_thread(endpoints):
    def use():
        with Client(endpoints) as own:
            own.put("key", "value", timeout=T)
            return own.get("key", T)

    def wrong():
        Client("nowhere")

    assert in_a_thread(use) == b"value"
    with no_descriptor_leaked():
        assert in_a_thread(use) == b"value"
        assert type(in_a_thread(wrong)) is InvalidAddress


def test_a_pipeline_works_in_every_thread(client):
    here = client.pipeline()
    there = in_a_thread(client.pipeline)
    for pipeline in (here, there):

        def use(pipeline=pipeline):
            stored = [pipeline.put(f"key {number}", "1", timeout=T) for number in range(20)]
            pipeline.wait()
            assert [future.get() for future in stored] == [None] * 20
            return pipeline.get("key 19", T).get(timeout=T), pipeline.call(client.get, "none", T).get()

        assert use() == (b"1", None)
        assert in_a_thread(use) == (b"1", None)
    assert type(in_a_thread(lambda: here.get("", T).get())).__name__ == "OutOfBounds"


def test_completed_future_immediately_wakes_a_waiter_in_another_thread():
    future = GeventFuture()
    hears = gevent.spawn(in_a_thread, lambda: future.get(timeout=10 * T))
    until(lambda: future._waiting)

    future.set(7)

    assert hears.get(timeout=T) == 7


def test_interrupted_call_on_shared_connections_is_cancelled(client, monkeypatch):
    shared = in_a_thread(lambda: (client.put("before", "", timeout=T), client._dispatcher.here())[1])
    asked = []

    def lose(member, request):
        asked.append(request)
        return GeventFuture()

    monkeypatch.setattr(shared.core.session, "_submit", lambda messages: False)
    monkeypatch.setattr(shared.core.requester, "_submit", lose)
    monkeypatch.setattr(client._dispatcher, "here", lambda: shared)
    putting = gevent.spawn(client.put, "key", "value", timeout=10 * T)
    until(lambda: asked)

    putting.kill()

    until(lambda: not shared.core.session._session._pending)


def test_watch_can_be_passed_between_threads(client):
    with client.watch(prefix="key") as watch:
        assert watch.next(0.01) is None  # what the client has asked stays under way at the node
        seen = []
        for number in range(3):
            for taker in (lambda take: take(), in_a_thread):
                client.put("key", str(number), timeout=T)
                seen.append(taker(lambda: watch.next(T)))
        revisions = [event.revision for event in seen]
        assert revisions == list(range(revisions[0], revisions[0] + 6))
        assert in_a_thread(lambda: watch.next(0.01)) is None


@pytest.mark.parametrize("taker", ["here", "thread"])
def test_any_thread_can_close_a_watch(client, taker):
    watch = client.watch(prefix="key")
    begun = threading.Event()

    def take():
        begun.set()
        return list(watch)

    if taker == "here":
        taking = gevent.spawn(take)
        until(begun.is_set)
        in_a_thread(watch.close)
    else:
        taking = gevent.spawn(in_a_thread, take)
        until(begun.is_set)
        watch.close()
    assert taking.get(timeout=T) == []


def test_any_thread_can_close_a_client(endpoints):
    client = Client(endpoints)
    client.put("key", "value", timeout=T)
    assert in_a_thread(lambda: client.get("key", T)) == b"value"
    waiter = client.waiter(T)
    waiting = gevent.spawn(directly, lambda: waiter.ask(b""))

    assert in_a_thread(client.close) is None

    for place in (in_a_thread, lambda use: gevent.spawn(use).get()):
        with pytest.raises(ClientClosed):
            raise place(lambda: directly(lambda: client.get("key", T)))
    assert repr(client).endswith(", closed)")
    waiting.join(T)
    client.close()


def test_a_client_may_be_closed_while_another_thread_connects(client, monkeypatch):
    made = []

    class Interrupted(Core):
        def __init__(self, *arguments):
            super().__init__(*arguments)
            made.append(self)
            client.close()

    monkeypatch.setattr(client_module, "Core", Interrupted)
    assert isinstance(in_a_thread(lambda: client.get("key", T)), ClientClosed)
    assert [core.closed for core in made] == [True]


def test_locking_on_a_closed_client_fails_without_a_warning(client, recwarn):
    gc.collect()  # the garbage of earlier tests may warn, too
    recwarn.clear()
    client.close()
    assert isinstance(in_a_thread(Lock(client, "lock").acquire), ClientClosed)
    gc.collect()
    assert [str(each.message) for each in recwarn] == []


def test_client_can_be_closed_after_its_thread_exits(endpoints):
    def make():
        gevent.sleep(0)  # so the thread has a loop
        client = Client(endpoints)
        client.put("key", "value", timeout=T)
        return client

    before = open_descriptors()
    client = in_a_thread(make)
    assert client.get("key", T) == b"value"
    opened = open_descriptors() - before
    client.close()
    assert opened - open_descriptors()


def test_greenlets_run_while_their_thread_waits_for_the_background_thread(client):
    """A thread that has a loop of its own keeps it going."""

    def use():
        ran = []
        gevent.spawn(ran.append, "meanwhile")
        client.put("key", "value", timeout=T)
        return ran

    assert in_a_thread(use) == ["meanwhile"]
    assert not background.is_here()


def test_calls_time_out_while_the_background_thread_is_blocked(client, monkeypatch):
    monkeypatch.setattr("quorate.client.dispatch.background.LATE_S", 0.1)
    goes_on = threading.Event()
    assert in_a_thread(lambda: client.put("key", "1", timeout=T)) is None
    background.spawn(goes_on.wait)
    for call in (lambda: client.get("key", 0.1), lambda: client.put("key", "2", timeout=0.1)):
        error = in_a_thread(call)
        assert (type(error), "the background thread is blocked" in str(error)) == (Unavailable, True)
    goes_on.set()
    assert in_a_thread(lambda: client.get("key", T)) == b"1"
