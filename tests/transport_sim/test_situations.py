"""Coverage counters ("situations") fire when their situation occurs, and not on a near miss."""

import pytest

from quorate import Simulation
from quorate.raft.changes import REMOVED, VOTER, Change
from quorate.raft.messages import Append, VoteRequest
from quorate.transport_sim.checks.situations import SITUATIONS, Situations
from quorate.transport_sim.world.disk import DiskSpeed
from tests.support.scenario import Scenario


def reached(cluster):
    return cluster._cluster.situations.reached


def test_unknown_situation_is_rejected():
    with pytest.raises(ValueError, match="unknown situation 'rain': add it to SITUATIONS"):
        Situations().reach("rain")


def test_every_situation_has_a_description():
    assert len(SITUATIONS) >= 20
    assert all(len(text) > 20 for text in SITUATIONS.values())


def test_undisturbed_cluster_triggers_no_tracked_situation():
    with Scenario(3) as cluster:
        cluster.elect()
        cluster.expect_success(*[cluster.propose() for _ in range(5)])
        assert not reached(cluster)


@pytest.mark.long
def test_run_counts_only_known_situations():
    result = Simulation(3, seconds=3).run()
    assert result.situations
    assert set(result.situations) <= set(SITUATIONS)
    assert result == Simulation(3, seconds=3).run()


def test_isolated_leader_stepping_down_and_losing_entries_is_counted():
    with Scenario(3) as cluster:
        old = cluster.elect()
        cluster.expect_success(cluster.propose())
        cluster.isolate(old)
        lost = [cluster.propose(at=old) for _ in range(2)]
        others = [id for id in ("n1", "n2", "n3") if id != old]
        cluster.run_until(lambda: cluster.leader() in others)
        cluster.expect_success(cluster.propose())
        cluster.run(3 * cluster.election_timeout_ms)
        assert reached(cluster)["leader-unheard"] == 1
        assert reached(cluster)["leader-lost-entries"] == 0
        cluster.heal()
        cluster.run(3 * cluster.election_timeout_ms)
        cluster.expect_settled(*lost)
        assert reached(cluster)["leader-lost-entries"] == 1
        assert reached(cluster)["truncation-of-several"] == 1


def test_entry_committed_by_a_successor_is_counted():
    with Scenario(3) as cluster:
        old = cluster.elect()
        cluster.expect_success(cluster.propose())
        cluster.run(500)
        assert reached(cluster)["successor-committed-entry"] == 0
        cluster.drop(Append, sender=old, receiver="n1" if old != "n1" else "n2")
        held = cluster.hold(matches=lambda message: type(message).__name__ == "AppendAccepted", receiver=old)
        cluster.propose()
        cluster.run(200)
        cluster.crash(old)
        cluster.release(held)
        cluster.traffic.end_all()
        cluster.elect(without=[old])
        assert reached(cluster)["successor-committed-entry"] == 1


def test_vote_remembered_after_a_restart_is_counted():
    with Scenario(5) as cluster:
        leader = cluster.elect()
        cluster.expect_success(cluster.propose())
        voter = next(id for id in ("n1", "n2", "n3", "n4", "n5") if id != leader and cluster.node(id).vote is not None)
        rival = next(id for id in ("n1", "n2", "n3", "n4", "n5") if id not in (leader, voter))
        node = cluster.node(voter)
        term, last = node.term, (node.log.last_index, node.log.last_term)
        cluster.isolate(leader)
        cluster.restart(voter)
        assert reached(cluster)["vote-remembered"] == 0
        request = VoteRequest(rival, term, *last, False)
        request.incarnation = cluster.host(rival).disk.incarnation
        cluster.host(voter).receive(request)
        cluster.run(1)
        assert reached(cluster)["vote-remembered"] == 1


def test_handover_by_a_removed_leader_is_counted():
    with Scenario(3, spares=1) as cluster:
        leader = cluster.elect()
        cluster.expect_success(cluster.propose())
        joining = cluster.joining("n4", VOTER)
        cluster.change(joining, Change(leader, REMOVED))
        cluster.run_until(lambda: cluster.leader() not in (None, leader) and not cluster.configuration().joint)
        cluster.run(2 * cluster.election_timeout_ms)
        assert reached(cluster)["removed-leader-handed-over"] == 1
        assert reached(cluster)["voter-promoted"] == 0  # for whoever began the change leads no more
        assert reached(cluster)["transfer-failed"] == 0


def test_leader_loss_in_a_joint_configuration_is_counted():
    with Scenario(3, spares=2) as cluster:
        leader = cluster.elect()
        others = [id for id in ("n1", "n2", "n3") if id != leader]
        cluster.replace(others, ["n4", "n5"])
        cluster.run_until(lambda: cluster.node(leader).configuration.joint)
        assert not reached(cluster)["leader-lost-when-joint"]
        cluster.crash(leader)
        assert reached(cluster)["leader-lost-when-joint"] == 1


def test_append_during_a_snapshot_install_is_counted():
    with Scenario(3, snapshot_entries=5, snapshot_tail_entries=0) as cluster:
        cluster.elect("n1")
        cluster.isolate("n3")
        cluster.expect_success(*[cluster.propose() for _ in range(20)])
        cluster.run(100)
        cluster.slow_disk("n3", 3 * cluster.election_timeout_ms)
        cluster.heal()
        cluster.run_until(lambda: cluster.node("n3").snapshots.installing is not None)
        assert not reached(cluster)["append-during-install"]
        cluster.transfer("n2")
        cluster.run_until(lambda: reached(cluster)["append-during-install"] > 0)
        cluster.slow_disk("n3", 0.1)


def test_crash_after_out_of_order_write_completion_is_counted():
    with Scenario(3) as cluster:
        cluster.elect("n1")
        disk = cluster.host("n1").disk
        cluster.stall_disk("n1", 200)
        cluster.propose()
        cluster.run(5)
        disk.speed = DiskSpeed(hasty=1.0)
        cluster.propose()
        cluster.run_until(lambda: disk.is_overtaken)
        assert not reached(cluster)["crash-behind-overtaken"]
        cluster.crash("n1")
        assert reached(cluster)["crash-behind-overtaken"] == 1


def test_lease_read_just_before_expiry_is_counted():
    with Scenario(3, lease_promise_ms=500) as cluster:
        leader = cluster.elect("n1")
        cluster.run(500)
        cluster.isolate(leader)
        while not reached(cluster)["lease-refused"]:
            cluster.read(leader, "lease")
            cluster.run(1)
        assert 0 < reached(cluster)["lease-at-its-end"] <= 12
