"""Scripted runs about snapshots (contract N1 to N6)."""

from dataclasses import replace

import pytest

from quorate.raft.driver.actor import SnapshotSaved
from quorate.raft.driver.requests import LINEARIZABLE, Backup, Read
from quorate.raft.errors import ReadFailed
from quorate.raft.messages import Append, SnapshotChunk
from quorate.transport_sim.faults.backups import SnapshotReader
from quorate.transport_sim.world.delays import DiskSpeed
from quorate.transport_sim.world.network import Hold
from tests.support.drills import SEEDS
from tests.support.scenario import Scenario
from tests.transport_sim.drills.drill import PROMPT_MS, TIMEOUT_MS, Call, Drill
from tests.transport_sim.drills.journal import Journal
from tests.transport_sim.drills.server import Server

CHUNK_BYTES = 100


@pytest.mark.contract("N3", "N6")
@pytest.mark.long
def test_snapshot_transfer_slower_than_the_snapshot_interval_completes():
    settings = {"snapshot_entries": 100, "snapshot_tail_entries": 20, "snapshot_chunk_bytes": 8}
    with Scenario(seed=3, election_timeout_ms=300, heartbeat_interval_ms=50, **settings) as cluster:
        cluster.elect("n1")
        cluster.isolate("n3")
        for _ in range(250):
            cluster.propose()
            cluster.run(3)
        cluster.heal()

        for _ in range(1200):
            cluster.propose()
            cluster.run(3)

        leader, late = cluster.node("n1"), cluster.node("n3")
        assert leader.log.last_index - late.log.applied_index < 20, "it catches up while writes go on"
        sent = cluster.traffic.sent["SnapshotChunk"]
        cluster.run(1000)
        assert cluster.traffic.sent["SnapshotChunk"] == sent, "nothing is sent a second time"
        assert leader.log.last_index - leader.log.base_index <= 100 + 20 + 5, "the log is short again"


