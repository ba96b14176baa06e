"""Checks who owns a directory, so that unrelated files are never overwritten or deleted (contract A1).

A new member may start in an empty directory, or in one whose creation was interrupted by a crash. Clearing a directory
deletes only files that members write, and the directory itself only if it is then empty.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from quorate.raft.storage import files
from quorate.raft.storage.ballot import read_hard_state
from quorate.raft.storage.errors import NoDataDirectory, StorageError
from quorate.raft.storage.identity import FILE as IDENTITY
from quorate.raft.storage.identity import Identity, read_identity
from quorate.raft.storage.snapshots import PART
from quorate.system.files import is_leftover, is_valid_name, open_file
from quorate.system.paths import exists, is_dir, is_file

from . import address_file, first_limits, notes_file, skipped
from .real_disk import LOCK, RENEWAL, ReadableDirectory, RealDisk, held

CRASH = "crash.json"
"""The daemon's crash report."""

JOINING = "joining"  # how far a member has got with adding itself to a cluster
SOCKET = "socket"  # at which other processes attach to an embedded member
PROCESSES = "processes"  # the folder in which they are listed
MARKS = "marks"  # in that folder; see `marks.py`
ORIGIN = "origin"  # since when a member has known its cluster
CHARTER = "charter"  # which cluster a replica has met, or has agreed to start
REPLACED = "replaced-"  # begins the name of a folder with a member's previous data; see `renewal.py`

# These are written as NAME.new first.
_WRITTEN_AS_NEW = (address_file.FILE, first_limits.FILE, skipped.FILE, CRASH, JOINING, ORIGIN, CHARTER)
_WRITTEN_IN_PLACE = (LOCK, notes_file.FILE, notes_file.DIVERGED)
_AUXILIARY_FILES = _WRITTEN_IN_PLACE + tuple(name + end for name in _WRITTEN_AS_NEW for end in ("", ".new"))
_CHARTER_FILES = (CHARTER, CHARTER + ".new")
_OF_FILE_SYSTEMS = "lost+found"  # exists on a fresh volume
_FIRST_BYTES = b"QUORATE"  # the prefix of every member file, unless it is empty or all zeros
_OF_RENEWALS = re.compile(rf"{RENEWAL}|{REPLACED}[0-9a-f]{{16}}(-\d+)?")
_OF_PROCESSES = re.compile(r"owner|address|marks|\d+\.[a-z]+\.\d+(\.[0-9a-f]+){3,}")


class DirectoryInTheWay(StorageError):
    """A new data directory would overwrite existing files; nothing was changed.

    Attributes:
        directory: the directory that is not empty.
    """

    def __init__(self, directory: Path, found: str = "") -> None:
        super().__init__(
            f"{directory} exists and is not an empty directory{found and f': it holds {found}'}; existing files are "
            "never overwritten: choose another directory, or move this one away"
        )
        self.directory = directory


def names_a_folder(node: str) -> bool:
    """Whether a member id is a valid directory name: not a path, nor a name reserved for unfinished directories."""
    return is_valid_name(node) and not is_unfinished(node)


def is_unfinished(name: str) -> bool:
    """Whether this is the name of a data directory whose creation was interrupted by a crash."""
    return name.startswith(".") and name.endswith(PART)


def check_is_vacant(directory: Path) -> None:
    """Check that a directory is empty or does not exist.

    Raises:
        DirectoryInTheWay: the path contains files, or is not a directory.
        OSError: the directory cannot be read.
    """
    with suppress(FileNotFoundError):
        directory.stat()  # raises on a symlink loop, where `exists` returns False
    if exists(directory) and not (is_dir(directory) and not any(directory.iterdir())):
        raise DirectoryInTheWay(directory)


def identity_of(directory: Path) -> Identity | None:
    """Return the identity of the member that owns a directory; None if it is not a data directory or does not exist.

    Raises:
        NewerFormat, DamagedStorage: see `read_identity`.
        OSError: the directory cannot be read.
    """
    if not is_dir(directory):
        return None
    disk = ReadableDirectory(directory)
    try:
        return read_identity(disk)
    except NoDataDirectory:
        return None
    finally:
        disk.close()


