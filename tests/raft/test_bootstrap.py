"""Empty members probe their peers before voting, so lost disks do not bootstrap a second cluster (contract M12)."""

import pytest

from quorate.raft.events.observer import RefusalEnded, Refused
from quorate.raft.membership import Configuration
from quorate.raft.messages import (
    Append,
    Heartbeat,
    HigherTerm,
    NotMember,
    PreVoteReply,
    PreVoteRequest,
    VoteRequest,
    WrongIncarnation,
)
from tests.raft.cluster import Cluster
from tests.raft.member import ELECTION_TIMEOUT_MS, Member, entries, signed

OWN, OF_B, OTHER = 1, 2, 99
CLUSTER = 77


def bootstrapper(**arguments):
    """A member that has just started with an empty disk, and what it asks; nobody has answered."""
    member = Member("a", incarnation=OWN, greeted=False, **arguments)
    return member, member.wait(0)


def refusal(cluster=CLUSTER, sender="b"):
    return signed(WrongIncarnation(sender, 4, OTHER), incarnation=OF_B, cluster=cluster)


def answer(sender, asked, **fields):
    return signed(PreVoteReply(sender, 0, asked[0][1].campaign, False), **fields)


@pytest.mark.contract("M12")
def test_empty_member_probes_all_peers_and_retries_unresponsive_peers():
    member, asked = bootstrapper()
    assert [(to, type(question)) for to, question in asked] == [("b", PreVoteRequest), ("c", PreVoteRequest)]

    member.hear(answer("b", asked))

    assert [to for to, _ in member.time_out()] == ["c"]
    member.hear(answer("c", asked))
    assert getattr(member.node.eligibility.bootstrapper, "deadline", None) is None


@pytest.mark.contract("M12")
def test_empty_member_elects_no_leader_before_all_peers_reply():
    member, asked = bootstrapper()
    member.hear(answer("b", asked))

    sent = member.hear(PreVoteRequest("b", 1, 7, 0, 0), VoteRequest("b", 1, 0, 0))
    assert [(to, reply.granted) for to, reply in sent] == [("b", False)]
    assert member.node.term == 0
    member.hear(HigherTerm("b", 1))  # it tells nothing of the disk
    assert member.hear(VoteRequest("c", 1, 0, 0)) == []
    assert (member.node.term, member.node.vote) == (1, None)

    member.hear(answer("c", asked))

    assert [(to, reply.granted) for to, reply in member.hear(VoteRequest("c", 1, 0, 0))] == [("c", True)]


@pytest.mark.contract("M12")
def test_bootstrap_waits_three_election_timeouts_for_an_unresponsive_peer():
    member, asked = bootstrapper()
    member.hear(answer("b", asked))

    while member.role == "follower":
        member.time_out()

    assert 3 * ELECTION_TIMEOUT_MS <= member.now <= 4 * ELECTION_TIMEOUT_MS + 1


@pytest.mark.contract("M12")
def test_member_rejected_by_an_existing_cluster_never_bootstraps():
    member, asked = bootstrapper()
    member.hear(answer("c", asked), refusal())

    sent = []
    for _ in range(100):
        sent += member.time_out()

    assert member.now > 20 * ELECTION_TIMEOUT_MS, "the one that refuses may be down for now"
    assert (member.role, member.node.term) == ("follower", 0)
    assert {(to, type(question)) for to, question in sent} == {("b", PreVoteRequest)}
    assert len(sent) <= member.now // ELECTION_TIMEOUT_MS + 1
    assert [type(event) for event in member.events if isinstance(event, Refused)] == [Refused]


@pytest.mark.parametrize(
    ("lagging", "current"),
    [
        (NotMember("b", 1, 0, 0, 0), WrongIncarnation("c", 1, OTHER)),
        (NotMember("b", 1, 1, 5, OTHER), NotMember("c", 1, 1, 9, 0)),
        (WrongIncarnation("b", 1, OTHER), NotMember("c", 1, 1, 9, 0)),
    ],
)
def test_lagging_peer_does_not_hide_why_the_member_is_rejected(lagging, current):
    member, _ = bootstrapper()

    member.hear(lagging, current, lagging, current, lagging)

    assert [event.bound for event in member.events if isinstance(event, Refused)] == [lagging.bound, current.bound]


