"""Followers that have lost acknowledged entries: what proves the loss, and what the leader does (contract D6)."""

import pytest

from quorate.raft.changes import VOTER, Change
from quorate.raft.entries import CONFIGURATION
from quorate.raft.events.observer import AcknowledgedLost
from quorate.raft.membership import Configuration
from quorate.raft.messages import (
    Append,
    AppendAccepted,
    AppendRejected,
    Heartbeat,
    HeartbeatEcho,
    PreVoteReply,
    VoteReply,
    WrongIncarnation,
)
from quorate.raft.progress import PROBE, REPLICATE, Progress
from tests.raft.member import Member, entries, leading, only, signed

LOSSY = {"may_lose_acknowledged": 1}


def acknowledged(**settings):
    """A leader of term 2 to which b and c have acknowledged everything up to entry 4, in round 1."""
    member = leading(**settings)
    member.propose(b"3", b"4")
    member.acknowledge("bc")
    assert member.node.log.commit_index == 4
    return member


def beat(member):
    """The leader sends a round of heartbeats; return its number."""
    member.wait(100)
    return member.node.role.round


def reports(member):
    return [repr(event) for event in member.events if isinstance(event, AcknowledgedLost)]


def follower_status(member, id):
    return next(status for status in member.node.status().followers if status.id == id)


# What proves a loss


@pytest.mark.contract("D6")
def test_append_rejection_from_a_later_heartbeat_round_proves_entry_loss():
    progress = Progress(5, 0)
    progress.accepted(4, 0, leader_round=7)

    assert progress.disproves(4, 8)
    assert progress.disproves(3, 8)
    assert not progress.disproves(4, 7)  # it may have been sent before the acknowledgement, and come behind it
    assert not progress.disproves(4, 0)
    assert not progress.disproves(5, 8)  # nobody has said that it was there


@pytest.mark.contract("D6")
@pytest.mark.parametrize("settings", [{}, LOSSY], ids=["always", "interval"])
def test_late_or_duplicate_rejection_is_not_treated_as_entry_loss(settings):
    member = acknowledged(**settings)
    beat(member)

    for round in (0, 1, 99):  # one that was never sent proves nothing either
        member.hear(*2 * [AppendRejected("b", 2, 4, 2, 2, round)], AppendRejected("b", 2, 3, 2, 2, round))

    assert reports(member) == []
    assert member.node.role.progress["b"].match_index == 4
    assert member.node.role.progress["b"].state == REPLICATE


def test_rejection_of_unacknowledged_entries_is_not_entry_loss():
    member = acknowledged()
    member.propose(b"5")
    round = beat(member)

    member.hear(AppendRejected("b", 2, 5, 4, 2, round))

    assert reports(member) == []
    assert member.node.role.progress["b"].state == PROBE


def test_append_reply_carries_the_latest_heartbeat_round():
    member = Member("a", term=2, log=(1, 2))
    assert only(AppendAccepted, member.hear(Append("b", 2, 2, 2, 0, ()))) == [AppendAccepted("a", 2, 2, 0)]
    member.hear(Heartbeat("b", 2, 7), Heartbeat("b", 2, 5))

    sent = member.hear(Append("b", 2, 2, 2, 0, entries(2, first=3)), Append("b", 2, 9, 2, 0, ()))

    assert only(AppendRejected, sent) == [AppendRejected("a", 2, 9, 3, 2, 7)]
    assert only(AppendAccepted, sent) == [AppendAccepted("a", 2, 3, 7)]


# Where it may happen


@pytest.mark.contract("D6", "R2")
def test_follower_that_lost_entries_is_caught_up_if_loss_is_allowed():
    member = acknowledged(**LOSSY)
    round = beat(member)

    sent = member.hear(AppendRejected("b", 2, 4, 2, 2, round))

    assert reports(member) == ["AcknowledgedLost('a', 'b', 4, 2, False)"]
    assert follower_status(member, "b").has_lost
    (append,) = only(Append, sent)
    assert (append.prev_index, [entry.index for entry in append.entries]) == (2, [3, 4])
    assert [heartbeat.round for heartbeat in only(Heartbeat, sent)] == 2 * [round + 1]

    member.hear(AppendAccepted("b", 2, 4, round + 1))

    assert (follower_status(member, "b").match_index, follower_status(member, "b").state) == (4, REPLICATE)
    assert member.node.log.commit_index == 4
    assert only(Append, member.propose(b"5"))[0].prev_index == 4


@pytest.mark.contract("D6")
def test_acknowledgement_from_before_the_loss_is_ignored():
    member = leading("abcde", **LOSSY)
    member.propose(b"3")
    member.hear(AppendAccepted("b", 2, 3, 1))
    round = beat(member)
    member.hear(AppendRejected("b", 2, 3, 2, 2, round))

    member.hear(AppendAccepted("b", 2, 3, 1), AppendAccepted("b", 2, 3, round), AppendAccepted("c", 2, 3, round))

    assert member.node.log.commit_index == 2, "b has entry 3 no longer, and a and c are no majority of five"
    member.hear(AppendAccepted("b", 2, 3, round + 1))
    assert member.node.log.commit_index == 3


