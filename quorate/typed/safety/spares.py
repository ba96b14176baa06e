"""Spare replicas, on which a member tries things that its own state must not see."""

from __future__ import annotations

from quorate.actors.runtime.disposal import dispose
from quorate.raft.machines.kv import tables_of
from quorate.raft.machines.sessions import SnapshotSessionMachine


def isolate(spare: SnapshotSessionMachine) -> None:
    """Leave it to the member's own replica to log failures, and to take part in the comparisons between members."""
    assert spare.typed is not None
    spare.typed.silence()
    spare.typed.checksums.is_judged = False
    spare.state.min_index = None


def discard(spare: SnapshotSessionMachine) -> None:
    """Free a spare replica's state and store, in slices."""
    assert spare.typed is not None
    try:
        spare.typed.discard()
    finally:
        if spare.side is not None and spare.side.is_used:
            tables = tables_of(spare.side.store)
            spare.side.restore(None)
            dispose(tables)
