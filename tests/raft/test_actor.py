import pytest

from quorate.raft.driver.actor import Persisted, StorageBroke, Tick
from quorate.raft.driver.ports import MachineWrapper, StateMachine
from quorate.raft.driver.requests import LINEARIZABLE, Backup, ProposeAll, ReadAll
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import InvalidCommand, NotLeader, OutcomeUnknown, Overloaded, ReadFailed, StorageFailed
from quorate.raft.events.observer import RoleChanged
from quorate.raft.membership import Configuration, Configurations
from quorate.raft.messages import Append, AppendAccepted, Heartbeat, HeartbeatEcho, HigherTerm
from quorate.raft.ready import Restored
from tests.raft.member import entries
from tests.raft.stage import Stage, Surroundings


class QuickDisk(Surroundings):
    """Surroundings with a disk that has everything at once."""

    def write(self, write):
        super().write(write)
        return True


# Turns


@pytest.mark.contract("E9")
def test_clock_is_read_once_per_batch():
    stage = Stage()
    before = stage.ports.readings

    stage.turn(Heartbeat("b", 1, 1), Persisted(1), Heartbeat("b", 1, 2), Tick(), stage.propose(b"x"))

    assert stage.ports.readings == before + 1


@pytest.mark.contract("E9")
def test_each_batch_rereads_the_clock():
    stage = Stage()
    deadline = stage.node.deadline
    stage.turn(Heartbeat("b", 1, 1))
    stage.ports.now = 600

    stage.turn(Heartbeat("b", 1, 2))

    assert stage.node.deadline == deadline + 600


def test_empty_batch_does_nothing():
    stage = Stage()
    before = stage.ports.readings

    stage.turn()

    assert stage.ports.readings == before
    assert stage.ports.calls == []


def test_full_mailbox_produces_one_write_and_one_message_batch():
    stage = Stage()
    stage.turn(Heartbeat("b", 1, 1))
    stage.persist()
    stage.ports.calls.clear()

    stage.turn(
        Append("b", 1, 0, 0, 0, entries(1)),
        Append("b", 1, 1, 1, 0, entries(1, first=2)),
        Heartbeat("b", 1, 2),
        Append("b", 1, 2, 1, 0, entries(1, first=3)),
        Heartbeat("b", 1, 3),
    )

    assert stage.ports.calls == ["send", "write"]
    assert stage.ports.writes[-1].entries == entries(1, 1, 1)


def test_batched_proposals_make_one_write_and_one_append_per_follower():
    stage = Stage()
    stage.lead()
    stage.ports.calls.clear()
    stage.ports.sent.clear()

    stage.turn(*[stage.propose(b"%d" % number) for number in range(50)])

    assert stage.ports.calls == ["send", "write"]
    assert [(to, len(message.entries)) for to, message in stage.ports.sent] == [("b", 50), ("c", 50)]


def test_time_advances_after_each_batch_even_without_a_tick():
    stage = Stage()
    stage.ports.now = 5000

    stage.turn(Persisted(1))

    assert stage.node.role.name == "pre-candidate"


def test_message_queued_during_a_suspension_is_handled_before_the_deadline():
    stage = Stage()
    stage.ports.now = 5000

    stage.turn(Heartbeat("b", 1, 1))

    assert stage.node.role.name == "follower"


def test_events_reach_the_observer():
    stage = Stage()

    stage.turn(Heartbeat("b", 1, 1))

    assert [type(event) for event in stage.ports.events] == [RoleChanged]


def test_non_message_input_is_dropped_and_counted():
    stage = Stage()

    stage.turn("hello", None, 7)

    assert stage.node.dropped == {"malformed": 3}


# The alarm


def test_first_timer_is_set_to_the_nodes_first_deadline():
    stage = Stage()

    assert stage.ports.alarms == [stage.node.deadline]


def test_later_deadline_does_not_reset_the_timer():
    stage = Stage()
    first = stage.ports.alarms[-1]

    for round in range(1, 10):
        stage.ports.now += 100
        stage.turn(Heartbeat("b", 1, round))

    assert stage.ports.alarms == [first]


