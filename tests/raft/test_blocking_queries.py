"""Blocking queries, and state machines that need log time to advance."""

import pytest

from quorate.raft.driver.actor import Tick
from quorate.raft.driver.blocking_queries import StopWaiting, WaitFor
from quorate.raft.driver.requests import Propose
from quorate.raft.errors import ReadFailed, TooManyReads
from quorate.raft.messages import AppendAccepted, HeartbeatEcho
from tests.raft.stage import Stage, Surroundings, Told, leading

STAMP = b"stamp"


class Timed(Surroundings):
    """Whose state machine has something due at some log time, until a command with a later stamp is applied."""

    def __init__(self, due_ms):
        super().__init__()
        self.due_ms = due_ms

    def apply(self, entry):
        if self.due_ms is not None and entry.stamp_ms >= self.due_ms:
            self.due_ms = None
        return super().apply(entry)

    def due(self):
        return None if self.due_ms is None else (self.due_ms, STAMP)


def wait(stage, query):
    asked = WaitFor(query, lambda error, result: stage.replies.append((query, error, result)))
    stage.turn(asked)
    return asked


def commit(stage, *commands):
    stage.turn(*[Propose(command, lambda error, result: None) for command in commands])
    stage.persist()
    stage.acknowledge()


# Waiting


def test_blocking_query_is_answered_as_soon_as_a_result_exists():
    stage = leading(Told())
    commit(stage, b"1", b"2")

    wait(stage, 1)
    wait(stage, 2)
    wait(stage, 3)
    assert stage.replies == [(1, None, 2)]
    commit(stage, b"3")
    assert stage.replies[1:] == [(2, None, 3)]
    commit(stage, b"4")
    commit(stage, b"5")
    assert stage.replies[2:] == [(3, None, 4)]


def test_blocking_queries_are_not_polled_while_nothing_is_applied():
    stage = leading(Told())
    looks = []
    stage.ports.watcher = lambda query: lambda: looks.append(query)
    stage.actor._blocking_queries._watcher = stage.ports.watcher
    wait(stage, 1)

    stage.turn(HeartbeatEcho("b", stage.node.term, stage.node.role.round, 0))
    stage.tick_when_due()

    assert looks == [1]


class Waking:
    """A watcher that never has an answer, and asks to be polled only when it wakes the node."""

    def __init__(self):
        self.polls = 0
        self.wake = None

    def __call__(self):
        self.polls += 1

    def start_waking(self, wake):
        self.wake = wake

    def stop_waking(self):
        self.wake = None


@pytest.mark.contract("C7")
def test_only_woken_queries_are_polled_and_ended_queries_stop_waking():
    ports = Told()
    ports.watcher = lambda query: query
    stage = leading(ports)
    quiet, woken = Waking(), Waking()
    cancelled = wait(stage, quiet)
    wait(stage, woken)

    woken.wake()
    commit(stage, b"1")
    commit(stage, b"2")
    assert (quiet.polls, woken.polls) == (1, 2)

    stage.turn(StopWaiting(cancelled, lambda error, result: None))
    assert quiet.wake is None
    stage.actor.abandon("stopped")
    assert woken.wake is None


def test_cancelled_blocking_query_is_not_answered():
    stage = leading(Told())
    first = wait(stage, 0)
    wait(stage, 0)

    stage.turn(StopWaiting(first, lambda error, result: stage.replies.append((error, result))))
    stage.turn(StopWaiting(first, lambda error, result: stage.replies.append((error, result))))
    assert stage.replies == [(None, None)] * 2
    commit(stage, b"1")
    assert stage.replies[2:] == [(0, None, 1)]


def test_losing_the_leader_ends_all_blocking_queries():
    stage = leading(Told())
    wait(stage, 5)
    wait(stage, 6)

    for _ in range(40):
        stage.tick_when_due()  # nobody answers: the leader steps down

    assert [(query, type(error)) for query, error, _ in stage.replies] == [(5, ReadFailed), (6, ReadFailed)]
    assert "knows no leader" in str(stage.replies[0][1])
    wait(stage, 7)
    assert [type(error) for _, error, _ in stage.replies[2:]] == [ReadFailed]
    wait(stage, -1)
    assert stage.replies[3] == (-1, None, 0), "what it has it tells"


def test_stopping_the_node_ends_all_blocking_queries():
    stage = leading(Told())
    wait(stage, 5)

    stage.actor.abandon("the power went")

    assert "the power went" in str(stage.replies[0][1])


def test_machine_error_fails_only_the_offending_query():
    stage = leading(Told())
    wait(stage, None)
    assert isinstance(stage.replies[0][1], ValueError)

    wait(stage, 5)
    commit(stage, b"explode when asked")
    assert isinstance(stage.replies[1][1], ZeroDivisionError)
    assert stage.node.role.name == "leader"


def test_number_of_blocking_queries_is_bounded():
    stage = leading(Told(), max_pending_reads=2)

    for _ in range(3):
        wait(stage, 5)

    ((_, error, _),) = stage.replies
    assert isinstance(error, TooManyReads)
    assert (error.pending, error.limit) == (2, 2)


def test_blocking_query_fails_without_machine_support():
    stage = leading(Surroundings())
    wait(stage, 1)
    assert "does not support blocking queries" in str(stage.replies[0][1])


# What is due


def stamps(stage):
    log = stage.node.log
    entries = [log.entry(index) for index in range(1, log.last_index + 1)]
    return [entry for entry in entries if entry.data == STAMP]


@pytest.mark.contract("C1")
def test_leader_proposes_one_timestamp_entry_only_when_a_timer_is_due():
    stage = leading(Timed(None))
    begin = stage.ports.now
    log_time_ms = stage.node.leading.log_time_ms(begin)
    stage.ports.due_ms = log_time_ms + 250
    stage.turn()
    answer(stage)

    while stage.ports.now < begin + 249:
        assert stamps(stage) == []
        stage.tick_when_due()
        answer(stage)
    assert stage.ports.now == begin + 250, "the alarm is set for it"
    assert [entry.stamp_ms for entry in stamps(stage)] == [log_time_ms + 250]
    for _ in range(5):
        stage.tick_when_due()
        answer(stage)
    assert len(stamps(stage)) == 1, "while one is under way there is no other"
    stage.persist()
    stage.acknowledge()
    assert STAMP in stage.ports.applied
    assert stage.ports.due_ms is None


def answer(stage):
    """Let the followers be heard, so that the leader goes on."""
    stage.turn(HeartbeatEcho("b", stage.node.term, stage.node.role.round, 0))
    stage.turn(AppendAccepted("b", stage.node.term, stage.node.log.last_index))


def test_follower_proposes_no_timestamp_entry():
    stage = Stage(ports=Timed(0))

    stage.turn()

    assert stamps(stage) == []


def test_rejected_timestamp_entry_is_proposed_again_later():
    stage = leading(Timed(None), max_uncommitted_bytes=100)
    stage.turn(Propose(bytes(90), lambda error, result: None))
    stage.ports.due_ms = stage.node.leading.log_time_ms(stage.ports.now) + 1
    stage.turn(Tick())
    stage.tick_when_due()
    assert stamps(stage) == [], "the leader is overloaded"
    assert stage.ports.alarms[-1] > stage.ports.now, "it does not try again at once"

    stage.persist()
    stage.acknowledge()
    for _ in range(3):
        stage.tick_when_due()
    assert len(stamps(stage)) == 1
