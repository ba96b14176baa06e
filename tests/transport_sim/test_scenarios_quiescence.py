"""Quiescence (L4): an idle cluster goes silent, still detects a dead leader, and wakes on demand."""

import pytest

from quorate.raft.driver.blocking_queries import WaitFor
from quorate.raft.errors import NotLeader, TransferRefused
from quorate.raft.leader import Leader
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_history import changes
from quorate.raft.messages import Append, Heartbeat
from tests.support.drills import SEEDS
from tests.support.scenario import Scenario
from tests.transport_sim.drills.drill import HEARTBEAT_MS, PROMPT_MS, TIMEOUT_MS, Drill

E = 1000
BEATS_OFF = 10
MINUTE_MS = 60_000


def quiet(**setup):
    return Scenario(quiescent_timeouts=BEATS_OFF, **setup)


def messages_of_a_minute(cluster):
    before = cluster.traffic.sent.total()
    cluster.run(MINUTE_MS)
    return cluster.traffic.sent.total() - before


@pytest.mark.contract("L4")
def test_idle_cluster_goes_quiescent():
    with quiet() as cluster:
        cluster.elect()
        cluster.run(2 * BEATS_OFF * E)

        # six rounds of two heartbeats, each echoed
        assert messages_of_a_minute(cluster) <= 7 * 4
        assert cluster.elections == 1

    with Scenario() as cluster:
        cluster.elect()
        assert messages_of_a_minute(cluster) > 2000  # off by default


@pytest.mark.contract("L4")
@pytest.mark.parametrize("seed", range(5))
def test_dead_leader_is_eventually_detected(seed):
    with quiet(seed=seed) as cluster:
        old = cluster.elect()
        cluster.run(2 * BEATS_OFF * E)
        cluster.crash(old)
        died = cluster.now_ms

        cluster.run_until(lambda: cluster.leader() is not None, 4 * BEATS_OFF * E)

        assert BEATS_OFF * E // 2 < cluster.now_ms - died <= (2 * BEATS_OFF + 5) * E


@pytest.mark.contract("L4")
@pytest.mark.parametrize("ask", [lambda cluster, id: cluster.propose(id), lambda cluster, id: cluster.read(id)])
def test_request_to_any_member_speeds_up_detection_of_a_dead_leader(ask):
    for seed in range(5):
        with quiet(seed=seed) as cluster:
            old = cluster.elect()
            cluster.run(2 * BEATS_OFF * E)
            cluster.crash(old)
            died = cluster.now_ms
            asked = next(id for id in ("n1", "n2", "n3") if id != old)

            ask(cluster, asked)
            cluster.run_until(lambda: cluster.leader() is not None)

            assert cluster.now_ms - died < 6 * E


@pytest.mark.contract("L4")
def test_proposal_wakes_the_leader_and_is_answered_immediately():
    with quiet() as cluster:
        cluster.elect("n1")
        cluster.run(2 * BEATS_OFF * E)
        asked = cluster.now_ms

        cluster.expect_success(cluster.propose())
        assert cluster.now_ms - asked < 50

        beats = cluster.traffic.sent["Heartbeat"]
        cluster.run(3 * BEATS_OFF * E)
        assert 0 < cluster.traffic.sent["Heartbeat"] - beats < 2 * 2 * BEATS_OFF  # and it falls silent again


@pytest.mark.contract("L4")
@pytest.mark.parametrize("at", ["n1", "n2"])
def test_read_wakes_the_leader_and_is_answered_immediately(at):
    with quiet() as cluster:
        cluster.elect("n1")
        cluster.run(2 * BEATS_OFF * E)
        asked = cluster.now_ms

        cluster.expect_success(cluster.read(at))

        assert cluster.now_ms - asked < 50


@pytest.mark.contract("L4")
def test_quiescent_follower_does_not_help_to_depose_its_leader():
    with quiet() as cluster:
        cluster.elect("n1")
        cluster.run(2 * BEATS_OFF * E)
        term = cluster.node("n1").term
        cluster.restart("n3")  # it knows no leader, and asks for votes

        cluster.run(5 * E)

        assert cluster.traffic.sent["PreVoteRequest"] > 0
        assert cluster.leader() == "n1"
        assert cluster.node("n1").term == term


