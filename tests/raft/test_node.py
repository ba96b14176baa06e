import pytest

from quorate.raft.entries import COMMAND, NOOP, Entry
from quorate.raft.errors import InvalidConfig, InvalidRestore
from quorate.raft.events.observer import FollowerHealth, MessageDropped, RoleChanged
from quorate.raft.membership import Configuration
from quorate.raft.messages import Append, AppendAccepted, Heartbeat, HeartbeatEcho, HigherTerm, VoteReply, VoteRequest
from quorate.raft.node import Node
from quorate.raft.ready import Restored
from tests.raft.member import ELECTION_TIMEOUT_MS, Member, entries, picture

ABC = Configuration(("a", "b", "c"))


# Start


@pytest.mark.parametrize("now", [-1, 0.5, None])
def test_invalid_start_time_is_refused(now):
    with pytest.raises(InvalidConfig, match="milliseconds, 0 or more"):
        Node("a", ABC, now=now)


def test_non_member_id_raises_a_specific_error():
    with pytest.raises(InvalidConfig) as refusal:
        Node("z", ABC)

    assert (refusal.value.field, refusal.value.value) == ("id", "z")
    assert "a, b, c" in str(refusal.value)


def test_node_resumes_from_its_restored_state():
    node = Node("a", ABC, restored=Restored(7, "b", entries(1, 1, 6)))

    status = node.status()
    assert (status.term, node.vote, status.last_index, status.commit_index, status.role) == (7, "b", 3, 0, "follower")
    assert node.ready() is None, "what came from the disk need not be written there"


@pytest.mark.parametrize(
    "restored",
    [
        pytest.param(Restored(2, None, entries(1, 3)), id="a term below that of the log"),
        pytest.param(Restored(0, "b"), id="a vote in no term"),
        pytest.param(Restored(5, None, entries(1, 3, 2)), id="falling terms"),
        pytest.param(Restored(5, None, entries(1, first=2)), id="a gap"),
    ],
)
def test_inconsistent_restored_state_is_rejected(restored):
    with pytest.raises(InvalidRestore):
        Node("a", ABC, restored=restored)


@pytest.mark.contract("E1")
def test_a_restarted_node_does_not_vote_for_a_second_candidate():
    before = Member("a", term=2, log=(1, 2))
    before.hear(VoteRequest("b", 3, 2, 2))

    after = Member("a", term=3, vote=before.node.vote, log=(1, 2))

    assert after.hear(VoteRequest("c", 3, 9, 2)) == [("c", VoteReply("a", 3, False))]
    assert after.hear(VoteRequest("b", 3, 2, 2)) == [("b", VoteReply("a", 3, True))]


def test_nodes_with_equal_seeds_behave_identically():
    assert picture(Member("a", seed=5).node) == picture(Member("a", seed=5).node)
    assert Member("a", seed=5).node.deadline != Member("a", seed=6).node.deadline


# Effects


def test_effects_are_returned_only_once():
    node = Node("a", ABC)
    node.step(Append("b", 1, 0, 0, 0, entries(1)), 0)

    assert node.ready().write.entries == entries(1)
    assert node.ready() is None


def test_all_input_in_one_batch_makes_one_write():
    node = Node("a", ABC)
    node.step(VoteRequest("b", 1, 0, 0), 0)
    node.step(Append("b", 1, 0, 0, 0, entries(1)), 0)
    node.step(Append("b", 1, 1, 1, 0, entries(1, first=2)), 0)

    write = node.ready().write

    assert (write.number, write.term, write.vote, write.entries) == (1, 1, "b", entries(1, 1))


def test_write_includes_term_and_vote_only_when_changed():
    member = Member("a", term=1, vote="b", stalled=True)

    member.hear(Append("b", 1, 0, 0, 0, entries(1)))
    member.hear(Heartbeat("c", 2, 1))

    assert [(write.number, write.term, write.vote) for write in member.writes] == [(1, None, None), (2, 2, None)]


