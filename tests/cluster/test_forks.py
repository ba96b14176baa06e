"""A forked process begins without the clusters and locks of its parent, and nothing of them runs there."""

import os

import gevent
import pytest

from quorate import LocalCluster, Lock
from tests.support.forked import in_a_fork
from tests.support.waiting import T

pytestmark = pytest.mark.real_time  # the time of tests runs on the loop that a fork leaves


def test_cluster_is_usable_only_in_the_process_that_created_it(tmp_path):
    with LocalCluster(1, directory=tmp_path) as cluster:
        cluster.put("key", "parent", timeout=T)
        told = in_a_fork(lambda: cluster.put("key", "child", timeout=T))
        assert told.startswith("WrongThread: a cluster can only be used in the process that created it")
        assert in_a_fork(cluster.close) == "None"
        assert cluster.get("key", T) == b"parent"


def test_forked_child_does_not_keep_the_parents_directory_locked(tmp_path):
    read, write = os.pipe()
    with LocalCluster(1, directory=tmp_path) as cluster:
        cluster.put("key", "parent", timeout=T)
        forked = gevent.spawn(in_a_fork, lambda: os.read(read, 1))
        gevent.sleep(0)
    with LocalCluster(directory=tmp_path) as cluster:
        assert cluster.get("key", T) == b"parent"
    os.write(write, b"x")
    assert forked.get() == "b'x'"
    os.close(read)
    os.close(write)


def test_parents_tasks_do_not_run_in_a_forked_child():
    ran = []

    def look():
        gevent.sleep(0.01)
        return ran

    with LocalCluster(1):
        greenlet = gevent.spawn(ran.append, "copied")
        assert in_a_fork(look) == "[]"
        greenlet.join()


def test_child_forked_from_a_greenlet_does_not_run_the_parents_loop():
    ran = []

    def look():
        gevent.spawn(gevent.sleep, 0.01).join()
        return ran

    with LocalCluster(1):
        gevent.spawn(ran.append, "before").join()
        ran.clear()
        asked = gevent.spawn(in_a_fork, look)
        assert asked.get() == "[]"


def test_forked_child_can_start_its_own_cluster():
    def begin():
        with LocalCluster(3) as own:
            own.put("key", "child", timeout=T)
            return own.get("key", T)

    with LocalCluster(3) as cluster:
        cluster.put("key", "parent", timeout=T)
        assert in_a_fork(begin) == "b'child'"
        assert cluster.get("key", T) == b"parent"


def test_forked_child_does_not_hold_the_parents_lock():
    with LocalCluster(1) as cluster, Lock(cluster, "printer") as lock:
        assert in_a_fork(lambda: (lock.held, lock.lost)) == "(False, True)"
        assert in_a_fork(lock.check).startswith("PlaceLost: ")
        in_a_fork(lock.release)
        assert lock.held
        lock.check()
        assert cluster.get(cluster.prefix("printer/").items[0].key) == b""
