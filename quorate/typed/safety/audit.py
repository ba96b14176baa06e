"""Replays the log on a spare replica, to learn which of two differing states the log explains (contract M16).

Code outside a command may change most replicas alike, so a majority of states proves nothing. See
`raft/members/checksum_comparison.py` for what the leader does with the replays.

The newest snapshot is of no use here, since it has often saved the very change. The replay starts from a *base*: the
snapshot that was the newest at the comparison before, which found no difference. So a member keeps that file open after
its storage has deleted it, and keeps the entries that follow it after the log has dropped them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.actors.log import logger
from quorate.actors.runtime.slices import pause
from quorate.raft.entries import COMMAND, CONFIGURATION, Entry
from quorate.raft.members.checksum_comparison import STATE
from quorate.raft.membership import Configuration

from ..snapshots import Rereadable
from .checksums import difference
from .spare_work import SpareWork
from .spares import discard, isolate

if TYPE_CHECKING:
    from quorate.actors.supervision.runner import Slicer
    from quorate.raft.machines.sessions import SessionMachine, SnapshotSessionMachine
    from quorate.raft.node import Node
    from quorate.raft.snapshot import Snapshot

MAX_KEPT_BYTES = 16 << 20  # of memory, for the entries; beyond that, the replay starts from a later snapshot
ENTRY_BYTES = 200  # the memory of an entry, apart from its data

_UNEXPLAINED = (
    "as of entry {}, the state of {} differs from a replay of its own log in {}: code outside a command has changed "
    "it, or a command is not deterministic"
)


@dataclass
class _Base:
    """A state from which to replay. `chunks` is None for the initial state."""

    index: int
    level: int
    chunks: Iterable[bytes] | None


class Audit:
    """Keeps what a replay needs, and runs one beside the member's work when the leader asks. It is a duty.

    Args:
        make_spare: returns a replica in its initial state, which reads the log as `sessions` does.
        read_snapshot: opens a stored snapshot.
    """

    def __init__(
        self,
        node: Node,
        sessions: SessionMachine,
        make_spare: Callable[[], SnapshotSessionMachine],
        read_snapshot: Callable[[Snapshot], Iterable[bytes]],
        slicer: Slicer,
    ) -> None:
        assert sessions.typed is not None
        self._node = node
        self._state = sessions.state
        self._typed = sessions.typed
        self._checksums = sessions.typed.checksums
        self._release = sessions.typed.release
        self._make_spare = make_spare
        self._read_snapshot = read_snapshot
        self._slicer = slicer
        self._bases: list[_Base] = []  # as of the last two comparisons, oldest first
        self._entries: list[Entry] = []  # those after the first base, up to the newest snapshot
        self._restores = -1  # the count to which the bases belong
        self._compared_index = 0
        self._audited_index = 0  # of the last replay that has begun
        self._work = SpareWork()

    # The bases

    def keep_entries(self, saved: Snapshot) -> None:
        """Keep the entries that a new snapshot covers, before the log drops them."""
        if self._bases and self._bases[0].index + len(self._entries) < self._node.log.base_index:
            self._keep([])  # the leader's snapshot has replaced the log during the save
        if not self._bases:
            return
        self._entries += self._logged_up_to(min(saved.index, self._node.log.applied_index))
        while self._kept_bytes() > MAX_KEPT_BYTES:
            self._keep(self._bases[1:])

    def _kept_bytes(self) -> int:
        return sum(len(each.data) + ENTRY_BYTES for each in self._entries)

    def _logged_up_to(self, last_index: int) -> list[Entry]:
        kept_index = self._bases[0].index + len(self._entries)
        return list(map(self._node.log.entry, range(kept_index + 1, last_index + 1)))

    def _keep(self, bases: list[_Base]) -> None:
        self._bases = bases
        if bases:
            self._entries = [each for each in self._entries if each.index > bases[0].index]
        else:
            self._entries = []

    def _newest_base(self) -> list[_Base]:
        """Return the newest snapshot as a base; nothing if the file is unreadable, or no audit is possible."""
        node = self._node
        newest = node.snapshots.newest
        replicas = len(node.configuration.members) - len(node.configuration.witnesses)
        if replicas in (1, 2) or node.disk_space.is_full:  # of so few, none can differ from a majority
            return []
        if newest is None:
            return [_Base(0, node.log.configurations.at(0).feature_level, None)]
        try:
            chunks = self._read_snapshot(newest)
        except Exception:  # whoever needs the snapshot itself reports that
            return []
        return [_Base(newest.index, newest.configuration.feature_level, Rereadable(chunks))]

    def _follow_comparisons(self) -> None:
        """Move on to a later base at each comparison, unless an earlier one has left a difference unresolved."""
        node = self._node
        if self._restores != self._release.restores or (self._bases and node.disk_space.is_full):
            self._keep([])
            if node.snapshots.restoring is None and node.snapshots.installing is None:
                self._restores = self._release.restores
                self._keep(self._newest_base())
        elif self._compared_index != self._state.index:
            self._compared_index = self._state.index
            is_unresolved = self._checksums.audited is not None or self._checksums.dispute is not None
            if not (self._bases and is_unresolved):
                self._keep(self._bases[-1:] + self._newest_base())

    # As a duty

    def deadline(self, now: int) -> int | None:
        """Return when to continue the replay."""
        self._follow_comparisons()
        audited = self._checksums.audited
        if audited is not None and audited[0] != self._audited_index and not self._work.is_busy:
            self._audited_index = audited[0]
            self._work.begin(lambda: self._audit(*audited), self._slicer)
        return self._work.deadline(now)

    def settle(self, now: int) -> None:
        """Replay for one slice."""
        self._work.advance(now)

    def close(self) -> None:
        """Abandon the replay, and close the snapshots."""
        self._work.cancel()
        self._keep([])

    # The replay

    def _audit(self, index: int, own: bytes) -> None:
        """Replay up to the comparison at `index`, where this replica had the table `own`, and report the outcome."""
        table = b""
        if self._bases and self._bases[0].index < index:
            base = self._bases[0]
            try:
                entries = self._entries + self._logged_up_to(index)
                table = self._replay(base, entries[: index - base.index])
            except Exception as error:
                logger.warning("could not replay the log of {} to check its state: {!r}", self._typed.name, error)
        if not self._is_wanted(index):
            return
        if not table:
            self._keep(self._bases[1:])  # the next audit would fail likewise
        if where := difference(own, table):
            logger.error(_UNEXPLAINED, index, self._typed.name, where)
        self._checksums.report_replay(index, table)

    def _is_wanted(self, index: int) -> bool:
        audited = self._checksums.audited
        return audited is not None and audited[0] == index

    def _replay(self, base: _Base, entries: list[Entry]) -> bytes:
        """Return the table of the state after these entries; b"" if other code was in force for some of them."""
        spare = self._make_spare()
        assert spare.typed is not None
        last_index = entries[-1].index
        level = base.level
        isolate(spare)
        spare.follow_levels(lambda index: level)
        spare.state.min_index = last_index
        try:
            if base.chunks is not None:
                spare.restore(base.chunks)
            for entry in entries:
                if not self._is_wanted(last_index):
                    break
                if entry.kind == CONFIGURATION:
                    level = Configuration.decode(entry.data).feature_level
                elif entry.kind == COMMAND:
                    spare.apply(entry)
                pause()
            while spare.state.is_running:
                if spare.state.advance():
                    spare.digest_done()
                pause()
            _, table = spare.typed.checksums.tables.get(STATE, (0, b""))
            return table
        finally:
            discard(spare)
