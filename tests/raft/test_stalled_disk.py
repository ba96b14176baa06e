"""Stalled disks: a leader with one hands over, and a follower with one does not campaign (contract D4)."""

import pytest

from quorate.raft.changes import REMOVED, Change
from quorate.raft.errors import SilentVoters
from quorate.raft.messages import Append, Heartbeat, HeartbeatEcho, PreVoteRequest, TimeoutNow, VoteRequest
from quorate.raft.writes import Writes
from tests.raft.cluster import Cluster
from tests.raft.member import ELECTION_TIMEOUT_MS, Member, entries, leading, only

BEAT_MS = 100


def keep_beating(member, ms, echoing="bc"):
    """Let time pass with a quorum that listens; return after how long the member stopped leading, or None."""
    for waited in range(BEAT_MS, ms + BEAT_MS, BEAT_MS):
        member.echo(echoing)
        member.wait(BEAT_MS)
        if member.role != "leader":
            return waited
    return None


# The leader


@pytest.mark.contract("D4")
def test_leader_steps_down_after_its_disk_stalls_for_an_election_timeout():
    member = leading()
    member.stalled = True
    member.propose(b"x")
    member.acknowledge("b")

    after = keep_beating(member, 5 * ELECTION_TIMEOUT_MS)

    assert after in (ELECTION_TIMEOUT_MS, ELECTION_TIMEOUT_MS + BEAT_MS)
    assert (member.role, member.node.term, member.node.role.leader) == ("follower", 2, None)


@pytest.mark.contract("D4")
@pytest.mark.parametrize("voters", ["a", "abc"])
def test_stalled_leader_keeps_leadership_if_no_follower_is_further_ahead(voters):
    member = leading(voters)
    member.stalled = True
    member.propose(b"x")

    assert keep_beating(member, 50 * ELECTION_TIMEOUT_MS, echoing=voters[1:]) is None


@pytest.mark.contract("M17")
def test_stalled_leader_does_not_count_itself_among_the_new_voters():
    member = leading("ab")
    member.stalled, member.answers_roll_calls = True, False
    member.propose(b"x")
    keep_beating(member, 2 * ELECTION_TIMEOUT_MS, echoing="b")

    ticket = member.change(Change("b", REMOVED))
    keep_beating(member, 2 * ELECTION_TIMEOUT_MS, echoing="b")

    assert member.answered(ticket) == [SilentVoters]
    assert member.node.configuration.voters == ("a", "b")


@pytest.mark.contract("D4")
def test_witness_does_not_take_over_from_a_stalled_leader():
    member = leading("abw", parts={"witnesses": ("w",)})
    member.stalled = True
    member.propose(b"x")
    member.acknowledge("w")

    assert keep_beating(member, 50 * ELECTION_TIMEOUT_MS, echoing="bw") is None


@pytest.mark.contract("D4")
@pytest.mark.parametrize("took", [2, 5, 50])
def test_stall_threshold_is_twice_the_recent_write_latency(took):
    # All disks may be slow, and one of them is always quicker than the leader's.
    member = leading()
    member.stalled = True
    member.propose(b"x")
    assert keep_beating(member, took * ELECTION_TIMEOUT_MS) is None
    member.complete()
    member.propose(b"y")
    member.acknowledge("b")

    after = keep_beating(member, 100 * ELECTION_TIMEOUT_MS)

    assert 0 <= after - 2 * min(took, 5) * ELECTION_TIMEOUT_MS <= 2 * BEAT_MS