@pytest.mark.contract("L4", "P2")
@pytest.mark.parametrize("seed", range(3))
def test_lost_commit_notification_does_not_depose_the_leader(seed):
    with quiet(seed=seed) as cluster:
        cluster.elect("n1")
        cluster.run(2 * BEATS_OFF * E)
        cluster.expect_success(cluster.propose())
        lost = cluster.drop(Append, matches=lambda append: not append.entries)
        cluster.run_until(lambda: len(lost.taken) == 2)
        cluster.release(lost)
        asked = cluster.traffic.sent["PreVoteRequest"]

        cluster.run(3 * BEATS_OFF * E)

        assert cluster.traffic.sent["PreVoteRequest"] == asked
        assert cluster.leader() == "n1"


@pytest.mark.contract("L4", "P2")
@pytest.mark.parametrize("seed", range(5))
def test_one_lost_heartbeat_round_before_quiescence_does_not_depose_the_leader(seed):
    with quiet(seed=seed) as cluster:
        cluster.elect("n1")
        term = cluster.node("n1").term
        lost = cluster.drop(Heartbeat, matches=lambda heartbeat: heartbeat.pause_ms > 0)
        cluster.run_until(lambda: len(lost.taken) == 2)
        cluster.release(lost)

        cluster.run(2 * BEATS_OFF * E)

        assert (cluster.leader(), cluster.node("n1").term) == ("n1", term)


@pytest.mark.contract("L4", "P2")
@pytest.mark.parametrize("seed", range(5))
def test_proposals_sent_to_followers_do_not_depose_a_quiescent_leader(seed):
    with quiet(seed=seed) as cluster:
        cluster.elect("n1")
        cluster.run(2 * BEATS_OFF * E + 4 * E)
        term = cluster.node("n1").term

        for follower in ("n2", "n3"):
            cluster.expect_error(cluster.propose(follower), NotLeader)
        cluster.run(5 * E)

        assert (cluster.leader(), cluster.node("n1").term) == ("n1", term)


@pytest.mark.contract("L4", "E5")
@pytest.mark.parametrize("seed", range(5))
def test_partitioned_member_cannot_depose_a_quiescent_leader(seed):
    with quiet(seed=seed) as cluster:
        cluster.elect("n1")
        cluster.run(2 * BEATS_OFF * E + 4 * E)
        term = cluster.node("n1").term
        cluster.cut(("n1", "n3"), ("n3", "n1"))
        cluster.restart("n3")  # it knows no leader, and asks n2 for its vote again and again

        cluster.run(8 * E)

        assert (cluster.leader(), cluster.node("n1").term) == ("n1", term)


@pytest.mark.contract("L4")
def test_lease_expires_while_the_leader_is_quiescent():
    with quiet(lease_promise_ms=E) as cluster:
        cluster.elect("n1")
        cluster.run(2 * BEATS_OFF * E + 3 * E)
        leader = cluster.node("n1").leading
        cluster.run_until(lambda: not leader.lease_holds(cluster.node("n1").now + 2 * E))
        beats = cluster.traffic.sent["Heartbeat"]

        cluster.expect_success(cluster.read("n1", "lease"))

        assert cluster.traffic.sent["Heartbeat"] > beats


@pytest.mark.contract("L4")
def test_quiescent_leader_steps_down_after_unanswered_heartbeat_rounds():
    with quiet() as cluster:
        cluster.elect("n1")
        cluster.run(2 * BEATS_OFF * E)
        lost = cluster.drop(Heartbeat)
        cluster.run(BEATS_OFF * E)
        assert cluster.leader() == "n1"  # one beat was lost

        cluster.run_until(lambda: cluster.leader() != "n1", 3 * BEATS_OFF * E)

        assert lost.taken


