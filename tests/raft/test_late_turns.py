"""A batch that overruns its time budget defers the remaining work and loses none of it (contract A3)."""

import pytest

from quorate.raft.driver.actor import Tick
from quorate.raft.driver.blocking_queries import WaitFor
from quorate.raft.driver.requests import LINEARIZABLE, Propose, Read
from quorate.raft.errors import ReadFailed
from tests.raft.stage import Told, leading

pytestmark = pytest.mark.contract("A3")


class Store(Told):
    """Which can be read, and waited for."""

    def read(self, query):
        return query, len(self.applied)


@pytest.fixture
def stage():
    stage = leading(Store(), voters="a")
    stage.ports.late = True
    return stage


def told(stage, kind, *arguments):
    return kind(*arguments, lambda error, result: stage.replies.append((error, result)))


def turns_until_quiet(stage):
    """How many turns there are until the node has nothing more to do at once."""
    turns = 0
    while stage.ports.alarms[-1] <= stage.ports.now:
        stage.turn(Tick())
        turns += 1
    return turns


def test_deferred_reads_are_served_one_at_a_time_without_loss(stage):
    stage.turn(*[told(stage, Read, query, LINEARIZABLE) for query in range(5)])
    assert stage.replies == [], "their turn had no time left"
    stage.turn(Tick())
    assert stage.replies == [(None, (0, 0))]

    stage.turn(Propose(b"x", lambda error, result: None))
    stage.persist()
    turns_until_quiet(stage)

    reads = [result for _, result in stage.replies]
    assert [query for query, _ in reads] == [0, 1, 2, 3, 4]
    assert [seen for _, seen in reads] == sorted(seen for _, seen in reads)


def test_entries_are_applied_one_at_a_time_exactly_once_and_in_order(stage):
    commands = [b"%d" % number for number in range(5)]
    stage.turn(*[stage.propose(command) for command in commands])
    stage.persist()
    assert len(stage.ports.applied) == 1, "each may have taken long"
    assert stage.node.log.applied_index < stage.node.log.commit_index

    assert 4 <= turns_until_quiet(stage) <= 6
    assert stage.ports.applied == commands
    assert stage.replies == [(command, None, b"done: " + command) for command in commands]
    log = stage.node.log
    assert log.applied_bytes == sum(log.entry(index).size_bytes for index in range(1, log.last_index + 1))


def test_deferred_blocking_queries_are_answered_one_at_a_time(stage):
    stage.turn(*[told(stage, WaitFor, 0) for _ in range(5)], told(stage, WaitFor, 99))
    stage.turn(Propose(b"x", lambda error, result: None))
    stage.persist()
    assert len(stage.replies) == 1

    for told_so_far in (2, 3, 4, 5):
        stage.turn(Propose(b"y", lambda error, result: None))  # who is first in line may not be so again and again
        stage.persist()
        assert len(stage.replies) >= told_so_far
    turns_until_quiet(stage)
    assert len(stage.replies) == 5


def test_deferred_requests_are_answered_when_the_node_stops(stage):
    stage.turn(*[told(stage, Read, query, LINEARIZABLE) for query in range(3)])
    stage.turn(Tick())

    stage.actor.abandon("the node stops")

    assert [type(error) for error, _ in stage.replies] == [type(None), ReadFailed, ReadFailed]
