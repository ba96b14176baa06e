"""A cluster whose process pauses: at a prompt, in a debugger, in `time.sleep`."""

import time

import gevent
import pytest

from quorate.cluster.local_cluster import LOCAL_CONFIG
from tests.support.local_clusters import raft_status
from tests.support.waiting import T

pytestmark = pytest.mark.real_time  # the whole thread stands still


LONG_S = 3 * LOCAL_CONFIG.election_timeout_ms / 1000


def leads(cluster):
    leader = cluster.wait_for_leader(T)
    return leader, raft_status(cluster, leader).term


def test_leader_survives_a_process_pause_and_accepts_the_next_write(cluster):
    cluster.put("key", "1", timeout=T)
    led = leads(cluster)

    time.sleep(LONG_S)

    cluster.put("key", "2", timeout=T)
    assert cluster.get("key", T) == b"2"
    cluster.sleep(LONG_S)  # a follower that timed out would campaign by now
    assert leads(cluster) == led


def test_repeated_pauses_keep_the_same_leader(cluster):
    cluster.put("key", "0", timeout=T)
    led = leads(cluster)

    for number in range(5):
        time.sleep(LONG_S / 2)
        cluster.put("key", str(number), timeout=T)
        assert cluster.get("key", T) == str(number).encode()

    assert leads(cluster) == led


def test_back_to_back_pauses_keep_the_same_leader(cluster):
    cluster.put("key", "0", timeout=T)
    led = leads(cluster)

    for _ in range(20):
        time.sleep(0.1)
        cluster.sleep(0)

    cluster.put("key", "1", timeout=T)
    assert leads(cluster) == led


def test_blocking_greenlet_does_not_disturb_the_cluster(cluster):
    cluster.put("key", "1", timeout=T)
    led = leads(cluster)

    gevent.spawn(time.sleep, LONG_S).join()

    cluster.put("key", "2", timeout=T)
    cluster.sleep(LONG_S)
    assert leads(cluster) == led


def test_process_pause_does_not_prevent_elections(cluster):
    leader = cluster.wait_for_leader(T)
    cluster.kill(leader)

    time.sleep(LONG_S)

    assert cluster.wait_for_leader(T) != leader
