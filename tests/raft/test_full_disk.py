"""Full disks: a command needs space for its entry, and a node without space lets others lead (contract D2)."""

import pytest

from quorate.raft.config import Config
from quorate.raft.entries import COMMAND, NOOP, OVERHEAD_BYTES, Entry
from quorate.raft.errors import NoSpace, Overloaded
from quorate.raft.events.observer import SpaceChanged
from quorate.raft.membership import Configuration
from quorate.raft.messages import Append, AppendAccepted, Heartbeat, HeartbeatEcho, NoRoom, TimeoutNow
from quorate.raft.node import Node
from tests.raft.member import ELECTION_TIMEOUT_MS, Member, entries, leading

pytestmark = pytest.mark.contract("D2")
SIZE_BYTES = OVERHEAD_BYTES + 10
TEN = b"0123456789"


def leave_room(member, size_bytes, is_full=True):
    """The storage has room for so many more bytes."""
    member.node.disk_space.note(member.node.log.taken_bytes + size_bytes, is_full)


# Who proposes


def test_command_is_rejected_before_append_when_the_disk_is_full():
    member = leading()
    leave_room(member, 2 * SIZE_BYTES)
    member.propose(TEN, TEN)
    last_index = member.node.log.last_index

    with pytest.raises(NoSpace, match="needs 42 bytes of log, and 0 are left; free some space there") as caught:
        member.node.propose(TEN, member.now)
    assert (caught.value.size_bytes, caught.value.room_bytes) == (SIZE_BYTES, 0)
    with pytest.raises(NoSpace):
        member.node.propose(b"", member.now)
    assert member.node.log.last_index == last_index


def test_insufficient_space_raises_overloaded_unless_the_disk_is_full():
    member = leading()
    leave_room(member, SIZE_BYTES - 1, is_full=False)

    with pytest.raises(Overloaded):
        member.node.propose(TEN, member.now)
    leave_room(member, SIZE_BYTES, is_full=False)
    member.propose(TEN)


def test_disk_space_is_accounted_for_at_append_not_at_write():
    member = leading()
    member.stalled = True
    leave_room(member, 3 * SIZE_BYTES)
    for _ in range(3):
        member.node.propose(TEN, member.now)

    with pytest.raises(NoSpace):
        member.node.propose(TEN, member.now)


def test_storage_that_reports_no_limit_is_unbounded():
    member = leading()
    member.propose(*[TEN] * 1000)


def test_granted_disk_space_is_never_revoked():
    member = leading()
    leave_room(member, 2 * SIZE_BYTES, is_full=False)
    leave_room(member, 0)
    member.propose(TEN, TEN)


def test_leader_no_op_needs_no_free_space():
    member = Member("a", log=(1,), term=1)
    leave_room(member, 0)
    member.lead()
    assert member.node.log.entry(2).kind == NOOP


def test_full_disk_is_reported_in_events_and_status():
    member = leading()
    leave_room(member, 0)
    leave_room(member, 0)
    assert member.node.status().disk_full
    leave_room(member, 9, is_full=False)
    assert not member.node.status().disk_full
    member.effects()
    assert [event.full for event in member.events if isinstance(event, SpaceChanged)] == [True, False]


# Who follows


def test_follower_with_a_full_disk_rejects_entries_and_gives_the_reason():
    member = Member("a", log=(1,), term=1)
    leave_room(member, SIZE_BYTES)

    sent = member.hear(Append("b", 1, 1, 1, 1, (Entry(2, 1, COMMAND, TEN), Entry(3, 1, COMMAND, TEN))))
    assert ("b", NoRoom("a", 1, 2)) in sent
    assert ("b", AppendAccepted("a", 1, 2)) in sent
    assert member.node.log.last_index == 2

    sent = member.hear(Append("b", 1, 2, 1, 2, (Entry(3, 1, COMMAND, TEN),)))
    assert sent == [("b", NoRoom("a", 1, 2))]
    assert member.node.log.commit_index == 2, "what it holds may be committed all the same"


def test_already_stored_entries_need_no_free_space():
    member = Member("a", log=(1, 1, 1), term=1)
    leave_room(member, 0)

    assert member.hear(Append("b", 1, 1, 1, 1, tuple(entries(1, 1, first=2)))) == [("b", AppendAccepted("a", 1, 3))]


def test_follower_with_a_full_disk_still_handles_no_ops_heartbeats_and_votes():
    member = Member("a", log=(1,), term=1)
    leave_room(member, 0)

    assert member.hear(Heartbeat("b", 2, 1)) == [("b", HeartbeatEcho("a", 2, 1, 0))]
    (accepted,) = member.hear(Append("b", 2, 1, 1, 1, (Entry(2, 2, NOOP, b""),)))
    assert accepted == ("b", AppendAccepted("a", 2, 2, round=1))


