"""A removed member learns of its removal from any member that it asks, and falls silent (contract M13)."""

from itertools import pairwise

import pytest

from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.errors import REMOVED as WAY_BACK
from quorate.raft.errors import NotLeader, ReadFailed
from quorate.raft.events.observer import Removed
from quorate.raft.membership import Configuration
from quorate.raft.messages import AppendAccepted, NotMember, PreVoteRequest, ReadRequest, VoteRequest
from tests.raft.cluster import Cluster
from tests.raft.member import ELECTION_TIMEOUT_MS, Member, signed

OWN, OF_B, CLUSTER = 1, 2, 77


def cluster_without(removed, level=2, **settings):
    """A cluster that has removed a member while that was down, and knows so."""
    cluster = Cluster("abcd", bound=True, programs=dict.fromkeys("abcd", level), **settings)
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.run(2 * ELECTION_TIMEOUT_MS)
    cluster.crash(removed)
    cluster.change("a", Change(removed, REMOVED))
    cluster.run(ELECTION_TIMEOUT_MS)
    assert removed not in cluster.nodes["a"].configuration.members
    return cluster


def sent_by(cluster, id):
    return [message for sender, _, message in cluster.sent if sender == id]


@pytest.mark.contract("M13")
def test_member_removed_while_down_is_notified_and_goes_silent():
    cluster = cluster_without("d")
    cluster.start("d")
    cluster.nodes["d"].tracer.listen(1)

    before = len(sent_by(cluster, "d"))
    cluster.run(3 * ELECTION_TIMEOUT_MS)
    node = cluster.nodes["d"]
    said = len(sent_by(cluster, "d"))
    cluster.run(20 * ELECTION_TIMEOUT_MS)

    assert node.identity.removal.is_removed
    assert node.deadline is None
    assert before < said == len(sent_by(cluster, "d")) <= before + 6
    assert cluster.leader == "a"
    for refuse in (lambda: cluster.propose("d", b"y"), lambda: cluster.read("d")):
        with pytest.raises((NotLeader, ReadFailed), match=WAY_BACK):
            refuse()


@pytest.mark.contract("M13")
@pytest.mark.parametrize("away", ["down", "cut off"])
@pytest.mark.parametrize("part", ["learner", "witness"])
@pytest.mark.long
def test_learner_or_witness_without_a_leader_checks_whether_it_was_removed(part, away):
    cluster = Cluster("abc", bound=True, programs=dict.fromkeys("abcd", 2))
    cluster.join("d", witnesses="d" if part == "witness" else "")
    cluster.elect("a")
    own = {"incarnation": cluster.disks["d"].incarnation, "witness": part == "witness"}
    cluster.change("a", Change("d", VOTER if part == "witness" else LEARNER, **own))
    cluster.run(20 * ELECTION_TIMEOUT_MS)
    assert not any(isinstance(message, PreVoteRequest) for message in sent_by(cluster, "d"))
    term = cluster.nodes["a"].term

    cluster.crash("d") if away == "down" else cluster.partition("abc", "d")
    cluster.change("a", Change("d", REMOVED))
    cluster.run(10 * ELECTION_TIMEOUT_MS)
    cluster.start("d") if away == "down" else cluster.heal()
    cluster.run(20 * ELECTION_TIMEOUT_MS)

    assert cluster.nodes["d"].status().removed
    assert cluster.nodes["d"].deadline is None
    assert (cluster.leader, cluster.nodes["a"].term) == ("a", term)


