"""The cluster makes progress while a quorum is healthy, whatever happens to the other members (contract P1, P2).

The simulator checks progress continuously. These tests set up the conditions and verify that they lasted.
"""

import pytest

from quorate.raft.messages import Append, AppendAccepted, SnapshotChunk, VoteReply
from quorate.raft.progress import Progress
from quorate.transport_sim.checks.conditions import STEPS
from quorate.transport_sim.checks.pacing_rules import PacingRules
from quorate.transport_sim.faults.lasting import Lasting
from quorate.transport_sim.faults.partitions import between
from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.scenario import Scenario

TROUBLES = {
    "full": lambda cluster, id: cluster.fill_disk(id),
    "hangs": lambda cluster, id: cluster.stall_disk(id, 1_000 * cluster.election_timeout_ms),
    "slow": lambda cluster, id: cluster.slow_disk(id, 1.5 * cluster.election_timeout_ms),
    "cut off": lambda cluster, id: cluster.isolate(id),
    "silent": lambda cluster, id: cluster.cut(*[(id, other) for other in others(cluster, id)]),
    "deaf": lambda cluster, id: cluster.cut(*[(other, id) for other in others(cluster, id)]),
    "down": lambda cluster, id: cluster.crash(id),
}


def others(cluster, id):
    return [host.id for host in cluster._cluster.hosts if host.id != id]


def reached(cluster):
    return cluster._cluster.situations.reached


def write_on(cluster, every, slowest=0.0):
    """Propose a command every so many election timeouts, to whoever leads, for three periods.

    Args:
        every: election timeouts between two commands.
        slowest: how many the slowest write takes.

    Returns:
        What became of the commands.
    """
    outcomes = []
    for _ in range(int(3 * STEPS * (1 + slowest) / every)):
        if cluster.leader() is not None:
            outcomes.append(cluster.propose(size=200))
        cluster.run(every * cluster.election_timeout_ms)
    assert reached(cluster)["settled-for-long"]
    return outcomes