def test_timer_that_fires_early_is_rearmed():
    stage = Stage()
    stage.ports.now = 900
    stage.turn(Heartbeat("b", 1, 1))

    stage.tick_when_due()

    assert stage.node.role.name == "follower"
    assert stage.ports.alarms[1:] == [stage.node.deadline]
    assert stage.ports.alarms[-1] > stage.ports.now


def test_earlier_deadline_resets_the_timer():
    stage = Stage()
    stage.lead()

    assert stage.ports.alarms[-1] == stage.node.deadline == stage.ports.now + 100


def test_timer_is_always_rearmed_after_it_fires():
    stage = Stage()

    for _ in range(50):
        asked = len(stage.ports.sent)
        while len(stage.ports.sent) == asked:
            before = stage.ports.now
            stage.tick_when_due()
            assert stage.ports.now > before or len(stage.ports.sent) > asked


# Proposals


def test_proposer_gets_the_result_once_its_command_is_applied():
    stage = Stage()
    stage.lead()

    stage.turn(stage.propose(b"x"), stage.propose(b"y"))
    assert stage.replies == []
    stage.persist()
    assert stage.replies == [], "no quorum yet"
    stage.acknowledge()

    assert stage.replies == [(b"x", None, b"done: x"), (b"y", None, b"done: y")]
    assert stage.ports.applied == [b"x", b"y"]


@pytest.mark.contract("S7")
def test_leader_replies_only_after_its_own_write_is_durable():
    stage = Stage()
    stage.lead()

    stage.turn(stage.propose(b"x"))
    stage.acknowledge()
    assert stage.node.log.commit_index == stage.node.log.last_index
    assert stage.replies == []

    stage.persist()
    assert stage.replies == [(b"x", None, b"done: x")]


def test_single_voter_replies_only_after_its_write_is_durable():
    stage = Stage("a")
    stage.lead()

    stage.turn(stage.propose(b"x"))
    assert stage.replies == []

    stage.persist()
    assert stage.replies == [(b"x", None, b"done: x")]


# A disk that is waited for


def test_follower_acknowledges_a_synchronous_write_before_applying():
    stage = Stage(ports=QuickDisk())
    stage.turn(Append("b", 1, 0, 0, 0, entries(1)))
    stage.ports.calls.clear()
    stage.ports.sent.clear()

    stage.turn(Append("b", 1, 1, 1, 1, entries(1, first=2)))

    assert stage.ports.calls == ["write", "send", "apply"]
    assert [(type(message), message.match_index) for _, message in stage.ports.sent] == [(AppendAccepted, 2)]


def test_leader_sends_entries_before_writing_them():
    stage = Stage(ports=QuickDisk())
    stage.lead()
    stage.ports.calls.clear()

    stage.turn(stage.propose(b"x"))

    assert stage.ports.calls == ["send", "write"]


@pytest.mark.contract("M8")
def test_degraded_leader_sends_synchronous_writes_to_the_witness_immediately():
    stage = Stage(ports=QuickDisk(), witnesses=("c",))
    stage.lead()
    stage.tick_when_due()
    assert stage.node.leading.witness_mode.degraded
    stage.ports.sent.clear()

    stage.turn(stage.propose(b"x"))

    assert [len(message.entries) for receiver, message in stage.ports.sent if receiver == "c"] == [1]


def test_single_voter_with_a_synchronous_write_replies_in_the_same_batch():
    stage = Stage("a", ports=QuickDisk())
    stage.lead()

    stage.turn(stage.propose(b"x"))

    assert stage.replies == [(b"x", None, b"done: x")]
    assert stage.node.log.writes.waiting_since_ms is None


@pytest.mark.contract("C1")
def test_proposal_overwritten_by_a_committed_entry_ends_with_outcome_unknown():
    stage = Stage(ports=QuickDisk())
    stage.lead()
    stage.turn(stage.propose(b"x"))
    index = stage.node.log.last_index
    other = Entry(index, 9, COMMAND, b"other")

    stage.turn(Append("c", 9, index - 1, stage.node.log.term_at(index - 1), index, (other,)))

    assert stage.ports.applied == [b"other"]
    assert [(data, type(error), result) for data, error, result in stage.replies] == [(b"x", OutcomeUnknown, None)]


