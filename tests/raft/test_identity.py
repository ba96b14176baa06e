"""Incarnations and cluster ids: each member id is bound to one storage (contract M6, M9)."""

import pytest

from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.entries import CONFIGURATION, Entry
from quorate.raft.errors import InvalidChange
from quorate.raft.events.observer import Refused
from quorate.raft.membership import Configuration
from quorate.raft.messages import (
    Append,
    AppendAccepted,
    Heartbeat,
    HeartbeatEcho,
    HigherTerm,
    PreVoteReply,
    PreVoteRequest,
    ReadRequest,
    SnapshotReceived,
    TimeoutNow,
    VoteReply,
    VoteRequest,
    WrongIncarnation,
)
from quorate.raft.node import Node
from quorate.raft.ready import Restored
from tests.raft.cluster import Cluster
from tests.raft.member import ELECTION_TIMEOUT_MS, Member, entries, picture, signed

OWN, OF_B, OF_C, OTHER = 1, 2, 3, 99


def candidate(**arguments):
    """A candidate of term 1 whose storage has an incarnation."""
    member = Member("a", incarnation=OWN, **arguments)
    asked = member.time_out()
    member.hear(signed(PreVoteReply("b", 0, asked[0][1].campaign, True), incarnation=OF_B))
    assert member.role == "candidate"
    return member


def leader(**arguments):
    """A leader that b has elected; c has not spoken yet."""
    member = candidate(**arguments)
    member.hear(signed(VoteReply("b", 1, True), incarnation=OF_B))
    assert member.role == "leader"
    return member


def bound(**incarnations):
    return Configuration(("a", "b", "c"), incarnations=incarnations, cluster=77)


# Binding


@pytest.mark.contract("M6")
def test_first_leader_binds_the_incarnations_of_its_voters():
    member = leader()

    assert member.node.configuration.incarnations == {"a": OWN, "b": OF_B}
    assert member.node.log.entry(2).kind == CONFIGURATION
    assert member.node.log.commit_index == 0, "it is in force all the same"


@pytest.mark.contract("M6")
def test_first_leader_binds_a_member_that_answered_without_voting():
    member = candidate()
    member.hear(signed(PreVoteReply("c", 0, 7, False), incarnation=OF_C))

    member.hear(signed(VoteReply("b", 1, True), incarnation=OF_B))

    assert member.node.configuration.incarnations == {"a": OWN, "b": OF_B, "c": OF_C}


@pytest.mark.contract("M2", "M6")
def test_late_member_counts_for_quorum_only_once_its_incarnation_is_bound():
    member = leader()

    member.hear(signed(AppendAccepted("c", 1, 2), incarnation=OF_C))
    assert (member.node.log.commit_index, member.node.log.last_index) == (0, 2)

    member.hear(signed(AppendAccepted("b", 1, 2), incarnation=OF_B))
    assert member.node.configuration.incarnations == {"a": OWN, "b": OF_B, "c": OF_C}

    member.hear(signed(AppendAccepted("c", 1, 3), incarnation=OTHER))
    assert member.node.log.commit_index == 2
    member.hear(signed(AppendAccepted("c", 1, 3), incarnation=OF_C))
    assert member.node.log.commit_index == 3
    assert member.node.dropped == {"not bound yet": 1, "wrong incarnation": 1}


@pytest.mark.contract("E2", "M6")
def test_vote_from_a_member_without_a_bound_incarnation_never_elects_a_leader():
    member = bound_candidate()

    member.hear(signed(VoteReply("c", 2, True), incarnation=OF_C))

    assert member.role == "candidate"


@pytest.mark.contract("M6")
def test_member_without_a_bound_incarnation_never_campaigns():
    member = Member("a", configuration=bound(b=OF_B, c=OF_C), incarnation=OWN)

    member.wait(10 * ELECTION_TIMEOUT_MS)

    assert member.role == "follower"


@pytest.mark.contract("S1", "M6")
@pytest.mark.parametrize(("incarnation", "campaigns"), [(OWN, False), (OTHER, True)])
def test_only_the_latest_incarnation_of_a_removed_member_may_campaign(incarnation, campaigns):
    without = Configuration(("b", "c"), incarnations={"b": OF_B, "c": OF_C}, cluster=77)
    history = (bound(a=OWN, b=OF_B, c=OF_C), without, bound(a=OTHER, b=OF_B, c=OF_C), without)
    log = tuple(Entry(index, 1, CONFIGURATION, each.encode()) for index, each in enumerate(history, 1))

    node = Node("a", None, restored=Restored(1, None, log, incarnation=incarnation, cluster=77))

    assert node.eligibility.may_campaign == campaigns


