"""The leader takes a backup after each change, at a limited rate (contract M26)."""

from __future__ import annotations

import io
import math
from collections.abc import Iterable

from quorate.actors.log import logger
from quorate.actors.runtime.gevent_actor import describe
from quorate.actors.storage.backup_file import StreamWriter
from quorate.raft.driver.requests import Backup
from quorate.raft.driver.shared_snapshots import is_write
from quorate.raft.entries import COMMAND
from quorate.raft.errors import ReadFailed
from quorate.raft.snapshot import Snapshot
from quorate.runtime.membership.origin import Parts
from quorate.runtime.ports import Ports

from .archive import Archive
from .head import Copy, Relation
from .port import BucketError
from .tracker import Tracker

INTERVAL_S = 50.0  # which leaves ten seconds of the minute for the upload
BYTES_PER_S = 500_000  # at which a state of over 25 MB is backed up, on average
SETTLE_TIMEOUTS = 2  # for which a change waits, so that a start or a burst of writes is not slowed down
BACKUPS_PER_THINNING = 10
SLICE_S = 0.002  # for which the encoding of a backup may hold the loop


class Backups:
    """Takes the regular backups while the member leads, and the last one for `Custody`.

    Attributes:
        unsaved_since_s: when the first change was seen that the newest backup lacks; infinite if there is none.
    """

    def __init__(self, parts: Parts, ports: Ports, archive: Archive, tracker: Tracker) -> None:
        self.unsaved_since_s = math.inf
        self._name = parts.settings.name
        self._loop = parts.loop
        self._actor = parts.actor
        self._supervisor = parts.supervisor
        self._wall = ports.wall
        self._archive = archive
        self._tracker = tracker
        self._settle_s = SETTLE_TIMEOUTS * parts.settings.election_timeout_ms / 1000
        self._clean_index = 0  # up to which the log has no write that the newest backup lacks
        self._seen: tuple[Copy | None, float] = (None, 0.0)  # the newest backup, and when it was taken
        self._count = 0
        # So that a write of the head can fail again and again without another upload:
        self._unnamed: tuple[float, Copy | None] | None = None  # a regular backup, and when it began
        self._uploaded: dict[tuple[int, bool], Copy] = {}  # the last one, by the applied index and `is_last`

    async def step(self) -> None:
        """Take a backup if one is due."""
        actor = self._actor
        tracker = self._tracker
        if actor.leader != self._name or actor.is_held or not actor.is_current:
            return
        claimant = tracker.claimant
        newest = tracker.head.backup if tracker.head is not None and tracker.relation is Relation.HOLDER else None
        self._look_for_changes(newest)
        if claimant is None or tracker.relation is not Relation.HOLDER or tracker.fault or not self._is_due(newest):
            return
        if self._unnamed is None:
            self._unnamed = self._loop.now_s(), await self.take(is_last=False)
        began_s, copy = self._unnamed
        head = await tracker.change(lambda head: head and copy and head.backed_up(claimant, copy))
        self._unnamed = None
        if head is not None and copy is not None and head.backup == copy:
            self._seen = copy, began_s
            self.unsaved_since_s = began_s  # unless `_look_for_changes` finds none
            self._look_for_changes(copy)
            self._count += 1
            if self._count % BACKUPS_PER_THINNING == 1:
                await self._archive.thin(copy)

    async def take(self, *, is_last: bool) -> Copy | None:
        """Upload a backup that has every entry which this member has applied, or raise `BucketError`.

        Return None instead if a stop or a resumption has come in between, so that it is not of the kind wanted.
        """
        key = self._actor.log.applied_index, is_last
        if key in self._uploaded:
            return self._uploaded[key]
        taken_ms = self._wall.wall_ms()
        outcome = self._loop.future()
        self._supervisor.tell(Backup, outcome.answer)
        try:
            snapshot, chunks = await self._loop.outcome(outcome, None)
            if bool(snapshot.configuration.stop_index) != is_last:
                return None
            file = await self._encode(snapshot, chunks)
        except Exception as error:  # a state machine may raise anything
            cause = describe(error, with_text=isinstance(error, ReadFailed))  # others may quote the state
            raise BucketError(f"the state cannot be backed up: {cause}") from error
        copy = Copy(self._actor.root, taken_ms, snapshot.index, len(file))
        await self._archive.upload(copy, file)
        self._uploaded = {key: copy}
        logger.debug("uploaded the backup {}, of {:,} bytes", copy.name, len(file))
        return copy

    async def _encode(self, snapshot: Snapshot, chunks: Iterable[bytes]) -> bytes:
        file = io.BytesIO()
        with StreamWriter(file, snapshot) as writer:
            writer.begin()
            until_s = self._loop.now_s() + SLICE_S
            for chunk in chunks:
                writer.add(chunk)
                if self._loop.now_s() > until_s:
                    await self._loop.sleep(SLICE_S / 4)
                    until_s = self._loop.now_s() + SLICE_S
            writer.finish()
        return file.getvalue()

    def _look_for_changes(self, newest: Copy | None) -> None:
        log = self._actor.log
        index = max(self._clean_index, 0 if newest is None else newest.index)
        while log.base_index <= index < log.applied_index:
            entry = log.entry(index + 1)
            if entry.kind == COMMAND and is_write(entry):
                break
            index += 1
        self._clean_index = index
        is_saved = newest is not None and index >= log.applied_index
        self.unsaved_since_s = math.inf if is_saved else min(self.unsaved_since_s, self._loop.now_s())

    def _is_due(self, newest: Copy | None) -> bool:
        if newest is None:
            return True
        now_s = self._loop.now_s()
        if self._seen[0] != newest:  # another leader has taken it, by a clock that may differ
            self._seen = newest, now_s - max(0, self._wall.wall_ms() - newest.taken_ms) / 1000
        _, taken_s = self._seen
        interval_s = max(INTERVAL_S, newest.size_bytes / BYTES_PER_S)
        return now_s >= max(taken_s + interval_s, self.unsaved_since_s + self._settle_s)
