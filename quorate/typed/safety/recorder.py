"""Notes what a replica's entries did, and passes that on to the replicas with other code (contract T5)."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import TYPE_CHECKING

from quorate.raft.members.poll import other_replicas
from quorate.raft.members.releases import RESULTS, ReleaseNote

from .notebook import DIGEST, ENTRY, OUTCOME, SCHEMA

if TYPE_CHECKING:
    from quorate.raft.machines.protocols import TypedMachine
    from quorate.raft.node import Node

    from ..releases.evidence import Evidence, Outcome
    from .notebook import Notebook
    from .replay_check import ReplayCheck

FLUSH_MS = 50  # until a follower writes an outcome


class Recorder:
    """Takes the outcomes from `Checksums.outcomes`. It is a duty; see `raft.driver.log_timer`.

    Attributes:
        others: the replicas whose code is not in force, as far as the `Rollout` knows.
    """

    def __init__(
        self, node: Node, typed: TypedMachine, notebook: Notebook, evidence: Evidence, replay: ReplayCheck
    ) -> None:
        assert typed.checksums.outcomes is not None
        self.others: Sequence[str] = ()
        self._node = node
        self._typed = typed
        self._release = typed.release
        self._unwritten = typed.checksums.outcomes
        self._notebook = notebook
        self._evidence = evidence
        self._replay = replay
        self._term = 0  # in which this member has last shared outcomes
        self._unsure_until_ms = 0
        self._generation = -1  # of the noted schema
        self._flush_ms: int | None = None

    def flush(self) -> bool:
        """Write the outcomes so far, as the leader does before it answers; return whether it has shared them."""
        self._flush_ms = None
        if self._typed.schema.generation != self._generation and self._replay.is_verified():
            self._generation = self._typed.schema.generation
            self._notebook.put(SCHEMA, self._typed.saved_schema())
        unwritten = self._unwritten
        if not self._release.trust.is_certain:
            self._compare_provisional()
        if not unwritten:
            return False
        packed = struct.pack(f"<{len(unwritten)}Q", *unwritten)
        if not self._replay.has_skipped:  # a note would vouch for the skipped entry
            self._notebook.add_outcomes(packed, unwritten[-3])
        unwritten.clear()
        return self._node.leading is not None and self._share(packed)

    def _compare_provisional(self) -> None:
        """Move the provisional outcomes from the queue to the `Evidence`. Only certain ones may be noted."""
        flat = self._unwritten
        outcomes: list[Outcome] = list(zip(flat[::3], flat[1::3], flat[2::3], strict=True))
        base_index = self._release.trust.base_index
        flat[:] = [number for each in outcomes if each[0] <= base_index for number in each]
        self._evidence.add_replayed(each for each in outcomes if each[0] > base_index)

    def _share(self, packed: bytes) -> bool:
        """Send outcomes to the replicas with other code. A new leader does not know yet which those are."""
        node = self._node
        if self._term != node.term:
            self._term = node.term
            self._unsure_until_ms = node.now + node.config.election_timeout_ms
        is_unsure = node.now < self._unsure_until_ms and self._release.code
        members = other_replicas(node) if is_unsure else self.others
        for member in members:
            if member != node.id:
                node.outbox.send_in_term(member, ReleaseNote(node.id, node.term, RESULTS, packed))
        return bool(members)

    def add_shared(self, packed: bytes) -> None:
        """Note the outcomes that the leader has sent, and compare them with this replica's."""
        if not packed or len(packed) % OUTCOME.size:
            raise ValueError("expected one or more (index, term, checksum) records")
        outcomes = list(OUTCOME.iter_unpack(packed))
        self._evidence.add_recorded(outcomes)
        self._notebook.add_outcomes(packed, outcomes[-1][0])

    def note_digest(self, index: int, table: bytes) -> None:
        """Note the table of the fields at a comparison."""
        term = self._node.log.term_at(index)
        if term is not None and self._replay.is_verified() and not self._replay.has_skipped:
            self._notebook.put(DIGEST, ENTRY.pack(index, term) + table)

    # As a duty

    def deadline(self, now: int) -> int | None:
        """Return when to write the outcomes."""
        if self._unwritten and self._node.leading is not None:
            self.flush()  # a query may show what an alarm has done
        if self._flush_ms is None and self._unwritten:
            self._flush_ms = now + FLUSH_MS
        if not self._replay.is_replaying:
            newest = self._node.snapshots.newest
            if newest is not None and newest.index > self._notebook.covered:
                self._notebook.trim(newest.index)
            if self._typed.schema.generation != self._generation:
                self.flush()
        return self._flush_ms

    def settle(self, now: int) -> None:
        """Write the outcomes, if that is due."""
        if self._flush_ms is not None and self._flush_ms <= now:
            self.flush()
