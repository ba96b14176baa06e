"""Adding and removing members while a local cluster runs."""

import gevent
import pytest

from quorate import (
    LEARNER,
    REMOVED,
    VOTER,
    AlreadyRunning,
    Change,
    Config,
    InvalidChange,
    InvalidConfig,
    LastVoter,
    LocalCluster,
    NoMoreNodes,
    NotCaughtUp,
    OutcomeUnknown,
    Unavailable,
    UnknownNode,
    WitnessMajority,
)
from quorate.raft.events.observer import ConfigurationChanged
from tests.support.local_clusters import contents, leader_status, level, others, raft_status, voters
from tests.support.waiting import T, until

QUICK = Config(election_timeout_ms=100, heartbeat_interval_ms=20)


# Joining


def test_a_cluster_grows_under_writes():
    with LocalCluster(1) as cluster:
        cluster.put("key", "0", timeout=T)
        for number, id in ((1, "n2"), (2, "n3")):
            cluster.cluster.add_member(id, timeout=T)
            cluster.put("key", str(number), timeout=T)

        until(lambda: voters(cluster) == ("n1", "n2", "n3"))
        cluster.kill("n1")
        cluster.put("key", "without the first", timeout=T)
        assert cluster.get("key", T) == b"without the first"
        cluster.restart("n1")
        until(lambda: level(cluster))
        assert contents(cluster) == [[(b"key", b"without the first")]] * 3


@pytest.mark.contract("M4")
def test_add_returns_once_the_new_voter_has_caught_up():
    events = []
    with LocalCluster(1, watch=events.append) as cluster:
        for number in range(50):
            cluster.put(f"key {number}", "value", timeout=T)
        cluster.cluster.add_member("n2", timeout=T)

        assert voters(cluster) == ("n1", "n2")
        seen = [event.configuration for event in events if isinstance(event, ConfigurationChanged)]
        assert [c.learners for c in seen if "n2" in c.members][0] == ("n2",)
        entered = next(index for index, c in enumerate(seen) if "n2" in c.voters)
        assert any(c.learners == ("n2",) for c in seen[:entered])
        assert raft_status(cluster, "n2").last_index >= 50


@pytest.mark.contract("M4")
def test_learner_does_not_count_for_quorum_until_promoted():
    with LocalCluster(1) as cluster:
        cluster.cluster.add_member("n2", learner=True, timeout=T)
        cluster.put("key", "1", timeout=T)
        until(lambda: level(cluster))
        assert [raft_status(cluster, node).learner for node in ("n1", "n2")] == [False, True]
        assert contents(cluster) == [[(b"key", b"1")]] * 2

        cluster.kill("n2")
        cluster.put("key", "2", timeout=T)
        cluster.restart("n2")
        cluster.cluster.promote_member("n2", T)

        until(lambda: voters(cluster) == ("n1", "n2"))
        cluster.kill("n2")
        with pytest.raises(OutcomeUnknown):
            cluster.put("key", "3", timeout=0.1)


@pytest.mark.contract("M4")
def test_lagging_member_stays_a_learner_and_can_be_promoted_later():
    with LocalCluster(1, config=QUICK) as cluster:
        cluster.put("key", "1", timeout=T)
        cluster._nodes.network.cut("n1", "n2")

        with pytest.raises(NotCaughtUp, match="n2 is not catching up"):
            cluster.cluster.add_member("n2", timeout=T)

        assert leader_status(cluster).configuration.learners == ("n2",)
        cluster.heal()
        until(lambda: level(cluster))
        cluster.cluster.promote_member("n2", T)
        until(lambda: voters(cluster) == ("n1", "n2"))


def test_node_can_be_added_with_an_explicit_id_and_priority():
    with LocalCluster(1) as cluster:
        cluster.cluster.add_member("spare", priority=5, timeout=T)
        until(lambda: voters(cluster) == ("n1", "spare"))
        until(lambda: cluster.leader() == "spare")  # wanted more, so it is handed leadership
        assert cluster.members == ("n1", "spare")


def test_joined_node_restarts_with_its_stored_state():
    with LocalCluster(1) as cluster:
        cluster.put("key", "1", timeout=T)
        cluster.cluster.add_member("n2", timeout=T)
        until(lambda: level(cluster))
        cluster.kill("n2")
        cluster.kill("n1")

        cluster.restart("n1")
        cluster.restart("n2")

        assert cluster.get("key", T) == b"1"
        assert leader_status(cluster).configuration.members == ("n1", "n2")


# Leaving


