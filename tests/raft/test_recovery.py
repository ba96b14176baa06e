"""The recovery of a lost quorum (contract M9)."""

import pytest

from quorate.raft.config import Config
from quorate.raft.entries import CONFIGURATION, NOOP, Entry
from quorate.raft.errors import InvalidConfig
from quorate.raft.members.recovery import found_new_cluster_and_lose_what_others_held
from quorate.raft.membership import Configuration
from quorate.raft.messages import Append, AppendAccepted, Heartbeat, SnapshotChunk, VoteRequest
from quorate.raft.node import Node
from quorate.raft.ready import Restored
from quorate.raft.snapshot import Snapshot
from tests.raft.cluster import Cluster
from tests.raft.member import entries

OLD, NEW = 71, 72
INCARNATIONS = {"a": 11, "b": 12, "c": 13}
CONFIGURATION_BEFORE = Configuration(("a", "b", "c"), incarnations=INCARNATIONS, cluster=OLD)
LOG = entries(1, 1, 2)


def recovered(term=4, log=LOG, base=(0, 0)):
    """What the storage of a holds after the recovery."""
    before = Restored(term, "c", log, base, incarnation=11)
    write = found_new_cluster_and_lose_what_others_held("a", CONFIGURATION_BEFORE, before, NEW)
    return Restored(write.term, write.vote, log + write.entries, base, incarnation=11, cluster=write.cluster)


def start(restored):
    return Node("a", CONFIGURATION_BEFORE, Config(), restored, seed=1)


def effects(node):
    """Carry out what the node asks for; return what it sends and what it applies."""
    sent, applied = [], []
    ready = node.ready()
    while ready is not None:
        sent += ready.messages
        applied += ready.committed
        if ready.committed:
            node.applied(ready.committed[-1].index)
        if ready.write is not None:
            node.persisted(ready.write.number, node.now)
        node.check()
        ready = node.ready()
    return sent, applied


def leading():
    node = start(recovered())
    node.tick(node.deadline)
    effects(node)
    return node


@pytest.mark.contract("M9")
def test_the_survivor_elects_itself_and_commits_its_whole_log():
    node = start(recovered())

    node.tick(node.deadline)
    _, applied = effects(node)

    assert node.role.name == "leader"
    assert node.term > 4
    assert applied[: len(LOG)] == list(LOG)
    assert node.log.commit_index == node.log.last_index
    assert node.configuration.voters == ("a",)
    assert node.identity.cluster == NEW


@pytest.mark.contract("M9")
def test_recovery_appends_the_new_configuration_to_the_log():
    entry = recovered().entries[-1]

    assert (entry.index, entry.term, entry.kind) == (4, 5, CONFIGURATION)
    assert Configuration.decode(entry.data) == Configuration(("a",), incarnations={"a": 11}, cluster=NEW)


@pytest.mark.contract("M9")
@pytest.mark.parametrize(
    "message",
    [
        Heartbeat("b", 9, 1),
        Append("b", 9, 0, 0, 0, ()),
        VoteRequest("b", 9, 99, 8),
        AppendAccepted("b", 9, 3),
    ],
    ids=lambda message: type(message).__name__,
)
def test_members_of_the_old_cluster_are_refused(message):
    node = leading()
    message.incarnation = 12
    message.cluster = OLD

    node.step(message, node.now)

    assert node.role.name == "leader"
    assert node.dropped == {"another cluster": 1}
    assert effects(node)[0] == []


@pytest.mark.contract("M9")
def test_old_cluster_members_reject_the_new_clusters_messages():
    old = Node("b", CONFIGURATION_BEFORE, Config(), Restored(4, None, LOG, incarnation=12), seed=2)
    message = Heartbeat("a", 9, 1)
    message.incarnation = 11
    message.cluster = NEW

    old.step(message, 0)

    assert old.term == 4
    assert old.dropped == {"another cluster": 1}


@pytest.mark.contract("M9")
@pytest.mark.parametrize("cluster", [OLD, 0])
@pytest.mark.parametrize(
    "message",
    [VoteRequest("b", 9, 9, 9), Append("b", 9, 4, 5, 1, ()), Heartbeat("b", 9, 1)],
    ids=lambda message: type(message).__name__,
)
def test_members_of_the_old_cluster_are_refused_after_restarts_on_either_side(message, cluster):
    """A member that has just started does not know yet what is committed; the survivor does, from its disk."""
    node = start(recovered())
    message = type(message)(*[getattr(message, field) for field in message.FIELDS])
    message.incarnation = 12
    message.cluster = cluster

    node.step(message, node.now)

    assert node.identity.cluster == NEW
    assert (node.term, node.role.name, node.role.leader) == (5, "follower", None)
    assert node.dropped == {"another cluster": 1}
    assert effects(node)[0] == []


@pytest.mark.contract("M9")
def test_new_clusters_writes_survive_the_return_of_the_old_cluster():
    cluster = Cluster(bound=True, checked=False)
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.run(500)
    for member in "abc":
        cluster.crash(member)
    disk = cluster.disks["a"]
    before = Restored(disk.term, disk.vote, tuple(disk.entries), incarnation=disk.incarnation, cluster=disk.cluster)
    disk.writes.append(found_new_cluster_and_lose_what_others_held("a", cluster.configuration, before, NEW))
    disk.land()
    cluster.start("a")
    cluster.run(4000)
    cluster.commit("a", b"y")

    cluster.start("b")
    cluster.start("c")
    cluster.run(5000)
    cluster.restart("a")
    cluster.run(5000)

    assert cluster.role("a") == "leader"
    assert cluster.commands("a") == [b"x", b"y"]
    assert cluster.nodes["a"].dropped["another cluster"] > 0


