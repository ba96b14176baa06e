"""Backs up a running cluster: one member takes a snapshot, and the client downloads it in chunks."""

from __future__ import annotations

from pathlib import Path

from actors.client.deadline import Deadline
from actors.client.requester import Requester
from actors.errors import NodeStopped
from actors.runtime.loop import Loop
from actors.storage.backup_file import BackupFile, BackupWriter, check_is_free
from raft.driver.requests import Backup
from raft.errors import ReadFailed
from raft.membership import Configuration
from raft.snapshot import Snapshot
from transport_zmq.errors import BackupCutOff, NotUnderstood, PortOverloaded

from .cluster_connections import ClusterConnections
from .node_connection import ReadPiece, Reply


async def back_up(
    file: Path, deadline: Deadline, requester: Requester, links: ClusterConnections, loop: Loop, *, force: bool
) -> BackupFile:
    """Download a snapshot into `file`, verifying its fingerprint."""
    check_is_free(file, force)
    await links.about(deadline)
    # The leader is the busiest member, so it is asked last.
    member, index, term, stamp_ms, configuration = await requester.read(
        _BackupRequest(links), deadline, leader_last=True
    )
    snapshot = Snapshot(index, term, stamp_ms, Configuration.decode(configuration))
    with BackupWriter(file, snapshot, force=force) as writer:
        await loop.in_thread(writer.begin)
        end = None
        while end is None:
            try:
                data, end = await loop.outcome(links.submit(member, ReadPiece), None)
            except (ReadFailed, NodeStopped) as error:
                raise BackupCutOff(member, error) from None
            await loop.in_thread(writer.add, data)
        if end != writer.fingerprint:
            raise BackupCutOff(member, "the received data does not match the sender's fingerprint; try again")
        return await loop.in_thread(writer.finish)


class _BackupRequest:
    """Builds the backup request. A refusal becomes a retryable `ReadFailed` if another member might accept."""

    def __init__(self, links: ClusterConnections) -> None:
        self._links = links
        self._older: set[str] = set()  # refusals from members that run an older version

    def __call__(self, reply: Reply) -> Backup:
        return Backup(lambda error, result: reply(self._classify(error), result))

    def _classify(self, error: Exception | None) -> Exception | None:
        if isinstance(error, NotUnderstood):
            self._older.add(str(error))
            others_may_help = len(self._older) < len(self._links.members())
        else:
            others_may_help = isinstance(error, PortOverloaded)
        return ReadFailed(str(error)) if others_may_help else error