@pytest.mark.contract("D4")
def test_steady_reads_do_not_hide_a_stalled_disk():
    # Reads bring rounds of heartbeats of their own, more often than the interval.
    member = leading()
    member.stalled = True
    member.propose(b"x")
    member.acknowledge("b")

    for _ in range(3 * ELECTION_TIMEOUT_MS * 10 // BEAT_MS):
        if member.role == "leader":
            member.node.read(member.now)
            member.effects()
            member.echo("bc")
        member.wait(BEAT_MS // 10)

    assert member.role == "follower"


@pytest.mark.contract("D4", "L3")
def test_stalled_leader_tells_its_best_successor_to_campaign_immediately():
    member = leading("abcd")
    member.stalled = True
    member.propose(b"x")
    member.acknowledge("c")

    keep_beating(member, 5 * ELECTION_TIMEOUT_MS, echoing="bcd")

    orders = [(to, message) for to, message in member.sent if isinstance(message, TimeoutNow)]
    assert orders == [("c", TimeoutNow("a", 2, 3))], "c holds most of the log"


@pytest.mark.contract("D4")
def test_leader_with_a_slow_but_progressing_disk_keeps_leadership():
    member = leading()
    member.stalled = True
    for _ in range(20):
        member.propose(b"x")
        assert keep_beating(member, ELECTION_TIMEOUT_MS - 2 * BEAT_MS) is None
        member.complete(member.writes[0].number)
        member.propose(b"y")
        member.complete(member.writes[0].number)

    assert member.role == "leader"


@pytest.mark.contract("D4")
def test_idle_leader_is_never_considered_stalled():
    member = leading()

    assert keep_beating(member, 20 * ELECTION_TIMEOUT_MS) is None


@pytest.mark.contract("D4")
def test_stalled_leader_sends_heartbeats_until_it_steps_down():
    member = leading()
    member.stalled = True
    member.propose(b"x")
    before = len(only(Heartbeat, member.sent))

    keep_beating(member, 5 * ELECTION_TIMEOUT_MS)

    assert len(only(Heartbeat, member.sent)) - before >= 2 * 9


# Everybody else


def stalled_follower():
    """A follower of b whose disk has not finished a write for an election timeout."""
    member = Member("a", term=2, log=(1, 1, 2))
    member.stalled = True
    member.hear(Append("b", 2, 3, 2, 0, entries(2, first=4)))
    return member


@pytest.mark.contract("D4")
def test_stalled_member_does_not_campaign_until_a_write_completes():
    member = stalled_follower()
    for _ in range(10):
        member.time_out()
        assert (member.role, only(PreVoteRequest, member.sent)) == ("follower", [])

    member.complete()
    member.time_out()

    assert member.role == "pre-candidate"
    assert len(only(PreVoteRequest, member.sent)) == 2


@pytest.mark.contract("D4")
def test_member_campaigns_within_an_election_timeout_after_its_disk_recovers():
    member = stalled_follower()
    member.time_out()

    member.complete()

    assert member.node.deadline - member.now <= ELECTION_TIMEOUT_MS


@pytest.mark.contract("D4", "E1")
def test_candidate_sends_no_requests_before_its_vote_is_durable():
    member = Member("a", term=2, log=(1, 1, 2))
    member.stalled = True
    member.campaign()

    for _ in range(5):
        member.time_out()
    assert (member.role, member.node.term, len(member.writes)) == ("candidate", 3, 1)
    assert only(VoteRequest, member.sent) == []

    assert only(VoteRequest, member.complete()) != []


@pytest.mark.contract("D4", "L3")
def test_stalled_member_does_not_take_over():
    member = stalled_follower()
    for round in range(1, 13):
        member.wait(BEAT_MS)
        member.hear(Heartbeat("b", 2, round))

    member.take_over(TimeoutNow("b", 2, 4))
    assert (member.role, member.node.term) == ("follower", 2)

    member.complete()
    member.take_over(TimeoutNow("b", 2, 4))
    assert (member.role, member.node.term) == ("candidate", 3)


@pytest.mark.contract("D4", "E11")
def test_stalled_follower_still_answers_heartbeats():
    member = stalled_follower()
    member.now += 3 * ELECTION_TIMEOUT_MS

    assert len(only(HeartbeatEcho, member.hear(Heartbeat("b", 2, 1)))) == 1


# What counts as standing still


@pytest.mark.contract("D4")
def test_stall_timer_starts_at_the_oldest_write_and_resets_on_each_completion():
    writes = Writes()
    assert writes.waiting_since_ms is None

    writes.issue(1, 100)
    writes.issue(2, 200)
    assert writes.waiting_since_ms == 100
    writes.complete(1, 700)
    assert writes.waiting_since_ms == 700
    writes.complete(2, 800)
    assert writes.waiting_since_ms is None
    writes.issue(3, 950)
    assert writes.waiting_since_ms == 950


@pytest.mark.contract("D4")
def test_out_of_order_write_completion_does_not_count_as_progress():
    writes = Writes()
    writes.issue(1, 100)
    writes.issue(2, 200)

    writes.complete(2, 700)

    assert writes.waiting_since_ms == 100


@pytest.mark.contract("D4")
def test_slow_sync_is_forgotten_after_fast_syncs_but_not_after_the_writes_that_it_completed():
    writes = Writes()
    for number in [writes.issue(index, 0) for index in range(1, 201)]:
        writes.complete(number, 400)
    assert writes.slowest_ms > 390

    for now in range(400, 600):
        writes.complete(writes.issue(0, now), now)
    assert writes.slowest_ms == 0


# Whole clusters


@pytest.mark.contract("D4")
def test_leadership_moves_to_a_member_whose_disk_works():
    cluster = Cluster()
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.disks["a"].instant = False
    cluster.propose("a", b"y")

    took = cluster.run(5 * ELECTION_TIMEOUT_MS, until=lambda: cluster.leader not in (None, "a"))

    assert took <= 1.5 * ELECTION_TIMEOUT_MS, "nobody's time had to run out"
    cluster.run(500)
    cluster.propose(cluster.leader, b"z")
    cluster.run(500)
    assert cluster.commands("b") == cluster.commands("c") == [b"x", b"y", b"z"]
    cluster.run(20 * ELECTION_TIMEOUT_MS)
    assert cluster.leader != "a"
    assert cluster.role("a") == "follower"


@pytest.mark.contract("D4")
@pytest.mark.parametrize("stalled", ["ab", "ac", "bc"])
def test_only_the_healthy_member_can_lead_when_two_of_three_disks_stall(stalled):
    cluster = Cluster()
    cluster.elect("a")
    cluster.commit("a", b"x")
    for id in stalled:
        cluster.disks[id].instant = False
    cluster.propose("a", b"y")
    cluster.run(20 * ELECTION_TIMEOUT_MS)
    assert all(cluster.role(id) != "leader" for id in stalled)

    for id in stalled:
        cluster.disks[id].instant = True
        cluster.complete(id)
    cluster.run_until_leader()
    cluster.run(ELECTION_TIMEOUT_MS)

    assert cluster.commands("a") == cluster.commands("b") == cluster.commands("c")
    assert cluster.commands("a")[0] == b"x"
