"""Members keep participating while their state machine slowly restores a snapshot (contract N7)."""

import pytest

from quorate.raft.driver.requests import STALE
from quorate.raft.errors import NotCaughtUp, ReadFailed, TransferRefused
from tests.support.drills import SEEDS
from tests.support.scenario import Scenario
from tests.transport_sim.drills.drill import HEARTBEAT_MS, PROMPT_MS, START_MS, Drill
from tests.transport_sim.drills.steps import expect_ignored, fail_transfer

SETTINGS = {
    "election_timeout_ms": 300,
    "heartbeat_interval_ms": 50,
    "snapshot_entries": 50,
    "snapshot_tail_entries": 5,
}
LONG_MS = 30 * SETTINGS["election_timeout_ms"]  # a voter that gets no further is given up after a third of it


def with_a_snapshot(cluster, entries=120):
    """Elect n1, and let its log begin behind a snapshot."""
    cluster.elect("n1")
    write(cluster, entries)
    cluster.run_until(lambda: cluster.node("n1").log.base_index > 0, what="a snapshot at the leader")


def write(cluster, entries):
    for _ in range(entries):
        cluster.expect_success(cluster.propose())


def leave_behind(cluster, id):
    """Cut a member off until it needs a snapshot."""
    cluster.isolate(id)
    write(cluster, 120)


def is_restoring(cluster, id):
    return cluster.node(id).snapshots.restoring is not None


def begin_to_restore(cluster, id):
    cluster.run_until(lambda: cluster.runs(id) and is_restoring(cluster, id), what=f"{id} begins to restore")


@pytest.mark.contract("M4", "N6", "N7")
@pytest.mark.long
def test_add_waits_for_a_slow_restore_without_pausing_replication():
    with Scenario(3, spares=1, **SETTINGS) as cluster:
        with_a_snapshot(cluster)
        cluster.slow_restores("n4", LONG_MS)
        added = cluster.add("n4")
        begin_to_restore(cluster, "n4")
        began_ms = cluster.now_ms

        shares = []
        while is_restoring(cluster, "n4"):
            cluster.expect_success(cluster.propose())
            cluster.run(50)
            assert cluster.node("n4").log.last_index >= cluster.node("n1").log.last_index - 2, (
                "it stores what it is sent"
            )
            assert "n4" not in cluster.configuration().voters or not is_restoring(cluster, "n4"), (
                "it could not lead yet"
            )
            shares.append(cluster.node("n1").status().followers[-1].restoring)

        assert cluster.now_ms - began_ms >= LONG_MS * 4 // 5
        taken = [share[0] for share in shares if share is not None]
        assert taken == sorted(taken) and len(set(taken)) > 3, "the leader is told how far it is"
        cluster.expect_success(added)
        assert cluster.now_ms - began_ms < LONG_MS + 2 * SETTINGS["election_timeout_ms"], "it is a voter at once"


@pytest.mark.contract("M4", "N7")
def test_adding_a_voter_fails_if_its_restore_stalls():
    with Scenario(3, spares=1, **SETTINGS) as cluster:
        with_a_snapshot(cluster)
        cluster.slow_restores("n4", 1000 * LONG_MS)
        added = cluster.add("n4")
        begin_to_restore(cluster, "n4")
        began_ms = cluster.now_ms
        cluster.run_until(lambda: added.settled, timeout_ms=LONG_MS)

        cluster.expect_error(added, NotCaughtUp)
        assert cluster.now_ms - began_ms <= 12 * SETTINGS["election_timeout_ms"]
        cluster.slow_restores("n4", 0)
        cluster.crash("n4")


@pytest.mark.contract("M4", "N7")
def test_adding_a_voter_fails_after_repeated_crashes_during_restore():
    with Scenario(3, spares=1, **SETTINGS) as cluster:
        with_a_snapshot(cluster)
        cluster.slow_restores("n4", 5 * SETTINGS["election_timeout_ms"])
        added = cluster.add("n4")
        begin_to_restore(cluster, "n4")
        deadline_ms = cluster.now_ms + LONG_MS
        while not added.settled and cluster.now_ms < deadline_ms:
            cluster.run(2 * SETTINGS["election_timeout_ms"])
            cluster.crash("n4")
            cluster.restart("n4")

        cluster.expect_error(added, NotCaughtUp)


@pytest.mark.contract("E11", "N7")
def test_restarted_voter_counts_for_commits_and_votes_while_restoring():
    with Scenario(3, **SETTINGS) as cluster:
        with_a_snapshot(cluster)
        cluster.run(200)
        cluster.slow_restores("n2", LONG_MS)
        cluster.crash("n2")
        cluster.restart("n2")
        assert is_restoring(cluster, "n2")
        cluster.isolate("n3")
        write(cluster, 5)
        cluster.heal()
        cluster.run_until(lambda: cluster.node("n3").log.last_index == cluster.node("n1").log.last_index)
        cluster.crash("n1")

        cluster.run_until(lambda: cluster.leader() == "n3", what="n3 leads by the vote of n2")
        cluster.expect_success(cluster.propose())
        assert is_restoring(cluster, "n2")


