"""Membership changes on whole clusters: crashes of the leader in between, members that leave or join."""

import pytest

from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.entries import CONFIGURATION, Entry
from quorate.raft.errors import OutcomeUnknown, TermNotCommitted
from quorate.raft.membership import Configuration
from quorate.raft.messages import Append, AppendAccepted, PreVoteRequest, TimeoutNow
from quorate.raft.ready import Restored
from tests.raft.cluster import Cluster
from tests.raft.member import ELECTION_TIMEOUT_MS, Member, leading, only, shown

REPLACE_TWO = [Change("b", REMOVED), Change("c", REMOVED), Change("d", VOTER), Change("e", VOTER)]


def cluster_of(voters="abc", joining="", **arguments):
    """A cluster led by its first member, and members that wait to be taken in."""
    cluster = Cluster(voters, **arguments)
    cluster.elect(voters[0])
    cluster.commit(voters[0], b"first")
    cluster.join(*joining)
    return cluster


def shown_by_all(cluster, ids):
    return {shown(cluster.nodes[id]) for id in ids}


def configurations_entered(cluster, id):
    """Every configuration in the log of a member, in order."""
    log = cluster.nodes[id].log
    return [log.configurations.at(index) for index in range(1, log.last_index + 1) if log.entry(index).kind == 2]


# Joint consensus (contract M1)


@pytest.mark.contract("M1", "M4")
def test_members_are_replaced_while_the_cluster_serves():
    cluster = cluster_of(joining="de")

    ticket = cluster.change("a", *REPLACE_TWO)
    for number in range(30):
        cluster.propose("a", b"%d" % number)
        cluster.run(50)
    cluster.run(ELECTION_TIMEOUT_MS)

    assert cluster.leader == "a"
    assert len(cluster.answered("a", ticket)) == 1
    assert shown_by_all(cluster, "ade") == {"ade//"}
    assert ["".join(c.voters) + "/" + "".join(c.outgoing) for c in configurations_entered(cluster, "a")] == [
        "abc/",  # with d and e as learners
        "ade/abc",
        "ade/",
    ]
    assert cluster.commands("d") == cluster.commands("a") == [b"first", *[b"%d" % number for number in range(30)]]
    cluster.crash("b")
    cluster.crash("c")
    cluster.commit("a", b"last")
    cluster.restart("a")
    cluster.run_until_leader()
    assert cluster.leader in "ade"


def crash_after(steps, **arguments):
    """Begin to replace two members, and crash the leader when so many messages have been delivered."""
    cluster = cluster_of(joining="de", **arguments)
    cluster.change("a", *REPLACE_TWO)
    delivered = 0
    while delivered < steps and cluster.in_flight():
        for sender, receiver in cluster.in_flight():
            if delivered < steps:
                cluster.deliver(sender, receiver)
                delivered += 1
        if not cluster.in_flight():
            cluster.run(100, until=cluster.in_flight)
    everything_seen = shown(cluster.nodes["a"])
    cluster.crash("a")
    return cluster, everything_seen


@pytest.mark.contract("M1", "M3")
@pytest.mark.parametrize("steps", range(0, 60, 2))
@pytest.mark.long
def test_change_is_completed_or_rolled_back_after_a_leader_crash_at_any_step(steps):
    cluster, last_seen = crash_after(steps)

    cluster.run(20 * ELECTION_TIMEOUT_MS)

    leader = cluster.leader
    assert leader is not None
    cluster.commit(leader, b"after")
    cluster.run(ELECTION_TIMEOUT_MS)
    outcome = shown(cluster.nodes[leader])
    assert outcome in ("abc//", "abc//de", "ade//"), "a joint configuration is left"
    assert shown_by_all(cluster, outcome.split("/")[0].replace("a", "")) == {outcome}
    joint = [configuration for configuration in configurations_entered(cluster, leader) if configuration.joint]
    assert len(joint) == (outcome == "ade//"), "it is entered, and left, once"
    if last_seen == "ade//":
        assert outcome == "ade//", "it was committed by both halves"
    cluster.start("a")
    cluster.run(5 * ELECTION_TIMEOUT_MS)
    assert shown(cluster.nodes["a"]) == outcome


@pytest.mark.contract("M1")
@pytest.mark.long
def test_leader_crash_cases_cover_every_step_of_the_change():
    seen = {crash_after(steps)[1] for steps in range(0, 60, 2)}

    assert seen == {"abc//de", "ade/abc/", "ade//"}


@pytest.mark.contract("M1", "M5")
def test_successor_of_a_removed_leader_exits_joint_consensus():
    # The new configuration is bcd: a enters the joint one, and crashes as soon as that is committed.
    cluster = cluster_of(joining="d")
    cluster.change("a", Change("a", REMOVED), Change("d", VOTER))
    cluster.run(5 * ELECTION_TIMEOUT_MS, until=lambda: shown(cluster.nodes["a"]) == "bcd/abc/")
    joint_index = cluster.nodes["a"].log.last_index
    cluster.run(1000, until=lambda: cluster.nodes["a"].log.commit_index >= joint_index)
    cluster.crash("a")

    cluster.run(10 * ELECTION_TIMEOUT_MS)

    assert cluster.leader in "bcd"
    assert shown_by_all(cluster, "bcd") == {"bcd//"}


