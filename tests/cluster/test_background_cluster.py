"""A cluster that runs in a thread of its own."""

import threading
import time

import gevent
import pytest

from quorate import ClusterClosed, InvalidConfig, LocalCluster, Lock, OutcomeUnknown, Unavailable
from tests.support.forked import in_a_fork
from tests.support.threads import in_a_thread, in_threads
from tests.support.waiting import T, until

pytestmark = pytest.mark.real_time  # the time of tests is that of one thread


@pytest.fixture
def cluster():
    with LocalCluster(1, background=True) as cluster:
        cluster.put("key", "value", timeout=T)
        yield cluster


def test_background_cluster_runs_while_the_main_thread_is_busy():
    with LocalCluster(3, background=True) as cluster:
        leader = cluster.wait_for_leader(T)
        cluster.kill(leader)
        until(lambda: cluster._nodes.leadership.leader() not in (None, leader), sleep=time.sleep)  # not by gevent


def test_background_cluster_can_be_called_from_any_thread(cluster):
    def use(number):
        key = f"key {number}"
        lease = cluster.grant(60, T)
        cluster.put(key, "1", timeout=T, lease=lease)
        lease.keep_alive(T)
        assert cluster.txn().if_value(key, "1").put(key, "2").commit(T).succeeded
        with Lock(cluster, "lock", ttl=60) as lock:
            lock.check()
        return cluster.get(key, T), cluster.get_stale(key).value is None or b"2", len(cluster.status())

    assert in_threads(*[lambda number=number: use(number) for number in range(4)]) == [(b"2", b"2", 1)] * 4
    assert repr(in_a_thread(lambda: cluster)).startswith("LocalCluster(1 node, ")


def test_watch_can_be_ended_from_any_thread(cluster):
    with cluster.watch("watched") as watch:
        cluster.put("watched", "1", timeout=T)
        assert in_a_thread(lambda: watch.next(T)).value == b"1"
        taking = gevent.spawn(in_a_thread, lambda: list(watch))
        gevent.sleep(0)
        watch.close()
        assert taking.get(timeout=T) == []


def test_errors_reach_the_caller(cluster):
    with pytest.raises(InvalidConfig):
        LocalCluster(0, background=True)
    with pytest.raises(InvalidConfig, match="background"):
        LocalCluster(background="yes")
    cluster.kill(0)
    with pytest.raises(Unavailable):
        cluster.get("key", 0.01)


def test_calls_keep_their_timeouts_while_a_state_machine_hangs(monkeypatch):
    monkeypatch.setattr("quorate.client.dispatch.background.LATE_S", 0.2)
    goes_on, applied = threading.Event(), []

    class Machine:
        def apply(self, command):
            applied.append(command)
            if command == b"hang":
                goes_on.wait()

        def read(self, query):
            return query

    with LocalCluster(1, machine=Machine, background=True) as cluster:
        cluster.propose(b"", T)
        with pytest.raises(OutcomeUnknown, match="the background thread is blocked, possibly by a state machine"):
            cluster.propose(b"hang", 0.1)
        with pytest.raises(Unavailable, match="the background thread is blocked"):
            cluster.read("query", 0.1)
        with pytest.raises(Unavailable, match="the background thread is blocked"):
            cluster.propose(b"late", 0.1)
        goes_on.set()
        assert cluster.read("query", T) == "query"
        assert applied == [b"", b"hang"]


def test_forked_child_cannot_use_or_close_the_parents_cluster(cluster):
    told = in_a_fork(lambda: cluster.get("key", T))
    assert told.startswith("WrongThread: a cluster can only be used in the process that created it")
    assert in_a_fork(cluster.close) == "None"
    assert cluster.get("key", T) == b"value"


def test_a_subclass_keeps_its_methods(tmp_path):
    class Greeting(LocalCluster):
        def greet(self):
            self.put("greeting", "hello", timeout=T)
            return self.get("greeting", T)

    with Greeting(1, directory=tmp_path, background=True) as cluster:
        assert cluster.greet() == b"hello"
        assert type(cluster).__name__ == "Greeting"
    with pytest.raises(ClusterClosed):
        cluster.greet()
    with LocalCluster(directory=tmp_path) as cluster:
        assert cluster.get("greeting", T) == b"hello"


def test_subclass_can_enable_background_mode_in_its_constructor():
    class Shared(LocalCluster):
        def __init__(self):
            super().__init__(1, background=True)

    with Shared() as cluster:
        assert type(cluster) is Shared
        assert in_a_thread(lambda: cluster.wait_for_leader(T)) == "n1"