def test_repeated_entry_loss_is_detected_each_time():
    member = acknowledged(**LOSSY)
    for _ in range(2):
        member.hear(AppendRejected("b", 2, 4, 2, 2, beat(member)))
        member.hear(AppendAccepted("b", 2, 4, member.node.role.round))

    assert len(reports(member)) == 2
    assert follower_status(member, "b").match_index == 4


def test_replaced_acknowledged_entry_counts_as_entry_loss():
    member = acknowledged(**LOSSY)

    sent = member.hear(AppendRejected("b", 2, 4, 3, 1, beat(member)))

    assert reports(member) == ["AcknowledgedLost('a', 'b', 4, 1, False)"]
    assert only(Append, sent)[0].prev_index == 1


def test_entry_loss_does_not_lower_the_commit_index():
    member = acknowledged(**LOSSY)
    round = beat(member)

    member.hear(AppendRejected("b", 2, 4, 2, 2, round), AppendRejected("c", 2, 4, 1, 1, round))

    assert member.node.log.commit_index == 4
    assert [follower_status(member, id).match_index for id in "bc"] == [0, 0]


# Where it must not happen


@pytest.mark.contract("D6", "M6")
def test_member_that_lost_entries_is_fenced_if_loss_is_not_allowed():
    member = acknowledged()
    round = beat(member)
    member.echo("bc")

    sent = member.hear(AppendRejected("b", 2, 4, 2, 2, round))

    assert reports(member) == ["AcknowledgedLost('a', 'b', 4, 2, True)"]
    assert follower_status(member, "b").has_lost
    assert member.node.log.entry(5).kind == CONFIGURATION
    bound = Configuration.decode(member.node.log.entry(5).data).incarnations
    assert list(bound) == ["b"] and bound["b"] > 0
    assert bound["b"] == 4, "the incarnation, here 0, XOR the acknowledged index (M21)"
    assert [entry.index for entry in only(Append, sent)[0].entries] == [5], "a faulty disk is not refilled"
    answers = member.hear(AppendAccepted("b", 2, 5, round + 1))
    assert answers == [("b", WrongIncarnation("a", 2, bound["b"]))], "and told why nobody listens to it"


@pytest.mark.contract("D6")
def test_member_is_ignored_after_a_disallowed_entry_loss():
    member = acknowledged(lease_promise_ms=1000)
    round = beat(member)
    member.echo("b", promise_ms=1000)
    assert member.node.leading.lease_holds(member.now)

    member.hear(AppendRejected("b", 2, 4, 2, 2, round))

    assert not member.node.leading.lease_holds(member.now), "its promise is worth nothing"
    round = member.node.role.round
    member.hear(AppendAccepted("b", 2, 5, round), HeartbeatEcho("b", 2, round, 4, 1000))
    assert member.node.log.commit_index == 4, "entry 5 is on the leader's disk only"
    assert not member.node.leading.lease_holds(member.now)
    for _ in range(25):
        member.wait(100)
        if member.role == "leader":
            member.hear(HeartbeatEcho("b", 2, member.node.role.round, 4))
    assert member.role != "leader", "nobody else hears it"


@pytest.mark.contract("D6")
def test_next_leader_also_rejects_the_member_that_lost_entries():
    member = acknowledged()
    member.hear(AppendRejected("b", 2, 4, 2, 2, beat(member)))
    log = [member.node.log.entry(index) for index in range(1, 6)]
    follower = Member("c", term=2, log=(1,))
    follower.hear(Append("a", 2, 1, 1, 4, tuple(log[1:])))

    answers = follower.hear(signed(Append("b", 3, 5, 2, 4, ()), incarnation=0))

    assert only(WrongIncarnation, answers) != []
    assert follower.node.term == 2


@pytest.mark.contract("D6", "M6")
def test_member_that_lost_entries_stays_out_after_a_change_that_was_in_flight():
    disks = {"a": 1, "b": 2, "c": 3, "d": 4}
    member = Member(learners="d", incarnation=1, parts={"incarnations": disks, "cluster": 9})
    node = member.node

    def hear(*messages):
        return member.hear(*[signed(each, incarnation=disks[each.sender], cluster=9) for each in messages])

    def respond(ids):
        for id in ids:
            hear(AppendAccepted(id, 1, node.log.last_index), HeartbeatEcho(id, 1, node.role.round, 0))

    member.answers_roll_calls = False
    hear(PreVoteReply("b", 0, member.time_out()[0][1].campaign, True))
    hear(VoteReply("b", 1, True))
    respond("bc")
    ticket = member.change(Change("d", VOTER))  # its target binds b's disk, and waits for d to catch up

    hear(AppendRejected("b", 1, 1, 0, 0, beat(member)))
    respond("cdcdcd")

    assert member.answered(ticket) == [node.log.last_index]
    assert node.configuration.voters == ("a", "b", "c", "d")
    assert node.configuration.incarnations["b"] != disks["b"]
    assert only(WrongIncarnation, hear(AppendAccepted("b", 1, 1))) != []