def enter(cluster, leader, change):
    """Ask for a change, and deliver messages until it is in the leader's log, and in no other."""
    before = cluster.nodes[leader].configuration
    cluster.change(leader, change)
    while cluster.nodes[leader].configuration is before:
        cluster.deliver(*cluster.in_flight()[0])


# The bug of single-server changes (contract M2)


# The counterexample to changing one server at a time without that rule: two leaders enter a change each before they
# have committed anything. Leader a of term 1 adds e to abcd, and only e hears of it. Leader b of term 2, which knows
# nothing of e, removes d: abc. If it could commit that by b and c, a could be elected by a, d and e, and overwrite it.


@pytest.mark.contract("M2")
def test_leader_starts_no_change_before_committing_in_its_term():
    cluster = Cluster("abcd", learners="e")
    cluster.elect("a")
    cluster.commit("a", b"x")
    enter(cluster, "a", Change("e", VOTER))
    cluster.partition("ae", "bcd")
    cluster.settle()
    cluster.now += 2 * ELECTION_TIMEOUT_MS
    cluster.tick("b")
    while cluster.role("b") != "leader":
        sender, receiver = cluster.in_flight()[0]
        cluster.deliver(sender, receiver)

    with pytest.raises(TermNotCommitted):
        cluster.change("b", Change("d", REMOVED))

    cluster.settle()
    enter(cluster, "b", Change("d", REMOVED))
    assert shown(cluster.nodes["b"]) == "abc//e"


@pytest.mark.contract("M2", "S4")
def test_single_server_changes_by_two_leaders_lose_no_entries():
    # Arrange: a enters {abcde}, and e and itself hold it; b enters {abc} and commits it by b and c.
    cluster = Cluster("abcd", learners="e")
    cluster.elect("a")
    cluster.commit("a", b"x")
    enter(cluster, "a", Change("e", VOTER))
    cluster.partition("ae", "bcd")
    cluster.settle()
    assert shown(cluster.nodes["a"]) == shown(cluster.nodes["e"]) == "abcde//"
    cluster.elect("b")
    enter(cluster, "b", Change("d", REMOVED))
    cluster.partition("ae", "bc", "d")
    cluster.settle()
    cluster.commit("b", b"y")

    # Act: b is gone, and a campaigns among those that its own configuration counts.
    cluster.crash("b")
    cluster.partition("ade", "c")
    cluster.run(20 * ELECTION_TIMEOUT_MS)

    # Assert: d has seen b's term commit, and does not vote for a.
    assert cluster.role("a") != "leader"
    cluster.heal()
    cluster.start("b")
    cluster.run(20 * ELECTION_TIMEOUT_MS)
    assert cluster.commands(cluster.leader) == [b"x", b"y"]


# Removal (contract M5, E6)


@pytest.mark.contract("M5")
def test_removed_leader_transfers_leadership_and_steps_down():
    cluster = cluster_of()
    cluster.run(200)

    ticket = cluster.change("a", Change("a", REMOVED))
    took = cluster.run(5 * ELECTION_TIMEOUT_MS, until=lambda: cluster.leader in ("b", "c"))
    cluster.run(2 * ELECTION_TIMEOUT_MS)

    assert took < ELECTION_TIMEOUT_MS, "nobody's time had to run out"
    assert cluster.answered("a", ticket) == [OutcomeUnknown]
    assert shown_by_all(cluster, "bc") == {"bc//"}
    assert cluster.role("a") != "leader"
    cluster.commit(cluster.leader, b"after")
    assert cluster.commands("b") == [b"first", b"after"]


@pytest.mark.contract("M5")
def test_removed_leader_finishes_its_removal_if_the_successor_is_unresponsive():
    cluster = cluster_of()
    cluster.run(200)

    ticket = cluster.change("a", Change("a", REMOVED))
    for _ in range(300):
        cluster.run(10)
        for link in cluster.links.values():
            link[:] = [message for message in link if not isinstance(message, TimeoutNow)]
        if cluster.role("a") == "leader":
            left_at = cluster.now
    cluster.run(5 * ELECTION_TIMEOUT_MS)

    [index] = cluster.answered("a", ticket)
    assert cluster.nodes["a"].log.entry(index).kind == 2
    assert left_at >= ELECTION_TIMEOUT_MS
    assert shown_by_all(cluster, "abc") == {"bc//"}
    assert cluster.leader in ("b", "c")


@pytest.mark.contract("E6")
@pytest.mark.parametrize("knows", [True, False], ids=["has heard of it", "has not heard of it"])
def test_a_removed_member_never_deposes_a_healthy_leader(knows):
    cluster = cluster_of("abcd")
    if not knows:
        cluster.partition("abc", "d")
    cluster.change("a", Change("d", REMOVED))
    cluster.settle()
    cluster.heal()
    assert shown(cluster.nodes["a"]) == "abc//"

    for _ in range(20):
        cluster.run(ELECTION_TIMEOUT_MS)
        assert (cluster.role("a"), cluster.nodes["a"].term) == ("leader", 1)
    assert {cluster.nodes[id].term for id in "abc"} == {1}
    asked = [message for sender, _, message in cluster.sent if sender == "d" and isinstance(message, PreVoteRequest)]
    assert asked != [], "it was not for want of trying"


