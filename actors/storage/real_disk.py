"""The disk port of `raft/storage/disk.py`, backed by a file system directory."""

from __future__ import annotations

import errno
import math
import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path

from quorate.actors.log import logger
from quorate.actors.paths import quoted_part
from quorate.actors.runtime import forks
from quorate.raft.errors import NoEffect
from quorate.raft.storage.errors import DamagedStorage, StorageError
from quorate.raft.storage.files import BALLAST
from quorate.raft.storage.identity import FILE as IDENTITY
from quorate.raft.storage.identity import read_identity
from quorate.system import files
from quorate.system.paths import exists, is_dir

LOCK = "lock"
RENEWAL = "quorate-renewal"  # the folder in which a member's data is replaced; see `renewal.py`
MOVING_OUT = "moving-out"
MOVING_IN = "moving-in"
ATTEMPTS = 5  # attempts to read the directory of a running member
PAUSE_S = 0.1  # between attempts
_NEW = os.O_RDWR | os.O_CREAT | os.O_EXCL


_unsyncable_devices: set[int] = set()  # the file systems that the log has warned about


class DirectoryInUse(NoEffect):
    """Another node, in this process or another one, uses the data directory.

    Attributes:
        directory: the directory.
    """

    def __init__(self, directory: Path) -> None:
        super().__init__(f"{directory} is in use by another node: stop that node first, or choose another directory")
        self.directory = directory


class VolumeUnusable(StorageError, OSError):
    """A member cannot start, because its volume is full, read-only or closed to this user, or cannot lock or sync."""

    errno = strerror = filename = None  # as plain attributes, they survive pickling and stay out of the message


class _VolumeForbidden(VolumeUnusable, PermissionError):
    """The same, for programs that catch `PermissionError`."""


@contextmanager
def needing_space(directory: Path, needed_bytes: int) -> Iterator[None]:
    """Raise `VolumeUnusable` in place of an error that says that the directory cannot be written."""
    try:
        yield
    except OSError as error:
        if isinstance(error, files.Unsupported) or error.errno == errno.EBUSY:
            message = f"cannot use {error.filename or directory}: {error.strerror}"
        elif error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EROFS, errno.EACCES, errno.EPERM):
            message = (
                f"cannot write to {error.filename or directory}: {error.strerror}; a member needs a writable "
                f"directory, with {math.ceil(needed_bytes / 2**20)} MiB for its log and room for its snapshots"
            )
        else:
            raise
        kind = _VolumeForbidden if isinstance(error, PermissionError) else VolumeUnusable
        details = {"errno": error.errno, "strerror": error.strerror, "filename": error.filename}
        raise kind.received(message, details) from error


class ReadableDirectory:
    """Read-only access to a directory whose member may be writing to it concurrently."""

    _keeps_movable = False

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._files: dict[str, int] = {}
        self._flags = os.O_RDONLY

    def close(self) -> None:
        """Close all files. Idempotent."""
        for name in list(self._files):
            self._close(name)

    def names(self) -> list[str]:
        """Return the names of all files except the lock file."""
        return sorted(entry.name for entry in os.scandir(self.directory) if entry.is_file() and entry.name != LOCK)

    def size(self, name: str) -> int:
        return os.fstat(self._open(name)).st_size

    def read(self, name: str, offset: int, limit: int) -> bytes:
        """Return `limit` bytes from an offset; fewer only at the end of the file."""
        file = self._open(name)
        data = files.read_at(file, limit, offset)
        while 0 < len(data) < limit:
            more = files.read_at(file, limit - len(data), offset + len(data))
            if not more:
                break
            data += more
        return data

    def _open(self, name: str) -> int:
        file = self._files.get(name)
        if file is None:
            file = files.open_file(self.directory / name, self._flags, keep_movable=self._keeps_movable)
            self._files[name] = forks.withhold(file)
        return file

    def _close(self, name: str) -> None:
        file = self._files.pop(name, None)
        if file is not None:
            forks.close(file)