def test_withdrawn_rejection_does_not_hide_the_next_one():
    member, asked = bootstrapper()

    member.hear(refusal(), answer("b", asked), NotMember("c", 1, 0, 0, 0))

    assert [event.by for event in member.events if isinstance(event, Refused)] == ["b", "c"]


@pytest.mark.contract("M12")
@pytest.mark.parametrize(("cluster", "role"), [(0, "pre-candidate"), (CLUSTER, "follower")])
def test_bootstrap_proceeds_once_no_peer_rejects_the_member_unless_a_cluster_was_committed(cluster, role):
    member, asked = bootstrapper()
    member.hear(answer("c", asked), refusal(cluster))
    member.wait(10 * ELECTION_TIMEOUT_MS)

    member.hear(answer("b", asked))
    member.wait(3 * ELECTION_TIMEOUT_MS)

    assert member.role == role
    assert any(isinstance(event, RefusalEnded) for event in member.events)


@pytest.mark.contract("M12")
def test_rejection_without_a_committed_cluster_id_still_blocks_bootstrap():
    # The lost disk may have been the leader's, which committed and answered a write just before.
    member, asked = bootstrapper()

    member.hear(answer("c", asked), refusal(cluster=0))
    for _ in range(50):
        member.time_out()

    assert member.node.term == 0
    assert member.role == "follower"


@pytest.mark.contract("M12")
def test_late_peer_can_reject_bootstrap_during_the_first_campaign():
    """The survivor was silent for too long, and hears the very question of the campaign."""
    member = Member("a", incarnation=OWN)
    member.time_out()
    assert member.role == "pre-candidate"

    member.hear(refusal())

    assert member.role == "follower"
    member.wait(5 * ELECTION_TIMEOUT_MS)
    assert member.role == "follower"


@pytest.mark.contract("M12")
def test_member_with_a_term_but_no_log_probes_again_after_a_restart():
    """A leader that does not believe it may have told it the term: that says nothing of its disk."""
    asked = Member("a", term=5, incarnation=OWN, greeted=False).wait(0)

    assert [to for to, _ in asked] == ["b", "c"]


@pytest.mark.contract("M12")
def test_sole_initial_member_does_not_bootstrap_after_hearing_from_a_leader():
    """It knows nobody to ask."""
    member = Member("a", configuration=Configuration(("a",)), incarnation=OWN)
    member.wait(ELECTION_TIMEOUT_MS - 1)

    member.hear(signed(Heartbeat("b", 4, 1), incarnation=OF_B, cluster=CLUSTER), refusal())
    for _ in range(50):
        member.time_out()

    assert (member.role, member.node.log.last_index) == ("follower", 0)


def test_bootstrap_sends_no_probes_without_incarnations():
    assert Member("a", greeted=False).wait(0) == []
    assert Member("a", configuration=None, incarnation=OWN, greeted=False).wait(0) == []


@pytest.mark.contract("M12", "S4")
@pytest.mark.parametrize("lost", ["b", "bc"])
def test_members_with_lost_disks_do_not_bootstrap_a_second_cluster(lost):
    cluster = Cluster(bound=True, checked=False)
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.run(500)

    for id in lost:
        cluster.wipe(id)
    cluster.run(20 * ELECTION_TIMEOUT_MS)

    assert all(cluster.nodes[id].log.last_index == 0 and cluster.nodes[id].vote is None for id in lost)
    assert b"x" in cluster.commands("a")
    assert cluster.leader == ("a" if lost == "b" else None)


@pytest.mark.contract("M12")
def test_late_initial_member_still_joins():
    cluster = Cluster(bound=True)
    cluster.crash("c")
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.run(500)

    cluster.start("c")
    cluster.run(2 * ELECTION_TIMEOUT_MS)

    assert cluster.commands("c") == [b"x"]
    assert cluster.nodes["c"].eligibility.bootstrapper is None


@pytest.mark.contract("M12")
def test_first_bootstrap_is_not_delayed():
    """All answer within a round trip, so who times out first campaigns."""
    cluster = Cluster(bound=True, seed=5)
    took_ms = cluster.run_until_leader()

    assert took_ms < 2 * ELECTION_TIMEOUT_MS


def test_member_still_suspects_disk_loss_after_receiving_entries_without_a_cluster_id():
    """What is late from the first moments of the old cluster says nothing yet of who is bound."""
    member, _ = bootstrapper()

    member.hear(Append("b", 1, 0, 0, 0, entries(1)))

    assert member.node.eligibility.may_have_lost_disk
