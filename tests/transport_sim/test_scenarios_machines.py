"""Members whose state machines have other versions, other names or other states, under the simulator's checks."""

import pytest

from quorate.raft.driver.requests import Backup
from quorate.raft.errors import MachineDiffers
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import put
from quorate.raft.machines.session_commands import COMPARE
from quorate.raft.members.machine_versions import MachineNote
from quorate.raft.members.state_comparison import DigestReport
from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.drills import SEEDS
from tests.support.scenario import Scenario
from tests.transport_sim.drills.drill import PROMPT_MS, TIMEOUT_MS, Drill
from tests.transport_sim.drills.journal import Journal

THREE = ("n1", "n2", "n3")


def in_force(cluster, *ids):
    return [cluster.host(id).machine.in_force for id in ids]


# Versions


@pytest.mark.contract("M15")
@pytest.mark.parametrize("seed", range(3))
def test_machine_version_rises_only_after_the_last_member_is_upgraded(seed):
    with Scenario(3, seed=seed) as cluster:
        cluster.elect()
        for id in THREE:
            assert in_force(cluster, *THREE) == [1, 1, 1]
            cluster.upgrade(id)
            cluster.elect("n1")  # which would like to raise it
            cluster.expect_success(cluster.propose())
            if id != "n3":
                cluster.run(3 * cluster.election_timeout_ms)

        cluster.run_until(lambda: in_force(cluster, *THREE) == [2, 2, 2], what="version 2 everywhere")


@pytest.mark.contract("M15")
def test_machine_version_rises_despite_lost_messages():
    with Scenario(3) as cluster:
        cluster.elect("n1")
        lost = cluster.drop(MachineNote)
        cluster.upgrade(*THREE)
        cluster.elect()
        cluster.run(5 * cluster.election_timeout_ms)
        assert in_force(cluster, *THREE) == [1, 1, 1]

        cluster.release(lost)

        cluster.run_until(lambda: in_force(cluster, *THREE) == [2, 2, 2])


@pytest.mark.contract("M15")
def test_entries_applied_by_an_earlier_version_are_compacted_away():
    """So a later program can leave out the earlier behaviour, and a new member gets a snapshot of the later one."""
    with Scenario(3, spares=1) as cluster:
        cluster.elect()
        for _ in range(20):
            cluster.expect_success(cluster.propose())
        cluster.upgrade(*THREE)
        cluster.elect()

        cluster.run_until(lambda: all(cluster.node(id).log.base_index > 20 for id in THREE))

        cluster.upgrade("n4")
        cluster.expect_success(cluster.add("n4"))
        cluster.run_until(lambda: in_force(cluster, "n4") == [2])


@pytest.mark.contract("M15")
def test_member_restarted_on_an_earlier_version_stops():
    with Scenario(3, spares=1) as cluster:
        cluster.upgrade(*THREE)
        cluster.elect()
        cluster.run_until(lambda: in_force(cluster, *THREE) == [2, 2, 2])

        cluster.add_learner("n4")  # its program has only version 1, until somebody upgrades it
        cluster.run_until(lambda: not cluster.runs("n4"))
        cluster.run_until(lambda: cluster.runs("n4") and in_force(cluster, "n4") == [2])


@pytest.mark.contract("M15")
def test_member_stops_at_startup_if_its_snapshot_needs_a_later_version():
    with Scenario(3, spares=1) as cluster:
        cluster.elect()
        cluster.expect_success(cluster.propose())
        cluster.upgrade(*THREE)
        cluster.elect()
        cluster.run_until(lambda: all(cluster.node(id).log.base_index > 1 for id in THREE))
        late = cluster.host("n4")
        late.restoring_us = 10_000_000
        cluster.add_learner("n4")
        cluster.run_until(lambda: cluster.runs("n4") and late.node.snapshots.restoring is not None)
        cluster.crash("n4")
        late.restoring_us = 0

        cluster.restart("n4")

        assert not cluster.runs("n4")
        cluster.run_until(lambda: cluster.runs("n4") and in_force(cluster, "n4") == [2])


@pytest.mark.contract("M15")
def test_entry_stays_committed_if_the_leader_stops_in_the_same_batch():
    # Seed 25501339: the checks missed that turn, and blamed the follower that had heard of the commit.
    with Scenario(3, commit_delay_ms=0) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.propose())

        def apply(*_):
            raise MachineDiffers("", 2, "", 1, 1)

        cluster.host("n1").machine.apply = apply
        cluster.propose()
        index = cluster.node("n1").log.last_index + 1
        cluster.run_until(lambda: not cluster.runs("n1"))

        cluster.run(10)
        assert max(cluster.node(id).log.commit_index for id in ("n2", "n3")) == index


