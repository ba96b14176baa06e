"""Which members' state digests a leader compares."""

from unittest.mock import Mock

import pytest

from quorate.raft.changes import REMOVED, Change
from quorate.raft.entries import COMMAND
from quorate.raft.machines.state_digest import PROMPT_LEVEL, StateDigest
from quorate.raft.members.checksum_comparison import RESULTS, STATE, ChecksumComparison, ChecksumReport
from quorate.raft.members.state_comparison import DigestReport, StateComparison
from tests.raft.member import Member, leading


@pytest.mark.contract("M16", "M5")
def test_removed_leader_still_compares_the_other_members():
    leader = leading("abcd")
    node = leader.node
    leader.acknowledge("bcd")
    leader.change(Change("a", REMOVED))
    while "a" in node.configuration.members:
        leader.acknowledge("bcd")
        leader.wait(100)  # nobody takes over
        leader.echo("bcd")
    assert leader.role == "leader"
    state = StateDigest(lambda: [b"state"])
    comparison = StateComparison(node, state, is_cheap=lambda: True)

    state.begin(1)
    comparison.settle(leader.now)  # its own digest is the first, and does not count
    for member, digest in (("b", 7), ("c", 7), ("d", 8)):
        comparison.on_digest_report(DigestReport(member, node.term, 1, digest), leader.now)

    assert node.log.entry(node.log.last_index).data == state.outcome(1, 7)


@pytest.mark.contract("M16")
def test_member_is_listed_as_diverged_until_it_reports_matching_checksums():
    leader = leading("abc")
    state = StateDigest(None)
    comparison = ChecksumComparison(leader.node, Mock(state=state, **{"typed.checksums.dispute": None}))

    def diverged_after(index, **tables):
        for id, table in tables.items():
            comparison.on_checksum_report(ChecksumReport(id, leader.node.term, STATE, index, table), leader.now)
        return list(state.diverged)

    assert diverged_after(1, a=b"..1", b=b"..1", c=b"..2") == ["c"]
    assert diverged_after(2, a=b"..3", b=b"..3") == ["c"]
    assert diverged_after(2, c=b"..3") == []


@pytest.mark.contract("M10")
def test_results_that_a_member_of_0_4_reports_are_ignored():
    leader = leading("abc")
    node = leader.node
    state = StateDigest(None)
    comparison = ChecksumComparison(node, Mock(state=state))
    last_index = node.log.last_index

    comparison.on_checksum_report(ChecksumReport("a", node.term, RESULTS, 1, b"..1"), leader.now)
    leader.hear(ChecksumReport("b", node.term, RESULTS, 1, b"..1"), ChecksumReport("c", node.term, RESULTS, 1, b"..2"))

    assert (node.log.last_index, node.dropped) == (last_index, {})
    assert not state.diverged


def test_digest_report_is_validated_like_any_other_message():
    leader = leading("abc")
    node, term = leader.node, leader.node.term
    StateComparison(node, StateDigest(lambda: [b"state"]), is_cheap=lambda: True)

    leader.hear(DigestReport("b", term, 0, 7), DigestReport("x", term + 1, 1, 7))
    assert (node.dropped, node.term) == ({"malformed": 1, "stranger": 1}, term)

    leader.hear(DigestReport("b", term + 1, 1, 7))
    assert (leader.role, node.term) == ("follower", term + 1)


def test_node_without_state_comparison_drops_a_digest_report():
    leader = leading("abc")

    leader.hear(DigestReport("b", leader.node.term + 1, 1, 7))

    assert (leader.role, leader.node.dropped) == ("leader", {"malformed": 1})


@pytest.mark.contract("M16")
@pytest.mark.parametrize("level", [PROMPT_LEVEL - 1, PROMPT_LEVEL])
def test_old_comparison_is_skipped_only_where_a_timer_brings_the_next_one(level):
    node = Member(term=1, log=(1,), program=level, parts={"feature_level": level}).node
    node.log.append(1, COMMAND, b"", stamp_ms=5000)
    state = StateDigest(lambda: [b"state"])
    state.every_ms = 1000
    StateComparison(node, state, is_cheap=lambda: True)

    assert state.is_outdated(1, 0) == (level == PROMPT_LEVEL)
    assert not state.is_outdated(1, 4000)