@pytest.mark.contract("L5")
def test_follower_of_a_deposed_quiescent_leader_does_not_understate_staleness():
    with quiet(nodes=5) as cluster:
        cluster.elect("n1")
        cluster.run(2 * BEATS_OFF * E)
        cluster.isolate("n1", "n2")
        cluster.propose("n3")  # so that the others notice
        cluster.run_until(lambda: cluster.leader() != "n1")
        cluster.expect_success(cluster.propose())
        written = cluster.now_ms
        deposed = cluster.node("n1").leading
        beats = deposed.round

        cluster.run_until(lambda: deposed.round > beats, 2 * BEATS_OFF * E)
        cluster.run(60)

        for member in ("n1", "n2"):
            read = cluster.read(member, "stale")
            cluster.expect_success(read)
            _, staleness_ms = read.result
            assert staleness_ms >= cluster.now_ms - written


@pytest.mark.contract("L5")
def test_staleness_is_at_most_two_quiescent_periods():
    with quiet() as cluster:
        cluster.elect("n1")
        cluster.run(2 * BEATS_OFF * E)
        for _ in range(20):
            cluster.run(2 * E)
            for member in ("n1", "n2", "n3"):
                read = cluster.read(member, "stale")
                cluster.expect_success(read)
                assert read.result[1] <= 2 * BEATS_OFF * E + 100


@pytest.mark.contract("E5")
def test_proposal_does_not_delay_a_paused_quiescent_leaders_quorum_check():
    # Seed 25802188: the command came before the overdue alarm, and woke the leader as if all were well.
    with quiet() as cluster:
        cluster.elect("n1")
        cluster.run(2 * BEATS_OFF * E)
        cluster.pause("n1", 5 * BEATS_OFF * E)
        outcome = cluster.propose()
        cluster.crash("n2")
        cluster.crash("n3")

        cluster.run(5 * BEATS_OFF * E + 1)

        assert cluster.node("n1").leading is None
        assert not outcome.succeeded


@pytest.mark.contract("L4", "E9")
def test_blocking_query_wakes_a_quiescent_leader_at_the_nodes_own_time(monkeypatch):
    beat, ahead_ms = Leader.beat, []

    def recording_beat(leader, now):
        ahead_ms.append(now - leader.node.now)
        return beat(leader, now)

    with quiet(machine=KeyValue) as cluster:
        cluster.elect("n1")
        cluster.run(2 * BEATS_OFF * E)
        cluster.run(E)
        cluster.expect_success(cluster.read("n1", "stale"))  # empties the mailbox
        cluster.run(E)  # the time of the idle node falls behind
        monkeypatch.setattr(Leader, "beat", recording_beat)

        cluster.host("n1").tell(WaitFor(changes(b"key", False, 1), lambda error, result: None))
        cluster.run(10)

        assert ahead_ms == [0]


@pytest.mark.contract("L3", "L4")
@pytest.mark.parametrize("seed", SEEDS)
def test_transfer_wakes_a_quiescent_leader(seed):
    """An idle leader falls silent. A transfer wakes it, so that it repeats an order that was lost."""
    with Drill(seed, nodes=3, quiescent_timeouts=4) as drill:
        drill.start()
        leader = drill.leader
        drill.refused([drill.transfer(leader)], TransferRefused, "L3", "a transfer to the leader itself")
        drill.run(2 * TIMEOUT_MS)
        pause_ms = drill.config.quiescent_timeouts * TIMEOUT_MS
        leader.sent.clear()
        drill.expect(
            lambda: bool(leader.sent_of(Heartbeat)), "L4", "a quiescent leader's heartbeat", pause_ms + PROMPT_MS
        )
        drill.run(PROMPT_MS)
        leader.sent.clear()
        drill.run(pause_ms // 2)
        drill.require(not leader.sent, "L4", "an idle leader does not become quiescent")

        target = drill.rng.pick(drill.followers)
        drill.isolate(target)
        transfer = drill.transfer(target)
        drill.run(PROMPT_MS)
        drill.cluster.network.heal()
        drill.succeeded([transfer], "L4", "a transfer from a quiescent leader", HEARTBEAT_MS + PROMPT_MS)
