"""Creates a backup from the data directory of one member, running or stopped; the directory is only read.

The backup holds only what this member knows. It lacks writes that were committed without this member, and includes the
member's whole log, even uncommitted entries. Such a file can bootstrap a new cluster, but cannot seed a member of the
old cluster.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import BinaryIO

from quorate.raft.entries import COMMAND
from quorate.raft.machines.machine_version import name_in
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.machines.session_commands import MACHINE
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.recovery import recover
from quorate.raft.storage.snapshots import SnapshotFile

from . import first_limits, skipped
from .backup_file import BackupFile, check_is_free, path_or_stream, write_backup
from .bootstrap import ProgressCallback
from .member_state import NothingToBackUp, check_is_full_member, described, member_state
from .new_cluster import outline
from .notes_file import ReadOnlyNotes
from .real_disk import read_with_retries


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

    def settings() -> tuple[SessionLimits, dict[int, int]]:
        return limits or first_limits.read(directory) or SessionLimits(), skipped.read(directory)

    file = path_or_stream(file)
    check_is_free(file, force)
    disk, found = read_with_retries(directory, recover)
    try:
        snapshot, content = member_state(disk, found, machine, settings, ReadOnlyNotes(directory), told)
        return write_backup(file, snapshot, content, force=force)
    finally:
        disk.close()


def stored_machine(directory: Path) -> str:
    """Return the name of the state machine whose data a member has stored; "" if it has recorded none."""
    disk, found = read_with_retries(directory, recover)
    try:
        for entry in reversed(found.restored.entries):
            if entry.kind == COMMAND and entry.data.startswith(bytes([MACHINE])):
                return name_in(entry.data[1:])
        return outline(SnapshotFile(disk, found.snapshots[-1]).pieces)[0] if found.snapshots else ""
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
    check_is_full_member(found)
    node, snapshot = found.identity.node, described(found)
    if node not in snapshot.configuration.members:
        raise NothingToBackUp(
            f"{node!r} is not a member according to its own log, so its data may be far out of date: use a current "
            "member's directory, or use quorate backup and quorate restore if no other directory is left"
        )
    return node, snapshot
