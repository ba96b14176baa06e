"""The rounds in which a leader polls the other replicas."""

from unittest.mock import Mock

from quorate.raft.members.poll import MAX_PAUSE, Poll
from quorate.raft.members.schema_changes import SchemaNote
from tests.raft.member import leading


def test_pauses_double_up_to_their_maximum_until_the_poll_restarts():
    node = leading("abc").node
    heartbeat_ms = node.config.heartbeat_interval_ms
    poll = Poll(node)

    def next_pause_ms():
        poll.back_off(5)
        return poll.deadline(5) - 5

    assert poll.deadline(5) == 5
    pauses_ms = [next_pause_ms() for _ in range(12)]
    assert pauses_ms[:2] == [2 * heartbeat_ms, 4 * heartbeat_ms]
    assert pauses_ms[-1] == MAX_PAUSE * node.config.election_timeout_ms

    poll.restart()
    assert (poll.deadline(5), next_pause_ms()) == (5, 2 * heartbeat_ms)


def test_response_counts_for_one_round_and_only_from_a_replica():
    leader = leading("abc")
    poll = Poll(leader.node)
    poll.deadline(leader.now)

    poll.record("b", "new")
    poll.record("removed", "old")
    assert (poll.responses(), poll.silent()) == (["new"], ["c"])

    poll.ask(SchemaNote("a", leader.node.term, b""), leader.now)
    assert (poll.responses(), poll.silent()) == ([], ["b", "c"])


def test_response_does_not_outlast_the_term():
    leader = leading("abc")
    poll = Poll(leader.node)
    poll.deadline(leader.now)
    poll.record("b", "new")
    leader.node.extensions[SchemaNote] = Mock()

    leader.hear(SchemaNote("b", leader.node.term + 1, b""))

    assert not poll.has_begun
    poll.deadline(leader.now)
    assert poll.responses() == []