@pytest.mark.contract("M5")
def test_removed_leader_transfers_leadership_and_leaves_the_cluster(cluster):
    cluster.put("key", "1", timeout=T)
    leader = cluster.wait_for_leader(T)

    cluster.cluster.remove_member(leader, T)

    assert leader not in cluster.members
    with pytest.raises(UnknownNode):
        cluster.machine(leader)
    assert cluster.wait_for_leader(T) in cluster.members
    cluster.put("key", "2", timeout=T)
    until(lambda: voters(cluster) == cluster.members)
    until(lambda: level(cluster))
    assert contents(cluster) == [[(b"key", b"2")]] * 2


def test_down_node_can_be_removed_and_the_quorum_shrinks(cluster):
    leader = cluster.wait_for_leader(T)
    gone, left = others(cluster, leader)
    cluster.kill(gone)

    cluster.cluster.remove_member(gone, T)

    assert set(cluster.members) == {leader, left}
    cluster.put("key", "1", timeout=T)


@pytest.mark.contract("M6")
def test_last_voter_cannot_be_removed():
    with LocalCluster(1) as cluster:
        cluster.put("key", "1", timeout=T)
        cluster.cluster.add_member("n2", learner=True, timeout=T)

        for leave in (cluster.cluster.remove_member, cluster.cluster.demote_member):
            with pytest.raises(LastVoter):
                leave("n1", T)
        assert cluster.members == ("n1", "n2")
        assert cluster.get("key", T) == b"1"


def test_a_voter_can_be_demoted_and_promoted_again(cluster):
    leader = cluster.wait_for_leader(T)
    other = others(cluster, leader)[0]

    cluster.cluster.demote_member(other, T)
    assert leader_status(cluster).configuration.learners == (other,)
    cluster.cluster.promote_member(other, T)

    until(lambda: voters(cluster) == ("n1", "n2", "n3"))


# Several at once


@pytest.mark.contract("M1")
def test_joint_consensus_replaces_most_members_at_once():
    events = []
    with LocalCluster(3, watch=events.append) as cluster:
        cluster.put("key", "1", timeout=T)
        leader = cluster.wait_for_leader(T)
        old = others(cluster, leader)

        cluster.cluster.change_members(
            *[Change(node, VOTER) for node in ("n4", "n5")], *[Change(node, REMOVED) for node in old], timeout=T
        )

        assert set(cluster.members) == {leader, "n4", "n5"}
        at_leader = [e.configuration for e in events if isinstance(e, ConfigurationChanged) and e.node == leader]
        joint = [c for c in at_leader if c.joint]
        assert [(set(c.voters), c.outgoing) for c in joint] == [({leader, "n4", "n5"}, ("n1", "n2", "n3"))]
        assert at_leader[-1] == joint[0].left()
        cluster.put("key", "2", timeout=T)
        until(lambda: level(cluster))
        assert contents(cluster) == [[(b"key", b"2")]] * 3


def test_each_add_returns_once_its_node_is_a_voter():
    with LocalCluster(1) as cluster:
        cluster.put("key", "1", timeout=T)
        for members in (("n1", "n2"), ("n1", "n2", "n3"), ("n1", "n2", "n3", "n4")):
            cluster.cluster.add_member(members[-1], timeout=T)
            assert voters(cluster) == members


@pytest.mark.contract("M2")
def test_concurrent_membership_changes_are_serialized():
    with LocalCluster(1) as cluster:
        cluster.put("key", "1", timeout=T)
        adding = [gevent.spawn(cluster.cluster.add_member, id, timeout=T) for id in ("n2", "n3", "n4", "n5")]
        gevent.joinall(adding, timeout=T, raise_error=True)

        assert all(greenlet.successful() for greenlet in adding)
        until(lambda: voters(cluster) == ("n1", "n2", "n3", "n4", "n5"))


def test_change_completes_despite_a_leader_crash(cluster):
    cluster.put("key", "1", timeout=T)
    leader = cluster.wait_for_leader(T)
    for other in others(cluster, leader):
        cluster.cut(other, leader)  # the change reaches the leader's log, and what it is told comes to nothing
    adding = gevent.spawn(cluster.cluster.add_member, "n4", timeout=T)
    until(lambda: raft_status(cluster, leader).configuration.learners == ("n4",))

    cluster.kill(leader)
    cluster.heal()

    adding.get(timeout=T)
    until(lambda: voters(cluster) == ("n1", "n2", "n3", "n4"))


# What cannot be


def test_rejected_change_leaves_no_node_behind(cluster):
    for node in cluster.members:
        cluster.kill(node)

    with pytest.raises(Unavailable, match="no leader accepted the request"):
        cluster.cluster.add_member("n4", timeout=0.1)
    assert cluster.members == ("n1", "n2", "n3")