@pytest.mark.contract("N7")
def test_restoring_member_does_not_lead_or_serve_reads():
    with Scenario(3, **SETTINGS) as cluster:
        with_a_snapshot(cluster)
        cluster.run(200)
        assert cluster.node("n1").status().applied_index > 0
        for id, milliseconds in (("n1", 9000), ("n2", 9000), ("n3", 3000)):
            cluster.slow_restores(id, milliseconds)
        cluster.crash("n1", "n2", "n3")
        cluster.restart("n1", "n2", "n3")
        began_ms = cluster.now_ms
        refused = [cluster.read(id, consistency) for id in ("n1", "n3") for consistency in (STALE, "linearizable")]
        for read in refused:
            assert "restoring" in str(cluster.expect_error(read, ReadFailed))
        assert cluster.node("n1").status().applied_index == 0, "nobody takes its machine for current"

        cluster.run_until(lambda: cluster.leader() is not None, what="the first whose machine is there leads")
        assert cluster.leader() == "n3"
        assert 2400 <= cluster.now_ms - began_ms <= 3000 + 4 * SETTINGS["election_timeout_ms"]
        cluster.expect_success(cluster.propose())


@pytest.mark.contract("L3", "N7")
@pytest.mark.long
def test_leadership_is_not_transferred_to_a_restoring_member():
    with Scenario(3, priorities={"n2": 5}, **SETTINGS) as cluster:
        with_a_snapshot(cluster, 60)
        cluster.run_until(lambda: cluster.leader() == "n2")
        cluster.slow_restores("n2", LONG_MS)
        cluster.crash("n2")
        cluster.run_until(lambda: cluster.leader() in ("n1", "n3"))
        cluster.restart("n2")
        leader = cluster.leader()
        while is_restoring(cluster, "n2"):
            cluster.expect_success(cluster.propose())
            cluster.run(20)
            assert cluster.leader() == leader

        cluster.run_until(lambda: cluster.leader() == "n2", timeout_ms=LONG_MS, what="it leads when it can")


@pytest.mark.contract("L3", "N7")
def test_member_is_a_valid_transfer_target_right_after_a_restore():
    with Scenario(3, **SETTINGS) as cluster:
        with_a_snapshot(cluster)
        leave_behind(cluster, "n3")
        cluster.heal()
        applied = cluster.node("n1").log.applied_index
        cluster.run_until(lambda: cluster.node("n3").log.applied_index == applied, what="n3 has caught up")

        cluster.expect_success(cluster.transfer("n3"))
        assert cluster.leader() == "n3"


@pytest.mark.contract("L3", "N7")
def test_transfer_to_a_restoring_member_is_refused():
    with Scenario(3, **SETTINGS) as cluster:
        with_a_snapshot(cluster)
        leave_behind(cluster, "n3")
        cluster.slow_restores("n3", LONG_MS)
        cluster.heal()
        begin_to_restore(cluster, "n3")
        cluster.run(2 * SETTINGS["heartbeat_interval_ms"])

        refusal = cluster.expect_error(cluster.transfer("n3"), TransferRefused)
        assert "being restored" in str(refusal)


@pytest.mark.contract("N3", "N7")
@pytest.mark.parametrize("storage", ["model", "real"])
def test_member_recovers_from_a_crash_during_restore(storage):
    with Scenario(3, storage=storage, **SETTINGS) as cluster:
        with_a_snapshot(cluster, 60)
        leave_behind(cluster, "n3")
        cluster.slow_restores("n3", 2000)
        cluster.heal()
        begin_to_restore(cluster, "n3")
        cluster.run(1000)
        write(cluster, 3)
        cluster.crash("n3")
        cluster.restart("n3")

        assert is_restoring(cluster, "n3")
        assert cluster.node("n3").log.last_index > cluster.node("n3").snapshots.newest.index, "nothing stored is lost"
        cluster.run_until(lambda: cluster.host("n3").machine.commands == cluster.host("n1").machine.commands)


@pytest.mark.contract("L3", "N7")
@pytest.mark.parametrize("seed", SEEDS)
def test_restoring_member_ignores_a_late_order_to_take_over(seed):
    """A member has the whole log, but its restore hangs. An order from before then must not make it campaign."""
    with Drill(seed, nodes=3, snapshot_entries=1) as drill:
        drill.start()
        target = drill.rng.pick(drill.followers)
        order = fail_transfer(drill, target)
        target.host.crash()
        target.host.restoring_us = 1000 * 1000 * START_MS
        target.host.start()
        drill.run(HEARTBEAT_MS + PROMPT_MS)
        expect_ignored(drill, target, order, "during a restore")
