"""Deliberate leadership changes: transfers (L3), stalled disks (D4) and priorities (E12)."""

from copy import copy
from dataclasses import replace

import pytest

from quorate.raft.changes import LEARNER, VOTER
from quorate.raft.driver.requests import LINEARIZABLE, Read
from quorate.raft.errors import (
    TransferFailed,
    TransferInProgress,
    TransferRefused,
)
from quorate.raft.events.observer import TransferBegun
from quorate.raft.messages import Append, PreVoteRequest, TimeoutNow, VoteReply
from tests.support.drills import SEEDS
from tests.support.scenario import Scenario
from tests.transport_sim.drills.drill import NOTICED_MS, PROMPT_MS, START_MS, TIMEOUT_MS, Drill
from tests.transport_sim.drills.steps import expect_ignored, fail_transfer, mute, stall

E = 1000


# L3: transfers


def restart_one_after_the_other(cluster, transfers):
    """Restart every member; return how often an election timeout struck."""
    cluster.elect("n1")
    cluster.story.clear()
    for id in ("n1", "n2", "n3", "n4", "n5"):
        if transfers and cluster.leader() == id:
            cluster.expect_success(cluster.transfer())
        cluster.restart(id)
        cluster.elect()
        cluster.expect_success(cluster.propose())
        cluster.run(E)
    return sum("pre-candidate" in event for event in cluster.story)


@pytest.mark.contract("L3")
@pytest.mark.parametrize("lease_promise_ms", [0, E])
@pytest.mark.long
def test_a_rolling_restart_by_transfers_causes_no_election_timeout(lease_promise_ms):
    for seed in range(5):
        with Scenario(nodes=5, seed=seed, lease_promise_ms=lease_promise_ms) as cluster:
            assert restart_one_after_the_other(cluster, transfers=True) == 0


def test_rolling_restart_without_transfers_causes_election_timeouts():
    with Scenario(nodes=5) as cluster:
        assert restart_one_after_the_other(cluster, transfers=False) > 0


@pytest.mark.contract("L3")
def test_proposals_are_refused_only_during_a_transfer():
    with Scenario() as cluster:
        cluster.elect("n1")
        lost = cluster.drop(TimeoutNow)
        transfer = cluster.transfer("n2")
        cluster.run(10)

        cluster.expect_error(cluster.propose(), TransferInProgress)
        began = cluster.now_ms
        cluster.expect_error(transfer, TransferFailed)

        assert cluster.now_ms - began <= E
        assert len(lost.taken) > 1  # it was told again with each round
        assert cluster.leader() == "n1"
        cluster.expect_success(cluster.propose())


@pytest.mark.contract("L3")
def test_transfer_target_catches_up_before_receiving_timeout_now():
    with Scenario() as cluster:
        cluster.elect("n1")
        held = cluster.hold(Append, receiver="n2")
        cluster.expect_success(*[cluster.propose() for _ in range(20)])
        told = cluster.hold(TimeoutNow)
        transfer = cluster.transfer("n2")
        cluster.run(300)
        assert not told.taken

        cluster.release(told)
        cluster.release(held)
        cluster.expect_success(transfer)

        assert cluster.leader() == "n2"
        assert cluster.node("n2").log.last_index > 20


@pytest.mark.contract("L3")
def test_timeout_now_is_ignored_outside_its_term():
    with Scenario() as cluster:
        cluster.elect("n1")
        held = cluster.hold(TimeoutNow, sender="n1")
        transfer = cluster.transfer("n2")
        cluster.expect_error(transfer, TransferFailed)
        cluster.crash("n1")
        cluster.elect()
        cluster.restart("n1")
        cluster.elect("n3")
        term = cluster.node("n3").term

        cluster.release(held)
        cluster.run(3 * E)

        assert held.taken
        assert cluster.leader() == "n3"
        assert cluster.node("n3").term == term


@pytest.mark.contract("L3")
def test_transfer_vote_request_bypasses_leader_stickiness_and_lease_promises():
    """Everybody hears the leader and has promised to elect nobody; the transfer succeeds all the same, at once."""
    with Scenario(lease_promise_ms=E) as cluster:
        cluster.elect("n1")
        cluster.run(E)
        began = cluster.now_ms

        cluster.expect_success(cluster.transfer("n2"))

        assert cluster.now_ms - began < E // 10


@pytest.mark.contract("L3")
def test_failed_transfer_campaign_costs_one_ordinary_election():
    with Scenario() as cluster:
        cluster.elect("n1")
        lost = cluster.drop(VoteReply, receiver="n2")
        transfer = cluster.transfer("n2")
        cluster.run(50)
        assert cluster.node("n1").role.name == "follower"
        assert cluster.leader() is None

        cluster.release(lost)
        cluster.elect()
        cluster.expect_settled(transfer)