@pytest.mark.contract("C2")
def test_in_doubt_add_raises_outcome_unknown_and_keeps_the_new_node_running(cluster):
    leader = cluster.wait_for_leader(T)
    cluster.put("key", "1", timeout=T)
    for other in others(cluster, leader):
        cluster.cut(leader, other)
    with pytest.raises(OutcomeUnknown):
        cluster.cluster.add_member("n4", timeout=0.1)
    assert cluster.members == ("n1", "n2", "n3", "n4")

    cluster.heal()
    cluster.cluster.promote_member("n4", T)  # asks for the same again; what is in effect already changes nothing

    until(lambda: voters(cluster) == ("n1", "n2", "n3", "n4"))


def test_number_of_nodes_is_limited():
    with LocalCluster(9) as cluster:
        with pytest.raises(NoMoreNodes, match="a local cluster has at most 9 nodes; remove one first"):
            cluster.cluster.add_member("n10", timeout=T)
        assert len(cluster.members) == 9


@pytest.mark.parametrize("id", ["", "x" * 65, 7, None, b"n4"])
def test_id_must_be_a_short_string(cluster, id):
    with pytest.raises(InvalidConfig, match="node is .* a string of 1 to 64 characters"):
        cluster.cluster.change_members(Change(id, VOTER), timeout=T)
    assert cluster.members == ("n1", "n2", "n3")


def test_invalid_changes_raise_specific_errors_and_have_no_effect(cluster):
    learners = [Change(node, LEARNER) for node in ("n2", "n3")]
    witnesses = [Change(node, VOTER, witness=True) for node in ("n4", "n5")]
    for wrong, error in (
        (["n4"], InvalidConfig),
        ([Change("n4", REMOVED)], UnknownNode),
        ([Change("n4", "king")], InvalidChange),
        ([Change("n4", VOTER, priority=1001)], InvalidChange),
        ([Change("n3", LEARNER), Change("n3", REMOVED)], InvalidChange),
        ([Change("n3", VOTER, witness=True)], InvalidChange),
        ([*witnesses, *learners], WitnessMajority),
    ):
        with pytest.raises(error):
            cluster.cluster.change_members(*wrong, timeout=T)
        assert cluster.members == ("n1", "n2", "n3")
    admin = cluster.cluster
    by_id = (admin.remove_member, admin.promote_member, admin.demote_member, admin.transfer_leadership)
    for method in (*by_id, cluster.stop, cluster.erase):
        with pytest.raises(UnknownNode):
            method("n4")


# A node that has forgotten what it promised


@pytest.mark.contract("M6")
def test_wiped_node_is_rejected_until_re_added(cluster):
    cluster.put("key", "1", timeout=T)
    until(lambda: level(cluster))
    until(lambda: len(leader_status(cluster).configuration.incarnations) == 3)
    empty = others(cluster, cluster.wait_for_leader(T))[0]
    cluster.kill(empty)
    cluster.erase(empty)
    cluster.restart(empty)

    def status():
        return cluster.status()[cluster.members.index(empty)]

    until(lambda: status().refused is not None)
    assert status().state.startswith("refused by n")
    assert len(cluster.machine(empty)) == 0
    with pytest.raises(InvalidChange, match="its id is bound to incarnation"):
        cluster.cluster.promote_member(empty, T)
    cluster.put("key", "2", timeout=T)

    cluster.cluster.remove_member(empty, T)
    cluster.cluster.add_member(empty, timeout=T)

    until(lambda: voters(cluster) == ("n1", "n2", "n3"))
    until(lambda: level(cluster))
    assert (status().refused, status().state) == (None, "follower")
    assert contents(cluster) == [[(b"key", b"2")]] * 3


@pytest.mark.contract("M6")
def test_wiped_node_cannot_vote_twice(cluster):
    """Of three, one is cut off and one has forgotten all: what is left is no majority."""
    cluster.put("key", "1", timeout=T)
    until(lambda: len(leader_status(cluster).configuration.incarnations) == 3)
    until(lambda: level(cluster))
    empty, cut_off = others(cluster, cluster.wait_for_leader(T))
    cluster.kill(cut_off)
    cluster.kill(empty)
    cluster.erase(empty)
    cluster.restart(empty)

    with pytest.raises((Unavailable, OutcomeUnknown)):
        cluster.put("key", "2", timeout=1.0)

    cluster.restart(cut_off)
    cluster.put("key", "3", timeout=T)


def test_storage_of_a_running_node_cannot_be_erased(cluster):
    with pytest.raises(AlreadyRunning):
        cluster.erase("n1")