@pytest.mark.contract("M13")
def test_removal_checks_back_off_and_are_never_granted_as_pre_votes():
    learner = Member("c", configuration=ALL.replaced(("a", "b"), learners=("c",)), incarnation=9, term=4, log=(3, 3, 4))
    asked = []
    for _ in range(1000):
        asked += [learner.now for to, message in learner.wait(ELECTION_TIMEOUT_MS) if to == "a"]
    assert [now // ELECTION_TIMEOUT_MS for now in asked[:5]] == [5, 10, 20, 40, 80]
    assert max(later - now for now, later in pairwise(asked)) == 100 * ELECTION_TIMEOUT_MS

    voter = answerer()
    voter.wait(ELECTION_TIMEOUT_MS)
    question = next(message for to, message in learner.sent if to == "b")
    assert [answer.granted for _, answer in voter.hear(question)] == [False]


@pytest.mark.contract("M13")
def test_removed_member_rechecks_membership_after_a_restart():
    cluster = cluster_without("d")
    for _ in range(2):
        cluster.restart("d") if "d" in cluster.nodes else cluster.start("d")
        cluster.run(3 * ELECTION_TIMEOUT_MS)
        assert cluster.nodes["d"].status().removed

    cluster.change("a", Change("d", VOTER, incarnation=cluster.disks["d"].incarnation))
    cluster.run(3 * ELECTION_TIMEOUT_MS)
    cluster.commit("a", b"y")
    cluster.crash("a")
    cluster.run(ELECTION_TIMEOUT_MS)

    assert not cluster.nodes["d"].status().removed
    assert cluster.commands("d") == [b"x", b"y"]
    cluster.partition("bc", "d")
    cluster.run(3 * ELECTION_TIMEOUT_MS)
    assert cluster.nodes["d"].role.name == "pre-candidate", "it campaigns like any other"


@pytest.mark.contract("M13")
def test_removal_notice_is_not_sent_to_older_versions():
    cluster = cluster_without("d", level=1)
    cluster.start("d")

    cluster.run(5 * ELECTION_TIMEOUT_MS)

    assert not any(isinstance(message, NotMember) for _, _, message in cluster.sent)
    assert not cluster.nodes["d"].status().removed


@pytest.mark.contract("M13", "L4")
def test_a_removed_member_wakes_no_quiescent_cluster():
    cluster = cluster_without("d", quiescent_timeouts=10)
    cluster.run(20 * ELECTION_TIMEOUT_MS)
    assert cluster.nodes["a"].role.deadline - cluster.now > ELECTION_TIMEOUT_MS, "it is quiescent"
    cluster.start("d")
    before = len(cluster.sent)

    cluster.run(20 * ELECTION_TIMEOUT_MS)

    assert cluster.nodes["d"].status().removed
    assert len(cluster.sent) - before < 30


# What is believed

ALL = Configuration(("a", "b", "c"), incarnations={"a": OWN, "b": OF_B}, cluster=CLUSTER)


def member(**arguments):
    return Member("a", configuration=ALL, incarnation=OWN, term=4, log=(3, 3, 4), **arguments)


def told(commit_term, commit_index, cluster=CLUSTER, bound=0):
    return signed(NotMember("z", 9, commit_term, commit_index, bound), cluster=cluster)


@pytest.mark.contract("M13")
@pytest.mark.parametrize("message", [told(4, 9, cluster=78), told(4, 9, cluster=0)], ids=["another", "none"])
def test_removal_notice_from_another_or_uncommitted_cluster_is_ignored(message):
    node = member()

    node.hear(message)

    assert not node.node.status().removed


@pytest.mark.contract("M13")
def test_removal_notice_for_another_incarnation_is_ignored():
    """A copy of the old data directory may still run, and the answers to it go where the id is at home."""
    node = member()

    node.hear(told(4, 9, bound=OWN))
    assert not node.node.status().removed

    node.hear(told(4, 9, bound=OWN + 1))
    assert node.node.status().removed


@pytest.mark.contract("M13")
def test_removal_notice_older_than_the_latest_configuration_is_ignored():
    """The member was added again, and the answer to its last question comes late."""
    cluster = cluster_without("d")
    cluster.start("d")
    cluster.run(3 * ELECTION_TIMEOUT_MS)
    late = next(message for _, receiver, message in cluster.sent if receiver == "d" and isinstance(message, NotMember))
    cluster.change("a", Change("d", VOTER, incarnation=cluster.disks["d"].incarnation))
    cluster.run(3 * ELECTION_TIMEOUT_MS)

    cluster.tell("d", late)

    assert not cluster.nodes["d"].status().removed
    assert cluster.nodes["d"].role.leader == "a"


@pytest.mark.contract("M13")
def test_removal_notice_from_a_later_term_wins_regardless_of_log_length():
    """What a cut off leader has appended was replaced by what is committed since."""
    node = member()
    node.lead()
    node.hear(signed(AppendAccepted("b", 5, 4), incarnation=OF_B))
    node.change(Change("b", REMOVED))  # and nobody hears of it
    assert node.node.log.configurations.newest_index == 5

    node.hear(told(5, 4))
    assert not node.node.status().removed
    node.hear(told(9, 5))

    assert (node.role, node.node.status().removed) == ("follower", True)
    assert [type(event) for event in node.events].count(Removed) == 1


# What is told


def answerer(**arguments):
    """A member that knows its whole log to be committed."""
    node = Member("b", configuration=ALL, incarnation=OF_B, term=4, log=(3, 3, 4), program=2, **arguments)
    node.node.features.level = 2
    node.node.log.commit_to(3)
    return node


@pytest.mark.contract("M13")
@pytest.mark.parametrize(
    "request_of_z", [PreVoteRequest("z", 9, 7, 2, 3), VoteRequest("z", 9, 2, 3), ReadRequest("z", 4, 7, 1)], ids=repr
)
def test_removal_notice_to_a_non_member_names_the_configuration_entry(request_of_z):
    node = answerer()

    sent = node.hear(signed(request_of_z, cluster=CLUSTER, incarnation=9))

    assert [(to, type(answer), answer.commit_term, answer.commit_index) for to, answer in sent] == [
        ("z", NotMember, 4, 3)
    ]
    assert node.node.term == 4


@pytest.mark.contract("M13", "M5")
def test_non_member_with_a_newer_log_gets_a_normal_pre_vote_reply():
    sent = answerer().hear(signed(PreVoteRequest("z", 9, 7, 4, 4), cluster=CLUSTER, incarnation=9))

    assert [(to, answer.granted) for to, answer in sent] == [("z", True)]


@pytest.mark.contract("M13")
def test_old_incarnation_of_a_re_added_id_is_sent_the_current_binding():
    sent = answerer().hear(signed(PreVoteRequest("a", 9, 7, 2, 3), cluster=CLUSTER, incarnation=9))

    assert [(to, type(answer), answer.bound) for to, answer in sent] == [("a", NotMember, OWN)]


@pytest.mark.contract("M13")
def test_uncommitted_configuration_triggers_no_removal_notice():
    cluster = Cluster("abcd", bound=True, programs=dict.fromkeys("abcd", 2))
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.run(2 * ELECTION_TIMEOUT_MS)
    cluster.change("a", Change("d", REMOVED))
    while "d" in cluster.nodes["a"].configuration.members:
        cluster.deliver(*cluster.in_flight()[0])
    cluster.partition("a", "bcd")
    before = len(cluster.sent)

    who = {"cluster": cluster.nodes["a"].identity.cluster, "incarnation": cluster.disks["d"].incarnation}
    cluster.tell("a", signed(PreVoteRequest("d", 9, 7, 1, 1), **who))

    assert not any(isinstance(message, NotMember) for _, _, message in cluster.sent[before:])