@pytest.mark.contract("M6", "M9")
def test_member_recovered_from_a_copy_leads_with_a_new_incarnation():
    before = Restored(4, "c", LOG, incarnation=999)
    write = found_new_cluster_and_lose_what_others_held("a", CONFIGURATION_BEFORE, before, NEW)
    node = start(Restored(write.term, write.vote, LOG + write.entries, incarnation=999, cluster=NEW))

    node.tick(node.deadline)
    effects(node)

    assert node.role.name == "leader"
    assert node.configuration.incarnations["a"] == 999


@pytest.mark.contract("C1", "M9")
def test_log_time_continues_after_recovery():
    write = found_new_cluster_and_lose_what_others_held(
        "a", CONFIGURATION_BEFORE, Restored(1, None, (Entry(1, 1, NOOP, b"", 500),), incarnation=11), NEW
    )

    assert write.entries[0].stamp_ms == 500


@pytest.mark.contract("M9")
def test_empty_member_joins_the_recovered_cluster():
    joiner = Node("b", None, Config(), Restored(incarnation=99), seed=3)
    restored = recovered()
    message = Append("a", 5, 0, 0, 4, restored.entries)
    message.incarnation = 11
    message.cluster = NEW

    joiner.step(message, 0)
    effects(joiner)

    assert joiner.identity.cluster == NEW
    assert joiner.log.commit_index == 4


@pytest.mark.contract("M9")
@pytest.mark.parametrize("knows_commit", [True, False])
def test_empty_member_is_not_misled_by_pre_recovery_entries(knows_commit):
    """The old id stands there, and binds another incarnation than the survivor's, which is a copy with a new one."""
    past = (Entry(1, 1, NOOP, b""), Entry(2, 1, CONFIGURATION, CONFIGURATION_BEFORE.encode()), *entries(1, 1, 1)[2:])
    write = found_new_cluster_and_lose_what_others_held(
        "a", CONFIGURATION_BEFORE, Restored(4, "c", past, incarnation=999), NEW
    )
    joiner = Node("b", None, Config(), Restored(incarnation=99), seed=3)
    before = Entry(0, 0, NOOP, b"")

    for entry in (*past, *write.entries):
        message = Append("a", 6, before.index, before.term, entry.index if knows_commit else 0, (entry,))
        message.incarnation, message.cluster = 999, NEW
        joiner.step(message, 0)
        effects(joiner)
        before = entry

    assert joiner.dropped == {}
    assert joiner.log.last_index == 4
    assert joiner.identity.cluster == NEW


@pytest.mark.contract("M9")
def test_empty_member_is_not_misled_by_a_pre_recovery_snapshot():
    joiner = Node("b", None, Config(), Restored(incarnation=99), seed=3)
    chunk = SnapshotChunk("a", 6, Snapshot(3, 1, 0, CONFIGURATION_BEFORE), 5, 0, b"x", False)
    chunk.incarnation, chunk.cluster = 11, NEW

    joiner.step(chunk, 0)

    assert joiner.identity.cluster == NEW


@pytest.mark.contract("M6", "M9")
@pytest.mark.parametrize("bound", ["ab", "ac", "bc"])
def test_two_empty_members_cannot_elect_a_leader_from_the_first_configuration(bound):
    """It makes both of them voters, and binds only those who elected the first leader: but these are a majority."""
    first = Configuration(tuple("abc"), incarnations={id: INCARNATIONS[id] for id in bound}, cluster=OLD)
    log = (Entry(1, 1, NOOP, b""), Entry(2, 1, CONFIGURATION, first.encode()))
    disks = {id: Restored(6, None, log, incarnation=90 + seed, cluster=NEW) for seed, id in enumerate("bc")}
    nodes = {id: Node(id, None, Config(), disks[id], seed=disks[id].incarnation) for id in disks}

    for now in range(0, 20_000, 10):
        for node in nodes.values():
            node.tick(now)
            for receiver, message in effects(node)[0]:
                if receiver in nodes:
                    nodes[receiver].step(message, now)

    assert [node.term for node in nodes.values()] == [6, 6], "nobody gets further than to ask for pre-votes"


@pytest.mark.parametrize(
    ("survivor", "cluster", "field"),
    [
        ("z", NEW, "survivor"),
        ("a", OLD, "cluster"),
        ("a", 0, "cluster"),
        ("a", 1 << 64, "cluster"),
        ("a", "7", "cluster"),
    ],
)
def test_impossible_recovery_is_rejected(survivor, cluster, field):
    with pytest.raises(InvalidConfig) as refusal:
        found_new_cluster_and_lose_what_others_held(survivor, CONFIGURATION_BEFORE, Restored(4, None, LOG), cluster)

    assert refusal.value.field == field


def test_witness_cannot_be_the_sole_survivor():
    configuration = Configuration(("a", "b", "w"), witnesses=("w",))

    with pytest.raises(InvalidConfig, match="not a witness"):
        found_new_cluster_and_lose_what_others_held("w", configuration, Restored(4, None, LOG), NEW)
