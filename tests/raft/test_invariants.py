"""The checker of the invariants itself detects each kind of violation."""

import pytest

from quorate.raft.entries import COMMAND, Entry
from tests.raft.cluster import Cluster


def healthy():
    cluster = Cluster()
    cluster.elect("a")
    cluster.commit("a", b"x", b"y")
    cluster.elect("b")
    cluster.commit("b", b"z")
    return cluster


def breach(cluster, text):
    with pytest.raises(AssertionError, match=text):
        cluster.invariants.check()


def test_healthy_cluster_violates_no_invariant():
    cluster = healthy()

    cluster.invariants.check()

    assert cluster.commands("a") == cluster.commands("b") == cluster.commands("c") == [b"x", b"y", b"z"]
    assert len(cluster.invariants.committed) == 5


@pytest.mark.contract("S1")
def test_two_leaders_in_one_term_are_detected():
    cluster = healthy()

    cluster.nodes["c"].become_leader(cluster.now, {"c": 0})

    breach(cluster, "S1: b and c both led term 2")


@pytest.mark.contract("S2")
def test_leader_overwriting_its_log_is_detected():
    cluster = healthy()
    cluster.propose("b", b"more")
    cluster.cut_link("b", "a")

    cluster.nodes["b"].log._entries[-1] = Entry(6, 2, COMMAND, b"less")

    breach(cluster, "S2: leader b overwrote its own log")


@pytest.mark.contract("S3")
def test_log_matching_violation_is_detected():
    cluster = healthy()

    cluster.disks["c"].entries[1] = Entry(2, 1, COMMAND, b"other")
    cluster.invariants.disks.clear()
    del cluster.nodes["c"]

    breach(cluster, "S3: two logs agree at 2 and differ there or before")


@pytest.mark.contract("S4")
def test_leader_missing_a_committed_entry_is_detected():
    cluster = healthy()
    cluster.invariants.committed[2] = Entry(3, 1, COMMAND, b"forgotten")

    with pytest.raises(AssertionError, match="S4: leader b of term 2 lacks"):
        cluster.invariants.leaders_are_complete()


@pytest.mark.contract("S5")
@pytest.mark.parametrize("kind", ["gap", "repeat", "other"])
def test_different_applied_entries_are_detected(kind):
    cluster = healthy()

    applied = cluster.applied["c"]
    if kind == "gap":
        del applied[2]
    elif kind == "repeat":
        applied.insert(2, applied[2])
    else:
        applied[2] = Entry(3, 1, COMMAND, b"other")

    breach(cluster, "S5: c applied")


@pytest.mark.contract("S6")
@pytest.mark.parametrize("what", ["term", "vote", "log"])
def test_durable_state_regression_is_detected(what):
    cluster = healthy()

    disk = cluster.disks["c"]
    if what == "term":
        disk.term = 1
    elif what == "vote":
        disk.vote = "c"
    else:
        disk.entries.pop()
        cluster.nodes.pop("c")

    breach(cluster, "S6")


@pytest.mark.contract("S6")
def test_commit_index_regression_is_detected():
    cluster = healthy()
    log = cluster.nodes["c"].log
    log.commit_index = log.applied_index = log._applying_index = log.appliable_index = 3

    breach(cluster, "S6: the commit index of c moved backwards")


@pytest.mark.contract("S7")
def test_unwritten_state_counted_as_durable_is_detected():
    cluster = healthy()
    cluster.disks["c"].entries.pop()

    with pytest.raises(AssertionError, match="S7: what counts as durable is not on the disk"):
        cluster.invariants.indexes_are_ordered(cluster.nodes["c"])


@pytest.mark.contract("S8")
def test_commit_without_a_quorum_is_detected():
    cluster = healthy()
    for id in "ac":
        del cluster.nodes[id]
        cluster.disks[id].entries.pop()
    cluster.invariants.disks.clear()

    breach(cluster, "S8")