@pytest.mark.contract("R9")
def test_replies_wait_for_all_preceding_writes():
    member = Member("a", term=1, stalled=True)
    for index in (1, 2, 3):
        member.hear(Append("b", 1, index - 1, min(index - 1, 1), 0, entries(1, first=index)))
    assert [write.number for write in member.writes] == [1, 2, 3]

    assert member.complete(2) == []
    assert member.complete(3) == []
    assert member.complete(1) == [("b", AppendAccepted("a", 1, index)) for index in (1, 2, 3)]
    assert member.node.log.durable_index == 3


@pytest.mark.parametrize("number", [0, -1, 2, 10**9])
@pytest.mark.contract("R9")
def test_completions_of_unknown_writes_are_ignored(number):
    member = Member("a", term=1, stalled=True)
    member.hear(Append("b", 1, 0, 0, 0, entries(1)))

    member.node.persisted(number, 0)

    assert member.effects() == []
    assert member.node.log.durable_index == 0


def test_long_backlog_is_delivered_in_batches():
    member = Member("a", term=1, log=[1] * 10, max_apply_entries=4)
    node = member.node
    node.step(Append("b", 1, 10, 1, 10, ()), 0)

    first = node.ready()
    assert (len(first.committed), node.has_work) == (4, True)
    node.applied(4)
    assert node.status().applied_index == 4
    assert [len(node.ready().committed), len(node.ready().committed)] == [4, 2]
    assert not node.has_work


def test_unsent_message_counts_as_work():
    node = Member("a", term=1).node
    node.step(Append("b", 1, 0, 0, 0, ()), 0)

    assert node.has_work
    assert node.ready().messages
    assert not node.has_work


def test_backlog_of_large_entries_is_delivered_in_smaller_batches():
    large = [Entry(index, 1, COMMAND, bytes(100_000)) for index in range(1, 9)]
    node = Node("a", ABC, restored=Restored(1, None, large))
    node.step(Append("b", 1, 8, 1, 8, ()), 0)

    portions = []
    while node.has_work:
        ready = node.ready()
        portions.append([entry.index for entry in ready.committed])
        node.applied(portions[-1][-1])
    assert portions == [[1, 2, 3], [4, 5, 6], [7, 8]]
    assert node.log.applied_bytes == sum(entry.size_bytes for entry in large)


@pytest.mark.contract("S5")
def test_committed_entries_are_delivered_in_order_without_gaps_or_repeats():
    member = Member("a", term=1)
    for index in range(1, 8):
        append = Append("b", 1, index - 1, min(index - 1, 1), index - 1, entries(1, first=index))
        member.hear(append, append)
    member.hear(Append("b", 1, 7, 1, 7, ()), Append("b", 1, 3, 1, 7, ()))

    assert member.applied == list(entries(*[1] * 7))


# Time (contract E9)


@pytest.mark.contract("E9")
def test_backward_time_step_changes_nothing():
    member = Member("a", term=1, log=(1,))
    member.now = 5000
    member.hear(Heartbeat("b", 1, 1))
    before = picture(member.node, without=("node",))

    for now in (4999, 0, -(10**9)):
        member.node.tick(now)
        member.node.persisted(1, now)

    assert picture(member.node, without=("node",)) == before


@pytest.mark.contract("E9")
def test_input_with_a_past_timestamp_uses_the_current_time():
    member = Member("a", term=1, log=(1,))
    member.now = 5000
    member.hear(Heartbeat("b", 1, 1))
    deadline = member.node.deadline

    member.node.step(Heartbeat("b", 1, 2), 10)

    assert member.node.deadline == deadline


@pytest.mark.contract("E9")
def test_every_input_advances_time_not_only_ticks():
    member = Member("a", term=1, log=(1,))
    member.hear(Heartbeat("b", 1, 1))
    deadline = member.node.deadline

    member.node.step(Heartbeat("b", 1, 2), 900)
    assert member.node.deadline == deadline + 900

    member.node.persisted(0, 1700)
    member.node.step(Heartbeat("b", 1, 3), 0)
    assert member.node.deadline == deadline + 1700