# Names


class Other(KeyValue):
    """Another machine, with the name of its class."""

    name = "Other"


@pytest.mark.contract("M15")
@pytest.mark.parametrize("is_leader", [False, True])
def test_member_with_a_different_state_machine_stops_with_an_error(is_leader):
    with (
        pytest.raises(InvariantError, match="the cluster runs version 1 of KeyValue, and this member runs Other"),
        Scenario(3, machine=[KeyValue, Other]) as cluster,
    ):
        cluster.upgrade("n3")
        cluster.elect("n3" if is_leader else "n1")
        cluster.run(20 * cluster.election_timeout_ms)


# States


@pytest.mark.contract("M16")
@pytest.mark.parametrize("wrong", ["n1", "n3"])
def test_member_with_diverged_state_stops_with_an_error(wrong):
    with (
        pytest.raises(InvariantError, match=f"{wrong}.*this member's state differs") as raised,
        Scenario(3, machine=KeyValue) as cluster,
    ):
        cluster.elect("n1")
        for id in THREE:
            cluster.host(id).machine._agreement = None  # the simulator would find it first
        cluster.host(wrong).machine.inner.apply(put(b"stray", b""))  # a fault of its memory
        for _ in range(120):
            cluster.expect_success(cluster.propose())
            cluster.run(10)
    assert wrong in str(raised.value)


@pytest.mark.contract("M16")
def test_repeated_comparisons_of_equal_states_append_no_extra_entries():
    with Scenario(3, machine=KeyValue) as cluster:
        cluster.elect("n1")
        reports = cluster.hold(DigestReport)
        for _ in range(120):
            cluster.expect_success(cluster.propose())
            cluster.run(10)
        entries = cluster.node("n1").log.last_index

        cluster.release(reports)
        cluster.run(10 * cluster.election_timeout_ms)

        assert len(reports.taken) >= 2
        assert cluster.node("n1").log.last_index == entries


@pytest.mark.contract("M16", "N12")
@pytest.mark.parametrize("is_shared", [True, False])
@pytest.mark.parametrize("seed", SEEDS)
def test_capture_of_a_comparison_becomes_a_snapshot_unless_thresholds_are_explicit(seed, is_shared):
    """Have a typed machine compared, whose capture should, or should not, become a snapshot too."""
    settings = {} if is_shared else {"snapshot_growth_percent": 0}
    # With chunks so small, even this state is large.
    with Drill(seed, nodes=2, machine=Journal, snapshot_chunk_bytes=64, **settings) as drill:
        drill.bootstrap()
        drill.write()
        drill.run(TIMEOUT_MS)
        starts_ms = sorted(save.at_ms for server in drill.servers for save in server.saves[-1:])
        is_apart = len(starts_ms) == 2 and starts_ms[1] - starts_ms[0] > PROMPT_MS // 2
        drill.require(is_apart, "T5", f"two idle members take their snapshots at {starts_ms} ms")
        log = drill.leader.host.node.log
        first = log.last_index + 1
        for server in drill.servers:
            server.sessions.state.every_entries = 4
        for _ in range(5):
            drill.write()
            drill.run(PROMPT_MS)
        compared = [
            index for index in range(first, log.last_index + 1) if log.entry(index).data[:1] == bytes([COMPARE])
        ]
        drill.require(compared, "M16", "the states are not compared")
        for server in drill.servers:
            saved = [save.entry for save in server.saves if save.entry >= first]
            drill.require(saved == (compared if is_shared else []), "N12", f"comparing {compared} saves {saved}")
        if is_shared:
            _back_up_between_comparisons(drill)


def _back_up_between_comparisons(drill: Drill) -> None:
    """A comparison's snapshot serves backups until the next write. On a slow disk, comparisons outpace snapshots."""
    server = drill.leader
    for server.save_ms in (0,) * 4 + (TIMEOUT_MS,) * 7:
        covered = server.host.snapshot_index
        drill.write()
        drill.run(PROMPT_MS)
        if server.host.snapshot_index > covered:
            captures = server.captures
            drill.succeeded([drill.ask(server, Backup)], "N12", "a backup")
            drill.require(server.captures == captures, "N12", "a backup does not use the snapshot of a comparison")
