"""Creates data directories from a snapshot: for one new member, or for all members of a new cluster.

A directory is built under a temporary name and then renamed, so a crash leaves either a complete directory or nothing
that a node could start from.
"""

from __future__ import annotations

import errno
import secrets
import shutil
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from quorate.actors.machine import make_machine, takes_snapshots
from quorate.raft.changes import is_plain
from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.members.recovery import SKIPPED, continue_stopped_cluster
from quorate.raft.membership import MAX_INCARNATION, Configuration, is_id
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.errors import DamagedStorage, StorageError
from quorate.raft.storage.identity import Identity
from quorate.raft.storage.log import SEGMENT_BYTES
from quorate.raft.storage.snapshots import PART, counted
from quorate.raft.storage.store import create_from
from quorate.system import files

from .backup_file import BackupFile, opened_backup, path_of, path_or_stream
from .new_cluster import MachineFailed, NewCluster, Saved, load
from .ownership import DirectoryInTheWay, check_is_vacant, names_a_folder
from .real_disk import WritableDirectory, make_directory, sync_directory

ProgressCallback = Callable[[int, int], object]
"""A progress callback, called with (bytes done, total bytes)."""

MAX_GAP = 1_000_000_000_000
"""Exceeds years of writes on any cluster. Revisions end at 2**63, which leaves room for a million restores."""


class NotImportable(StorageError):
    """The snapshot cannot be imported for this member; nothing was changed."""


def import_snapshot(
    file: str | Path | BinaryIO, directory: Path, node: str, told: ProgressCallback = lambda done, of: None
) -> Snapshot:
    """Create the data directory of a new member that starts from a snapshot instead of an empty log.

    Afterwards add the member to the cluster from which the snapshot was taken. The leader then sends it only the
    entries after the snapshot, so a large state need not travel over the network.

    Args:
        file: an exported snapshot or a backup of the cluster, as a path or a binary stream.
        directory: the new data directory; it must be empty or not exist.
        node: the new member's id, which must not appear in the snapshot's membership.
        told: progress callback, called with (bytes done, total bytes).

    Returns:
        The snapshot's index, term and configuration.

    Raises:
        NotImportable: the id is already in the snapshot's membership, or the snapshot has no cluster id.
        DirectoryInTheWay: the directory is not empty.
        DamagedBackup, NewerFormat, ProgramTooOld: the file cannot be used.
        InvalidConfig: the id is invalid.
        OSError: the disk fails or is full, or the directory is not writable.
    """
    _check_id(node)
    with opened_backup(path_or_stream(file)) as source:
        snapshot = source.snapshot
        if node in snapshot.configuration.members:
            raise NotImportable(
                f"{node!r} is a member in this snapshot, and would forget its votes and acknowledged entries by "
                "starting from another directory: use a new id, or remove that member and take a new snapshot; to make "
                "a new cluster, use quorate restore"
            )
        if not snapshot.configuration.cluster:
            raise NotImportable(
                "the file has no cluster id: it is the backup of a single member, or was written before the cluster "
                "had an id; use quorate restore to make a new cluster, or take a newer snapshot"
            )
        _check_is_plain({node: ""}, snapshot.configuration)
        with _complete_or_absent(directory) as folder:
            identity = Identity(node, _random_incarnation(), False)
            _create(folder, identity, snapshot, source.counted(told))
    return snapshot


def restore(
    file: str | Path | BinaryIO,
    directory: Path,
    members: Mapping[str, str],
    told: ProgressCallback = lambda done, of: None,
    *,
    machine: Callable[[], StateMachine] | None = None,
    gap: int = SKIPPED,
) -> Snapshot:
    """Create the data directories of a new cluster from a backup.

        restore(Path("monday.backup"), Path("new"), {"n1": "", "n2": "", "n3": ""})
        cluster = LocalCluster(directory="new")

    Each member gets a directory, named after its id. State, client sessions and log time come from the backup. The
    index, the term and the numbers that the state machine issues resume after a gap, so that none is issued twice. The
    machine's numbers also skip past this host's current time in microseconds (contract M14). The cluster has a new id,
    and rejects members of the old cluster (contract M9).

    Args:
        file: a backup or an exported snapshot, as a path or a binary stream.
        directory: the parent of the data directories; it must be empty or not exist.
        members: maps each member id to its address, or to "" if the member has no address.
        told: progress callback, called with (bytes done, total bytes).
        machine: creates a fresh state machine of the kind that the cluster runs. Needed only if it has a `skip_numbers`
            method (see `raft.machines.protocols.NumberingMachine`). A key-value store is detected automatically, unless
            it is empty. The store beside another machine never needs it.
        gap: how far to advance each counter (indexes, revisions and so on); at least `SKIPPED`. The gap must be larger
            than the old cluster's advance since the backup.

    Returns:
        The snapshot that every member starts from.

    Raises:
        DirectoryInTheWay: the directory is not empty.
        DamagedBackup, NewerFormat, ProgramTooOld: the file cannot be used.
        MachineFailed: the state machine cannot be restored from the backup.
        InvalidConfig: a member, the machine or the gap is invalid, or the clock is more than a century ahead.
        OSError: the disk fails or is full, or the directory is not writable.
    """
    for node in members:
        _check_id(node)
    if type(gap) is not int or not SKIPPED <= gap <= MAX_GAP:
        raise InvalidConfig("gap", gap, f"an integer from {SKIPPED} to {MAX_GAP}")
    with opened_backup(path_or_stream(file)) as source:
        _check_is_plain(members, source.snapshot.configuration)
        new = NewCluster(source.snapshot, members, gap, time.time(), _random_incarnation)
        with _complete_or_absent(directory) as folder:
            content = new.content(source.pieces, machine)
            for position, identity in enumerate(new.identities):
                place = folder / identity.node
                place.mkdir(mode=0o700)
                chunks = counted(content(), told, position * source.size, len(members) * source.size)
                _create(place, identity, new.snapshot, chunks)
            sync_directory(folder)
    return new.snapshot


