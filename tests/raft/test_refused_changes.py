"""Membership changes that are refused, each with its own error, and those that change nothing."""

import sys
from unicodedata import category

import pytest

from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change, changed, is_plain
from quorate.raft.errors import (
    ChangeInProgress,
    ChangeRefused,
    InvalidChange,
    LastVoter,
    NotLeader,
    TermNotCommitted,
    TransferInProgress,
    WitnessMajority,
)
from quorate.raft.membership import MAX_MEMBERS, Configuration
from tests.raft.member import Member, leading, picture, shown


def unsettled_leader():
    member = Member("a", term=1, log=(1,))
    member.lead()
    return member


def leader_while_one_catches_up():
    member = leading()
    member.change(Change("d", VOTER))
    member.acknowledge("bc")
    return member


def leader_in_a_joint_configuration():
    member = leading(learners="de")
    member.change(Change("b", REMOVED), Change("c", REMOVED), Change("d", VOTER), Change("e", VOTER))
    assert member.node.configuration.joint
    return member


def leader_with_a_change_not_committed():
    member = leading()
    member.change(Change("c", REMOVED))
    return member


def bound_leader():
    return leading(parts={"incarnations": {"b": 7}, "witnesses": ("c",)}, voters="abcd")


def lone_leader():
    return leading("a", learners="l")


def leader_that_knows_addresses():
    """Two of its members have the same address: a program that did not mind has stored that."""
    return leading(parts={"addresses": {"a": "at a", "b": "at b", "c": "shared", "d": "shared"}}, voters="abcd")


REFUSALS = {
    "nothing committed in the term": (unsettled_leader, [Change("c", REMOVED)], TermNotCommitted),
    "a voter catches up": (leader_while_one_catches_up, [Change("c", REMOVED)], ChangeInProgress),
    "a joint configuration": (leader_in_a_joint_configuration, [Change("c", REMOVED)], ChangeInProgress),
    "a change not committed": (leader_with_a_change_not_committed, [Change("b", LEARNER)], ChangeInProgress),
    "named twice": (leading, [Change("c", REMOVED), Change("c", VOTER)], InvalidChange),
    "no part": (leading, [Change("c", "boss")], InvalidChange),
    "part is None": (leading, [Change("c", None)], InvalidChange),
    "id is empty": (leading, [Change("", VOTER)], InvalidChange),
    "id is too long": (leading, [Change("d" * 65, VOTER)], InvalidChange),
    "id is a number": (leading, [Change(7, VOTER)], InvalidChange),
    "id is None": (leading, [Change(None, LEARNER)], InvalidChange),
    "id is a list": (leading, [Change(["d"], LEARNER)], InvalidChange),
    "id with a line end": (leading, [Change("d\n", VOTER)], InvalidChange),
    "id with an escape sequence": (leading, [Change("d\x1b[2J", LEARNER)], InvalidChange),
    "address with a line end": (leading, [Change("d", VOTER, "d:1\r\n")], InvalidChange),
    "id that no text can hold": (leading, [Change("\ud800", VOTER)], InvalidChange),
    "address that no text can hold": (leading, [Change("d", VOTER, "\ud800")], InvalidChange),
    "address too long": (leading, [Change("d", LEARNER, "x" * 256)], InvalidChange),
    "address is a number": (leading, [Change("d", LEARNER, 7000)], InvalidChange),
    "priority too high": (leading, [Change("b", VOTER, priority=1001)], InvalidChange),
    "absurd incarnation": (leading, [Change("d", VOTER, incarnation=-1)], InvalidChange),
    "another incarnation": (bound_leader, [Change("b", VOTER, incarnation=8)], InvalidChange),
    "a voter as witness": (bound_leader, [Change("b", VOTER, witness=True)], InvalidChange),
    "a witness as voter": (bound_leader, [Change("c", VOTER, witness=False)], InvalidChange),
    "the last voter removed": (lone_leader, [Change("a", REMOVED)], LastVoter),
    "the last voter demoted": (lone_leader, [Change("a", LEARNER)], LastVoter),
    "all removed": (leading, [Change(id, REMOVED) for id in "abc"], LastVoter),
    "only a witness left": (bound_leader, [Change(id, REMOVED) for id in "abd"], LastVoter),
    "two witnesses of three": (
        leading,
        [Change("b", REMOVED), Change("c", REMOVED), *[Change(id, VOTER, witness=True) for id in "de"]],
        WitnessMajority,
    ),
    "the address of another member": (leader_that_knows_addresses, [Change("e", LEARNER, "at b")], InvalidChange),
    "the same address for two": (
        leader_that_knows_addresses,
        [Change("a", VOTER, "new"), Change("b", VOTER, "new")],
        InvalidChange,
    ),
    "too many members": (leading, [Change(f"l{i}", LEARNER) for i in range(MAX_MEMBERS)], InvalidChange),
    "too many members in the joint configuration": (
        leading,
        [Change("b", REMOVED), Change("c", REMOVED), *[Change(f"l{i}", LEARNER) for i in range(MAX_MEMBERS - 1)]],
        InvalidChange,
    ),
}


@pytest.mark.contract("A4", "M2", "M6", "M8")
@pytest.mark.parametrize("why", REFUSALS)
def test_invalid_change_raises_a_specific_error_and_has_no_effect(why):
    begin, changes, kind = REFUSALS[why]
    member = begin()
    before = picture(member.node, without=("_tickets", "node"))

    with pytest.raises(ChangeRefused) as refusal:
        member.change(*changes)

    assert type(refusal.value) is kind
    assert picture(member.node, without=("_tickets", "node")) == before
    member.effects()
    assert picture(member.node, without=("_tickets", "node")) == before, "the refusal had consequences"