@pytest.mark.contract("P1", "P2")
@pytest.mark.parametrize("victim", ["n1", "n2"], ids=["leader", "follower"])
@pytest.mark.parametrize("trouble", TROUBLES)
@pytest.mark.parametrize(
    ("nodes", "witnesses"), [(3, ()), (3, ("n3",)), pytest.param(5, ("n4", "n5"), marks=pytest.mark.extended)]
)
@pytest.mark.long
def test_one_faulty_member_does_not_block_progress(nodes, witnesses, trouble, victim):
    with Scenario(nodes, witnesses=witnesses, seed=3, reserve_bytes=2000) as cluster:
        cluster.elect("n1")
        TROUBLES[trouble](cluster, victim)
        outcomes = write_on(cluster, 0.5, 1.5 if trouble == "slow" else 0)
        cluster.restart(victim)

        assert all(outcome.succeeded for outcome in outcomes[len(outcomes) // 2 : -10])


@pytest.mark.contract("P1", "P2")
@pytest.mark.parametrize("slow", [0.4, 0.9, 1.5, 3, 5])
@pytest.mark.parametrize("nodes", [1, 3, pytest.param(5, marks=pytest.mark.extended)])
@pytest.mark.long
def test_slow_disks_delay_the_cluster_but_do_not_stop_it(nodes, slow):
    with Scenario(nodes, seed=3) as cluster:
        cluster.elect("n1")
        for number in range(1, nodes + 1):
            cluster.slow_disk(f"n{number}", slow * cluster.election_timeout_ms)
        outcomes = write_on(cluster, 2, slow)

        assert all(outcome.succeeded for outcome in outcomes[len(outcomes) // 2 : -10])


@pytest.mark.contract("P1", "P2")
@pytest.mark.parametrize("slow", [1.5, 5])
@pytest.mark.long
def test_leader_is_elected_when_every_vote_is_slow_to_persist(slow):
    with Scenario(3, seed=3) as cluster:
        for id in ("n1", "n2", "n3"):
            cluster.slow_disk(id, slow * cluster.election_timeout_ms)
        outcomes = write_on(cluster, 2, slow)

        assert all(outcome.succeeded for outcome in outcomes[len(outcomes) // 2 : -10])


@pytest.mark.contract("P1", "P2", "E12")
@pytest.mark.parametrize("slow", [0.4, 1.5, 5])
@pytest.mark.parametrize("every", [0.5, 5])
@pytest.mark.long
def test_preferred_member_with_a_slow_disk_causes_no_leadership_flapping(slow, every):
    with Scenario(3, seed=5, priorities={"n1": 5}) as cluster:
        cluster.elect("n1")
        cluster.slow_disk("n1", slow * cluster.election_timeout_ms)
        write_on(cluster, every, slow)


def lose(cluster, is_lost):
    """Lose messages behind the back of the checker, which takes the network for sound."""
    network = cluster._cluster.network
    passes = network.filter
    network.filter = lambda sender, receiver, message: (
        passes(sender, receiver, message) and not is_lost(sender, message)
    )


@pytest.mark.contract("P1")
def test_checker_detects_stalled_commits():
    with (
        pytest.raises(InvariantError, match="commits nothing after entry") as found,
        Scenario(3) as cluster,
    ):
        cluster.elect("n1")
        lose(cluster, lambda sender, message: isinstance(message, AppendAccepted))
        write_on(cluster, 1)

    assert found.value.invariant == "P1"


def leave_behind(cluster):
    """Make the next commit depend on a snapshot for n2, whose link is cut. No log write is pending afterwards."""
    cluster.elect("n1")
    cluster.isolate("n2")
    for _ in range(12):
        cluster.expect_success(cluster.propose())
    cluster.run_until(lambda: cluster.node("n1").log.base_index > cluster.node("n2").log.last_index)
    cluster.run(cluster.election_timeout_ms // 2)
    cluster.crash("n3")
    cluster.propose()
    cluster.run(20)


SNAPSHOTS = {"storage": "real", "snapshot_entries": 5, "snapshot_tail_entries": 0}


@pytest.mark.contract("P1")
@pytest.mark.parametrize("victim", ["n1", "n2"], ids=["sender", "receiver"])
def test_disk_that_hangs_in_a_snapshot_transfer_is_not_healthy(victim):
    with Scenario(3, **SNAPSHOTS) as cluster:
        leave_behind(cluster)
        cluster.stall_disk(victim, 1_000 * cluster.election_timeout_ms)
        cluster.heal()

        cluster.run(3 * STEPS * cluster.election_timeout_ms)

        leader = cluster.node("n1")
        assert cluster.leader() == "n1"
        assert leader.log.commit_index < leader.log.last_index
        cluster.restart(victim)


@pytest.mark.contract("P1")
def test_checker_detects_a_stalled_snapshot_transfer_between_healthy_disks():
    with pytest.raises(InvariantError, match=r"P1.*commits nothing"), Scenario(3, **SNAPSHOTS) as cluster:
        leave_behind(cluster)
        lose(cluster, lambda sender, message: isinstance(message, SnapshotChunk) and message.last)
        cluster.heal()
        cluster.run(3 * STEPS * cluster.election_timeout_ms)
        cluster.abandon()


@pytest.mark.contract("P1")
def test_checker_detects_that_no_leader_is_elected():
    with pytest.raises(InvariantError, match="none of them leads") as found, Scenario(3) as cluster:
        lose(cluster, lambda sender, message: isinstance(message, VoteReply))
        write_on(cluster, 1)

    assert found.value.invariant == "P1"


@pytest.mark.contract("P2")
def test_checker_detects_an_unnecessary_election():
    with pytest.raises(InvariantError, match="although nothing has changed") as found, Scenario(3) as cluster:
        cluster.elect("n1")
        write_on(cluster, 1)
        lose(cluster, lambda sender, message: sender == "n1")
        cluster.run(10 * cluster.election_timeout_ms)

    assert found.value.invariant == "P2"


@pytest.mark.contract("P1")
def test_followers_wait_while_late_heartbeats_from_a_dead_leader_still_arrive():
    with Scenario(seed=3) as cluster:
        leader = cluster.elect()
        network_conditions = cluster._cluster.network.network_conditions
        network_conditions.duplicate, network_conditions.reorder = 1.0, 1e-6  # half of the duplicates are late
        network_conditions.late_us = 20 * 1000 * cluster.election_timeout_ms
        cluster.run(20 * cluster.election_timeout_ms)
        network_conditions.duplicate = network_conditions.reorder = 0.0
        cluster.crash(leader)

        cluster.run((STEPS + 1) * cluster.election_timeout_ms)
        assert cluster.leader() is None, "the heartbeats arrive too early to keep anybody waiting"

        cluster.run_until(lambda: cluster.leader() not in (None, leader))


@pytest.mark.contract("E7", "P1")
def test_deposed_leader_lets_its_rival_collect_slow_votes():
    """Its log is the longest, so it could depose the winner in turn, whose log would then be the longest, and so on."""
    with Scenario(3, witnesses=["n2"]) as cluster:
        timeout_ms = cluster.election_timeout_ms
        cluster.elect("n1")
        for host in cluster.hosts:
            cluster.slow_disk(host.id, 3 * timeout_ms)
        cluster.expect_success(cluster.propose())
        cluster.run(4 * timeout_ms)
        term = cluster.node("n1").term
        cluster.expect_settled(cluster.transfer("n3"))  # it times out while n3 writes its vote
        cluster.drop(Append, sender="n1")
        cluster.propose()

        cluster.run(12 * timeout_ms)

        assert (cluster.leader(), cluster.node("n3").term) == ("n3", term + 1)


@pytest.mark.contract("E12", "P2")
def test_preferred_member_that_is_too_slow_to_take_over_does_not_depose_the_leader():
    with Scenario(3, priorities={"n1": 5}) as cluster:
        timeout_ms = cluster.election_timeout_ms
        cluster.elect("n1")
        cluster.crash("n1")
        leader = cluster.elect()
        term = cluster.node(leader).term
        for host in cluster.hosts:
            cluster.slow_disk(host.id, 0.7 * timeout_ms)
        cluster.restart("n1")

        for _ in range(60):
            cluster.propose(leader)
            cluster.run(timeout_ms / 5)

        assert cluster.node(leader).leads(term)


ELSEWHERE = {
    "pauses": lambda cluster: cluster.pause("n5", cluster.election_timeout_ms),
    "restarts": lambda cluster: cluster.restart("n5"),
    "flaps": lambda cluster: cluster.heal() if cluster._cluster.network.cut else cluster.isolate("n5"),
    "is held": lambda cluster: cluster.hold(receiver="n5"),
    "bridge": lambda cluster: cluster.cut(*between(["n2", "n3"], ["n4", "n5"])),
    "ring": lambda cluster: cluster.cut(*[(f"n{a + 1}", f"n{(a + b) % 5 + 1}") for a in range(5) for b in (2, 3)]),
}


def keep_up(cluster, trouble, timeouts):
    for _ in range(timeouts):
        ELSEWHERE[trouble](cluster)
        cluster.run(cluster.election_timeout_ms)


@pytest.mark.contract("P1")
@pytest.mark.parametrize("trouble", ELSEWHERE)
def test_trouble_elsewhere_does_not_excuse_a_stall(trouble):
    with pytest.raises(InvariantError, match=r"P1.*commits nothing"), Scenario(5, heartbeat_interval_ms=300) as cluster:
        cluster.elect("n1")
        lose(cluster, lambda sender, message: isinstance(message, AppendAccepted))
        cluster.propose()
        keep_up(cluster, trouble, STEPS + 2)
        cluster.abandon()


@pytest.mark.contract("P2")
@pytest.mark.parametrize("trouble", ELSEWHERE)
def test_trouble_elsewhere_does_not_excuse_an_election(trouble):
    with pytest.raises(InvariantError, match="P2"), Scenario(5, heartbeat_interval_ms=300) as cluster:
        cluster.elect("n1")
        keep_up(cluster, trouble, STEPS // 2 + 1)
        lose(cluster, lambda sender, message: sender == "n1")
        keep_up(cluster, trouble, 3)
        cluster.abandon()


@pytest.mark.contract("P1")
def test_loss_within_the_majority_only_lengthens_the_period():
    with Scenario(3, heartbeat_interval_ms=200) as cluster:
        cluster.elect("n1")
        cluster._cluster.network.network_conditions.drop = 0.05
        lose(cluster, lambda sender, message: isinstance(message, AppendAccepted))
        cluster.propose()
        cluster.run((STEPS + 2) * cluster.election_timeout_ms)

        with pytest.raises(InvariantError, match="P1"):
            cluster.run(4 * STEPS * cluster.election_timeout_ms)
        cluster.abandon()


@pytest.mark.contract("P3")
@pytest.mark.parametrize(
    ("method", "bug", "words"),
    [
        ("may_send", lambda *_: False, "lacks entry"),
        ("was_sent_all", lambda progress, last, log: progress.next_index > last, "lacks the commit"),
        ("retry_lost", lambda progress, *_: progress._probe_again(), "keeps replicating"),
    ],
    ids=["entries", "commits", "idle"],
)
def test_checker_detects_replication_that_is_late_or_needless(monkeypatch, method, bug, words):
    monkeypatch.setattr(PacingRules, "on_response", lambda *_: None)  # they would fail at the first needless probe
    with pytest.raises(InvariantError, match=f"P3.*{words}"), Scenario(3) as cluster:
        cluster.elect("n1")
        cluster.run(4 * cluster.election_timeout_ms)
        monkeypatch.setattr(Progress, method, bug)
        cluster.propose()
        cluster.run(5 * cluster.election_timeout_ms)


@pytest.mark.contract("P1", "P2", "P3")
@pytest.mark.parametrize("trouble", ELSEWHERE)
@pytest.mark.long
def test_majority_is_undisturbed_by_recurring_trouble_elsewhere(trouble):
    with Scenario(5, heartbeat_interval_ms=330) as cluster:
        cluster.elect("n1")
        cluster.run(6 * cluster.election_timeout_ms)
        for _ in range(STEPS):
            keep_up(cluster, trouble, 1)
            if cluster.leader() is not None:
                cluster.propose()
            cluster.run(cluster.election_timeout_ms // 2)
        cluster.run(5 * cluster.election_timeout_ms)


@pytest.mark.contract("P1", "E5")
def test_only_member_that_reaches_a_majority_is_elected():
    with Scenario(5, heartbeat_interval_ms=330) as cluster:
        cluster.elect("n1")
        cluster.crash("n1")
        cluster.cut(*between(["n2"], ["n3"], ["n4"]))

        cluster.expect_leader("n5")


@pytest.mark.contract("P1", "D2", "E12")
def test_earlier_transfers_do_not_delay_the_handover_of_a_full_leader():
    with Scenario(3, reserve_bytes=2000, heartbeat_interval_ms=330) as cluster:
        cluster.elect("n2")
        node = cluster.node("n1")
        for _ in range(5):
            node.back_off.attempted(node.now)
        cluster.elect("n1")

        cluster.fill_disk("n1")

        cluster.run_until(lambda: cluster.leader() not in (None, "n1"))


@pytest.mark.contract("P1")
def test_final_period_of_a_run_lasts_until_a_stall_is_caught():
    with pytest.raises(InvariantError, match="P1"), Scenario(3, heartbeat_interval_ms=330) as cluster:
        cluster.elect("n1")
        lose(cluster, lambda sender, message: isinstance(message, AppendAccepted))
        cluster.propose()
        lasting = Lasting(cluster._cluster, cluster._cluster.rng.fork("lasting"), lambda held: None, ["lasting"])
        lasting.begin_finally(0)
        cluster.run(3 * cluster.election_timeout_ms)
        cluster.abandon()

        lasting.outlast_stall()