def restore_member(file: Path, folder: Path, node: str, address: str, machine: Callable[[], StateMachine]) -> None:
    """Like `restore` for a cluster of one, into an existing folder; the member's own machine must load the backup.

    After an error the folder must be deleted.
    """
    with opened_backup(file) as source:
        new = NewCluster(source.snapshot, {node: address}, SKIPPED, time.time(), _random_incarnation)
        _check_loads(machine, source.pieces)
        (identity,) = new.identities
        _create(folder, identity, new.snapshot, iter(new.content(source.pieces, machine)()))


def continue_member(file: Path, folder: Path, node: str, address: str, cluster: int) -> None:
    """Like `restore_member`, for the backup of a cluster that has stopped. No number of its state machine changes."""
    with opened_backup(file) as source:
        incarnation = _random_incarnation()
        snapshot = continue_stopped_cluster(source.snapshot, node, incarnation, address, cluster)
        _create(folder, Identity(node, incarnation, False, snapshot.configuration.encode()), snapshot, source.pieces())


def verify_backup(file: str | Path | BinaryIO, *, machine: Callable[[], StateMachine] | None = None) -> BackupFile:
    """Check that `restore` would accept a backup, without creating a cluster.

        print(verify_backup("monday.backup").snapshot.index)

    This verifies every checksum, and that this release supports the backup's format and feature level. A key-value
    store is also loaded, which takes as much memory as running a member.

    Args:
        file: a backup or an exported snapshot, as a path or a binary stream.
        machine: creates a fresh state machine of the kind that the cluster runs. If given, the backup is also loaded
            into that state machine.

    Raises:
        DamagedBackup, NewerFormat, ProgramTooOld: the file cannot be used.
        MachineFailed: the state machine cannot be restored from the backup.
        InvalidConfig: the machine is invalid, or the clock is more than a century ahead.
        OSError: the file cannot be read.
    """
    file = path_or_stream(file)
    with opened_backup(file) as source:
        new = NewCluster(source.snapshot, {"n1": ""}, SKIPPED, time.time(), _random_incarnation)
        if machine is not None:
            _check_loads(machine, source.pieces)
        for _ in new.content(source.pieces, machine)():
            pass
        return BackupFile(path_of(file), source.snapshot, source.size)


def _check_loads(machine: Callable[[], StateMachine], saved: Saved) -> None:
    """Load a backup as a starting member would; `restore` itself loads only machines that have `skip_numbers`."""
    try:
        made = make_machine(machine)
        if not takes_snapshots(made):
            raise InvalidConfig("machine", machine, "a class with the methods snapshot() and restore(chunks)")
        load(made, saved)
    except DamagedStorage, InvalidConfig:
        raise
    except Exception as error:
        raise MachineFailed(error) from error


def _create(folder: Path, identity: Identity, snapshot: Snapshot, chunks: Iterator[bytes]) -> None:
    disk = WritableDirectory(folder)
    try:
        create_from(disk, identity, snapshot, chunks, SEGMENT_BYTES)
    finally:
        disk.close()


@contextmanager
def _complete_or_absent(directory: Path) -> Iterator[Path]:
    """Yield a temporary directory, which becomes `directory` on success and is deleted on failure."""
    check_is_vacant(directory)
    directory = directory.resolve()
    make_directory(directory.parent, mode_above=0o700)
    folder = directory.parent / f".{directory.name}.{secrets.token_hex(8)}{PART}"
    try:
        folder.mkdir(mode=0o700)  # inside the `try`, so that a signal right after it cannot leave the folder behind
        yield folder
        try:
            files.replace(folder, directory)
        except OSError as error:
            if error.errno in (errno.ENOTEMPTY, errno.EEXIST, errno.ENOTDIR):
                raise DirectoryInTheWay(directory) from None
            raise
    except BaseException:
        shutil.rmtree(folder, ignore_errors=True)
        raise
    sync_directory(directory.parent)


def _check_id(node: object) -> None:
    if not is_id(node) or not isinstance(node, str) or not names_a_folder(node) or node.startswith("."):
        raise InvalidConfig("member", node, "an id of 1 to 64 characters that can be the name of a directory")


def _check_is_plain(members: Mapping[str, str], stored: Configuration) -> None:
    """Check that ids and addresses are safe to print (contract A4), unless the old cluster already had them."""
    for node, address in members.items():
        for text, is_old in ((node, node in stored.members), (address, address == stored.addresses.get(node, ""))):
            if not is_old and not is_plain(text):
                raise InvalidConfig("member", text, "printable text, without newlines or control characters")


def _random_incarnation() -> int:
    return 1 + secrets.randbelow(MAX_INCARNATION)
