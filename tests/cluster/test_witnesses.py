"""Witnesses: they vote, and have no state machine."""

import pytest

from quorate import VOTER, Change, InvalidChange, InvalidConfig, LocalCluster, TransferRefused, Unavailable
from tests.support.local_clusters import leader_status, raft_status, voters
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("M8")


@pytest.fixture
def cluster():
    with LocalCluster(3, witnesses=1) as cluster:
        cluster.put("key", "1", timeout=T)
        yield cluster


def test_witness_votes_but_stores_no_data(cluster):
    leader = cluster.wait_for_leader(T)
    assert leader != "n3"
    assert cluster.machine("n3") is None
    assert [raft_status(cluster, node).witness for node in cluster.members] == [False, False, True]

    cluster.kill(leader)
    cluster.put("key", "2", timeout=T)

    assert cluster.wait_for_leader(T) not in (leader, "n3")
    assert cluster.get("key", T) == b"2"
    assert all(entry.data != b"2" for entry in cluster._nodes["n3"].storage.load().entries)


def test_leader_reports_whether_commits_depend_on_the_witness(cluster):
    until(lambda: leader_status(cluster).witness_mode == "normal")
    other = next(node for node in ("n1", "n2") if node != cluster.leader())

    cluster.kill(other)
    until(lambda: leader_status(cluster).witness_mode == "degraded")
    assert raft_status(cluster, "n3").witness_mode is None
    cluster.put("key", "2", timeout=T)
    cluster.restart(other)

    until(lambda: leader_status(cluster).witness_mode == "normal")


@pytest.mark.real_time
def test_a_witness_serves_no_reads_and_never_leads(cluster):
    with pytest.raises(Unavailable, match="this node has no state machine"):
        cluster.read(b"", 0.1, node="n3")
    with pytest.raises(Unavailable, match="this node has no state machine"):
        cluster.get_stale("key", 0.1, node="n3")
    with pytest.raises(TransferRefused, match="it is not a voter with a state machine"):
        cluster.cluster.transfer_leadership("n3", T)


def test_added_witness_remains_a_witness():
    with LocalCluster(2) as cluster:
        cluster.put("key", "1", timeout=T)
        witness = "n3"
        cluster.cluster.add_member(witness, witness=True, timeout=T)
        until(lambda: voters(cluster) == ("n1", "n2", witness))
        assert leader_status(cluster).configuration.witnesses == (witness,)

        cluster.kill(witness)
        cluster.restart(witness)
        cluster.cluster.demote_member(witness, T)
        assert cluster.machine(witness) is None
        cluster.cluster.remove_member(witness, T)
        assert cluster.members == ("n1", "n2")


def test_witness_cannot_become_a_full_member(cluster):
    with pytest.raises(InvalidChange, match="a witness cannot become a full member"):
        cluster.cluster.change_members(Change("n3", VOTER, witness=False), timeout=T)


@pytest.mark.parametrize(("nodes", "witnesses"), [(1, 1), (3, 2), (4, 3), (3, -1), (3, "1"), (3, True)])
def test_witnesses_cannot_be_a_majority(nodes, witnesses):
    with pytest.raises(
        InvalidConfig, match=f"witnesses is {witnesses!r}; it must be an integer from 0 to {nodes // 2}"
    ):
        LocalCluster(nodes, witnesses=witnesses)
