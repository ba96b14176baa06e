"""Whose digests a leader compares."""

import pytest

from raft.changes import REMOVED, Change
from raft.machines.state_digest import StateDigest
from raft.members.state_comparison import DigestReport, StateComparison
from tests.raft.member import leading


@pytest.mark.contract("M16", "M5")
def test_a_leader_that_is_no_member_any_more_compares_the_others():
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
    comparison = StateComparison(node, state)

    state.begin(1)
    comparison.settle(leader.now)  # its own digest is the first, and does not count
    for member, digest in (("b", 7), ("c", 7), ("d", 8)):
        comparison.on_report(DigestReport(member, node.term, 1, digest), leader.now)

    assert node.log.entry(node.log.last_index).data == state.outcome(1, 7)