@pytest.mark.contract("S1", "M6")
def test_vote_reply_is_addressed_to_the_requesting_incarnation():
    [(_, reply)] = bound_follower().hear(signed(VoteRequest("b", 9, 9, 8), incarnation=OTHER, cluster=77))

    assert reply.candidate == OTHER


def test_incarnations_are_bound_if_the_initial_configuration_has_only_a_cluster_id():
    assert leader(configuration=bound()).node.configuration == bound(a=OWN, b=OF_B)


@pytest.mark.contract("E1", "M6")
def test_vote_is_not_repeated_for_a_candidates_other_incarnation_with_an_outdated_log():
    restored = Restored(3, "b", entries(1, 2), incarnation=OWN, cluster=77)
    member = Member("a", configuration=bound(a=OWN, b=OF_B), restored=restored)

    assert member.hear(signed(VoteRequest("b", 3, 1, 1), incarnation=OTHER, cluster=77)) == []
    [(_, reply)] = member.hear(signed(VoteRequest("b", 3, 2, 2), incarnation=OF_B, cluster=77))
    assert reply.granted


@pytest.mark.contract("M12")
@pytest.mark.parametrize(("cluster", "votes"), [(0, []), (77, [True])])
def test_joining_member_votes_only_for_a_candidate_that_names_its_cluster(cluster, votes):
    member = Member("a", configuration=None, incarnation=OWN)

    sent = member.hear(signed(VoteRequest("b", 1, 0, 0), incarnation=OF_B, cluster=cluster))

    assert [reply.granted for _, reply in sent] == votes


@pytest.mark.contract("M6", "M9")
def test_bootstrap_binds_no_member_of_another_cluster():
    """A member of that name still runs in an old cluster, and has the addresses of the new one."""
    member = leader()

    member.hear(signed(PreVoteRequest("c", 9, 7, 5, 8), incarnation=OTHER, cluster=55))
    member.hear(signed(AppendAccepted("b", 1, 2), incarnation=OF_B))

    assert member.node.configuration.incarnations == {"a": OWN, "b": OF_B}


@pytest.mark.contract("M6")
def test_members_incarnation_is_bound_only_once():
    member = leader()
    last_index = member.node.log.last_index

    for _ in range(3):
        member.hear(signed(HeartbeatEcho("b", 1, 1, 0), incarnation=OF_B))

    assert member.node.log.last_index == last_index


@pytest.mark.contract("M6")
def test_later_leader_does_not_rebind_members():
    member = candidate(configuration=bound(a=OWN, b=OF_B, c=OF_C))

    member.hear(signed(VoteReply("b", 1, True), incarnation=OF_B))

    assert (member.role, member.node.log.last_index) == ("leader", 1)


def test_storages_without_incarnations_form_a_cluster_without_bindings():
    member = Member("a")
    member.lead()

    assert member.node.log.last_index == 1
    assert all((message.incarnation, message.cluster) == (0, 0) for _, message in member.sent)


@pytest.mark.contract("M6")
def test_every_message_identifies_its_sender():
    member = leader()
    member.hear(signed(AppendAccepted("b", 1, 2), incarnation=OF_B))
    member.sent.clear()

    member.propose(b"x")
    member.wait(100)

    assert member.sent != []
    cluster = member.node.configuration.cluster
    assert {(message.incarnation, message.cluster) for _, message in member.sent} == {(OWN, cluster)}


# Strange incarnations (contract M6)

SAID_BY_B = [
    PreVoteRequest("b", 9, 7, 9, 8),
    PreVoteReply("b", 9, 7, False),
    VoteRequest("b", 9, 9, 8, transfer=True),
    VoteReply("b", 9, True),
    Append("b", 1, 1, 1, 1, ()),
    AppendAccepted("b", 1, 2),
    Heartbeat("b", 1, 1),
    HeartbeatEcho("b", 1, 1, 0),
    HigherTerm("b", 9),
    SnapshotReceived("b", 1, 1, 0, 1),
    ReadRequest("b", 1, 7, 1),
    TimeoutNow("b", 9, 0),
]


def bound_follower():
    restored = Restored(1, None, entries(1), incarnation=OWN, cluster=77)
    return Member("a", configuration=bound(a=OWN, b=OF_B), restored=restored)


def bound_candidate():
    return candidate(log=(1,), term=1, configuration=bound(a=OWN, b=OF_B))