def test_rejected_proposal_is_answered_immediately():
    stage = Stage()
    stage.turn(Heartbeat("b", 1, 1), stage.propose(b"x"))

    [(data, error, result)] = stage.replies
    assert (data, type(error), error.leader, result) == (b"x", NotLeader, "b", None)


def test_each_proposal_rejection_has_its_own_error():
    stage = Stage(max_uncommitted_bytes=1)
    stage.lead()

    stage.turn(stage.propose(b"x"), stage.propose(b"y"), stage.propose("text"))

    assert [(data, type(error)) for data, error, _ in stage.replies] == [(b"y", Overloaded), ("text", InvalidCommand)]


@pytest.mark.parametrize(
    "message",
    [HigherTerm("c", 9), Append("c", 9, 1, 1, 1, entries(9, first=2)), Heartbeat("c", 9, 1)],
    ids=lambda m: m.handler,
)
def test_leadership_loss_gives_outcome_unknown_never_failure(message):
    stage = Stage()
    stage.lead()
    stage.turn(stage.propose(b"x"), stage.propose(b"y"))

    stage.turn(HeartbeatEcho("b", 1, 1, 0), message)

    assert [(data, type(error), result) for data, error, result in stage.replies] == [
        (b"x", OutcomeUnknown, None),
        (b"y", OutcomeUnknown, None),
    ]


def test_leader_that_loses_its_quorum_notifies_pending_proposers():
    stage = Stage()
    stage.lead()
    stage.turn(stage.propose(b"x"))

    while stage.node.role.name == "leader":
        stage.tick_when_due()

    assert [type(error) for _, error, _ in stage.replies] == [OutcomeUnknown]


def test_proposals_from_different_terms_are_not_confused():
    # x is proposed in term 1 and lost; y takes its index in term 3, under the same leader.
    stage = Stage()
    stage.lead()
    stage.turn(stage.propose(b"x"))
    index = stage.node.log.last_index
    stage.persist()
    stage.turn(Append("c", 2, 1, 1, 1, entries(2, first=2)))
    stage.persist()
    assert [(data, type(error)) for data, error, _ in stage.replies] == [(b"x", OutcomeUnknown)]

    stage.replies.clear()
    stage.ports.now += 5000
    stage.turn(Tick())
    stage.lead()
    stage.turn(stage.propose(b"y"))
    stage.persist()
    stage.acknowledge()

    assert stage.node.log.last_index > index
    assert stage.replies == [(b"y", None, b"done: y")]


def test_proposers_are_notified_when_leadership_is_lost_and_regained_in_one_batch():
    stage = Stage("a")
    stage.lead()
    stage.turn(stage.propose(b"x"))
    # A lone voter cannot be deposed by messages: move its term by hand, as a runtime never could.
    stage.node.become_follower(stage.node.term + 1, None, stage.ports.now)
    stage.node.become_candidate(stage.ports.now)
    stage.node.become_leader(stage.ports.now, {"a": 0})

    stage.turn(stage.propose(b"y"))

    assert [(data, type(error)) for data, error, _ in stage.replies] == [(b"x", OutcomeUnknown)]
    stage.persist()
    assert stage.replies[1:] == [(b"y", None, b"done: y")]


def test_every_proposer_is_answered_exactly_once():
    stage = Stage()
    stage.lead()
    stage.turn(stage.propose(b"x"))
    stage.persist()
    stage.acknowledge()

    stage.turn(HigherTerm("c", 9))
    stage.actor.abandon("the node stops")

    assert [data for data, _, _ in stage.replies] == [b"x"]


# Application


def test_no_ops_are_not_passed_to_the_state_machine():
    stage = Stage()
    stage.lead()

    assert stage.node.status().applied_index == 1
    assert stage.ports.applied == []


def test_follower_applies_commands_without_replying():
    stage = Stage()
    stage.turn(Append("b", 1, 0, 0, 2, entries(1, 1)))
    assert stage.ports.applied == []

    stage.persist()

    assert stage.ports.applied == [b"1.1", b"2.1"]
    assert stage.node.status().applied_index == 2


