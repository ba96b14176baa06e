"""Real members leave their cluster, or stay away and are removed."""

import asyncio

import pytest

from quorate import AsyncMember, LastVoter, MemberClosed, OutcomeUnknown
from tests.member.members import (
    T,
    async_running,
    bound,
    configuration_of,
    create,
    free_peers,
    leader_of,
    line_with,
    ready,
    runtime_of,
    says,
)
from tests.support.waiting import until

pytestmark = pytest.mark.contract("M20")


def test_follower_and_leader_leave_but_the_last_voter_stays(start):
    members = start(3, join="auto")
    members[0].put("k", "v", timeout=T)
    follower = next(member for member in members if member is not leader_of(members))
    members.remove(follower)

    follower.leave(T)

    bound(members[0], *(member.name for member in members))
    with pytest.raises(MemberClosed):
        follower.leave(T)

    leader = leader_of(members)
    members.remove(leader)
    leader.leave(T)

    (last,) = members
    assert last.cas("k", "v", "alone", timeout=T)
    with pytest.raises(LastVoter):
        last.leave(T)
    assert ready(last).get("k", timeout=T) == b"alone"

    leader.start()
    bound(ready(leader), leader.name, last.name)


def test_leaving_without_a_majority_times_out_and_can_be_repeated(start):
    first, *others = start(3)
    bound(first, "n1", "n2", "n3")
    for member in others:
        member.close()

    with pytest.raises(OutcomeUnknown, match=r"n1 saw no leader confirm its removal within 0\.2 s"):
        first.leave(0.2)

    for member in others:
        member.start()
    first.leave(T)
    bound(others[0], "n2", "n3")


def test_async_member_leaves(tmp_path):
    async def main():
        async with async_running(create(tmp_path, 2, kind=AsyncMember)) as (first, second):
            await second.leave(T)

            with pytest.raises(MemberClosed):
                await second.get("k")
            await first.put("k", "alone", timeout=T)
            with pytest.raises(LastVoter):
                await first.leave(T)

    asyncio.run(main())


@pytest.mark.parametrize("who", ["leader", "follower"])
def test_member_that_removes_itself_learns_the_outcome(start, who):
    members = start(3, join="auto")
    leader = leader_of(members)
    member = next(member for member in members if (member is leader) == (who == "leader"))
    members.remove(member)
    until(lambda: runtime_of(member).membership.joining._was_member)  # or it takes the removal for an earlier one

    member.cluster.remove_member(member.name, timeout=T)

    bound(members[0], *(other.name for other in members))
    says(member, "it was removed from the cluster; stop it or, to have it join again, restart it")


@pytest.mark.usefixtures("steady_leader")  # each leader measures an absence from its own election
def test_absent_voter_is_removed_only_once_replaced_and_joins_again_when_it_returns(launch, logged):
    peers, settings = free_peers(4), {"join": "auto", "remove_absent_after_ms": 800}
    own = peers.pop("n4")
    first, second, third = [launch(name, peers, **settings) for name in peers]
    bound(ready(first, second, third), *peers)

    third.close()

    assert line_with(logged, "Start n3 again") == (
        "WARNING 2 of 3 voters are present, so one more failure stops the cluster. Start n3 again; for each that is "
        "gone for good, start a replacement with QUORATE_JOIN=auto, and then it is removed\n"
    )
    assert "n3" in configuration_of(first).voters

    launch("n4", peers, advertise=own, **settings)
    bound(first, "n1", "n2", "n4")
    first.put("k", "v", timeout=T)

    third.start()
    assert ready(third).get("k", timeout=T) == b"v"
    bound(first, *peers, "n4")


@pytest.mark.usefixtures("steady_leader")
def test_joining_witness_replaces_an_absent_one(launch):
    peers = free_peers(4)
    own = peers.pop("n4")
    settings = {"join": "auto", "remove_absent_after_ms": 800}
    first, second, witness = [launch(name, peers, witnesses=["n3"], **settings) for name in peers]
    bound(ready(first, second, witness), *peers)
    witness.close()

    launch("n4", peers, advertise=own, witness=True, **settings)

    bound(first, "n1", "n2", "n4")