@pytest.mark.contract("M6")
@pytest.mark.parametrize("begin", [bound_follower, bound_candidate, leader], ids=lambda begin: begin.__name__)
@pytest.mark.parametrize("incarnation", [OTHER, 0])
@pytest.mark.parametrize("message", SAID_BY_B, ids=lambda message: type(message).__name__)
def test_message_from_another_incarnation_is_rejected_without_effect(begin, incarnation, message):
    member = begin()
    said = signed(type(message)(*[getattr(message, field) for field in message.FIELDS]), incarnation=incarnation)
    before = picture(member.node)

    sent = member.hear(said)

    assert [(to, type(answer), answer.bound) for to, answer in sent] == [("b", WrongIncarnation, OF_B)]
    assert picture(member.node) == before
    assert member.node.dropped == {"wrong incarnation": 1}


@pytest.mark.contract("M6", "R5")
@pytest.mark.parametrize("begin", [bound_follower, bound_candidate, leader], ids=lambda begin: begin.__name__)
def test_later_term_leader_is_followed_despite_an_outdated_binding(begin):
    for message in (Heartbeat("b", 9, 1), Append("b", 9, 1, 1, 1, ())):
        member = begin()

        member.hear(signed(message, incarnation=OTHER, cluster=member.node.configuration.cluster))

        assert (member.node.term, member.role, member.node.role.leader) == (9, "follower", "b")
        assert member.node.dropped == {}


@pytest.mark.contract("E5", "M6")
def test_candidate_of_the_same_cluster_gets_a_vote_despite_an_outdated_binding():
    member = bound_follower()

    [(_, reply)] = member.hear(signed(VoteRequest("b", 9, 9, 8), incarnation=OTHER, cluster=77))

    assert isinstance(reply, VoteReply)
    assert reply.granted


@pytest.mark.contract("M6")
@pytest.mark.parametrize("begin", [bound_follower, bound_candidate, leader], ids=lambda begin: begin.__name__)
@pytest.mark.parametrize("cluster", [0, 123])
def test_leader_elected_by_wiped_members_is_ignored_even_in_a_later_term(begin, cluster):
    for message in (Heartbeat("b", 9, 1), Append("b", 9, 0, 0, 1, entries(9))):
        member = begin()
        before = picture(member.node)

        member.hear(signed(message, incarnation=OTHER, cluster=cluster))

        assert picture(member.node) == before


@pytest.mark.contract("M6")
def test_wrong_incarnation_message_gets_no_rejection_in_reply():
    member = bound_follower()

    assert member.hear(signed(WrongIncarnation("b", 1, OWN + 5), incarnation=OTHER)) == []
    assert member.node.dropped == {"wrong incarnation": 1}


@pytest.mark.contract("M6")
def test_vote_from_another_incarnation_never_elects_a_leader():
    member = bound_candidate()

    member.hear(signed(VoteReply("b", 2, True), incarnation=OTHER))
    assert member.role == "candidate"

    member.hear(signed(VoteReply("b", 2, True), incarnation=OF_B))
    assert member.role == "leader"


@pytest.mark.contract("M6")
def test_acknowledgement_from_another_incarnation_never_commits_an_entry():
    member = leader()

    member.hear(signed(AppendAccepted("b", 1, 2), incarnation=OTHER))
    assert member.node.log.commit_index == 0

    member.hear(signed(AppendAccepted("b", 1, 2), incarnation=OF_B))
    assert member.node.log.commit_index == 2


@pytest.mark.contract("M6")
def test_rejected_member_notifies_its_observers():
    member = Member("a", incarnation=OTHER)

    member.hear(WrongIncarnation("b", 1, OWN))

    told = [(event.node, event.by, event.bound) for event in member.events if isinstance(event, Refused)]
    assert told == [("a", "b", OWN)]
    assert repr(Refused("a", "b", 255)) == "Refused('a', 'b', ff)"


def test_rejection_that_names_the_members_own_incarnation_is_not_reported():
    member = Member("a", incarnation=OWN)

    member.hear(WrongIncarnation("b", 1, OWN))

    assert [event for event in member.events if isinstance(event, Refused)] == []


@pytest.mark.contract("M6")
def test_member_whose_log_binds_another_incarnation_never_campaigns():
    for incarnation, role in ((OWN, "pre-candidate"), (OTHER, "follower"), (0, "follower")):
        member = Member("a", configuration=bound(a=OWN), incarnation=incarnation)
        member.wait(10 * ELECTION_TIMEOUT_MS)
        assert member.role == role


# Clusters of another id (contract M9)


@pytest.mark.contract("M6")
def test_first_leader_assigns_a_unique_cluster_id():
    ids = {leader(seed=seed).node.configuration.cluster for seed in range(1, 50)}

    assert len(ids) == 49
    assert all(0 < id < 1 << 64 for id in ids)


