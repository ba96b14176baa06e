"""Drills in which a follower needs the leader's snapshot, while both have other work (contract N1, N6, N7, N12)."""

from dataclasses import replace

from quorate.raft.driver.actor import SnapshotSaved
from quorate.raft.driver.requests import LINEARIZABLE, Backup, Read
from quorate.raft.errors import ReadFailed
from quorate.raft.messages import Append, SnapshotChunk
from quorate.transport_sim.faults.backups import SnapshotReader
from quorate.transport_sim.world.network import Hold

from .drill import PROMPT_MS, TIMEOUT_MS, Call, Drill
from .server import Server


def boards(drill: Drill) -> None:
    """Run members as boards do, with none of the actor's optional features."""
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
    drill.require(host.disk.snapshots_begun == begun + 3, "N1", "a board does not take one snapshot for each threshold")
    drill.start()
    drill.write()
    drill.succeeded([drill.ask(server, Backup) for server in drill.servers], "N12", "a board's backup")
    host.tell(SnapshotSaved(None))
    drill.expect(lambda: host.snapshot_index == host.node.log.applied_index, "N1", "replacing a dropped snapshot")


def overtaken_capture(drill: Drill) -> None:
    """Let a snapshot arrive while a follower captures its own state. Neither end saves another meanwhile."""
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


def overtaken_reads(drill: Drill) -> None:
    """Let a snapshot arrive while a follower has a queue of confirmed reads."""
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
