"""Members whose state machines have other versions, other names or other states, under the simulator's checks."""

import pytest

from quorate.raft.errors import MachineDiffers
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import put
from quorate.raft.machines.state_digest import StateDigest
from quorate.raft.members.machine_versions import MachineNote
from quorate.raft.members.state_comparison import DigestReport
from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.scenario import Scenario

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


def compared_index(cluster, id):
    return cluster.host(id).actor.behaviour._machine.state.index


@pytest.mark.contract("M16")
def test_states_are_compared_on_a_timer_only_after_writes():
    with Scenario(3, machine=KeyValue, compare_ms=3000) as cluster:
        cluster.elect("n1")
        cluster.run(4000)
        index = cluster.node("n1").log.last_index
        cluster.run(7000)
        assert compared_index(cluster, "n2") == cluster.node("n1").log.last_index == index

        cluster.expect_success(cluster.propose())
        cluster.run(3500)
        assert compared_index(cluster, "n2") == index + 2


@pytest.mark.contract("M16")
def test_restart_triggers_exactly_one_state_comparison(monkeypatch):
    with Scenario(3, machine=KeyValue, compare_ms=3000) as cluster:
        cluster.elect("n1")
        for _ in range(5):
            cluster.expect_success(cluster.propose())
            cluster.run(3500)
        index = cluster.node("n1").log.last_index
        begun, begin = [], StateDigest.begin
        monkeypatch.setattr(StateDigest, "begin", lambda self, index: begun.append(index) or begin(self, index))

        cluster.crash("n2")
        cluster.restart("n2")
        cluster.run(2500)

        assert begun == [index, *[index + 1] * 3]