def test_cluster_id_takes_effect_once_committed():
    member = leader()
    cluster = member.node.configuration.cluster
    assert member.node.identity.cluster == 0

    member.hear(signed(AppendAccepted("b", 1, 2), incarnation=OF_B))

    assert member.node.identity.cluster == cluster
    before = picture(member.node)
    assert member.hear(signed(HigherTerm("b", 9), incarnation=OF_B, cluster=cluster + 1)) == []
    assert picture(member.node) == before
    assert member.node.dropped == {"another cluster": 1}


def bootstrapped(id, incarnation, commit, level=6):
    """A follower of b whose log names cluster 77; with a `commit` of 2, it knows that this id is committed."""
    member = Member(id, incarnation=incarnation, program=level)
    first = bound(a=OWN, b=OF_B, c=OF_C).replaced(feature_level=level)
    log = (*entries(1), Entry(2, 1, CONFIGURATION, first.encode()))
    member.hear(signed(Append("b", 1, 0, 0, commit, log), incarnation=OF_B))
    return member


@pytest.mark.contract("M12")
@pytest.mark.parametrize(
    "message",
    [Append("c", 2, 0, 0, 0, entries(2)), Append("c", 1, 2, 1, 0, entries(1, first=3)), Heartbeat("c", 2, 1, 0, 0)],
    ids=["conflicting entries", "entries that seem to match", "heartbeat"],
)
def test_member_of_a_cluster_ignores_a_leader_that_names_none(message):
    member = bootstrapped("a", OWN, commit=2)
    before = picture(member.node)

    assert member.hear(signed(message, incarnation=OF_C)) == []

    assert picture(member.node) == before
    assert member.node.dropped == {"stranger": 1}


@pytest.mark.parametrize(("sender", "term", "level"), [("b", 1, 6), ("c", 2, 5)], ids=["first leader", "older release"])
def test_leader_that_may_not_know_the_cluster_id_yet_is_followed(sender, term, level):
    member = bootstrapped("a", OWN, commit=2, level=level)
    append = Append(sender, term, 2, 1, 2, entries(term, first=3))

    member.hear(signed(append, incarnation=member.node.configuration.incarnations[sender]))

    assert member.node.log.last_index == 3


@pytest.mark.contract("M12")
def test_member_that_missed_the_first_commit_can_lead_one_that_saw_it():
    a, c = bootstrapped("a", OWN, commit=0), bootstrapped("c", OF_C, commit=2)
    c.time_out()

    sent = a.time_out()
    while sent:
        receiver, message = sent.pop(0)
        if receiver != "b":
            sent += {"a": a, "c": c}[receiver].hear(message)

    assert (c.node.role.leader, a.node.log.commit_index) == ("a", 3)


def test_truncated_cluster_id_is_never_adopted():
    member = Member("a", incarnation=OWN)
    ours = Configuration(("a", "b", "c"), incarnations={"a": OWN}, cluster=55)
    member.hear(Append("b", 1, 0, 0, 1, (*entries(1), Entry(2, 1, CONFIGURATION, ours.encode()))))
    assert member.node.log.commit_index == 1
    assert (member.node.configuration.cluster, member.node.identity.cluster) == (55, 0)

    member.hear(Append("c", 2, 1, 1, 1, entries(2, first=2)))

    assert (member.node.configuration.cluster, member.node.identity.cluster) == (0, 0)


# Whole clusters


def bound_cluster(**arguments):
    cluster = Cluster(bound=True, **arguments)
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.run(500)
    assert set(cluster.nodes["a"].configuration.incarnations) == {"a", "b", "c"}
    return cluster


@pytest.mark.contract("M6")
def test_static_bootstrap_binds_every_member_and_bindings_survive_restarts():
    cluster = bound_cluster()
    incarnations = {id: cluster.disks[id].incarnation for id in "abc"}

    for id in "abc":
        cluster.restart(id)
    cluster.run_until_leader()
    cluster.run(500)

    assert all(cluster.nodes[id].configuration.incarnations == incarnations for id in "abc")
    assert all(cluster.nodes[id].dropped.get("wrong incarnation") is None for id in "abc")
    assert len({cluster.nodes[id].identity.cluster for id in "abc"} - {0}) == 1


@pytest.mark.contract("M6")
def test_wiped_member_does_not_count_toward_a_quorum():
    cluster = bound_cluster()
    cluster.wipe("b")
    cluster.crash("c")

    cluster.propose("a", b"y")
    cluster.run(500)
    assert cluster.nodes["a"].log.commit_index < cluster.nodes["a"].log.last_index, "a alone is no majority"
    cluster.run(10 * ELECTION_TIMEOUT_MS)

    assert cluster.leader is None, "nor do its echoes keep a leader in office"
    assert cluster.nodes["a"].dropped["wrong incarnation"] > 0
    told = [message for _, to, message in cluster.sent if to == "b" and isinstance(message, WrongIncarnation)]
    assert told != [], "and it is told why"
    assert {node.term for node in cluster.nodes.values()} == {1}


