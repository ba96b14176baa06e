"""Witnesses: they vote and acknowledge without payloads, and do not get ahead of full voters (contract M8)."""

import random

import pytest

from quorate.raft.changes import REMOVED, VOTER, Change
from quorate.raft.entries import COMMAND, CONFIGURATION, NOOP, Entry
from quorate.raft.errors import ProposalRefused, WrongKind
from quorate.raft.members.witness import WitnessMachine, WitnessMode
from quorate.raft.membership import Configuration
from quorate.raft.messages import Append, AppendAccepted, AppendRejected, SnapshotChunk, VoteReply, VoteRequest
from quorate.raft.node import Node
from quorate.raft.ready import Restored
from quorate.raft.snapshot import Snapshot
from quorate.raft.status import DEGRADED, NORMAL
from quorate.raft.storage.fingerprint import EMPTY, extended
from tests.raft.cluster import Cluster
from tests.raft.member import ELECTION_TIMEOUT_MS, Member, entries, leading, only

BEAT_MS = 100
ABW = {"witnesses": ("w",)}


def normal_leader(voters="abw", witnesses="w", **arguments):
    """A leader that hears all its voters, so that it is in normal mode."""
    member = leading(voters, parts={"witnesses": tuple(witnesses)}, **arguments)
    others = [voter for voter in voters if voter != "a"]
    member.echo(others)
    member.wait(BEAT_MS)
    member.echo(others)
    assert not member.node.role.witness_mode.degraded
    member.sent.clear()
    return member


def sent_to(receiver, member):
    """The indexes of the entries that somebody was sent."""
    appends = [message for to, message in member.sent if to == receiver and isinstance(message, Append)]
    return [entry.index for append in appends for entry in append.entries]