def test_long_backlog_is_applied_over_several_batches():
    stage = Stage(restored=Restored(1, None, entries(*[1] * 10)), max_apply_entries=4)

    stage.turn(Append("b", 1, 10, 1, 10, ()))
    assert len(stage.ports.applied) == 4
    assert stage.ports.alarms[-1] == stage.ports.now

    stage.tick_when_due()
    stage.tick_when_due()
    assert stage.ports.applied == [b"%d.1" % index for index in range(1, 11)]
    stage.tick_when_due()
    assert stage.ports.alarms[-1] == stage.node.deadline > stage.ports.now


# Crash-stop


def test_broken_storage_stops_the_node():
    stage = Stage()
    stage.lead()
    stage.turn(stage.propose(b"x"))

    with pytest.raises(StorageFailed, match="disk full"):
        stage.turn(StorageBroke("disk full"))
    stage.actor.abandon("the node stops")

    assert [(data, type(error)) for data, error, _ in stage.replies] == [(b"x", OutcomeUnknown)]


def test_state_machine_exception_stops_the_node_with_outcome_unknown():
    stage = Stage("a")
    stage.lead()
    stage.turn(stage.propose(b"fine"), stage.propose(b"explode"), stage.propose(b"never"))

    with pytest.raises(ZeroDivisionError):
        stage.persist()
    stage.actor.abandon("the node stops")

    assert [(data, type(error)) for data, error, _ in stage.replies] == [
        (b"fine", type(None)),
        (b"explode", OutcomeUnknown),
        (b"never", OutcomeUnknown),
    ]
    assert stage.ports.applied == [b"fine", b"explode"]


def test_outcome_unknown_error_names_cause_and_remedy():
    assert str(OutcomeUnknown("the node stops")) == "the outcome is unknown: the node stops; read before you retry"


# Backups


class Kept(Surroundings):
    """A state machine that takes snapshots."""

    def snapshot(self):
        self.calls.append("snapshot")
        return (b"".join(self.applied),)


@pytest.mark.contract("L1")
def test_backup_waits_until_a_quorum_confirms_the_leader():
    stage = Stage(ports=Kept())
    stage.lead()
    stage.turn(stage.propose(b"x"))
    stage.persist()
    stage.acknowledge()
    replies = []
    stage.turn(Backup(lambda error, result: replies.append((error, result))))
    assert replies == []
    assert "snapshot" not in stage.ports.calls

    (number,) = {message.round for _, message in stage.ports.sent[-2:]}
    stage.turn(HeartbeatEcho("b", stage.node.term, number, stage.node.log.last_index))

    ((error, (snapshot, chunks)),) = replies
    assert (error, tuple(chunks)) == (None, (b"x",))
    assert (snapshot.index, snapshot.term) == (stage.node.log.applied_index, stage.node.term)
    assert snapshot.configuration == stage.node.configuration


def test_backup_fails_for_a_machine_without_snapshots():
    stage = Stage("a")
    stage.lead()
    replies = []
    stage.turn(Backup(lambda error, result: replies.append((error, result))))

    ((error, result),) = replies
    assert (type(error), result) == (ReadFailed, None)


def test_pending_backup_fails_when_the_node_stops():
    stage = Stage(ports=Kept())
    replies = []
    stage.turn(Backup(lambda error, result: replies.append((error, result))))
    stage.actor.abandon("it was killed")

    ((error, result),) = replies
    assert (type(error), result) == (ReadFailed, None)


def test_backup_fails_while_the_configuration_is_unknown():
    """What says so may be cut off already at the others; a backup that names nobody could not be read."""
    stage = Stage("a", ports=Kept())
    stage.lead()
    stage.node.log.configurations = Configurations(0, Configuration.unknown())
    replies = []
    backup = Backup(lambda error, result: replies.append((error, result)))
    stage.actor._reads.serve(backup, None)

    ((error, result),) = replies
    assert (type(error), result) == (ReadFailed, None)
    assert "does not know the membership yet" in str(error)


# Commands that are proposed together


