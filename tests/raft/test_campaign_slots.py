"""Members whose election timers fire together do not campaign at the same instant."""

import pytest

from quorate.raft.messages import PreVoteRequest, VoteRequest
from tests.raft.member import ELECTION_TIMEOUT_MS, Member

HEARTBEAT_MS = 100
WRITE_MS = 1500


def campaign_time_after_granting_a_pre_vote(id):
    """Return when a voter with a slow disk campaigns, if the member that it granted a pre-vote is never heard again."""
    member = Member(id, voters="abcde", term=1, log=(1,), stalled=True)
    member.hear(VoteRequest("a", 2, 1, 1))
    member.now = WRITE_MS
    member.complete()
    assert [reply.granted for _, reply in member.hear(PreVoteRequest("a", 3, 7, 1, 1))] == [True]
    while member.role == "follower":
        member.now = max(member.now, member.node.deadline)
        member.wait(0)
    return member.now


@pytest.mark.contract("E7")
def test_campaigns_are_staggered_by_one_heartbeat_after_voters_grant_the_same_pre_vote():
    times = [campaign_time_after_granting_a_pre_vote(id) for id in "bcde"]

    assert 3 * WRITE_MS <= times[0] < 3 * WRITE_MS + ELECTION_TIMEOUT_MS
    assert times == [times[0] + slot * HEARTBEAT_MS for slot in range(4)]
