"""Leadership transfer on request: who may ask, who can take over, when, and how it ends."""

import pytest

from quorate.raft.errors import NotLeader, TransferFailed, TransferInProgress, TransferRefused
from quorate.raft.membership import Configuration
from quorate.raft.messages import (
    AppendAccepted,
    Heartbeat,
    HigherTerm,
    PreVoteReply,
    PreVoteRequest,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from tests.raft.cluster import Cluster
from tests.raft.member import ELECTION_TIMEOUT_MS, Member, leading, only

BEAT_MS = 100


def told(member):
    """Who was told to campaign, in order."""
    return [to for to, message in member.sent if isinstance(message, TimeoutNow)]


def follower(log=(1, 1, 2), **arguments):
    """A follower of b in term 2, which holds three entries."""
    member = Member("a", term=2, log=log, **arguments)
    member.hear(Heartbeat("b", 2, 1))
    return member


def resumes(member, ms=ELECTION_TIMEOUT_MS, echoing="bc"):
    """Let time pass with a quorum that listens; return when proposals were taken again, or None."""
    waited = 0
    while waited < ms:
        member.echo(echoing)
        member.wait(BEAT_MS)
        waited += BEAT_MS
        if member.node.transfer is None:
            return waited
    return None


# What is refused (contract L3)


@pytest.mark.contract("L3")
@pytest.mark.parametrize(
    ("target", "reason"),
    [
        ("a", "it is already leader"),
        ("l", "not a voter with a state machine"),
        ("w", "not a voter with a state machine"),
        ("z", "not a voter with a state machine"),
        ("", "not a voter with a state machine"),
        (7, "not a voter with a state machine"),
        ([], "not a voter with a state machine"),
    ],
)
def test_transfer_to_an_ineligible_target_is_rejected(target, reason):
    member = leading("abw", learners="l", parts={"witnesses": ("w",)})

    with pytest.raises(TransferRefused, match=reason) as refusal:
        member.transfer(target)

    assert refusal.value.target == target
    assert (member.node.transfer, told(member)) == (None, [])
    member.propose(b"x")


@pytest.mark.contract("L3")
def test_only_one_transfer_at_a_time():
    member = leading()
    member.transfer("b")

    with pytest.raises(TransferRefused, match="a transfer to b is in progress"):
        member.transfer("c")

    assert member.node.transfer.target == "b"


def test_non_leader_rejects_a_transfer():
    with pytest.raises(NotLeader) as refusal:
        follower().transfer("c")

    assert refusal.value.leader == "b"


@pytest.mark.contract("L3")
def test_default_target_is_the_responsive_member_with_the_longest_log():
    member = leading("abcd")
    member.propose(b"x")
    member.acknowledge("cd")
    member.echo("bc")

    member.transfer()

    assert told(member) == ["c"], "b lacks an entry, and d has not echoed"


@pytest.mark.contract("L3")
def test_leader_without_responsive_followers_has_no_successor():
    member = leading()

    with pytest.raises(TransferRefused, match="no other full voter is reachable"):
        member.transfer()


# Meanwhile (contract L3)


@pytest.mark.contract("L3")
def test_proposal_during_a_transfer_is_rejected_with_a_reason():
    member = leading()
    last_index = member.node.log.last_index
    member.transfer("b")

    with pytest.raises(TransferInProgress) as refusal:
        member.propose(b"x")

    assert refusal.value.target == "b"
    assert member.node.log.last_index == last_index


@pytest.mark.contract("L3")
def test_timeout_now_is_sent_only_once_the_target_has_the_whole_log():
    member = leading()
    member.propose(b"x", b"y")
    member.acknowledge("c")

    member.transfer("b")
    assert told(member) == []
    member.hear(AppendAccepted("b", 2, 3))
    assert told(member) == []
    member.hear(AppendAccepted("b", 2, 4))

    assert only(TimeoutNow, member.sent) == [TimeoutNow("a", 2, 4)]
    assert told(member) == ["b"]


@pytest.mark.contract("L3")
def test_timeout_now_is_repeated_every_heartbeat_round():
    member = leading()
    member.transfer("b")
    assert told(member) == ["b"]

    member.acknowledge("bc")
    assert told(member) == ["b"], "not with every turn"
    member.wait(BEAT_MS)

    assert told(member) == ["b", "b"]


@pytest.mark.contract("L3")
def test_reads_are_served_during_a_transfer():
    member = leading()
    member.transfer("b")

    ticket = member.read()
    member.echo("c")

    assert member.answered(ticket) == [2]


# Its end (contract L3)


@pytest.mark.contract("L3")
def test_leader_resumes_within_an_election_timeout_if_the_target_does_not_take_over():
    member = leading()
    ticket = member.transfer("b")

    assert resumes(member) == ELECTION_TIMEOUT_MS

    assert member.answered(ticket) == [TransferFailed]
    assert member.role == "leader"
    member.propose(b"x")
    count = len(told(member))
    member.acknowledge("b")
    member.wait(BEAT_MS)
    assert len(told(member)) == count, "nobody is told any more"


@pytest.mark.contract("L3")
def test_leader_resumes_within_an_election_timeout_if_the_target_never_catches_up():
    member = leading()
    member.propose(b"x")
    ticket = member.transfer("b")

    assert resumes(member) == ELECTION_TIMEOUT_MS

    assert (member.answered(ticket), told(member)) == ([TransferFailed], [])


@pytest.mark.contract("L3")
def test_transfer_succeeds_when_the_target_becomes_leader():
    member = leading()
    ticket = member.transfer("b")

    member.hear(VoteRequest("b", 3, 2, 2, transfer=True))
    assert (member.role, member.node.vote, member.answered(ticket)) == ("follower", "b", [])
    member.hear(Heartbeat("b", 3, 1))
    member.wait(1)

    assert member.answered(ticket) == ["b"]
    assert member.node.transfer is None


@pytest.mark.contract("E6", "L3")
def test_transfer_vote_request_from_a_non_voter_does_not_bypass_stickiness():
    """An order to campaign may reach a member after its removal."""
    for removed in "dl":
        member = leading(learners="l")

        sent = member.hear(VoteRequest(removed, 3, 9, 2, transfer=True))

        assert sent == []
        assert (member.role, member.node.term) == ("leader", 2)
        assert member.node.dropped == {"leader is heard": 1}


@pytest.mark.contract("L3")
def test_transfer_fails_when_another_member_becomes_leader():
    member = leading()
    ticket = member.transfer("b")

    member.hear(HigherTerm("b", 3), Heartbeat("c", 4, 1))
    member.wait(1)

    assert member.answered(ticket) == [TransferFailed]


@pytest.mark.contract("L3")
def test_transfer_is_answered_in_time_even_if_leadership_is_lost():
    member = leading()
    ticket = member.transfer("b")

    member.hear(HigherTerm("c", 3))
    assert member.answered(ticket) == []
    assert member.node.deadline <= member.now + ELECTION_TIMEOUT_MS
    member.wait(ELECTION_TIMEOUT_MS)

    assert member.answered(ticket) == [TransferFailed]


@pytest.mark.contract("L3")
def test_new_transfer_can_start_after_the_previous_one_ends():
    member = leading()
    first = member.transfer("b")
    resumes(member)

    second = member.transfer("c")

    assert (member.answered(first), member.answered(second)) == ([TransferFailed], [])
    assert told(member)[-1] == "c"


# The target (contract L3)


@pytest.mark.contract("L3")
def test_target_campaigns_with_the_transfer_flag_despite_a_rejected_pre_vote():
    member = follower()

    sent = member.take_over(TimeoutNow("b", 2, 3))

    assert (member.role, member.node.term) == ("candidate", 3)
    request = VoteRequest("a", 3, 3, 2, transfer=True)
    assert sent == [("b", request), ("c", request)]


@pytest.mark.contract("L3")
def test_target_keeps_its_term_until_a_majority_has_replied():
    member = Member("a", voters="abcde", term=2, log=(1, 1, 2))
    member.hear(Heartbeat("b", 2, 1))
    campaign = only(PreVoteRequest, member.hear(TimeoutNow("b", 2, 3)))[0].campaign

    member.hear(PreVoteReply("b", 2, campaign, False), PreVoteReply("b", 2, campaign, False))
    asked_again = member.hear(TimeoutNow("b", 2, 3))

    assert (member.role, member.node.term) == ("follower", 2)
    assert [voter for voter, _ in asked_again] == ["c", "d", "e"]
    member.hear(PreVoteReply("c", 2, campaign, False))
    assert (member.role, member.node.term) == ("candidate", 3)


@pytest.mark.contract("L3")
@pytest.mark.parametrize(("delay_ms", "term"), [(ELECTION_TIMEOUT_MS, 2), (0, 3)], ids=["late", "higher term"])
def test_transfer_target_ignores_late_and_higher_term_replies(delay_ms, term):
    member = follower()
    campaign = only(PreVoteRequest, member.hear(TimeoutNow("b", 2, 3)))[0].campaign
    member.now += delay_ms

    member.hear(PreVoteReply("c", term, campaign, False))

    assert (member.role, member.node.term) == ("follower", 2)


@pytest.mark.contract("E1", "L3")
def test_transfer_vote_requests_wait_for_the_disk():
    member = follower()
    member.stalled = True

    assert member.take_over(TimeoutNow("b", 2, 3)) == []

    assert len(only(VoteRequest, member.complete())) == 2


@pytest.mark.contract("L3")
def test_timeout_now_is_obeyed_only_once():
    member = follower()
    order = TimeoutNow("b", 2, 3)
    member.take_over(order)

    assert only(VoteRequest, member.take_over(order)) == []
    member.hear(HigherTerm("c", 4))
    assert only(VoteRequest, member.take_over(order)) == []

    assert member.node.term == 4


@pytest.mark.contract("L3")
def test_failed_transfer_campaign_is_retried_without_the_transfer_flag():
    member = follower()
    member.take_over(TimeoutNow("b", 2, 3))
    member.hear(VoteReply("b", 3, False))

    sent = member.time_out()
    assert [type(message) for _, message in sent] == [PreVoteRequest] * 2
    member.node.become_candidate(member.now)

    assert [request.transfer for request in only(VoteRequest, member.effects())] == [False, False]


def never_heard_a_leader():
    return Member("a", term=2, log=(1, 1, 2))


def of_another_term():
    return follower(log=(1, 1, 2))


def learner():
    member = Member("a", voters="bc", learners="a", term=2, log=(1, 1, 2))
    member.hear(Heartbeat("b", 2, 1))
    return member


def witness():
    configuration = Configuration(("a", "b", "c"), witnesses=("a",))
    member = Member("a", configuration=configuration, term=2, log=(1, 1, 2))
    member.hear(Heartbeat("b", 2, 1))
    return member


def candidate():
    member = Member("a", term=1, log=(1, 1))
    member.campaign()
    return member


@pytest.mark.contract("L3")
@pytest.mark.parametrize(
    ("begin", "order"),
    [
        pytest.param(follower, TimeoutNow("b", 1, 3), id="of an older term"),
        pytest.param(follower, TimeoutNow("b", 3, 3), id="of a term it knows no leader of"),
        pytest.param(follower, TimeoutNow("c", 2, 3), id="from who does not lead"),
        pytest.param(follower, TimeoutNow("z", 2, 3), id="from a stranger"),
        pytest.param(follower, TimeoutNow("b", 2, 4), id="beyond its log"),
        pytest.param(never_heard_a_leader, TimeoutNow("b", 2, 3), id="without a leader"),
        pytest.param(learner, TimeoutNow("b", 2, 3), id="to a learner"),
        pytest.param(witness, TimeoutNow("b", 2, 3), id="to a witness"),
        pytest.param(candidate, TimeoutNow("b", 2, 2), id="to a candidate"),
        pytest.param(leading, TimeoutNow("b", 2, 2), id="to a leader"),
    ],
)
def test_invalid_timeout_now_is_ignored(begin, order):
    member = begin()
    member.sent.clear()
    role = member.role

    member.take_over(order)

    assert only(VoteRequest, member.sent) == []
    assert member.node.term <= max(2, order.term)
    assert member.role == ("follower" if order.term > 2 else role)


# Voters (contract L3)


@pytest.mark.contract("L3")
@pytest.mark.parametrize("marked", [True, False])
def test_only_a_transfer_vote_request_bypasses_stickiness(marked):
    member = follower()

    answer = member.hear(VoteRequest("c", 3, 3, 2, transfer=marked))

    assert answer == ([("c", VoteReply("a", 3, True))] if marked else [])
    assert member.node.term == (3 if marked else 2)


@pytest.mark.contract("L3")
def test_transfer_flag_does_not_override_the_log_and_single_vote_checks():
    shorter = follower().hear(VoteRequest("c", 3, 2, 2, transfer=True))
    spent = Member("a", term=3, vote="b", log=(1, 1, 2)).hear(VoteRequest("c", 3, 9, 2, transfer=True))

    assert shorter == spent == [("c", VoteReply("a", 3, False))]


# Whole clusters


@pytest.mark.contract("L3")
@pytest.mark.parametrize("target", ["b", "c", None])
def test_transfer_completes_without_an_election_timeout(target):
    cluster = Cluster()
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.run(500)

    ticket = cluster.transfer("a", target)
    took = cluster.run(ELECTION_TIMEOUT_MS, until=lambda: cluster.nodes["a"].role.leader not in (None, "a"))
    cluster.tick("a")

    assert took < 200
    [leader] = cluster.answered("a", ticket)
    assert leader == cluster.leader
    assert leader in ((target,) if target else ("b", "c"))
    assert cluster.term == 2
    cluster.commit(leader, b"y")
    assert cluster.commands("a") == [b"x", b"y"]


@pytest.mark.contract("L3")
def test_transfer_waits_for_a_lagging_target_to_catch_up():
    cluster = Cluster(max_append_entries=4, window_messages=1)
    cluster.elect("a")
    cluster.partition("ac", "b")
    cluster.commit("a", *[b"%d" % number for number in range(40)])
    cluster.heal()

    ticket = cluster.transfer("a", "b")
    cluster.run(2 * ELECTION_TIMEOUT_MS)

    assert cluster.answered("a", ticket) == ["b"]
    assert len(cluster.commands("b")) == 40


@pytest.mark.contract("L3")
@pytest.mark.parametrize("how", ["crashed", "cannot be heard", "hears nothing"])
def test_transfer_to_a_failed_target_costs_at_most_an_election_timeout(how):
    cluster = Cluster()
    cluster.elect("a")
    cluster.run(500)
    if how == "crashed":
        cluster.crash("b")
    for other in "ac":
        if how == "cannot be heard":
            cluster.cut_link("b", other)
        elif how == "hears nothing":
            cluster.cut_link(other, "b")

    began = cluster.now
    ticket = cluster.transfer("a", "b")
    cluster.run(5 * ELECTION_TIMEOUT_MS, until=lambda: cluster.answered("a", ticket) != [])
    assert cluster.now - began <= ELECTION_TIMEOUT_MS + BEAT_MS
    assert cluster.answered("a", ticket) == [TransferFailed]
    cluster.run_until_leader()

    leader = cluster.leader
    assert leader in "ac"
    assert how == "cannot be heard" or leader == "a"
    cluster.propose(leader, b"x")
    cluster.run(500)
    assert cluster.commands("c") == [b"x"]


@pytest.mark.contract("L3")
def test_late_timeout_now_is_obeyed_without_data_loss():
    cluster = Cluster()
    cluster.elect("a")
    cluster.run(500)
    ticket = cluster.transfer("a", "b")
    [late] = [message for message in cluster.links[("a", "b")] if isinstance(message, TimeoutNow)]
    cluster.cut_link("a", "b")
    cluster.run(ELECTION_TIMEOUT_MS + BEAT_MS)
    assert cluster.answered("a", ticket) == [TransferFailed]
    cluster.heal()
    cluster.commit("a", b"x")

    cluster.tell("b", late)
    cluster.run(500)

    assert cluster.leader == "b"
    assert cluster.commands("b") == cluster.commands("a") == [b"x"]


@pytest.mark.contract("L3")
def test_proposals_made_before_a_transfer_are_not_lost():
    for hops in range(12):
        cluster = Cluster(seed=hops)
        cluster.elect("a")
        cluster.propose("a", b"x", b"y")
        ticket = cluster.transfer("a", "b")
        cluster.run(10 * hops)
        with pytest.raises((TransferInProgress, NotLeader)):
            cluster.propose("a", b"z")
        cluster.run(ELECTION_TIMEOUT_MS)
        assert cluster.answered("a", ticket) == ["b"]
        assert cluster.commands("c") == [b"x", b"y"]


def test_transfer_rejections_have_the_expected_messages():
    assert "cannot transfer leadership to any member: nobody is there" in str(TransferRefused(None, "nobody is there"))
    assert "leadership is being transferred to b" in str(TransferInProgress("b"))