class Downloads:
    """A cluster in which one member gets a snapshot of all commands so far, slowly, and everything is counted.

    Members n1 and n4 write the same state as the same bytes, n2 as others (see `SnapshotMachine`).

    Attributes:
        sent: a list of (leader, bytes) of each chunk on its way to the member.
        begun: how much was there each time when the member was sent a snapshot by a leader that was new to it.
    """

    def __init__(self, cluster, late):
        self.late = late
        self.sent = []
        self._cluster = cluster
        cluster.drop(SnapshotChunk, receiver=late, matches=self._count)

    def _count(self, chunk):
        self.sent.append((chunk.sender, len(chunk.data)))
        return False

    @property
    def node(self):
        return self._cluster.node(self.late)

    @property
    def size_bytes(self):
        """How much is there."""
        download = self.node.snapshots.download
        return 0 if download is None else download.size_bytes

    def from_leader(self, leader):
        return sum(size for sender, size in self.sent if sender == leader)

    def run_until_half(self):
        cluster = self._cluster
        whole = len(cluster.host(cluster.leader()).disk.snapshots[-1][1])
        cluster.run_until(lambda: self.size_bytes > whole // 2, what="half of the snapshot has arrived")
        return whole

    def run_until_more_was_sent(self, chunks):
        end = len(self.sent) + chunks
        self._cluster.run_until(lambda: len(self.sent) >= end or self.node.log.base_index > 0)

    def run_until_installed(self):
        index = self._cluster.node(self._cluster.leader()).snapshots.newest.index
        self._cluster.run_until(lambda: self.node.log.base_index >= index, timeout_ms=30_000, what="it is installed")


def with_a_late_member(cluster, first, late):
    """Let all but one member come to the same snapshot, and lead one of them."""
    cluster.elect(first)
    cluster.isolate(late)
    others = [id for id in ("n1", "n2", "n3", "n4", "n5") if id != late]

    def are_equal():
        return len({cluster.node(id).snapshots.newest for id in others} - {None}) == 1

    while cluster.node(first).snapshots.newest is None:
        cluster.expect_success(cluster.propose(size=100))
    cluster.run_until(lambda: all(cluster.node(id).snapshots.newest for id in others) and are_equal())
    downloads = Downloads(cluster, late)
    cluster.heal()
    return downloads


def hand_over(cluster, leader):
    if cluster.leader() != leader:
        cluster.transfer(leader)
        cluster.run_until(lambda: cluster.leader() == leader)


SETTINGS = {"snapshot_entries": 100, "snapshot_tail_entries": 0, "snapshot_chunk_bytes": CHUNK_BYTES}


@pytest.mark.contract("N2")
@pytest.mark.parametrize(("successor", "goes_on"), [("n4", True), ("n2", False)])
def test_download_resumes_from_a_new_leader_with_an_identical_snapshot(successor, goes_on):
    with Scenario(5, seed=4, **SETTINGS) as cluster:
        downloads = with_a_late_member(cluster, "n1", "n5")
        whole = downloads.run_until_half()
        there = downloads.size_bytes
        hand_over(cluster, successor)
        downloads.run_until_installed()

        again = downloads.from_leader("n1") + downloads.from_leader(successor) - whole
        assert downloads.from_leader(successor) > whole // 3
        if goes_on:
            assert 0 < again <= 2 * CHUNK_BYTES, "nothing but a chunk or two is sent a second time"
        else:
            assert again >= there, "all of it is sent a second time, since the bytes are others"
        assert downloads.from_leader(successor) <= whole + 2 * CHUNK_BYTES, "and no third time"
        assert cluster._cluster.situations.reached["snapshot-continued"] == goes_on


@pytest.mark.contract("N2")
def test_download_resumes_from_disk_after_a_restart():
    with Scenario(5, seed=4, **SETTINGS) as cluster:
        downloads = with_a_late_member(cluster, "n1", "n5")
        whole = downloads.run_until_half()
        cluster.crash("n5")
        kept = cluster.host("n5").disk.download.size_bytes
        assert kept > CHUNK_BYTES
        before = downloads.from_leader("n1")
        cluster.restart("n5")
        assert downloads.size_bytes == kept
        downloads.run_until_installed()

        assert downloads.from_leader("n1") - before <= whole - kept + 2 * CHUNK_BYTES
        assert cluster._cluster.situations.reached["snapshot-continued"] == 1


@pytest.mark.contract("N2")
def test_download_completes_despite_frequent_leader_changes():
    with Scenario(5, seed=4, **SETTINGS) as cluster:
        downloads = with_a_late_member(cluster, "n1", "n5")
        whole = len(cluster.host("n1").disk.snapshots[-1][1])
        leaders = 0
        while downloads.node.log.base_index == 0:
            hand_over(cluster, ("n1", "n4")[leaders % 2])
            leaders += 1
            downloads.run_until_more_was_sent(10)

        assert leaders >= whole // CHUNK_BYTES // 10, "each sends but a tenth"
        assert sum(size for _, size in downloads.sent) < 1.5 * whole


@pytest.mark.contract("N2", "N3")
def test_corrupt_snapshot_is_resent_instead_of_installed():
    with Scenario(5, seed=4, **SETTINGS) as cluster:
        downloads = with_a_late_member(cluster, "n1", "n5")
        downloads.run_until_half()
        disk = cluster.host("n5").disk
        disk._received = b"?" + disk._received[1:]
        downloads.run_until_installed()

        whole = len(cluster.host("n1").disk.snapshots[-1][1])
        assert 2 * whole <= downloads.from_leader("n1") < 3 * whole


@pytest.mark.contract("S4", "N3")
def test_snapshot_install_never_drops_acknowledged_entries():
    with Scenario(3, snapshot_entries=5, snapshot_tail_entries=0) as cluster:
        # Arrange: n3 is about to install a snapshot; appends that were sent before it go further, and come only now.
        cluster.elect("n1")
        late = cluster.hold(Append, receiver="n3")
        cluster.expect_success(*[cluster.propose() for _ in range(8)])
        cluster.drop(Append, receiver="n2")
        behind_it = [cluster.propose() for _ in range(3)]
        node = cluster.node("n3")
        cluster.slow_disk("n3", 100)
        cluster.run_until(
            lambda: node.snapshots.installing is not None and node.log.writes.done < node.log.writes.issued
        )
        cluster.host("n3").disk.speed = DiskSpeed(hasty=1.0)  # what is written next is done before the installation
        assert late.taken[-1][2].entries[-1].index > node.snapshots.installing.index

        # Act: what n3 acknowledges now is all that could commit them.
        cluster.release(late)
        cluster.drop(Append)
        cluster.run_until(lambda: node.snapshots.installing is None)
        cluster.run(20)
        cluster.crash("n1")

        # Assert: whoever leads next has all that was committed, as the checker sees to.
        cluster.run_until(lambda: cluster.leader() in ("n2", "n3"))
        assert not any(outcome.succeeded for outcome in behind_it)


@pytest.mark.contract("N1", "N12")
@pytest.mark.parametrize("seed", SEEDS)
def test_boards_take_one_snapshot_for_each_threshold_and_serve_backups(seed):
    """Run members as boards do, with none of the actor's optional features."""
    with Drill(seed, nodes=3, snapshot_tail_entries=1, snapshot_entries=3) as drill:
        drill.cluster.setting.boards = True
        for host in drill.cluster.hosts:
            host.program = None
        drill.start()
        host = drill.leader.host
        drill.rng.pick(drill.followers).host.crash()
        begun = host.disk.snapshots_begun
        for _ in range(3 * drill.config.snapshot_entries):
            drill.write()
            drill.ask(drill.leader, Read, None, LINEARIZABLE)  # causes batches while a snapshot is being saved
            drill.run(PROMPT_MS)
        drill.require(
            host.disk.snapshots_begun == begun + 3, "N1", "a board does not take one snapshot for each threshold"
        )
        drill.start()
        drill.write()
        drill.succeeded([drill.ask(server, Backup) for server in drill.servers], "N12", "a board's backup")
        host.tell(SnapshotSaved(None))
        drill.expect(lambda: host.snapshot_index == host.node.log.applied_index, "N1", "replacing a dropped snapshot")


@pytest.mark.contract("N6", "N7", "N12")
@pytest.mark.parametrize("seed", SEEDS)
def test_neither_end_of_a_download_saves_another_snapshot(seed):
    """Let a snapshot arrive while a follower captures its own state. Neither end saves another meanwhile."""
    with Drill(seed, nodes=3, machine=Journal, snapshot_chunk_bytes=64, snapshot_tail_entries=1) as drill:
        drill.start()
        drill.run(TIMEOUT_MS)
        leader = drill.leader
        server = drill.rng.pick(drill.followers)
        host = server.host
        chunks = _leave_behind(drill, server)
        saves = len(leader.saves), len(server.saves)
        leader.sessions.state.suspect()
        drill.write()
        copy = _copy(drill, leader)
        drill.expect(lambda: copy.is_done, "N12", "a copy during a download")

        host.snapshot_us = 1000 * PROMPT_MS
        copy = _copy(drill, server)
        speed = host.disk.speed
        host.disk.speed = replace(speed, least_us=2000 * PROMPT_MS)
        drill.cluster.network.release(chunks)
        drill.expect(lambda: copy.error is not None, "N7", "refusing a copy of a state that is being replaced")
        drill.run(2 * PROMPT_MS)
        drill.require((len(leader.saves), len(server.saves)) == saves, "N6", "a snapshot is saved during a download")
        host.disk.speed = speed
        drill.start()


@pytest.mark.contract("N7")
@pytest.mark.parametrize("seed", SEEDS)
def test_installed_snapshot_fails_the_reads_that_are_queued(seed):
    """Let a snapshot arrive while a follower has a queue of confirmed reads."""
    with Drill(seed, nodes=3, snapshot_tail_entries=1) as drill:
        drill.start()
        server = drill.rng.pick(drill.followers)
        server.host.restoring_us = 1000 * TIMEOUT_MS
        server.call_ms = PROMPT_MS // 2
        calls = [Call(drill) for _ in range(3 * TIMEOUT_MS // server.call_ms)]
        for call in calls:
            server.host.read(LINEARIZABLE, call)
        calls.append(drill.ask(server, Read, None, LINEARIZABLE))
        drill.run(PROMPT_MS)
        drill.cluster.network.release(_leave_behind(drill, server))
        drill.refused(calls[-2:], ReadFailed, "N7", "a read during a restore", TIMEOUT_MS // 2)


def _leave_behind(drill: Drill, server: Server) -> Hold:
    """Compact the entries that a follower lacks, and return the hold on the snapshot that it is sent."""
    network = drill.cluster.network
    link = [(drill.leader.host.id, server.host.id)]
    drill.write()
    drill.run(PROMPT_MS)
    appends = network.hold(link, (Append,))
    chunks = network.hold(link, (SnapshotChunk,))
    for _ in range(3):
        drill.write()
    _copy(drill, drill.leader)
    drill.run(PROMPT_MS)
    appends.packets.clear()
    network.release(appends)
    drill.write()
    drill.expect(lambda: bool(chunks.packets), "N1", "sending a snapshot", TIMEOUT_MS)
    return chunks


def _copy(drill: Drill, server: Server) -> SnapshotReader:
    reader = SnapshotReader(drill.cluster, server.host, drill.rng, pause_us=0)
    reader.copy(server.host.node.log.applied_index)
    return reader