def test_conflict_truncates_only_if_the_new_entries_fit():
    member = Member("a", log=(1, 1, 1), term=1)
    leave_room(member, SIZE_BYTES)
    member.hear(Append("b", 2, 1, 1, 1, (Entry(2, 2, COMMAND, TEN),)))
    assert (member.node.log.last_index, member.node.log.last_term) == (2, 2)

    member.hear(Append("c", 3, 1, 1, 1, (Entry(2, 3, COMMAND, TEN),)))
    assert member.node.log.last_term == 2


def test_entries_dropped_before_a_write_release_their_space():
    member = Member("a", log=(1,), term=1)
    leave_room(member, SIZE_BYTES)
    node = member.node
    node.step(Append("b", 2, 1, 1, 1, (Entry(2, 2, COMMAND, TEN),)), member.now)
    node.step(Append("c", 3, 1, 1, 1, (Entry(2, 3, NOOP, b""),)), member.now)
    assert node.log.taken_bytes == OVERHEAD_BYTES
    member.effects()
    member.hear(Append("d", 4, 1, 1, 1, (Entry(2, 4, NOOP, b""),)))
    assert node.log.taken_bytes == 2 * OVERHEAD_BYTES, "what was handed to the disk counts for ever"


def test_follower_with_a_full_disk_declines_a_transfer_and_gives_the_reason():
    member = Member("a", log=(1,), term=1)
    member.hear(Heartbeat("b", 1, 1))
    leave_room(member, 0)
    assert member.hear(TimeoutNow("c", 1, 1)) == [], "c does not lead"
    assert member.hear(TimeoutNow("b", 1, 1)) == [("b", NoRoom("a", 1, 1))]
    leave_room(member, 0, is_full=False)
    member.take_over(TimeoutNow("b", 1, 1))
    assert member.role == "candidate"


def test_follower_with_a_full_disk_delays_its_campaign():
    node = Node("a", Configuration(("a", "b", "c")), Config(election_timeout_ms=ELECTION_TIMEOUT_MS))
    node.disk_space.note(0, True)
    drawn = [node.eligibility.draw_timeout() for _ in range(200)]
    assert min(drawn) >= 2 * ELECTION_TIMEOUT_MS and max(drawn) < 3 * ELECTION_TIMEOUT_MS


# Who leads


def test_leader_reports_a_follower_with_a_full_disk_and_backs_off():
    member = leading()
    last_index = member.node.log.last_index
    member.hear(AppendAccepted("b", member.node.term, last_index), AppendAccepted("c", member.node.term, last_index))
    member.propose(TEN)
    assert member.hear(NoRoom("b", member.node.term, last_index)) == []
    assert [follower.no_room for follower in member.node.status().followers] == [True, False]

    appends = []
    for _ in range(20):
        sent = member.wait(ELECTION_TIMEOUT_MS // 10) + member.echo("bc")
        appends += [message for to, message in sent if to == "b" and isinstance(message, Append)]
        if appends:
            break
    assert [message.prev_index for message in appends] == [last_index]

    member.hear(AppendAccepted("b", member.node.term, last_index + 1))
    assert not member.node.status().followers[0].no_room


def test_stale_disk_full_rejection_is_ignored():
    member = leading()
    last_index = member.node.log.last_index
    member.hear(AppendAccepted("b", member.node.term, last_index))
    member.hear(NoRoom("b", member.node.term, last_index - 1))
    assert not member.node.status().followers[0].no_room


def test_leader_with_a_full_disk_transfers_leadership_to_a_member_with_free_space():
    member = leading("abc")
    last_index = member.node.log.last_index
    member.hear(*[AppendAccepted(follower, member.node.term, last_index) for follower in "bc"])
    member.propose(TEN)
    member.hear(AppendAccepted("c", member.node.term, last_index + 1), NoRoom("b", member.node.term, last_index))
    leave_room(member, 0)

    told = []
    for _ in range(30):
        sent = member.echo("bc") + member.wait(ELECTION_TIMEOUT_MS // 10)
        told += [to for to, message in sent if isinstance(message, TimeoutNow)]
        if told:
            break
    assert set(told) == {"c"}


def test_leader_resumes_immediately_if_the_transfer_targets_disk_is_full():
    """It is asked again and again where it has a higher priority, and no command is taken meanwhile."""
    member = leading("abc")
    last_index = member.node.log.last_index
    ticket = member.transfer("b")
    member.echo("bc")
    assert member.node.transfer is not None

    member.hear(NoRoom("b", member.node.term, last_index))
    member.wait(0)
    assert [str(answer.error) for answer in member.answers if answer.ticket == ticket] == [
        "leadership was not transferred to b: its disk is full; check who leads, then try again"
    ]
    member.propose(TEN)

    member.hear(AppendAccepted("b", member.node.term, last_index))
    assert not member.node.status().followers[0].no_room, "it may have room again"