@pytest.mark.contract("M11")
@pytest.mark.parametrize(
    ("changes", "addresses"),
    [
        ([Change("a", VOTER, "at b"), Change("b", VOTER, "at a")], "at b,at a,shared,shared"),
        ([Change("a", VOTER, "at b"), Change("b", REMOVED)], "at b,,shared,shared"),
        ([Change("a", VOTER, "")], ",at b,shared,shared"),
        ([Change("a", VOTER, ""), Change("b", VOTER, "")], ",,shared,shared"),
        ([Change("c", VOTER, "shared")], "at a,at b,shared,shared"),
        ([Change("d", LEARNER)], "at a,at b,shared,shared"),
    ],
    ids=["swapped", "taken over", "none", "none twice", "as it was", "another change"],
)
def test_change_is_accepted_if_final_addresses_are_distinct(changes, addresses):
    configuration = leader_that_knows_addresses().node.configuration

    target = changed(configuration, changes)

    assert ",".join(target.addresses.get(member, "") for member in "abcd") == addresses


def test_duplicate_address_error_names_the_address_owner():
    with pytest.raises(InvalidChange, match="^cannot change e: at b is the address of b; .* remove or move b"):
        leader_that_knows_addresses().change(Change("e", LEARNER, "at b"))


@pytest.mark.contract("M2", "L3")
def test_change_is_rejected_during_a_leadership_transfer():
    member = leading()
    member.transfer("b")
    before = picture(member.node, without=("_tickets", "node"))

    with pytest.raises(TransferInProgress) as refusal:
        member.change(Change("c", REMOVED))

    assert refusal.value.target == "b"
    assert picture(member.node, without=("_tickets", "node")) == before


@pytest.mark.contract("M2")
def test_rejection_names_the_condition_to_wait_for():
    for begin, index in [
        (leader_with_a_change_not_committed, 3),
        (leader_in_a_joint_configuration, 3),
        (leader_while_one_catches_up, 3),
    ]:
        member = begin()
        with pytest.raises(ChangeInProgress) as refusal:
            member.change(Change("c", REMOVED))
        assert refusal.value.index in (0, index)
        assert "another membership change" in str(refusal.value)
    with pytest.raises(TermNotCommitted, match="the leader of term 2 is not ready yet"):
        unsettled_leader().change(Change("c", REMOVED))


def test_non_leader_rejects_membership_changes():
    member = Member("a", term=1, log=(1,))

    with pytest.raises(NotLeader):
        member.change(Change("c", REMOVED))


@pytest.mark.contract("M6")
@pytest.mark.parametrize("count", [MAX_MEMBERS - 3, MAX_MEMBERS])
def test_change_that_temporarily_exceeds_the_member_limit_is_rejected(count):
    voters = tuple(f"v{i:02}" for i in range(40))
    member = Member("v00", voters, term=1, log=(1,))
    member.lead()
    member.acknowledge(member.node.other_voters)
    changes = [Change(f"v{i:02}", REMOVED) for i in range(10, 40)] + [Change(f"w{i}", VOTER) for i in range(count - 30)]
    before = picture(member.node, without=("_tickets", "node"))

    with pytest.raises(InvalidChange):
        member.change(*changes)

    member.effects()
    assert picture(member.node, without=("_tickets", "node")) == before


@pytest.mark.contract("M6")
@pytest.mark.parametrize(
    "change", [Change("b", VOTER), Change("z", REMOVED), Change("a", VOTER), Change("l", LEARNER)], ids=repr
)
def test_repeating_an_add_or_remove_is_harmless(change):
    member = leading(learners="l")
    last_index = member.node.log.last_index

    ticket = member.change(change)

    assert member.answered(ticket) == [0], "there was never another configuration than the first"
    assert (member.node.log.last_index, shown(member.node)) == (last_index, "abc//l")
    assert not member.node.configuration.joint


@pytest.mark.contract("M6")
def test_repeated_change_returns_the_original_entry():
    member = leading()
    member.change(Change("c", REMOVED))
    member.acknowledge("b")

    again = member.change(Change("c", REMOVED))

    assert member.answered(again) == [3]
    assert member.node.log.last_index == 3


@pytest.mark.contract("A4")
def test_legacy_ids_and_addresses_can_be_changed_and_removed():
    stored = Configuration(("a", "b\x1b"), learners=("c\n",), addresses={"b\x1b": "at b\n"})

    promoted = changed(stored, [Change("c\n", VOTER, "at c")])
    left = changed(promoted, [Change("b\x1b", REMOVED)])

    assert promoted.addresses == {"b\x1b": "at b\n", "c\n": "at c"}
    assert left.members == ("a", "c\n")


@pytest.mark.contract("A4")
@pytest.mark.long
def test_new_id_must_be_printable():
    refused = [letter for letter in map(chr, range(sys.maxunicode + 1)) if not is_plain(letter)]

    assert not any(letter.isprintable() for letter in refused)
    assert {category(letter) for letter in refused} >= {"Cc", "Zl", "Zp"}
    obeyed = (letter for letter in map(chr, range(sys.maxunicode + 1)) if category(letter) in ("Cc", "Zl", "Zp"))
    assert set(obeyed) <= set(refused)
