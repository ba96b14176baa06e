"""Computes the state at the end of one member's log. It opens no file, so the simulator runs it too."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any, cast

from quorate.actors.errors import ReplayDiffers
from quorate.actors.log import logger
from quorate.actors.machine import make_machine, with_sessions
from quorate.actors.machine_stack import GuardedMachine
from quorate.actors.ports import Notes
from quorate.raft.entries import COMMAND
from quorate.raft.errors import InvalidConfig
from quorate.raft.log import Log
from quorate.raft.machines.protocols import StateMachine, TypedMachine
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SessionMachine, SnapshotSessionMachine
from quorate.raft.membership import Configuration
from quorate.raft.node import Node
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.errors import DamagedStorage, StorageError
from quorate.raft.storage.recovery import Recovered
from quorate.raft.storage.snapshots import SnapshotFile

from .bootstrap import ProgressCallback
from .new_cluster import MachineFailed


class NothingToBackUp(StorageError):
    """The directory holds no data for a backup; the message says why."""


class MachineNeeded(StorageError):
    """The log has commands after the newest snapshot, and only the cluster's state machine can apply them.

    Attributes:
        covered: the index of the last entry in the newest snapshot; 0 without a snapshot.
        last: the index of the last entry in the log.
    """

    def __init__(self, covered: int, last: int) -> None:
        super().__init__(
            f"the log ends at entry {last:,}, but the newest snapshot ends at {covered:,}: name the cluster's state "
            "machine, so that the later commands can be applied (for the key-value store: --machine quorate:KeyValue, "
            "or machine=KeyValue in Python)" + (", or use quorate snapshot export to leave them out" if covered else "")
        )
        self.covered = covered
        self.last = last


def member_state(
    disk: Any,
    found: Recovered,
    machine: Callable[[], StateMachine] | None,
    settings: Callable[[], tuple[SessionLimits, dict[int, int]]],
    notes: Notes | None,
    told: ProgressCallback = lambda done, of: None,
) -> tuple[Snapshot, Iterable[bytes]]:
    """Return a backup of a member's disk; see `member_backup.backup_directory` for the arguments and errors.

    Args:
        settings: returns the first session limits and the skipped entries; called only if there are commands to apply.
        notes: the member's earlier results, see `CheckedMachine`.
    """
    check_is_full_member(found)
    stored = SnapshotFile(disk, found.snapshots[-1]) if found.snapshots else None
    covered = stored.snapshot.index if stored is not None else 0
    entries = [entry for entry in found.restored.entries if entry.index > covered]
    if stored is not None and not any(entry.kind == COMMAND for entry in entries):
        return stored.snapshot, stored.pieces()
    snapshot = described(found)
    limits, skipped = settings()
    if machine is None:
        raise MachineNeeded(covered, snapshot.index)
    core, checked = _replica(found, machine, limits, notes)
    if not isinstance(core, SnapshotSessionMachine):
        raise MachineNeeded(covered, snapshot.index)
    core.skipped = skipped
    configurations = _log(found).configurations
    core.follow_levels(lambda index: configurations.at(index).feature_level)
    core.state.min_index = None  # there are no other replicas to compare with

    def content() -> Iterator[bytes]:
        done = stored.size if stored is not None else 0
        of = done + sum(entry.size_bytes for entry in entries)
        try:
            if stored is not None:
                checked.restore(stored.pieces())
            for entry in entries:
                if entry.kind == COMMAND:
                    checked.apply(entry)
                done += entry.size_bytes
                told(done, of)
            if core.typed is not None:
                _check_provisional(core.typed, snapshot.index)
            yield from core.snapshot()
        except DamagedStorage:
            raise
        except Exception as error:
            raise MachineFailed(error) from error

    return snapshot, content()


def _check_provisional(typed: TypedMachine, last_index: int) -> None:
    """Refuse a replay by other code than that in force if the log contradicts it, and else warn (contract T5)."""
    release = typed.release
    if release.trust.contradiction is not None:
        raise ReplayDiffers(typed.name, *release.trust.contradiction, wanted=release.title)
    if not release.trust.is_certain:
        logger.bind(provisional=True).warning(
            "this class is not the code of {} that was in force for entries {} to {}. No record contradicts its "
            "replay, but records may be missing; to rule out a change, use the release that wrote those entries",
            typed.name,
            release.trust.base_index + 1,
            last_index,
        )


def check_is_full_member(found: Recovered) -> None:
    """Raise `NothingToBackUp` for a witness."""
    if found.identity.is_witness:
        raise NothingToBackUp(
            f"{found.identity.node!r} is a witness and stores no commands: use another member's directory"
        )


def described(found: Recovered) -> Snapshot:
    """Describe the state after the last entry. It has no cluster id, because that entry may be uncommitted."""
    log = _log(found)
    configuration = log.configurations.newest
    if not log.last_index or not configuration.members:
        raise NothingToBackUp(f"{found.identity.node!r} has stored nothing yet: use another member's directory")
    return Snapshot(log.last_index, log.last_term, log.last_stamp_ms, configuration.replaced(cluster=0))


def _log(found: Recovered) -> Log:
    first = found.identity.first
    return Log.restored(found.restored, Configuration.decode(first) if first else Configuration.unknown())


def _replica(
    found: Recovered, machine: Callable[[], StateMachine], limits: SessionLimits, notes: Notes | None
) -> tuple[SessionMachine, Any]:
    """Return the machine's sessions, and the layer to replay through, lest an edited class rewrite history."""
    try:
        node = Node(found.identity.node, None, restored=found.restored)
        sessions = with_sessions(make_machine(machine), limits)
        if sessions.side is not None:
            sessions.side.active_level = lambda: node.features.level
        if sessions.typed is None:
            return sessions, sessions
        return sessions, cast(GuardedMachine, sessions.typed).checked_machine(node, sessions, sessions, notes)
    except DamagedStorage, InvalidConfig:
        raise
    except Exception as error:
        raise MachineFailed(error) from error
