"""Replaces a member's data inside its directory, which may be a mount point and holds the lock of live processes.

The work is done in the folder `RENEWAL`, and the name of a subfolder records how far it has got:

    received.backup             a backup, as it arrives
    building/                   the new data, incomplete; nothing else has changed
    INCARNATION.moving-out/     the new data, complete; the member's files are moving to old/
    INCARNATION.moving-in/      old/ is complete, and the new files are moving into the directory

The old identity file stays until the last step replaces or deletes it. So a member keeps its name through a crash, and
its directory never looks new. Meanwhile `check_is_whole` keeps members and tools from reading a mixture of files.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from contextlib import closing, suppress
from itertools import count
from pathlib import Path

from quorate.actors.log import logger
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.storage import ballot
from quorate.raft.storage.disk import perform, replacement
from quorate.raft.storage.errors import StorageError
from quorate.raft.storage.identity import FILE as IDENTITY
from quorate.raft.storage.recovery import recover
from quorate.raft.storage.snapshots import is_snapshot
from quorate.system import files
from quorate.system.paths import exists, is_dir

from .bootstrap import continue_member, restore_member
from .member_backup import backup_directory
from .ownership import REPLACED, identity_of, member_files
from .real_disk import (
    MOVING_IN,
    MOVING_OUT,
    RENEWAL,
    ReadableDirectory,
    RealDisk,
    WritableDirectory,
    make_directory,
    renewal_folder,
    sync_directory,
)

_RECEIVED = "received.backup"
_BUILDING = "building"
_OLD = "old"
_EMPTY = "empty"

Build = Callable[[Path], object]
"""Writes a member's new files into an empty folder, durably."""


def receive(directory: Path, offset: int, chunk: bytes) -> None:
    """Durably store a part of the backup for `from_backup`, and drop what was stored behind it."""
    work = directory / RENEWAL
    if not offset:
        make_directory(work)
    file = files.open_file(work / _RECEIVED, os.O_RDWR | os.O_CREAT | files.NO_FOLLOW)
    try:
        os.ftruncate(file, offset)
        files.write_at(file, chunk, offset)
        files.sync_all(file)
    finally:
        os.close(file)
    if not offset:
        sync_directory(work)


def from_backup(directory: Path, node: str, address: str, machine: Callable[[], StateMachine], folder: Path) -> None:
    """A `Build` that restores the backup which the directory has received. Raises what `restore_member` does."""
    restore_member(directory / RENEWAL / _RECEIVED, folder, node, address, machine)


def from_complete_backup(directory: Path, node: str, address: str, cluster: int, folder: Path) -> None:
    """A `Build` that continues from the backup which the directory has received. Raises what `continue_member` does."""
    continue_member(directory / RENEWAL / _RECEIVED, folder, node, address, cluster)


def from_survivor(directory: Path, node: str, address: str, machine: Callable[[], StateMachine], folder: Path) -> None:
    """A `Build` that restores the directory's own snapshot and whole log. Raises what `backup_directory` does, too."""
    backup = folder / "survivor.backup"
    backup_directory(directory, backup, machine)
    restore_member(backup, folder, node, address, machine)
    files.delete(backup)


def renew(directory: Path, incarnation: int, build: Build) -> None:
    """Set the data with this incarnation aside, and put what `build` writes in its place. This blocks.

    A second call completes what a crash has interrupted, and otherwise does nothing.

    Raises:
        DirectoryInUse: a node uses the directory.
        OSError: the disk fails.
        Exception: whatever `build` raises; the directory is then as it was.
    """
    work = directory / RENEWAL
    moving_out = renewal_folder(directory, incarnation, MOVING_OUT)
    moving_in = renewal_folder(directory, incarnation, MOVING_IN)
    if not _has_incarnation(directory, incarnation) and not is_dir(moving_in):
        with suppress(OSError):  # the very last step, unless a backup has arrived since
            work.rmdir()
        return
    with closing(RealDisk(directory)):
        # A killed process may have left its last step unsynced, and the next ones depend on it.
        _sync_existing(moving_out, moving_in, work / _OLD, work, directory)
        if _has_incarnation(directory, incarnation):
            if not is_dir(moving_out) and not is_dir(moving_in):
                _build(work, build)
                _move(work / _BUILDING, moving_out)
            if is_dir(moving_out):
                _move_out(directory, work / _OLD)
                _move(moving_out, moving_in)
            if is_dir(work / _OLD):
                _keep(directory, work / _OLD, incarnation)
            _move_in(moving_in, directory)
        _clean_up(work, moving_in)
        sync_directory(directory)


def _has_incarnation(directory: Path, incarnation: int) -> bool:
    identity = identity_of(directory)
    return identity is not None and identity.incarnation == incarnation


def _build(work: Path, build: Build) -> None:
    folder = work / _BUILDING
    if exists(folder):
        shutil.rmtree(folder)
    make_directory(folder)
    try:
        build(folder)
        sync_directory(folder)
    except Exception:
        shutil.rmtree(folder, ignore_errors=True)
        with suppress(OSError):  # it may hold a backup
            work.rmdir()
        raise


def _move_out(directory: Path, old: Path) -> None:
    make_directory(old)
    names = [name for name in member_files(directory) if name != IDENTITY]
    # The hard state goes first: without it, not even an earlier release starts from what is left.
    for name in sorted(names, key=lambda name: name != ballot.FILE):
        files.replace(directory / name, old / name)
    with closing(WritableDirectory(old)) as disk:
        perform(disk, replacement(IDENTITY, (directory / IDENTITY).read_bytes()))
    sync_directory(directory)


def _keep(directory: Path, old: Path, incarnation: int) -> None:
    """Give the old data its final name, unless the member had stored nothing."""
    if _is_empty(old):
        _move(old, old.with_name(_EMPTY))
        return
    first = f"{REPLACED}{incarnation:016x}"
    names = (first if number == 1 else f"{first}-{number}" for number in count(1))  # a copy may have been put back
    kept = directory / next(name for name in names if not exists(directory / name))
    _move(old, kept)
    logger.warning("this member's previous data is now in {}; delete that folder once the new cluster works", kept)


def _is_empty(folder: Path) -> bool:
    with closing(ReadableDirectory(folder)) as disk:
        if any(map(is_snapshot, disk.names())):
            return False
        try:
            return not recover(disk).restored.entries
        except StorageError:
            return False


def _move_in(new: Path, directory: Path) -> None:
    """Move the new files in, the identity last."""
    names = sorted(path.name for path in new.iterdir())
    for name in names:
        if name != IDENTITY:
            files.replace(new / name, directory / name)
    _sync_existing(directory, new)
    if IDENTITY in names:
        files.replace(new / IDENTITY, directory / IDENTITY)
    else:
        files.delete(directory / IDENTITY)
    sync_directory(directory)


def _clean_up(work: Path, moving_in: Path) -> None:
    for path in list(work.iterdir()):
        if not is_dir(path):
            files.delete(path)
        elif path != moving_in:  # it goes last, since it tells a second call that there is something to clean up
            shutil.rmtree(path)
    shutil.rmtree(work)


def _move(folder: Path, target: Path) -> None:
    files.replace(folder, target)
    _sync_existing(*dict.fromkeys([target.parent, folder.parent]))


def _sync_existing(*folders: Path) -> None:
    for folder in filter(is_dir, folders):
        sync_directory(folder)
