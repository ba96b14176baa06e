"""A batch of proposals behaves like individual proposals, up to the first rejection."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.raft.entries import OVERHEAD_BYTES
from quorate.raft.errors import (
    EntryTooLarge,
    InvalidCommand,
    NoSpace,
    NotLeader,
    Overloaded,
    ProposalRefused,
    TransferInProgress,
)
from tests.raft.member import Member, leading

MAXIMUM = 50


def propose_all(member, *commands):
    """The index of the first new entry, how many there are, and the kind of the refusal."""
    first, accepted, refusal = member.node.propose_all(list(commands), member.now)
    return first, accepted, None if refusal is None else type(refusal)


def data_from(member, first):
    log = member.node.log
    return [log.entry(index).data for index in range(first, log.last_index + 1)]


def test_commands_are_appended_in_order():
    member = leading()

    assert propose_all(member, b"a", b"", b"c") == (3, 3, None)

    assert data_from(member, 3) == [b"a", b"", b"c"]
    assert [member.node.log.entry(index).term for index in (3, 4, 5)] == [2, 2, 2]


def test_empty_proposal_batch_changes_nothing():
    assert propose_all(leading()) == (3, 0, None)


@pytest.mark.parametrize(
    "bad, refusal", [("text", InvalidCommand), (b"x" * (MAXIMUM + 1), EntryTooLarge)], ids=["no bytes", "too long"]
)
def test_first_rejection_ends_the_proposal_batch(bad, refusal):
    member = leading(max_entry_bytes=MAXIMUM)

    assert propose_all(member, b"a", b"b", bad, b"d") == (3, 2, refusal)

    assert data_from(member, 3) == [b"a", b"b"]


@pytest.mark.contract("R7")
def test_pending_bytes_limit_applies_within_a_batch():
    member = leading(max_uncommitted_bytes=3 * (OVERHEAD_BYTES + 1))

    assert propose_all(member, *[b"x"] * 5) == (3, 3, Overloaded)


@pytest.mark.contract("D2")
def test_disk_space_limit_applies_within_a_batch():
    member = leading()
    member.node.disk_space.note(member.node.log.taken_bytes + 2 * (OVERHEAD_BYTES + 1), True)

    assert propose_all(member, *[b"x"] * 5) == (3, 2, NoSpace)


def test_non_leader_or_transferring_leader_accepts_no_proposals():
    follower, former = Member("a"), leading()
    former.transfer("b")

    assert propose_all(follower, b"x", b"y") == (0, 0, NotLeader)
    assert propose_all(former, b"x", b"y") == (3, 0, TransferInProgress)


@given(
    st.lists(st.sampled_from([b"", b"x" * 20, b"x" * MAXIMUM, b"x" * (MAXIMUM + 1), None]), max_size=12),
    st.integers(1, 400),
    st.none() | st.integers(0, 400),
)
def test_batch_has_the_same_outcome_as_individual_proposals(commands, most, room):
    together, alone = (leading(max_entry_bytes=MAXIMUM, max_uncommitted_bytes=most) for _ in range(2))
    for member in (together, alone):
        if room is not None:
            member.node.disk_space.note(member.node.log.taken_bytes + room, True)

    _, accepted, refusal = together.node.propose_all(commands, together.now)

    for number, command in enumerate(commands):
        try:
            alone.node.propose(command, alone.now)
        except ProposalRefused as error:
            assert (number, str(error)) == (accepted, str(refusal))
            break
    else:
        assert (accepted, refusal) == (len(commands), None)
    assert data_from(together, 3) == data_from(alone, 3)