@pytest.mark.contract("E9")
def test_leader_stickiness_uses_the_requests_timestamp():
    for waited, answers in ((ELECTION_TIMEOUT_MS - 1, 0), (ELECTION_TIMEOUT_MS, 1)):
        member = Member("a", term=1, log=(1,))
        member.hear(Heartbeat("c", 1, 1))
        member.now += waited  # no tick in between

        assert len(member.hear(VoteRequest("b", 2, 1, 1))) == answers


@pytest.mark.contract("E9")
def test_check_quorum_uses_the_ticks_timestamp():
    member = Member("a", term=1, log=(1,))
    member.lead()
    member.hear(HeartbeatEcho("b", 2, 1, 0))

    member.wait(ELECTION_TIMEOUT_MS + 1)  # the process was suspended: one tick for many intervals

    assert member.role == "follower"


def test_tick_before_the_deadline_is_ignored():
    member = Member("a")
    before = picture(member.node)

    member.wait(member.node.deadline - 1)

    assert picture(member.node) == before


# Watching


def test_role_changes_are_reported():
    member = Member("a", term=1, log=(1,))

    member.lead()
    member.hear(HigherTerm("b", 9))
    member.hear(Heartbeat("c", 9, 1))

    told = [(event.role, event.term, event.leader) for event in member.events if isinstance(event, RoleChanged)]
    assert told == [
        ("pre-candidate", 1, None),
        ("candidate", 2, None),
        ("leader", 2, "a"),
        ("follower", 9, None),
        ("follower", 9, "c"),
    ]


def test_rejected_messages_are_counted_and_reported():
    member = Member("a")

    member.hear(HigherTerm("z", 1), Heartbeat("b", 1, 0), HigherTerm("z", 1))

    assert member.node.dropped == {"stranger": 2, "malformed": 1}
    told = [(event.reason, event.detail) for event in member.events if isinstance(event, MessageDropped)]
    assert told == [("stranger", "z"), ("malformed", "round must be a positive number"), ("stranger", "z")]


def test_event_and_value_reprs_show_their_fields():
    assert repr(RoleChanged("a", 2, "leader", "a")) == "RoleChanged('a', 2, 'leader', 'a')"
    assert repr(MessageDropped("a", "stranger", "z")) == "MessageDropped('a', 'stranger', 'z')"
    assert repr(FollowerHealth("a", "b", True)) == "FollowerHealth('a', 'b', True)"
    assert repr(Entry(1, 2, NOOP, b"")) == "Entry(1, 2, 0, b'', 0)"
    node = Node("a", ABC)
    node.step(VoteRequest("b", 1, 0, 0), 0)
    assert repr(node.ready().write) == "Write(1, 1, 'b', (), (0, 0), None)"


def test_entry_equality_compares_all_fields():
    entry = Entry(1, 2, 1, b"x")

    assert entry == Entry(1, 2, 1, b"x")
    assert hash(entry) == hash(Entry(1, 2, 1, b"x"))
    others = [
        Entry(2, 2, 1, b"x"),
        Entry(1, 3, 1, b"x"),
        Entry(1, 2, 0, b"x"),
        Entry(1, 2, 1, b"y"),
        Entry(1, 2, 1, b"x", 5),
        None,
    ]
    assert [entry == other for other in others] == [False] * 6


@pytest.mark.parametrize("broken", ["log ahead of term", "applied ahead", "durable ahead", "leaking bytes"])
def test_self_check_detects_corrupted_node_state(broken):
    member = Member("a", term=1, log=(1,))
    member.node.check()
    if broken == "log ahead of term":
        member.node.term = 0
    elif broken == "applied ahead":
        member.node.log.applied_index = 1
    elif broken == "durable ahead":
        member.node.log.durable_index = 2
    else:
        member.node.log.pending_bytes = -1

    with pytest.raises(AssertionError):
        member.node.check()