class WritableDirectory(ReadableDirectory):
    """Read-write access to a directory that has no other writer."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self._flags = os.O_RDWR

    def create(self, name: str, size: int) -> None:
        """Create a file of zeros and reserve its space. On a full disk this fails and leaves no file.

        An existing file is replaced. A symlink is replaced too, without touching its target.
        """
        self._close(name)
        path = self.directory / name
        try:
            file = files.open_file(path, _NEW, keep_movable=self._keeps_movable)
        except FileExistsError:
            files.delete(path)
            file = files.open_file(path, _NEW, keep_movable=self._keeps_movable)
        self._files[name] = forks.withhold(file)
        if size:
            try:
                files.reserve(file, size)
            except OSError:
                self.delete(name)  # the partial file may hold some of the space
                raise

    def write(self, name: str, offset: int, data: bytes) -> None:
        """Write into a file, which grows if necessary."""
        files.write_at(self._files.get(name) or self._open(name), data, offset)  # saves a call on the hot path

    def sync(self, name: str) -> None:
        """Make the written data of a file durable."""
        files.sync(self._files.get(name) or self._open(name))

    def rename(self, name: str, new_name: str) -> None:
        """Rename a file, replacing any file with the new name."""
        self._close(new_name)
        files.replace(self.directory / name, self.directory / new_name)
        if name in self._files:
            self._files[new_name] = self._files.pop(name)

    def delete(self, name: str) -> None:
        try:
            files.delete(self.directory / name)
        finally:
            self._close(name)  # last, or on Windows a reader could open the file and prevent its deletion

    def sync_directory(self) -> None:
        """Make file creations, deletions and renames durable."""
        sync_directory(self.directory)


class RealDisk(WritableDirectory):
    """A member's data directory. It is created if it is missing, and locked until `close`.

    The methods may be called from any thread, but not from two at once.

    Raises:
        DirectoryInUse: another node has locked the directory.
        OSError: the directory cannot be created or written.
        files.Unsupported: the file system has no locks.
    """

    _keeps_movable = True  # a member stops if it cannot rename or delete a file, so no reader may prevent that

    def __init__(self, directory: Path) -> None:
        super().__init__(directory.absolute())  # the program may change its working directory
        if not exists(directory / IDENTITY):
            make_directory(directory)
        self._lock = forks.withhold(files.open_file(directory / LOCK, os.O_RDWR | os.O_CREAT))
        try:
            if not files.try_lock(self._lock):
                raise DirectoryInUse(directory)
            files.clean_up(directory)
        except BaseException:
            forks.close(self._lock)
            raise
        self._process = forks.this_process()

    def close(self) -> None:
        """Close all files and unlock the directory. Idempotent."""
        super().close()
        if self._lock >= 0:
            if self._process is forks.this_process():
                files.unlock(self._lock)  # a child forked from C may still have the file open
            forks.close(self._lock)
            self._lock = -1

    def check_is_in_place(self) -> None:
        """Raise `StorageError` unless a restart would find the open files. Writes to deleted ones still succeed."""
        for name, file in {**self._files, LOCK: self._lock}.items():
            path = self.directory / name
            if name == BALLAST or files.is_at(file, path):  # the ballast holds no data
                continue
            gone = path if exists(self.directory) else f"the data directory {self.directory}"
            raise StorageError(f"{gone} was deleted, moved or replaced while the member was running")


@contextmanager
def held(directory: Path) -> Iterator[None]:
    """Lock a data directory against nodes for the duration of a `with` block; no files are modified.

    Raises:
        DirectoryInUse: a node uses the directory.
        OSError: the directory cannot be read.
    """
    if not exists(directory / LOCK):  # a copied directory without a lock file: no node has opened it yet
        yield
        return
    lock = files.open_file(directory / LOCK, os.O_RDONLY)
    try:
        if not files.try_lock(lock, shared=True):
            raise DirectoryInUse(directory)
        yield
    finally:
        os.close(lock)


def renewal_folder(directory: Path, incarnation: int, step: str) -> Path:
    """Return the folder that exists while the data with this incarnation is `MOVING_OUT`, or new data `MOVING_IN`."""
    return directory / RENEWAL / f"{incarnation:016x}.{step}"


def check_is_whole(disk: ReadableDirectory) -> None:
    """Raise `StorageError` if a member's data is half replaced."""
    directory = disk.directory
    if not is_dir(directory / RENEWAL) or IDENTITY not in disk.names():
        return
    incarnation = read_identity(disk).incarnation
    if any(is_dir(renewal_folder(directory, incarnation, step)) for step in (MOVING_OUT, MOVING_IN)):
        raise StorageError(
            f"the member has not finished replacing its data, part of which is in {directory / RENEWAL}; start it "
            "with all of its files in place, so that it can finish"
        )


