"""The first level of a new cluster, and of directories that an earlier release wrote: never below the minimum."""

import pytest

from quorate.raft.errors import NotLeader, TermNotCommitted
from quorate.raft.features import BASE_LEVEL, FEATURE_LEVEL, MIN_LEVEL
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_quota import DEFAULT_BYTES
from quorate.raft.membership import Configuration
from quorate.raft.messages import HeartbeatEcho
from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.scenario import Scenario

pytestmark = pytest.mark.contract("M10")

THREE = ("n1", "n2", "n3")


def levels(cluster, *ids):
    return [cluster.node(id).features.level for id in ids]


def bootstrap_without_n3(cluster):
    """Elect a leader that has never heard from n3, and return it."""
    cluster.isolate("n3")  # it has already sent its first messages
    cluster.crash("n3")
    leader = cluster.elect()
    cluster.heal()
    assert "n3" not in cluster.configuration().incarnations
    return leader


def levels_of_commands(cluster, id):
    log = cluster.node(id).log
    commands = [index for index in range(1, log.last_index + 1) if log.entry(index).data[1:8] == b"command"]
    return [log.configurations.at(index).feature_level for index in commands]


@pytest.mark.parametrize("seed", range(3))
def test_majority_starts_at_the_highest_level_and_the_last_member_joins(seed):
    with Scenario(3, seed=seed) as cluster:
        leader = bootstrap_without_n3(cluster)
        cluster.expect_success(cluster.propose())
        assert levels_of_commands(cluster, leader) == [FEATURE_LEVEL]

        cluster.restart("n3")

        cluster.run_until(lambda: levels(cluster, *THREE) == [FEATURE_LEVEL] * 3)


def test_older_bootstrapping_member_decides_the_level_and_alone_holds_it_back():
    with Scenario(3, programs={"n1": 5, "n2": 3, "n3": 1}) as cluster:
        bootstrap_without_n3(cluster)
        cluster.elect("n1")
        cluster.run(3 * cluster.election_timeout_ms)

        assert levels(cluster, "n1", "n2") == [3, 3]
        assert cluster.node("n1").status().upgrade_waits_for == ("n2",)


def test_older_release_that_starts_late_stops_and_joins_once_it_is_upgraded():
    with Scenario(3, programs={"n1": 5, "n2": 5, "n3": 4}) as cluster:
        bootstrap_without_n3(cluster)

        cluster.restart("n3")

        cluster.run_until(lambda: cluster.faults["old-program"] == 1)  # the simulator then upgrades it
        cluster.run_until(lambda: levels(cluster, *THREE) == [5, 5, 5])


def test_member_that_joined_late_holds_the_level_back_while_it_is_down():
    with Scenario(3, programs=dict.fromkeys(THREE, 2)) as cluster:
        bootstrap_without_n3(cluster)
        cluster.restart("n3")
        cluster.run_until(lambda: levels(cluster, "n3") == [2] and "n3" in cluster.configuration().incarnations)
        cluster.crash("n3")

        cluster.upgrade("n1", "n2")
        cluster.elect()
        cluster.run(5 * cluster.election_timeout_ms)

        assert levels(cluster, "n1", "n2") == [2, 2]


@pytest.mark.contract("M15")
def test_upgrade_completes_while_one_member_has_never_started():
    with Scenario(3, programs=dict.fromkeys(THREE, 3)) as cluster:
        bootstrap_without_n3(cluster)

        for id in ("n1", "n2"):
            cluster.upgrade(id)
            cluster.elect()

        cluster.run_until(lambda: levels(cluster, "n1", "n2") == [4, 4])
        cluster.run_until(lambda: [cluster.host(id).machine.in_force for id in ("n1", "n2")] == [2, 2])
        cluster.upgrade("n3")


def test_majority_gives_a_new_store_its_quota():
    with Scenario(3, machine=KeyValue, sets_up=True) as cluster:
        leader = bootstrap_without_n3(cluster)

        cluster.run_until(lambda: cluster.host(leader).machine.inner.quota_bytes == DEFAULT_BYTES)