def replies_together(stage, *commands):
    """Have a leader propose commands together, and return the replies so far: a list that grows."""
    replies = []

    def reply(error, results, start, stop):
        outcomes = results if error is None else [type(error).__name__] * (stop - start)
        replies.extend(zip(commands[start:stop], outcomes, strict=True))

    stage.turn(ProposeAll(commands, reply))
    return replies


def test_batched_commands_get_their_own_results():
    stage = Stage()
    stage.lead()
    replies = replies_together(stage, b"1", b"2", b"3")
    stage.turn(stage.propose(b"4"))
    assert replies == []

    stage.persist()
    stage.acknowledge()

    assert replies == [(b"1", b"done: 1"), (b"2", b"done: 2"), (b"3", b"done: 3")]
    assert stage.replies == [(b"4", None, b"done: 4")]


def test_rejected_command_does_not_affect_the_rest_of_the_batch():
    stage = Stage(max_entry_bytes=10)
    stage.lead()
    replies = replies_together(stage, b"1", b"2" * 11, b"3", "4", b"5")
    assert replies == [(b"2" * 11, "EntryTooLarge"), ("4", "InvalidCommand")]

    stage.persist()
    stage.acknowledge()

    assert replies[2:] == [(b"1", b"done: 1"), (b"3", b"done: 3"), (b"5", b"done: 5")]


def test_batch_over_its_time_budget_defers_remaining_proposals():
    stage = Stage()
    stage.lead()
    replies = replies_together(stage, b"1", b"2", b"3")
    stage.persist()
    stage.ports.late = True

    stage.acknowledge()
    assert replies == [(b"1", b"done: 1")]

    stage.turn(Tick())
    assert replies == [(b"1", b"done: 1"), (b"2", b"done: 2")]

    stage.actor.abandon("the node stops")
    assert replies[2:] == [(b"3", "OutcomeUnknown")]


def test_commands_applied_before_a_machine_failure_are_answered():
    stage = Stage()
    stage.lead()
    replies = replies_together(stage, b"1", b"explode", b"3")
    stage.persist()

    with pytest.raises(ZeroDivisionError):
        stage.acknowledge()
    stage.actor.abandon("the node stops")

    assert replies == [(b"1", b"done: 1"), (b"explode", "OutcomeUnknown"), (b"3", "OutcomeUnknown")]


# Reads that come together


class Answering(QuickDisk):
    """A state machine that answers queries, one of them with an error."""

    def read(self, query):
        return 12 // query


def answers_together(stage, *queries):
    """Ask a lone voter several queries together, and return the replies so far: a list that grows."""
    replies = []

    def reply(error, results, start=0, stop=len(queries)):  # noqa: B008
        outcomes = results if error is None else [type(error).__name__] * (stop - start)
        replies.extend(zip(queries[start:stop], outcomes, strict=True))

    stage.turn(ReadAll(queries, LINEARIZABLE, reply))
    return replies


def test_batched_reads_get_their_own_results():
    stage = Stage("a", ports=Answering())
    stage.lead()

    assert answers_together(stage, 1, 2, 0, 4, 6) == [(1, 12), (2, 6), (0, "ZeroDivisionError"), (4, 3), (6, 2)]


def test_batch_over_its_time_budget_defers_remaining_reads():
    stage = Stage("a", ports=Answering())
    stage.lead()
    stage.ports.late = True

    replies = answers_together(stage, 1, 0, 3, 4, 6)
    stage.turn(Tick())
    assert replies == [(1, 12)]
    stage.turn(Tick())
    stage.turn(Tick())
    assert replies == [(1, 12), (0, "ZeroDivisionError"), (3, 4)]

    stage.actor.abandon("the node stops")
    assert replies[3:] == [(4, "ReadFailed"), (6, "ReadFailed")]


def test_batched_reads_all_fail_on_a_machine_without_queries():
    stage = Stage("a")
    stage.lead()

    assert answers_together(stage, 1, 2) == [(1, "ReadFailed"), (2, "ReadFailed")]


def test_machine_wrapper_exposes_exactly_the_interfaces_that_the_machine_implements():
    optional = {name for name in vars(StateMachine) if not name.startswith("_")} - {"apply"}

    assert set(vars(MachineWrapper(StateMachine()))) == optional
    assert vars(MachineWrapper(object())) == {}