@pytest.mark.contract("E6")
def test_a_removed_member_with_a_higher_term_never_deposes_a_healthy_leader():
    cluster = cluster_of("abcd")
    cluster.crash("d")
    cluster.change("a", Change("d", REMOVED))
    cluster.settle()
    cluster.disks["d"].term, cluster.disks["d"].vote = 99, "d"
    cluster.start("d")

    cluster.run(20 * ELECTION_TIMEOUT_MS)

    assert (cluster.leader, cluster.nodes["a"].term) == ("a", 1)
    assert {cluster.nodes[id].term for id in "abc"} == {1}


# Joining (contract M4)


def test_joining_member_is_passive_until_added():
    cluster = cluster_of(joining="d")

    cluster.run(10 * ELECTION_TIMEOUT_MS)

    assert [sender for sender, _, _ in cluster.sent if sender == "d"] == []
    assert cluster.nodes["d"].deadline is None


@pytest.mark.contract("M4")
def test_learner_replicates_and_is_promoted_later():
    cluster = cluster_of(joining="d")
    cluster.change("a", Change("d", LEARNER, address="there"))
    cluster.run(ELECTION_TIMEOUT_MS)
    assert (shown(cluster.nodes["d"]), cluster.commands("d")) == ("abc//d", [b"first"])
    assert cluster.nodes["d"].deadline is None

    ticket = cluster.change("a", Change("d", VOTER))
    cluster.run(ELECTION_TIMEOUT_MS)

    assert len(cluster.answered("a", ticket)) == 1
    assert shown_by_all(cluster, "abcd") == {"abcd//"}
    assert cluster.nodes["d"].configuration.addresses == {"d": "there"}
    cluster.crash("a")
    cluster.crash("b")
    cluster.run(10 * ELECTION_TIMEOUT_MS)
    assert cluster.leader is None, "two of four are no majority"


@pytest.mark.contract("M4")
def test_member_restarted_while_joining_uses_the_configuration_in_its_log():
    cluster = cluster_of(joining="d")
    cluster.change("a", Change("d", VOTER))
    cluster.run(ELECTION_TIMEOUT_MS)

    cluster.restart("d")

    assert shown(cluster.nodes["d"]) == "abcd//"
    assert cluster.nodes["d"].deadline is not None


@pytest.mark.contract("M5")
def test_learner_unaware_of_its_promotion_still_votes():
    # abc and d: d is promoted, and only b hears of it. Then a and c are lost; b and d and one more would be enough.
    cluster = Cluster("abc", learners="d")
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.cut_link("a", "d")
    enter(cluster, "a", Change("d", VOTER))
    for link in (("d", "a"), ("a", "b"), ("a", "c"), ("b", "a"), ("c", "a")):
        for _ in range(len(cluster.links.get(link, []))):
            cluster.deliver(*link)
    assert (shown(cluster.nodes["b"]), shown(cluster.nodes["d"])) == ("abcd//", "abc//d")

    cluster.crash("a")
    cluster.heal()
    cluster.run_until_leader()

    assert cluster.leader in ("b", "c")
    cluster.run(ELECTION_TIMEOUT_MS)
    assert shown_by_all(cluster, "bcd") == {"abcd//"}


@pytest.mark.contract("M4")
def test_joining_member_drops_no_appends():
    cluster = cluster_of(joining="d")
    cluster.change("a", Change("d", LEARNER))
    cluster.run(ELECTION_TIMEOUT_MS)

    assert cluster.nodes["d"].dropped == {}
    assert [to for _, to, message in cluster.sent if isinstance(message, Append) and to == "d"] != []


@pytest.mark.contract("M1")
def test_completed_change_is_answered_although_another_starts_immediately():
    member = leading()
    first = member.change(Change("b", LEARNER))
    member.node.step(AppendAccepted("c", member.node.term, member.node.log.last_index), member.now)  # commits it

    second = member.node.change_membership([Change("b", REMOVED)], member.now)
    member.effects()
    member.acknowledge("c")

    assert member.answered(first) == [3]
    assert member.answered(second) == [4]


@pytest.mark.contract("M5")
def test_demoted_member_that_is_elected_during_a_later_joint_change_steps_down():
    demoted = Configuration(("b", "c"), learners=("a", "d", "e"))
    joint = Configuration(("b", "d", "e"), outgoing=("b", "c"), learners=("a",))
    log = tuple(Entry(index, 1, CONFIGURATION, each.encode()) for index, each in enumerate((demoted, joint), 1))
    member = Member("a", restored=Restored(1, None, log))  # it cannot know that its demotion is committed
    member.lead()
    member.echo("bcde")

    sent = member.acknowledge("bcde")

    assert member.role == "follower"
    assert only(TimeoutNow, sent)
