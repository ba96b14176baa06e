"""Creates a backup from the data directory of one member, running or stopped; the directory is only read.

The backup holds only what this member knows. It lacks writes that were committed without this member, and includes the
member's whole log, even uncommitted entries. Such a file can bootstrap a new cluster, but cannot seed a member of the
old cluster.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import BinaryIO

from actors.machine import make_machine, with_sessions
from actors.replay_check import ReplayCheck
from raft.entries import COMMAND, Entry
from raft.errors import InvalidConfig
from raft.log import Log
from raft.machines.protocols import StateMachine
from raft.machines.session_table import SessionLimits
from raft.machines.sessions import SnapshotSessionMachine
from raft.membership import Configuration
from raft.node import Node
from raft.snapshot import Snapshot
from raft.storage.errors import DamagedStorage, StorageError
from raft.storage.recovery import Recovered, recover
from raft.storage.snapshots import SnapshotFile

from . import first_limits, skipped
from .backup_file import BackupFile, check_is_free, path_or_stream, write_backup
from .bootstrap import MachineFailed, ProgressCallback
from .notes_file import ReadOnlyNotes
from .real_disk import read_with_retries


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
            "machine, so that the later commands can be applied (for the key-value store: --machine actors:KeyValue, "
            "or machine=KeyValue in Python)" + (", or use quorate snapshot export to leave them out" if covered else "")
        )
        self.covered = covered
        self.last = last


def backup_directory(
    directory: Path,
    file: str | Path | BinaryIO,
    machine: Callable[[], StateMachine] | None = None,
    limits: SessionLimits | None = None,
    *,
    force: bool = False,
    told: ProgressCallback = lambda done, of: None,
) -> BackupFile:
    """Write the data of one member to a backup file, from which `restore` creates a new cluster.

        backup_directory(Path("data/n1"), Path("monday.backup"), KeyValue)

    The member may be running. For a running cluster prefer `LocalCluster.backup`, which includes every acknowledged
    write.

    Args:
        directory: the data directory of the member.
        file: the path of the backup, or a binary stream.
        machine: creates a fresh state machine of the kind that the cluster runs. Needed if the log has commands after
            the newest snapshot.
        limits: the session limits with which the cluster started. Defaults to the limits stored in the directory, or
            else to the defaults of `SessionLimits`.
        force: whether to replace an existing file.
        told: progress callback, called with (bytes done, total bytes).

    Raises:
        FileIsThere: the file exists, and `force` is not set.
        NothingToBackUp: the member has stored nothing yet, or is a witness.
        MachineNeeded: the log has commands after the newest snapshot, and no machine was given, or the machine lacks
            `snapshot` and `restore`.
        MachineFailed: the state machine raised an error.
        NoDataDirectory, NewerFormat, DamagedStorage: see `raft.storage.recovery.recover`.
        OSError: the disk fails or is full, or the file is not writable.
    """
    file = path_or_stream(file)
    check_is_free(file, force)
    disk, found = read_with_retries(directory, recover)
    try:
        if found.identity.is_witness:
            raise _witness(found)
        stored = SnapshotFile(disk, found.snapshots[-1]) if found.snapshots else None
        covered = stored.snapshot.index if stored is not None else 0
        entries = [entry for entry in found.restored.entries if entry.index > covered]
        if stored is not None and not any(entry.kind == COMMAND for entry in entries):
            return write_backup(file, stored.snapshot, stored.pieces(), force=force)
        snapshot = _described(found)
        core = _made(machine, limits or first_limits.read(directory) or SessionLimits())
        if core is None:
            raise MachineNeeded(covered, snapshot.index)
        configurations = _log(found).configurations
        core.follow_levels(lambda index: configurations.at(index).feature_level)
        core.skipped = skipped.read(directory)
        core.state.is_outdated = lambda index, stamp_ms: True  # there are no other replicas to compare with
        content = _content(core, stored, entries, told, lambda: _checked(core, found, directory))
        return write_backup(file, snapshot, content, force=force)
    finally:
        disk.close()


def stored_by(directory: Path) -> tuple[str, Snapshot]:
    """Return the id of a member, and the index, term and configuration at the end of its log.

    Raises:
        NothingToBackUp: the member is a witness, has stored nothing, or is not a member according to its own log.
        NoDataDirectory, NewerFormat, DamagedStorage: see `raft.storage.recovery.recover`.
    """
    disk, found = read_with_retries(directory, recover)
    disk.close()
    if found.identity.is_witness:
        raise _witness(found)
    node, snapshot = found.identity.node, _described(found)
    if node not in snapshot.configuration.members:
        raise NothingToBackUp(
            f"{node!r} is not a member according to its own log, so its data may be far out of date: use a current "
            "member's directory, or use quorate backup and quorate restore if no other directory is left"
        )
    return node, snapshot


def _witness(found: Recovered) -> NothingToBackUp:
    return NothingToBackUp(
        f"{found.identity.node!r} is a witness and stores no commands: use another member's directory"
    )


def _described(found: Recovered) -> Snapshot:
    """Describe the state after the last entry. It has no cluster id, because that entry may be uncommitted."""
    log = _log(found)
    configuration = log.configurations.newest
    if not log.last_index or not configuration.members:
        raise NothingToBackUp(f"{found.identity.node!r} has stored nothing yet: use another member's directory")
    return Snapshot(log.last_index, log.last_term, log.last_stamp_ms, configuration.replaced(cluster=0))


def _log(found: Recovered) -> Log:
    first = found.identity.first
    return Log.restored(found.restored, Configuration.decode(first) if first else Configuration.unknown())


def _made(machine: Callable[[], StateMachine] | None, limits: SessionLimits) -> SnapshotSessionMachine | None:
    if machine is None:
        return None
    try:
        core = with_sessions(make_machine(machine), limits)
    except InvalidConfig:
        raise
    except Exception as error:
        raise MachineFailed(error) from error
    return core if isinstance(core, SnapshotSessionMachine) else None


def _checked(core: SnapshotSessionMachine, found: Recovered, directory: Path) -> Callable[[Entry], object]:
    """Return `apply`. For a typed machine it checks the results, or an edited class would rewrite history."""
    if core.hooks is None:
        return core.apply
    core.hooks.checksums.judge = lambda *verdict: False  # a member that has diverged can be read too
    node = Node(found.identity.node, None, restored=found.restored)
    return ReplayCheck(node, core, core, wall=None, notes=ReadOnlyNotes(directory)).apply


def _content(
    core: SnapshotSessionMachine,
    stored: SnapshotFile | None,
    entries: list[Entry],
    told: ProgressCallback,
    checked: Callable[[], Callable[[Entry], object]],
) -> Iterator[bytes]:
    """Yield the state machine's snapshot content after restoring the stored snapshot and applying later entries."""
    done = stored.size if stored is not None else 0
    of = done + sum(entry.size_bytes for entry in entries)
    try:
        apply = checked()
        if stored is not None:
            core.restore(stored.pieces())
        for entry in entries:
            if entry.kind == COMMAND:
                apply(entry)
            done += entry.size_bytes
            told(done, of)
        yield from core.snapshot()
    except DamagedStorage:
        raise
    except Exception as error:
        raise MachineFailed(error) from error
