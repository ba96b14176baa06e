"""How a node handles disk failures, and how a member with a corrupt disk is replaced."""

import pytest

from quorate import Simulation
from quorate.raft.driver.actor import StorageBroke
from quorate.raft.errors import OutcomeUnknown
from quorate.transport_sim.checks.step import Step
from quorate.transport_sim.recovery import Recovery
from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.scenario import Scenario
from tests.support.seeds import first_run, reach_all


def test_failed_sync_stops_the_leader_and_another_member_takes_over():
    with Scenario() as cluster:
        leader = cluster.elect()
        cluster.expect_success(cluster.propose())
        cluster.host(leader).disk.fails = True
        outcome = cluster.propose()
        cluster.run_until(lambda: not cluster.runs(leader))
        assert isinstance(outcome.error, OutcomeUnknown)
        cluster.run_until(lambda: cluster.leader() not in (None, leader))
        cluster.expect_success(cluster.propose())
        cluster.restart(leader)
        cluster.expect_leader("n1", "n2", "n3")


def test_checker_detects_a_node_running_after_a_disk_failure():
    with (
        pytest.raises(InvariantError, match="D2: n1 keeps running although"),
        Scenario() as cluster,
    ):
        cluster.elect("n1")
        behaviour = cluster.host("n1").actor.behaviour
        receive = behaviour.on_receive
        behaviour.on_receive = lambda message: None if isinstance(message, StorageBroke) else receive(message)
        cluster.host("n1").disk.fails = True
        cluster.propose()
        cluster.run(1000)


def test_checker_detects_node_time_going_backwards(monkeypatch):
    monkeypatch.setattr(Step, "require", lambda *_: None)  # the rules would notice first
    with pytest.raises(InvariantError, match="E9: time went back from"), Scenario() as cluster:
        cluster.elect("n1")
        node = cluster.node("n2")

        def believe(now):
            node.now = now
            return now

        node.pass_time = believe
        cluster.run(500)
        cluster.host("n2").jump_clock(-200_000)
        cluster.run(500)


@pytest.mark.contract("E9")
def test_forward_clock_jump_fires_the_timer_and_a_backward_jump_delays_it():
    with Scenario() as cluster:
        leader = cluster.elect()
        cluster.run(500)
        follower = next(id for id in ("n1", "n2", "n3") if id != leader)
        cluster.isolate(follower)
        before = cluster.node(follower).now
        cluster.host(follower).jump_clock(-100_000)
        cluster.run(50)
        assert cluster.node(follower).now <= before + 1
        cluster.host(follower).jump_clock(100_000_000)
        cluster.run(1)
        assert cluster.node(follower).role.name == "pre-candidate"


def test_corrupt_disk_keeps_its_node_down():
    with Scenario() as cluster:
        leader = cluster.elect()
        cluster.expect_success(cluster.propose())
        follower = next(id for id in ("n1", "n2", "n3") if id != leader)
        cluster.crash(follower)
        cluster.host(follower).disk.rot(0.0)
        cluster.restart(follower)
        assert not cluster.runs(follower)
        cluster.expect_success(cluster.propose())
        cluster.recover(without=[follower])


def test_recovery_ends_message_loss_that_keeps_a_member_from_catching_up(monkeypatch):
    monkeypatch.setattr(
        "quorate.transport_sim.recovery.MAX_RECOVERY_S", 16
    )  # the loss ends before it counts as a stall
    with Scenario() as cluster:
        cluster.elect("n1")
        cluster.crash("n3")
        cluster.expect_success(cluster.propose())
        cluster._cluster.network.network_conditions.drop = 1.0
        cluster.restart("n3")

        Recovery(cluster._cluster).converge()

        assert cluster.node("n3").log.last_index == cluster.node("n1").log.last_index


@pytest.mark.contract("M6")
@pytest.mark.long
@pytest.mark.recorded_seed
def test_members_with_corrupt_disks_are_replaced():
    reach_all({"before the removal", "after the removal"}, replacements_in, range(60), record="every replacement")


@pytest.mark.extended
def test_further_members_with_corrupt_disks_are_replaced():
    assert [each for seed in range(30) for each in replacements_in(seed)]


def replacements_in(seed):
    """Run a seed with bit rot, and return when the members have come back with new disks."""
    simulation = Simulation(seed, 3, ("crash", "bit-rot"), 15, climate="hostile", sync="always", storage="model")
    began = []
    begin = simulation._replacement.begin

    def watched(host, comes_back):
        began.append("before the removal" if comes_back else "after the removal")
        begin(host, comes_back)

    simulation._replacement.begin = watched
    faults = simulation.run().check().faults
    assert faults["lost-disk"] <= faults["bit-rot"] == len(began)
    return began[: faults["lost-disk"]]


@pytest.mark.parametrize("storage", ["model", "real"])
@pytest.mark.long
def test_healing_restarts_a_node_with_an_undetected_disk_failure(storage):
    # The node would stop after the healing, nobody would start it again, and the run would blame the cluster.
    failed = []

    def simulate(seed):
        run = Simulation(seed, 1, seconds=4, faults=(), storage=storage, sync="always")
        host = run.hosts[0]

        def fail_unheard():
            host.disk.fails = True
            host.pause(1_000_000)

        run.scheduler.after(3_000_000, host.disk.stall, 700_000)
        run.scheduler.after(3_500_000, fail_unheard)
        run.scheduler.after(3_999_000, lambda: failed.append(host.disk.has_failed and host.actor is not None))
        return run

    assert first_run(simulate, lambda _: failed[-1]).hosts[0].starts == 2
