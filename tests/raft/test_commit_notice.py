"""Commit notices are delayed briefly so that they can piggyback on the next append."""

import pytest

from quorate.raft.messages import Append, AppendAccepted, Heartbeat, HeartbeatEcho, ReadRequest
from tests.raft.member import ELECTION_TIMEOUT_MS, Member

DELAY_MS = 5


def settled_leader(delay_ms=DELAY_MS, **settings):
    """A leader of term 2 whose log everybody has, and has been told to be committed."""
    member = Member("a", term=1, log=(1,), commit_delay_ms=delay_ms, **settings)
    member.lead()
    member.acknowledge("bc")
    member.time_out()
    member.echo("bc")
    return member


def appends(sent, receiver="b"):
    return [message for to, message in sent if to == receiver and isinstance(message, Append)]


def commit(member, command=b"x"):
    """Propose and commit a command; return what was sent when it was committed."""
    member.propose(command)
    return member.hear(AppendAccepted("b", 2, member.node.log.last_index))


def test_commit_notice_is_not_sent_immediately():
    member = settled_leader()

    assert commit(member) == []
    assert member.node.log.commit_index == 3
    assert member.node.deadline == member.now + DELAY_MS


def test_commit_notice_is_sent_once_after_the_delay():
    member = settled_leader()
    commit(member)

    assert member.wait(DELAY_MS - 1) == []
    sent = member.wait(1)

    assert [append.commit for append in appends(sent, "b") + appends(sent, "c")] == [3, 3]
    assert appends(member.wait(DELAY_MS)) == []


def test_next_append_carries_the_commit_index():
    member = settled_leader()
    commit(member)

    (append,) = appends(member.propose(b"y"))

    assert (append.commit, [entry.data for entry in append.entries]) == (3, [b"y"])
    assert member.wait(DELAY_MS) == []
    assert member.node.deadline > member.now + DELAY_MS, "nothing is due any more"


def test_notice_delay_starts_at_the_first_unsent_commit():
    member = settled_leader(window_messages=1)
    commit(member)
    member.wait(3)
    member.hear(AppendAccepted("c", 2, 2))
    began_ms = member.now - 3

    assert member.node.deadline == began_ms + DELAY_MS
    assert [append.commit for append in appends(member.time_out())] == [3]


def test_heartbeat_round_carries_the_commit_index():
    member = settled_leader(delay_ms=1000)
    commit(member)

    sent = member.time_out()

    assert [type(message) for to, message in sent if to == "b"] == [Heartbeat, Append]


@pytest.mark.contract("L1")
@pytest.mark.parametrize("whose", ["the leader's", "a follower's"])
def test_read_flushes_the_commit_notice(whose):
    member = settled_leader(delay_ms=1000)
    commit(member)

    if whose == "the leader's":
        member.node.read(member.now)
        sent = member.effects()
    else:
        sent = member.hear(ReadRequest("b", 2, 7, 1))

    assert [append.commit for append in appends(sent)] == [3]


def test_commit_notice_is_sent_immediately_with_zero_delay():
    assert [append.commit for append in appends(commit(settled_leader(delay_ms=0)))] == [3]


def test_lost_commit_notice_is_resent():
    member = settled_leader()
    commit(member)
    member.wait(DELAY_MS)
    member.time_out()

    member.hear(HeartbeatEcho("b", 2, member.node.role.round, 2))

    assert [append.commit for append in appends(member.wait(DELAY_MS))] == [3]
    assert appends(member.wait(DELAY_MS), "c") == []


def test_commit_index_acknowledged_by_heartbeat_is_not_resent():
    member = settled_leader()
    commit(member)
    member.time_out()

    sent = member.hear(HeartbeatEcho("b", 2, member.node.role.round, 2)) + member.wait(DELAY_MS)

    assert appends(sent) == []


def test_deposed_leader_sends_no_commit_notice():
    member = settled_leader()
    commit(member)

    member.hear(Heartbeat("b", 3, 1))

    assert member.node.deadline >= member.now + ELECTION_TIMEOUT_MS
