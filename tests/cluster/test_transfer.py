"""Leadership moves on request."""

from functools import partial

import gevent
import pytest

from quorate import (
    VOTER,
    Change,
    LocalCluster,
    NodeStopped,
    NotLeader,
    NotRunning,
    OutcomeUnknown,
    TransferFailed,
    TransferRefused,
    Unavailable,
)
from quorate.raft.driver.requests import Propose, TransferLeadership
from tests.support.local_clusters import leader_status, level, others, raft_status
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("L3")


def test_leadership_moves_to_the_target_while_a_client_writes(cluster):
    cluster.put("key", "0", timeout=T)
    first_term = leader_status(cluster).term
    written = []

    def write():
        while len(moved) < 6:
            cluster.put("key", str(len(written)), timeout=T)
            written.append(len(written))

    moved = []
    writer = gevent.spawn(write)
    for _ in range(6):
        target = others(cluster, cluster.wait_for_leader(T))[0]
        assert cluster.cluster.transfer_leadership(target, T) == target
        until(lambda target=target: cluster.leader() == target)
        moved.append(target)
    writer.get(timeout=T)

    assert leader_status(cluster).term == first_term + 6
    assert cluster.get("key", T) == b"%d" % written[-1]


def test_leader_picks_a_target_if_none_is_given(cluster):
    leader = cluster.wait_for_leader(T)
    cluster.put("key", "1", timeout=T)
    until(lambda: level(cluster))

    assert cluster.cluster.transfer_leadership(timeout=T) in others(cluster, leader)


def test_transfer_to_the_leader_or_an_ineligible_member_is_rejected(cluster):
    leader = cluster.wait_for_leader(T)
    with pytest.raises(TransferRefused, match="it is already leader"):
        cluster.cluster.transfer_leadership(leader, T)
    learner = "n4"
    cluster.cluster.add_member(learner, learner=True, timeout=T)
    with pytest.raises(TransferRefused, match="it is not a voter with a state machine"):
        cluster.cluster.transfer_leadership(learner, T)


def test_single_node_has_no_transfer_target():
    with LocalCluster(1) as cluster:
        cluster.put("key", "1", timeout=T)
        with pytest.raises(TransferRefused, match="no other full voter is reachable"):
            cluster.cluster.transfer_leadership(timeout=T)
        cluster.put("key", "2", timeout=T)


def test_leader_stays_if_the_target_does_not_take_over(cluster):
    cluster.put("key", "1", timeout=T)
    leader = cluster.wait_for_leader(T)
    target = others(cluster, leader)[0]
    cluster.kill(target)
    moving = gevent.spawn(cluster.cluster.transfer_leadership, target, T)
    until(lambda: raft_status(cluster, leader).transfer == target)
    waiting = gevent.spawn(cluster.put, "key", "2", timeout=T)  # refused meanwhile, and tried again

    with pytest.raises(TransferFailed, match=f"leadership was not transferred to {target}"):
        moving.get(timeout=T)

    waiting.get(timeout=T)
    assert (cluster.wait_for_leader(T), raft_status(cluster, leader).transfer) == (leader, None)
    assert cluster.get("key", T) == b"2"


@pytest.mark.contract("C2")
def test_leader_crash_during_a_transfer_gives_outcome_unknown(cluster):
    cluster.put("key", "1", timeout=T)
    leader = cluster.wait_for_leader(T)
    target = others(cluster, leader)[0]
    cluster.kill(target)
    moving = gevent.spawn(cluster.cluster.transfer_leadership, target, T)
    until(lambda: raft_status(cluster, leader).transfer == target)

    cluster.kill(leader)

    with pytest.raises(OutcomeUnknown, match=f"node {leader} was killed"):
        moving.get(timeout=T)


def test_transfer_fails_without_a_leader(cluster):
    for node in cluster.members:
        cluster.kill(node)

    with pytest.raises(Unavailable, match="no leader accepted the request"):
        cluster.cluster.transfer_leadership(timeout=0.1)


def test_queued_transfer_is_rejected_when_the_node_stops(cluster):
    leader = cluster.wait_for_leader(T)
    behind = cluster._nodes.ask(leader, partial(TransferLeadership, None))

    cluster.kill(leader)

    with pytest.raises(NodeStopped):
        behind.get(timeout=T)


@pytest.mark.contract("C2")
def test_follower_reports_the_leader_and_its_address(cluster):
    cluster.put("key", "1", timeout=T)
    leader = cluster.wait_for_leader(T)
    follower = others(cluster, leader)[0]

    def refusal():
        with pytest.raises(NotLeader) as caught:
            cluster._nodes.ask(follower, partial(Propose, b"")).get(timeout=T)
        return caught.value

    until(lambda: raft_status(cluster, follower).leader == leader)
    assert (refusal().leader, refusal().address) == (leader, None)
    cluster.cluster.change_members(
        *[Change(node, VOTER, f"{node}.example:7000") for node in cluster.members], timeout=T
    )
    until(lambda: level(cluster))

    assert (refusal().leader, refusal().address) == (leader, f"{leader}.example:7000")
    assert str(refusal()) == f"this node is not the leader; propose to {leader} at {leader}.example:7000"


# Stopping in good order


def test_stopping_leader_transfers_leadership_first(cluster):
    cluster.put("key", "1", timeout=T)
    until(lambda: level(cluster))
    leader = cluster.wait_for_leader(T)
    term = leader_status(cluster).term

    cluster.stop(leader, T)

    assert cluster.status()[cluster.members.index(leader)].state == "down"
    assert cluster.wait_for_leader(T) != leader
    assert leader_status(cluster).term == term + 1


def test_leader_without_a_successor_still_stops(cluster):
    leader = cluster.wait_for_leader(T)
    for node in others(cluster, leader):
        cluster.kill(node)
    cluster.stop(leader, T)
    assert not any(member.running for member in cluster.status())

    with LocalCluster(1) as alone:
        alone.put("key", "1", timeout=T)
        alone.stop("n1", T)
        with pytest.raises(NotRunning):
            alone.stop("n1", T)
        alone.restart("n1")
        assert alone.get("key", T) == b"1"


def test_leader_stops_without_a_successor_after_the_timeout(cluster):
    leader = cluster.wait_for_leader(T)

    cluster.stop(leader, 0)

    assert cluster.status()[cluster.members.index(leader)].running is False