@pytest.mark.contract("L3")
def test_transfer_to_an_ineligible_target_is_refused():
    with Scenario(nodes=3, spares=1, witnesses=["n3"]) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.add_learner("n4"))

        for target in ("n1", "n3", "n4", "n9"):
            cluster.expect_error(cluster.transfer(target), TransferRefused)


# D4: a disk that stands still


@pytest.mark.contract("D4")
@pytest.mark.parametrize("seed", range(5))
def test_leadership_moves_away_from_a_stalled_disk(seed):
    with Scenario(seed=seed) as cluster:
        cluster.elect("n1")
        cluster.stall_disk("n1", 20 * E)
        began = cluster.now_ms
        first = cluster.propose()

        cluster.run_until(lambda: cluster.leader() in ("n2", "n3"))

        assert cluster.now_ms - began < 2 * E
        cluster.expect_success(*[cluster.propose() for _ in range(10)])
        cluster.expect_settled(first)
        cluster.run(10 * E)
        assert cluster.leader() in ("n2", "n3")


@pytest.mark.contract("D4")
def test_member_with_a_stalled_disk_does_not_campaign_until_a_write_completes():
    with Scenario(seed=2) as cluster:
        cluster.elect("n1")
        cluster.stall_disk("n2", 8 * E)
        cluster.propose()
        cluster.run(2 * E)  # n2 has waited for its disk for an election timeout
        cluster.isolate("n1")
        cluster.isolate("n3")

        cluster.run(5 * E)
        assert cluster.node("n2").role.name == "follower"

        cluster.run(3 * E)
        assert cluster.node("n2").role.name == "pre-candidate"


# E12: priorities


@pytest.mark.contract("E12")
def test_leader_transfers_to_a_higher_priority_member():
    for seed in range(5):
        with Scenario(seed=seed, priorities={"n3": 5}) as cluster:
            cluster.elect()
            cluster.story.clear()
            cluster.run(3 * E)
            assert cluster.leader() == "n3"
            assert not any("pre-candidate" in event for event in cluster.story), "nobody timed out"

            cluster.crash("n3")
            cluster.expect_leader("n1", "n2")
            cluster.expect_success(*[cluster.propose() for _ in range(10)])
            cluster.restart("n3")
            cluster.run(5 * E)
            assert cluster.leader() == "n3"  # once it had caught up


@pytest.mark.contract("E12")
def test_leader_does_not_transfer_to_a_lagging_member():
    with Scenario(seed=2, priorities={"n3": 5}) as cluster:
        cluster.drop(Append, receiver="n3")
        cluster.run_until(lambda: cluster.leader() in ("n1", "n2"))
        for _ in range(10):
            cluster.expect_success(cluster.propose())
            cluster.run(E)

        assert cluster.traffic.sent["TimeoutNow"] == 0


@pytest.mark.contract("E12")
def test_leader_backs_off_after_failed_transfers():
    with Scenario(priorities={"n3": 5}) as cluster:
        lost = cluster.drop(TimeoutNow)
        cluster.run_until(lambda: cluster.leader() is not None)
        if cluster.leader() == "n3":
            cluster.crash("n3")
            cluster.run_until(lambda: cluster.leader() in ("n1", "n2"))
            cluster.restart("n3")
        begun = []
        for _ in range(6000):
            cluster.run(10)
            in_flight = cluster.node(cluster.leader()).transfer is not None
            if in_flight and (not begun or cluster.now_ms - begun[-1] > E):
                begun.append(cluster.now_ms)

        assert lost.taken
        pauses = [later - earlier for earlier, later in zip(begun, begun[1:], strict=False)]
        assert len(pauses) > 2
        assert all(later > 1.5 * earlier for earlier, later in zip(pauses, pauses[1:], strict=False))


@pytest.mark.contract("E12")
def test_vote_is_granted_regardless_of_priority():
    """n1 is wanted least; but it alone holds what is committed besides n2, which is down."""
    with Scenario(seed=2, priorities={"n2": 5, "n3": 9}) as cluster:
        cluster.run_until(lambda: cluster.leader() is not None)
        cluster.run(5 * E)
        cluster.isolate("n3")
        cluster.run_until(lambda: cluster.leader() in ("n1", "n2"))
        cluster.expect_success(*[cluster.propose() for _ in range(10)])
        cluster.run(500)
        cluster.crash("n2")
        cluster.heal()

        cluster.run_until(lambda: cluster.leader() == "n1")
        cluster.expect_success(cluster.propose())