@pytest.mark.contract("M6", "S4")
def test_wiped_member_cannot_help_elect_a_leader():
    # y is on a and b; c lacks it. With the vote of b, which has forgotten y, c would lose it.
    cluster = bound_cluster()
    cluster.crash("c")
    cluster.commit("a", b"y")
    cluster.crash("a")
    cluster.wipe("b")
    cluster.start("c")

    cluster.run(20 * ELECTION_TIMEOUT_MS)

    assert cluster.leader is None
    cluster.start("a")
    cluster.run_until_leader()
    cluster.run(500)
    assert cluster.leader == "a"
    assert cluster.commands("c") == [b"x", b"y"]


@pytest.mark.contract("M6")
def test_wiped_member_rejoins_after_being_removed_and_re_added():
    cluster = bound_cluster()
    cluster.wipe("b")
    cluster.run(500)
    new = cluster.disks["b"].incarnation
    with pytest.raises(InvalidChange, match="bound to incarnation"):
        cluster.change("a", Change("b", VOTER, incarnation=new))

    cluster.change("a", Change("b", REMOVED))
    cluster.run(500)
    cluster.change("a", Change("b", VOTER, incarnation=new))
    cluster.run(ELECTION_TIMEOUT_MS)
    cluster.crash("c")
    cluster.propose("a", b"y")
    cluster.run(500)

    assert cluster.nodes["a"].configuration.incarnations["b"] == new
    assert cluster.commands("a") == cluster.commands("b") == [b"x", b"y"]


@pytest.mark.contract("M6")
def test_join_binds_the_id_to_a_single_incarnation():
    cluster = bound_cluster()
    cluster.join("d")
    cluster.change("a", Change("d", LEARNER, incarnation=12345))
    cluster.run(ELECTION_TIMEOUT_MS)

    assert cluster.nodes["a"].role.match_of("d") == 0
    assert cluster.nodes["a"].dropped["wrong incarnation"] > 0


@pytest.mark.contract("M6")
def test_join_without_an_incarnation_is_rejected():
    # Whoever spoke first would be bound, and that could be a message of the id's last life, still on its way.
    cluster = bound_cluster()
    cluster.join("d")

    for part in (VOTER, LEARNER):
        with pytest.raises(InvalidChange, match="needs the incarnation of its storage"):
            cluster.change("a", Change("d", part))
    cluster.change("a", Change("d", REMOVED))  # changes nothing
    cluster.change("a", Change("d", VOTER, incarnation=cluster.disks["d"].incarnation))
    cluster.run(ELECTION_TIMEOUT_MS)

    assert cluster.nodes["d"].configuration.incarnations["d"] == cluster.disks["d"].incarnation
    assert cluster.nodes["d"].configuration.voters == ("a", "b", "c", "d")


@pytest.mark.contract("M6", "S4")
def test_two_wiped_members_cannot_overwrite_the_last_copy_of_the_data():
    cluster = Cluster(bound=True, checked=False)
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.run(500)
    for id in "abc":
        cluster.crash(id)
    cluster.run(500)  # a message in flight would tell them of the cluster
    cluster.wipe("b")
    cluster.wipe("c")
    cluster.run(5000)  # they know nothing, and elect each other
    assert cluster.leader in ("b", "c")
    cluster.restart(cluster.leader)
    cluster.run(5000)

    cluster.start("a")
    cluster.run(3000)

    assert b"x" in [entry.data for entry in cluster.disks["a"].entries]
    assert cluster.nodes["a"].role.leader is None
    assert cluster.nodes["a"].dropped["another cluster"] > 0


def test_cluster_id_is_stored_once_committed():
    member = leader()
    assert member.node.identity.cluster == 0

    member.stalled = True
    member.hear(signed(AppendAccepted("b", 1, 2), incarnation=OF_B))
    node = member.node
    writes = member.writes
    member.propose(b"x")

    cluster = node.configuration.cluster
    assert node.identity.cluster == cluster != 0
    assert [write.cluster for write in writes] == [cluster, 0]
    assert repr(writes[0]).endswith(f", None, {cluster:x})")
    again = Node("a", bound(), restored=Restored(1, "a", incarnation=OWN, cluster=cluster))
    assert again.identity.cluster == cluster
