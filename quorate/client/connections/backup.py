"""Backs up a running cluster: one member takes a snapshot, and the client downloads it in chunks."""

from __future__ import annotations

from pathlib import Path
from typing import BinaryIO

from quorate.actors.client.deadline import Deadline
from quorate.actors.client.requester import Requester
from quorate.actors.errors import NodeStopped, Unavailable
from quorate.actors.runtime.loop import Loop
from quorate.actors.storage.backup_file import BackupFile, BackupWriter, StreamWriter, backup_writer
from quorate.raft.errors import ReadFailed
from quorate.raft.membership import Configuration
from quorate.raft.snapshot import Snapshot
from quorate.transport_zmq.errors import BackupCutOff, PortOverloaded

from .node import NodeConnection, ReadPiece, Reply, TakeCopy


async def back_up(
    file: Path | BinaryIO, deadline: Deadline, requester: Requester, loop: Loop, force: bool
) -> BackupFile:
    """Download a snapshot into `file`, verifying its fingerprint."""
    node, snapshot = await _take_copy(deadline, requester)
    with backup_writer(file, snapshot, force=force) as writer:
        await _download(node, writer, loop)
        return await loop.in_thread(writer.finish)


async def _take_copy(deadline: Deadline, requester: Requester) -> tuple[NodeConnection, Snapshot]:
    """Have an up-to-date member copy its state; return the connection to it, and the copy's metadata."""
    request = _BackupRequest()
    try:
        # The leader is the busiest member, so it is asked last.
        node, (_, index, term, stamp_ms, configuration) = await requester.read(request, deadline, leader_last=True)
    except Unavailable as error:
        if not request.found_busy_member:
            raise
        advice = "wait for other backups to finish, or allow a longer timeout"
        raise Unavailable("no member was available to send a backup", error.timeout_s, error.attempts, advice) from None
    return node, Snapshot(index, term, stamp_ms, Configuration.decode(configuration))


async def _download(node: NodeConnection, writer: BackupWriter | StreamWriter, loop: Loop) -> None:
    """Fetch a connection's copy. There is no retry: another copy would not continue the bytes already written."""
    node.carries_backup = True
    try:
        await loop.in_thread(writer.begin)
        end = None
        while end is None:
            piece = loop.future()
            node.ask(ReadPiece(piece.answer))
            try:
                data, end = await loop.outcome(piece, None)
            except (ReadFailed, NodeStopped) as error:
                raise BackupCutOff(node.name, error) from None
            await loop.in_thread(writer.add, data)
    finally:
        node.carries_backup = False
    if end != writer.fingerprint:
        raise BackupCutOff(node.name, "the received data does not match the sender's fingerprint; try again")


class _BackupRequest:
    """Builds the backup request. A refusal becomes a retryable `ReadFailed` if another member might accept."""

    def __init__(self) -> None:
        self.found_busy_member = False

    def __call__(self, reply: Reply) -> TakeCopy:
        request: TakeCopy = TakeCopy(lambda error, result: reply(self._classify(error), (request.connection, result)))
        return request

    def _classify(self, error: Exception | None) -> Exception | None:
        if not isinstance(error, PortOverloaded):
            return error
        self.found_busy_member = True
        return ReadFailed.received(str(error), {})