def check_may_begin(directory: Path, besides: Collection[Path] = ()) -> None:
    """Check that a new member may use a directory that no member owns; the directory is not modified.

    Args:
        directory: the directory; it need not exist.
        besides: files that are allowed in the directory, provided that the member would not overwrite them.

    Raises:
        DirectoryInTheWay: the directory contains other files.
        OSError: the directory cannot be read.
    """
    if not is_dir(directory):
        return  # any error surfaces when the directory is created
    known = [os.path.realpath(file) for file in besides]
    for entry in sorted(directory.iterdir()):
        if any(Path(file).is_relative_to(os.path.realpath(entry)) for file in known):
            may_stay = not _is_ours(entry.name)
        else:
            may_stay = entry.name == _OF_FILE_SYSTEMS or is_leftover(entry.name) or _is_creation_leftover(entry)
            may_stay = may_stay or _outlives_data(entry)
        if not may_stay:
            raise DirectoryInTheWay(directory, repr(entry.name))


def check_joins(directory: Path, owner: Identity, clusters: Collection[int]) -> None:
    """Check that a data directory does not belong to a different cluster than the one being joined.

    The directory is not modified.

    Args:
        clusters: the possible ids of the cluster that the member joins.

    Raises:
        DirectoryInTheWay: the member belongs to another cluster.
        DirectoryInUse: a node uses the directory.
        NewerFormat, DamagedStorage: see `read_hard_state`.
        OSError: the directory cannot be read.
    """
    disk = ReadableDirectory(directory)
    try:
        with held(directory):
            stored = read_hard_state(disk, owner.incarnation)[0].cluster
    finally:
        disk.close()
    if stored and stored not in clusters:
        raise DirectoryInTheWay(directory, "a member of another cluster")


def clear(directory: Path) -> None:
    """Delete a member's files from its directory, and the directory if nothing else is in it.

    Raises:
        DirectoryInUse: a node uses the directory; nothing was deleted.
        OSError: a file cannot be deleted.
    """
    if not is_dir(directory):
        return
    disk = RealDisk(directory)
    try:
        delete_stored(disk)
        for name in set(disk.names()) & set(_CHARTER_FILES):
            disk.delete(name)
        shutil.rmtree(directory / RENEWAL, ignore_errors=True)
        disk.delete(LOCK)
        if (directory / SOCKET).is_socket():
            (directory / SOCKET).unlink()
        if _lists_processes(directory / PROCESSES):
            shutil.rmtree(directory / PROCESSES, ignore_errors=True)
    finally:
        disk.close()
    with suppress(OSError):  # the directory holds other files, or is a symlink
        directory.rmdir()


def delete_stored(disk: RealDisk) -> None:
    """Delete Quorate's own files from a data directory, leaving `CHARTER` and any other files.

    The identity file is deleted first. After a crash midway, the remaining files then look like an unfinished new
    directory and not like a damaged one.
    """
    if IDENTITY in disk.names():
        disk.delete(IDENTITY)
        disk.sync_directory()
    for name in member_files(disk.directory):
        disk.delete(name)


def member_files(directory: Path) -> list[str]:
    """Return the names of the files that belong to one incarnation of a member."""
    return [name for name in ReadableDirectory(directory).names() if _is_ours(name) and name not in _CHARTER_FILES]


def _is_ours(name: str) -> bool:
    return files.is_ours(name) or name in _AUXILIARY_FILES


def _outlives_data(entry: Path) -> bool:
    """Whether a member leaves this in its directory when it starts again with nothing."""
    if entry.name in _CHARTER_FILES:
        return is_file(entry) and exists(entry.with_name(LOCK))  # without a lock file, no member has been here
    return bool(_OF_RENEWALS.fullmatch(entry.name)) and is_dir(entry)


def _lists_processes(folder: Path) -> bool:
    if folder.name != PROCESSES or not is_dir(folder):
        return False
    return all(_OF_PROCESSES.fullmatch(file.name) or is_leftover(file.name) for file in folder.iterdir())


def _is_creation_leftover(file: Path) -> bool:
    """Whether a crash during the creation of a data directory may have left this file."""
    if not is_file(file) or not _is_ours(file.name):
        return (file.name == SOCKET and file.is_socket()) or _lists_processes(file)
    if file.name == notes_file.FILE:
        return notes_file.holds_notes(file)
    with open(open_file(file, os.O_RDONLY), "rb") as opened:  # a starting member may have it open
        begin = opened.read(len(_FIRST_BYTES))
    return begin == _FIRST_BYTES or not any(begin)