def pass_time(member, ms, echoing):
    for _ in range(ms // BEAT_MS):
        member.echo(echoing)
        member.wait(BEAT_MS)


# What a witness is sent


@pytest.mark.contract("M8")
def test_a_witness_is_sent_no_payloads():
    member = normal_leader()
    member.propose(b"secret")
    member.hear(AppendAccepted("b", 2, 3))

    [to_witness] = [m for to, m in member.sent if to == "w" and isinstance(m, Append) and m.entries]
    [to_full] = [m for to, m in member.sent if to == "b" and isinstance(m, Append) and m.entries]

    assert [(entry.index, entry.term, entry.kind, entry.data) for entry in to_witness.entries] == [(3, 2, NOOP, b"w")]
    assert to_full.entries[0].data == b"secret"


@pytest.mark.contract("M8")
def test_witness_is_sent_entry_metadata_without_the_command():
    configuration = Configuration(("a",)).encode()

    assert Entry(3, 2, COMMAND, b"x", 9).without_payload() == Entry(3, 2, COMMAND, b"", 9)
    assert Entry(3, 2, NOOP, b"", 9).without_payload() == Entry(3, 2, NOOP, b"", 9)
    assert Entry(3, 2, CONFIGURATION, configuration).without_payload() == Entry(3, 2, CONFIGURATION, configuration)


@pytest.mark.contract("M8")
def test_witness_is_sent_only_committed_entries_in_normal_mode():
    member = normal_leader()

    member.propose(b"x")
    assert (sent_to("b", member), sent_to("w", member)) == ([3], [])
    member.hear(AppendAccepted("b", 2, 3))

    assert member.node.log.commit_index == 3
    assert sent_to("w", member) == [3]


@pytest.mark.contract("M8")
def test_normal_mode_commits_with_a_majority_that_excludes_witnesses():
    # Of four voters one is a witness: a majority without it are three.
    member = normal_leader("abcw")

    member.propose(b"x")
    member.hear(AppendAccepted("b", 2, 3))
    assert (member.node.log.commit_index, sent_to("w", member)) == (2, [])
    member.hear(AppendAccepted("c", 2, 3))

    assert (member.node.log.commit_index, sent_to("w", member)) == (3, [3])


# The modes


@pytest.mark.contract("M8")
def test_new_leader_is_degraded_until_enough_full_voters_respond():
    member = Member("a", "abw", term=1, log=(1,), parts=ABW)
    member.lead()
    assert member.node.role.witness_mode.degraded

    member.hear(AppendRejected("w", 2, 1, 0, 0))
    assert sent_to("w", member)[-1] == 2, "it is sent the whole log"
    member.acknowledge("b")
    member.echo("w")
    assert member.node.role.witness_mode.degraded
    member.echo("b")

    assert not member.node.role.witness_mode.degraded


@pytest.mark.contract("M8")
def test_leader_counts_the_witness_when_a_required_full_voter_is_down():
    member = normal_leader()
    member.propose(b"x")
    pass_time(member, ELECTION_TIMEOUT_MS, echoing="w")
    assert (sent_to("w", member), member.node.role.witness_mode.degraded) == ([], False)

    pass_time(member, 2 * BEAT_MS, echoing="w")
    assert (sent_to("w", member), member.node.role.witness_mode.degraded) == ([3], True)
    member.hear(AppendAccepted("w", 2, 3))

    assert member.node.log.commit_index == 3


@pytest.mark.contract("M8")
def test_leader_stays_in_normal_mode_while_full_voters_form_a_quorum():
    member = normal_leader("abcdw")

    pass_time(member, 3 * ELECTION_TIMEOUT_MS, echoing="bcw")

    assert not member.node.role.witness_mode.degraded


@pytest.mark.contract("M8")
def test_leader_returns_to_normal_mode_when_full_voters_can_commit_alone():
    # Arrange: x is committed with the help of the witness.
    member = normal_leader()
    member.propose(b"x")
    pass_time(member, ELECTION_TIMEOUT_MS + 2 * BEAT_MS, echoing="w")
    member.hear(AppendAccepted("w", 2, 3))

    # Act, assert: b is back, and lacks x.
    member.echo("b")
    member.wait(BEAT_MS)
    member.echo("bw")
    assert member.node.role.witness_mode.degraded, "the witness holds what b does not"
    member.hear(AppendAccepted("b", 2, 3))
    assert not member.node.role.witness_mode.degraded
    member.sent.clear()
    member.propose(b"y")
    assert (sent_to("b", member), sent_to("w", member)) == ([4], [])


@pytest.mark.contract("M8", "M3")
def test_each_joint_voter_set_needs_its_own_full_voters():
    # From abw to acw: b is heard, and c is not.
    member = normal_leader(learners="c")
    member.echo("bcw")
    member.acknowledge("bcw")
    member.change(Change("b", REMOVED), Change("c", VOTER))
    assert member.node.configuration.joint

    pass_time(member, ELECTION_TIMEOUT_MS + 2 * BEAT_MS, echoing="bw")

    assert member.node.role.witness_mode.degraded


@pytest.mark.contract("M8")
def test_witness_is_never_ahead_of_every_full_voter():
    # A leader that crashed then would come back with less than the witness holds, and never be elected again.
    member = normal_leader()
    pass_time(member, ELECTION_TIMEOUT_MS + 2 * BEAT_MS, echoing="w")
    assert member.node.role.witness_mode.degraded
    member.stalled = True
    member.sent.clear()

    member.propose(b"x")
    assert sent_to("w", member) == []

    member.complete()
    assert sent_to("w", member) == [member.node.log.last_index]


@pytest.mark.contract("M8")
def test_leader_status_shows_the_witness_mode():
    member = normal_leader()
    assert member.node.status().witness_mode == NORMAL

    member.propose(b"x")
    pass_time(member, ELECTION_TIMEOUT_MS + 2 * BEAT_MS, echoing="w")

    assert member.node.status().witness_mode == DEGRADED


@pytest.mark.contract("M8", "S8")
def test_witness_alone_cannot_commit_in_any_mode():
    member = normal_leader()
    member.stalled = True
    member.propose(b"x")
    pass_time(member, ELECTION_TIMEOUT_MS - 2 * BEAT_MS, echoing="w")
    member.hear(AppendAccepted("w", 2, 3))

    assert member.node.log.commit_index == 2, "the leader's own disk is not done"


@pytest.mark.contract("M8", "R8")
def test_caught_up_witness_is_reported_healthy():
    member = normal_leader("abcw")
    member.propose(b"x")
    member.hear(AppendAccepted("b", 2, 3))

    pass_time(member, 3 * ELECTION_TIMEOUT_MS, echoing="bcw")

    stuck = {status.id: status.stuck for status in member.node.status().followers}
    assert stuck == {"b": False, "c": True, "w": False}


# The witness itself


def witness(**arguments):
    return Member("w", configuration=Configuration(("a", "b", "w"), witnesses=("w",)), **arguments)


@pytest.mark.contract("M8")
def test_a_witness_never_campaigns():
    member = witness(term=2, log=(1, 2))

    assert member.node.deadline is None
    assert member.wait(10 * ELECTION_TIMEOUT_MS) == []
    assert member.role == "follower"


@pytest.mark.contract("M8")
@pytest.mark.parametrize(("last", "granted"), [((3, 2), True), ((4, 2), True), ((2, 2), False), ((9, 1), False)])
def test_witness_compares_logs_when_voting_like_any_voter(last, granted):
    member = witness(term=2, log=(1, 2, 2))

    assert member.hear(VoteRequest("a", 3, *last)) == [("a", VoteReply("w", 3, granted))]


@pytest.mark.contract("M8")
def test_witness_acknowledges_only_durable_entries():
    member = witness(term=2, log=(1,), stalled=True)

    assert member.hear(Append("a", 2, 1, 1, 0, (entries(2, first=2)[0].without_payload(),))) == []

    assert member.complete() == [("a", AppendAccepted("w", 2, 2))]


@pytest.mark.contract("M8", "N2")
def test_witness_that_needs_compacted_entries_is_sent_only_snapshot_metadata():
    member = Member("a", "abw", term=1, log=(1,), parts=ABW, snapshot_tail_entries=0)
    member.lead()
    member.acknowledge("b")
    snapshot = member.node.snapshots.describe()
    member.node.snapshots.saved(snapshot)
    member.effects()

    member.hear(AppendRejected("w", 2, 1, 0, 0))

    assert member.node.snapshots.requests == []
    assert only(SnapshotChunk, member.sent) == [
        SnapshotChunk("a", 2, snapshot, extended(EMPTY, b"quorate witness"), 0, b"quorate witness", True)
    ]


@pytest.mark.contract("M8", "N3")
def test_witness_adopts_a_snapshots_index_and_configuration():
    there = Snapshot(9, 2, 55, Configuration(("a", "c", "w"), witnesses=("w",)))
    member = witness(term=2, log=(1,))
    member.hear(SnapshotChunk("a", 2, there, 0, 0, b"", True))
    member.node.snapshots.restored(there)
    sent = member.effects()

    assert sent == [("a", AppendAccepted("w", 2, 9))]
    assert (member.node.log.base_index, member.node.log.base_term, member.node.log.last_index) == (9, 2, 9)
    assert member.node.log.configurations.newest == there.configuration


def test_witness_machine_accepts_all_input_and_keeps_no_state():
    machine = WitnessMachine()

    assert machine.apply(entries(1)[0]) is None
    assert machine.restore([b"anything"]) is None
    assert list(machine.snapshot()) == []


# Whole clusters


def two_full_voters_and_a_witness(**arguments):
    cluster = Cluster("abw", parts=ABW, **arguments)
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.run(500)
    assert not cluster.nodes["a"].role.witness_mode.degraded
    return cluster


def deliver_only_to_and_from_the_witness(cluster):
    """The witness is quick, and the other full voter is not."""
    for _ in range(10):
        for link in (("a", "w"), ("w", "a")):
            while cluster.links.get(link):
                cluster.deliver(*link)


@pytest.mark.contract("M8")
@pytest.mark.parametrize("modes", [True, False], ids=["as built", "always sent everything"])
def test_fast_witness_does_not_block_the_election_of_a_slower_full_voter(modes, monkeypatch):
    # Without the modes y is committed by the leader and the witness; b, healthy and a moment behind, can then not win
    # the witness's vote, and with the leader gone nobody ever leads again.
    if not modes:
        monkeypatch.setattr(WitnessMode, "limit", lambda mode: mode._leader.node.log.last_index)
    cluster = two_full_voters_and_a_witness()
    cluster.propose("a", b"y")
    deliver_only_to_and_from_the_witness(cluster)
    acknowledged = cluster.commands("a")

    cluster.crash("a")
    cluster.links.clear()
    cluster.run(20 * ELECTION_TIMEOUT_MS)

    if modes:
        assert (acknowledged, cluster.leader) == ([b"x"], "b")
        cluster.commit("b", b"z")
        assert cluster.commands("b") == [b"x", b"z"]
    else:
        assert (acknowledged, cluster.leader) == ([b"x", b"y"], None)


@pytest.mark.contract("M8", "S4")
@pytest.mark.parametrize("lost", ["leader", "other", "w"])
@pytest.mark.long
def test_two_full_voters_and_a_witness_survive_any_single_loss_in_normal_mode(lost):
    for seed in range(25):
        # Arrange: commands are on their way; messages travel and disks complete in any order.
        chance = random.Random(seed)
        cluster = two_full_voters_and_a_witness(seed=seed)
        proposed = 0
        while proposed < 30 or cluster.nodes["a"].role.witness_mode.degraded:
            proposed += 1
            cluster.propose("a", b"%d" % proposed)
            for _ in range(chance.randrange(6)):
                links = cluster.in_flight()
                if links:
                    cluster.deliver(*chance.choice(links))
        acknowledged = cluster.commands("a")

        # Act
        gone = {"leader": "a", "other": "b"}.get(lost, lost)
        cluster.crash(gone)
        cluster.run_until_leader()
        cluster.run(4 * ELECTION_TIMEOUT_MS)

        # Assert
        leader = cluster.leader
        assert leader in "ab"
        cluster.commit(leader, b"after")
        assert cluster.commands(leader)[: len(acknowledged)] == acknowledged
        assert cluster.commands(leader)[-1] == b"after"


@pytest.mark.contract("M8")
def test_degraded_cluster_waits_for_the_crashed_up_to_date_full_voter():
    cluster = two_full_voters_and_a_witness()
    cluster.partition("aw", "b")
    cluster.run(2 * ELECTION_TIMEOUT_MS)
    cluster.propose("a", b"y")
    cluster.run(500)
    assert cluster.commands("a") == [b"x", b"y"]

    cluster.crash("a")
    cluster.heal()
    cluster.run(20 * ELECTION_TIMEOUT_MS)
    assert cluster.leader is None
    cluster.start("a")
    cluster.run_until_leader()
    cluster.run(500)

    assert cluster.leader == "a"
    assert cluster.commands("b") == [b"x", b"y"]


@pytest.mark.contract("M8")
def test_witness_never_stores_payloads_and_applies_only_entries_in_its_log():
    cluster = two_full_voters_and_a_witness()
    cluster.partition("aw", "b")
    for number in range(10):
        cluster.propose("a", b"%d" % number)
        cluster.run(300)
    cluster.heal()
    cluster.run(3 * ELECTION_TIMEOUT_MS)

    assert {entry.data for entry in cluster.disks["w"].entries} == {b""}
    assert len(cluster.disks["w"].entries) == len(cluster.disks["a"].entries)
    assert set(cluster.commands("w")) == {b""}


@pytest.mark.contract("M8")
def test_adding_a_witness_lets_two_voters_tolerate_one_failure():
    cluster = Cluster("ab")
    cluster.elect("a")
    cluster.join("w", witnesses="w")
    cluster.run(200)
    cluster.change("a", Change("w", VOTER, witness=True))
    cluster.run(2 * ELECTION_TIMEOUT_MS)
    assert cluster.nodes["w"].configuration.voters == ("a", "b", "w")
    assert cluster.nodes["w"].configuration.witnesses == ("w",)
    cluster.crash("a")

    cluster.run_until_leader()

    assert cluster.leader == "b"
    assert cluster.nodes["w"].deadline is None


@pytest.mark.contract("M8")
@pytest.mark.parametrize("is_witness", [True, False])
def test_storage_is_tied_to_its_member_kind(is_witness):
    # The log of a witness equals everybody's by index and term, and holds no commands: as a full voter it would lead
    # with empty ones.
    as_witness, as_full = Configuration(tuple("abw"), witnesses=("w",)), Configuration(tuple("abw"))
    fits, does_not = (as_witness, as_full) if is_witness else (as_full, as_witness)
    restored = Restored(1, None, (), incarnation=7, is_witness=is_witness)

    assert Node("w", fits, restored=restored).role.name == "follower"
    with pytest.raises(WrongKind, match="empty storage"):
        Node("w", does_not, restored=restored)


@pytest.mark.contract("M8")
def test_former_witness_stops_if_added_as_a_full_voter():
    node = Node("w", None, restored=Restored(1, None, (), incarnation=7, is_witness=True))
    configuration = Configuration(tuple("ab"), learners=("w",), incarnations={"w": 7})

    with pytest.raises(WrongKind) as error:
        node.step(Append("a", 2, 0, 0, 0, (Entry(1, 2, CONFIGURATION, configuration.encode()),)), 0)

    assert (error.value.member, error.value.as_witness) == ("w", False)


@pytest.mark.contract("M8")
@pytest.mark.parametrize("bound", [{}, {"w": 7}])
def test_id_can_rejoin_as_another_member_kind_with_new_storage(bound):
    """The log that it is sent begins with the last life of the id."""
    node = Node("w", None, restored=Restored(1, None, (), incarnation=8, is_witness=False))
    before = Configuration(tuple("abw"), witnesses=("w",), incarnations=bound)
    after = Configuration(tuple("ab"), learners=("w",), incarnations={"w": 8})

    past = Entry(1, 2, CONFIGURATION, before.encode())
    node.step(Append("a", 2, 0, 0, 0, (past,)), 0)
    node = Node("w", None, restored=Restored(2, None, (past,), incarnation=8, is_witness=False))
    node.step(Append("a", 2, 1, 2, 0, (Entry(2, 2, CONFIGURATION, after.encode()),)), 0)

    assert node.configuration == after


def test_witness_never_becomes_leader():
    cluster = two_full_voters_and_a_witness()
    with pytest.raises(ProposalRefused):
        cluster.propose("w", b"y")
    for id in "ab":
        cluster.crash(id)

    cluster.run(20 * ELECTION_TIMEOUT_MS)

    assert (cluster.role("w"), cluster.nodes["w"].term) == ("follower", 1)


@pytest.mark.contract("M8")
@pytest.mark.parametrize("trouble", ["is full", "hangs"])
@pytest.mark.parametrize(("voters", "witnesses"), [("abw", "w"), ("abcvw", "vw")])
def test_full_voter_with_an_unusable_disk_does_not_block_writes(voters, witnesses, trouble):
    cluster = Cluster(voters, parts={"witnesses": tuple(witnesses)})
    cluster.elect("a")
    cluster.run(2 * ELECTION_TIMEOUT_MS)
    victims = [voter for voter in "bc" if voter in voters]
    for victim in victims:
        if trouble == "is full":
            cluster.nodes[victim].disk_space.note(cluster.nodes[victim].log.taken_bytes, True)
        else:
            cluster.disks[victim].instant = False
    log = cluster.nodes["a"].log

    cluster.propose("a", b"x")
    cluster.run(10 * ELECTION_TIMEOUT_MS)
    assert (cluster.leader, log.commit_index) == ("a", log.last_index)
    assert cluster.nodes["a"].status().witness_mode == DEGRADED