@pytest.mark.contract("E12")
def test_priority_delays_a_campaign_by_at_most_one_election_timeout():
    """A member that is wanted less, left with others of its kind, leads within three election timeouts and a bit."""
    for seed in range(10):
        with Scenario(nodes=5, seed=seed, priorities={"n4": 5, "n5": 5}) as cluster:
            cluster.run(100)  # each learns that there is no cluster yet
            cluster.crash("n4", "n5")
            cluster.run_until(lambda: any(cluster.node(id).role.name != "follower" for id in ("n1", "n2", "n3")))
            assert cluster.now_ms <= 3 * E


@pytest.mark.contract("E7", "P1")
def test_candidate_that_receives_no_votes_does_not_block_other_campaigns():
    with Scenario(5, seed=2) as cluster:
        ids = [f"n{number}" for number in range(1, 6)]
        cluster.run_until(lambda: any(cluster.node(id).role.name == "candidate" for id in ids))
        deaf = next(id for id in ids if cluster.node(id).role.name == "candidate")
        cluster.cut(*[(id, deaf) for id in ids if id != deaf])

        cluster.run_until(lambda: cluster.leader() not in (None, deaf), 6 * E)


@pytest.mark.contract("L3")
@pytest.mark.parametrize("seed", SEEDS)
def test_late_messages_of_a_failed_transfer_start_no_campaign(seed):
    """The messages of a failed transfer arrive late, when its target is no longer fit to lead."""
    with Drill(seed, nodes=3) as drill:
        drill.start()
        target, other = drill.rng.shuffle(drill.followers)
        order = fail_transfer(drill, target)
        drill.run(TIMEOUT_MS)
        expired = target.sent_of(PreVoteRequest)[-1]
        expect_ignored(drill, other, expired, "after its pre-vote has expired")
        premature = copy(order)
        premature.last_index += 1
        expect_ignored(drill, target, premature, "without the leader's last entry")

        mute(drill, target)
        target.host.receive(order)
        drill.run(PROMPT_MS)
        drill.cluster.network.heal()
        request = target.sent_of(PreVoteRequest)[-1]
        drill.require(request != expired, "L3", "a second attempt to take over continues a pre-vote that has expired")
        drill.succeeded([drill.change(target, LEARNER)], "M1", "a demotion")
        drill.run(PROMPT_MS)
        expect_ignored(drill, other, request, "as a learner")
        expect_ignored(drill, target, order, "as a learner")

        drill.succeeded([drill.change(target, VOTER)], "M4", "a promotion", NOTICED_MS)
        stall(drill, target, 2 * PROMPT_MS)
        expect_ignored(drill, target, order, "with a stalled disk")


@pytest.mark.contract("E12", "R5")
@pytest.mark.parametrize("seed", SEEDS)
def test_preferred_member_with_a_slow_disk_gets_each_entry_once_and_leads_when_it_is_fast(seed):
    """A follower's disk grows slower. It gets each entry only once, and leads only when it is fast again."""
    with Drill(seed, nodes=3) as drill:
        drill.start()
        leader = drill.leader
        favourite = drill.rng.pick(drill.followers)
        disk = favourite.host.disk
        speed = disk.speed
        leader.sent.clear()
        for write_ms in drill.config.retry_ms - 2 * PROMPT_MS, TIMEOUT_MS - 2 * PROMPT_MS:
            disk.speed = replace(speed, least_us=1000 * write_ms)
            drill.write()
            drill.run(write_ms - PROMPT_MS)
            drill.ask(leader, Read, None, LINEARIZABLE)  # the heartbeat responses are an occasion to resend
            drill.run(2 * PROMPT_MS)
        copies = sum(len(append.entries) for append in leader.sent_of(Append))
        drill.require(copies == 4, "R5", f"two followers get {copies} copies of two entries, although none was lost")
        drill.succeeded([drill.change(favourite, VOTER, priority=1)], "E12", "a change of priority")
        drill.run(NOTICED_MS)
        drill.require(not leader.events_of(TransferBegun), "E12", "a leader hands over to a member with a slow disk")
        disk.speed = speed
        drill.expect(lambda: drill.cluster.leader() is favourite.host, "E12", "a transfer by priority", START_MS)


@pytest.mark.contract("E12")
@pytest.mark.parametrize("seed", SEEDS)
def test_preferred_member_leads_soon_after_a_partition_heals(seed):
    """The time for which a follower was cut off does not count against its disk."""
    with Drill(seed, nodes=3) as drill:
        drill.start()
        favourite = drill.rng.pick(drill.followers)
        mute(drill, favourite)
        drill.succeeded([drill.change(favourite, VOTER, priority=1)], "E12", "a change of priority")
        drill.run(2 * TIMEOUT_MS)
        drill.cluster.network.heal()
        drill.expect(lambda: drill.cluster.leader() is favourite.host, "E12", "a transfer by priority", TIMEOUT_MS)