def read_with_retries[Found](
    directory: Path, read: Callable[[ReadableDirectory], Found]
) -> tuple[ReadableDirectory, Found]:
    """Read the data directory of a member that may be running.

    A read can fail just because the member has deleted a file or is in the middle of a write, so it is retried.

    Returns:
        The directory, which keeps the files that were read open until the caller closes it, and the result of `read`.

    Raises:
        DamagedStorage, FileNotFoundError: every attempt failed.
        StorageError: see `check_is_whole`.
    """
    for attempt in range(ATTEMPTS):
        disk = ReadableDirectory(directory)
        try:
            check_is_whole(disk)
            return disk, read(disk)
        except DamagedStorage, FileNotFoundError:
            disk.close()
            if attempt == ATTEMPTS - 1 or not is_dir(directory):
                raise
        except BaseException:
            disk.close()
            raise
        time.sleep(PAUSE_S)
    raise AssertionError("the last attempt returns or raises")


def make_directory(directory: Path, mode_above: int = 0o777) -> None:
    """Create an owner-only directory and any missing parents, and make its name durable.

    The name of an existing directory may not be durable yet: its creator may have been killed, or the disk may have
    failed. So an existing directory is synced too, if this user may have created it. A directory is created only once
    the name of its parent is durable.

    Args:
        mode_above: permissions of created parents, subject to the umask.

    Raises:
        OSError: the directory cannot be created, or the disk fails.
    """
    if (quoted := quoted_part(directory)) and not os.path.exists(quoted):
        raise OSError(errno.EINVAL, "the path is in quotes, which would become part of its name", str(directory))
    _make_directory(directory.absolute(), 0o700, mode_above)


def _make_directory(directory: Path, mode: int, mode_above: int) -> None:
    above = directory.parent
    if not exists(directory):  # this check comes first, since another process may create it at any moment
        if above == directory:
            raise FileNotFoundError(errno.ENOENT, "there is no such drive", str(directory))
        _make_directory(above, mode_above, mode_above)
        directory.mkdir(mode, exist_ok=True)
    elif not is_dir(directory):
        raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), str(directory))
    elif not os.access(above, os.R_OK | os.W_OK) or directory.stat().st_dev != above.stat().st_dev:
        return
    sync_directory(above)


def sync_directory(directory: Path) -> None:
    """Make file creations, deletions and renames durable, or warn once that this file system cannot.

    Shared folders of virtual machines and network drives often cannot, and are good enough for development.
    """
    if files.sync_directory(directory) or files.DURABILITY_CAVEAT:  # the caveat has a warning of its own
        return
    device = directory.stat().st_dev
    if device not in _unsyncable_devices:
        _unsyncable_devices.add(device)
        logger.warning(
            "the file system of {} cannot sync fully, so a power failure may lose data; deploy on a local disk",
            directory,
        )


@cache
def warn_unless_durable() -> None:
    """Warn, once per process, if this operating system comes without the promise of durability."""
    if files.DURABILITY_CAVEAT:
        logger.warning(files.DURABILITY_CAVEAT)


def problem_of(error: BaseException) -> str:
    """Describe a disk error for the log."""
    if isinstance(error, StorageError):
        return str(error)
    return f"the disk failed: {error.strerror}" if isinstance(error, OSError) and error.strerror else repr(error)