def test_first_commands_wait_for_the_level_and_keep_their_order():
    with Scenario(3) as cluster:
        reports = cluster.hold(HeartbeatEcho)
        cluster.run_until(cluster.leader)
        first = cluster.propose()
        cluster.run(cluster.election_timeout_ms // 2)
        second = cluster.propose()

        cluster.release(reports)

        cluster.expect_success(first, second)
        assert levels_of_commands(cluster, cluster.leader()) == [FEATURE_LEVEL] * 2
        assert first.result.value < second.result.value


def test_waiting_command_is_refused_when_the_leader_steps_down():
    with Scenario(3) as cluster:
        cluster.run_until(cluster.leader)
        cluster.isolate(cluster.leader())

        cluster.expect_error(cluster.propose(), NotLeader)


def test_commands_run_at_the_minimum_level_if_a_member_that_joined_is_silent():
    with Scenario(3) as cluster:
        cluster.crash("n3")  # after its first messages
        cluster.run_until(cluster.leader)

        request = cluster.propose()

        cluster.run_until(lambda: request.succeeded, 2 * cluster.election_timeout_ms)
        assert levels_of_commands(cluster, cluster.leader()) == [MIN_LEVEL]
        cluster.restart("n3")
        cluster.run_until(lambda: levels(cluster, *THREE) == [FEATURE_LEVEL] * 3)


@pytest.mark.parametrize("level", range(BASE_LEVEL, MIN_LEVEL))
def test_old_directories_with_different_tails_open_without_the_late_member(level):
    with Scenario(3, programs=dict.fromkeys(THREE, level)) as cluster:
        cluster.elect("n1")
        cluster.run_until(lambda: levels(cluster, *THREE) == [level] * 3)
        cluster.isolate("n1")
        cluster.propose(at="n1")  # never committed
        cluster.run_until(lambda: cluster.leader() in ("n2", "n3"))
        cluster.elect("n2", without=["n1"])
        cluster.expect_success(cluster.propose(at="n2"))
        cluster.crash(*THREE)
        cluster.heal()

        cluster.upgrade("n1", "n3", level=FEATURE_LEVEL)
        cluster.run_until(cluster.leader)
        request = cluster.propose()
        cluster.run_until(lambda: request.succeeded, 2 * cluster.election_timeout_ms)
        cluster.run_until(lambda: levels(cluster, "n1", "n3") == [MIN_LEVEL] * 2)
        cluster.upgrade("n2", level=FEATURE_LEVEL)

        cluster.run_until(lambda: levels(cluster, *THREE) == [FEATURE_LEVEL] * 3)
        assert [levels_of_commands(cluster, id) for id in THREE] == [[level, MIN_LEVEL]] * 3


@pytest.mark.parametrize("upgraded", [["n1"], ["n1", "n2"]])
def test_leader_hands_over_to_a_member_that_pins_a_lower_level(upgraded):
    with Scenario(3, programs=dict.fromkeys(THREE, MIN_LEVEL - 1)) as cluster:
        cluster.elect("n3")
        cluster.upgrade(*upgraded, level=FEATURE_LEVEL)
        cluster.elect("n1")
        waiting = cluster.propose()

        cluster.expect_error(waiting, NotLeader)

        assert cluster.elect() not in upgraded
        cluster.expect_success(cluster.propose())
        assert levels(cluster, *THREE) == [MIN_LEVEL - 1] * 3
        assert not cluster.faults["old-program"]
        cluster.upgrade(*THREE, level=FEATURE_LEVEL)


def test_reads_and_changes_wait_for_the_minimum_level():
    with Scenario(3) as cluster:
        cluster.crash("n3")  # after its first messages
        cluster.run_until(lambda: cluster.leader() and cluster.node(cluster.leader()).leading.has_committed)
        leader = cluster.leader()

        cluster.expect_error(cluster.remove("n3"), TermNotCommitted)
        cluster.expect_success(cluster.read(at=leader))

        assert levels(cluster, leader) == [MIN_LEVEL]


def test_checker_detects_a_leader_that_ignores_a_member_that_has_joined(monkeypatch):
    monkeypatch.setattr(Configuration, "has_joined", lambda configuration, member: member != "n3")

    with pytest.raises(InvariantError, match=r"M10.*before every member"), Scenario(3) as cluster:
        cluster.crash("n3")  # after its first messages
        cluster.elect()
