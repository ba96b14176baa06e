"""Backup files: the state machine, the client sessions and the configuration, in the format of a snapshot.

A backup file appears under its final name only when it is complete and durable.
"""

from __future__ import annotations

import errno
import secrets
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple, Self

from actors.runtime.native_threads import new_lock
from raft.snapshot import Snapshot
from raft.storage.disk import perform
from raft.storage.errors import DamagedStorage, StorageError
from raft.storage.snapshots import PART, SnapshotFile, SnapshotWriter

from .real_disk import ReadableDirectory, WritableDirectory

MAX_NUMBER = 1 << 62
"""No real index, term or log time is this large, and it leaves ample headroom below overflow."""

CarryOut = Callable[[Any, list[Any]], object]
"""Performs operations on a disk, like `raft.storage.disk.perform`."""


class FileIsThere(StorageError):
    """The backup would overwrite an existing file; nothing was written.

    Attributes:
        file: the file's path.
    """

    def __init__(self, file: Path) -> None:
        super().__init__(f"{file} already exists: choose another file, or overwrite it with --force")
        self.file = file


class NoOrdinaryFile(StorageError):
    """The backup would replace a device, a pipe or a directory; nothing was written.

    Attributes:
        file: the target path.
    """

    def __init__(self, file: Path) -> None:
        super().__init__(f"{file} is not a regular file and cannot be overwritten: choose another file")
        self.file = file


class DamagedBackup(StorageError):
    """A file is damaged, or is not a backup.

    Attributes:
        file: the file's path.
        offset: where the damage begins, in bytes.
        reason: what is wrong at that offset.
    """

    def __init__(self, file: Path, offset: int, reason: str) -> None:
        super().__init__(
            f"{file} is damaged at offset {offset}, or not a backup: {reason}. It was not used: try another copy"
        )
        self.file = file
        self.offset = offset
        self.reason = reason


class BackupFile(NamedTuple):
    """A complete backup.

    Attributes:
        file: the file's path.
        snapshot: index, term and log time of the last entry covered, and the members at that time.
        size_bytes: the size of the backup's content.
    """

    file: Path
    snapshot: Snapshot
    size_bytes: int

    def as_object(self) -> dict[str, Any]:
        """Return the backup's details as the CLI prints them with --json."""
        return {
            "file": str(self.file),
            "index": self.snapshot.index,
            "term": self.snapshot.term,
            "bytes": self.size_bytes,
            "members": list(self.snapshot.configuration.members),
        }


def check_is_free(file: Path, force: bool) -> None:
    """Check that a file may be written.

    Raises:
        FileIsThere: the file exists, and `force` is not set.
        NoOrdinaryFile: the path is a device, a pipe or a directory.
    """
    if file.exists() and not file.is_file():
        raise NoOrdinaryFile(file)
    if not force and (file.exists() or file.is_symlink()):
        raise FileIsThere(file)


class BackupWriter:
    """Writes a backup incrementally, in a `with` block. If the block exits early, the target file is unchanged.

    The methods may run in another thread, one at a time. Leaving the block waits for a call in progress.

    Args:
        snapshot: index, term, log time and configuration of the last entry covered.
        force: whether to replace an existing file.

    Raises:
        FileIsThere: the file exists, and `force` is not set; raised by `begin` and by `finish`.
        NoOrdinaryFile: the path is a device, a pipe or a directory; raised by `begin` and by `finish`.
        OSError: the disk fails or is full, or the file is not writable; raised by every method.
    """

    def __init__(self, file: Path, snapshot: Snapshot, *, force: bool = False, carry_out: CarryOut = perform) -> None:
        self._file = file
        self._force = force
        self._carry_out = carry_out
        self._part = f".{file.name}.{secrets.token_hex(4)}{PART}"
        self._disk = WritableDirectory(file.parent)
        self._writer = SnapshotWriter(self._part, snapshot, file.name)
        self._lock = new_lock()
        self._is_closed = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        with self._lock:  # after an interrupt, a thread may still be writing
            self._is_closed = True
        if kind is not None:
            with suppress(OSError):
                self._disk.delete(self._part)
        self._disk.close()

    @property
    def fingerprint(self) -> int:
        """The fingerprint of the content so far."""
        return self._writer.fingerprint

    def begin(self) -> None:
        """Create the file under a temporary name."""
        check_is_free(self._file, self._force)
        self._perform(self._writer.begin())

    def add(self, data: bytes) -> None:
        operations = self._writer.add(data)
        if operations:
            self._perform(operations)

    def finish(self) -> BackupFile:
        """Sync the file and rename it into place."""
        *writing, renaming, syncing = self._writer.finish()
        self._perform(writing)
        check_is_free(self._file, self._force)  # another process may have created it since `begin`
        self._perform([renaming, syncing])
        return BackupFile(self._file, self._writer.snapshot, self._writer.size)

    def _perform(self, operations: list[Any]) -> None:
        with self._lock:
            if self._is_closed:
                raise InterruptedError(errno.EINTR, "the backup was aborted", str(self._file))
            try:
                self._carry_out(self._disk, operations)
            except OSError as error:  # the temporary name would mean nothing to users
                error.filename = str(self._file.parent if error.filename else self._file)
                raise


def write_backup(
    file: Path, snapshot: Snapshot, chunks: Iterable[bytes], *, force: bool = False, carry_out: CarryOut = perform
) -> BackupFile:
    """Write a backup. On failure, no new file remains and an existing one is unchanged. See `BackupWriter`."""
    with BackupWriter(file, snapshot, force=force, carry_out=carry_out) as writer:
        writer.begin()
        for data in chunks:
            writer.add(data)
        return writer.finish()


@contextmanager
def opened_backup(file: Path) -> Iterator[SnapshotFile]:
    """Open a backup for reading. Damage found inside the `with` block also raises `DamagedBackup`.

    Raises:
        DamagedBackup: the file is damaged, or is not a backup.
        NewerFormat: the file was written by a newer release.
        OSError: the file cannot be read.
    """
    disk = ReadableDirectory(file.parent)
    try:
        opened = SnapshotFile(disk, file.name)
        snapshot = opened.snapshot
        if max(snapshot.index, snapshot.term, snapshot.stamp_ms) >= MAX_NUMBER:
            raise DamagedBackup(file, 0, "its index, term or log time is implausibly large")
        yield opened
    except DamagedStorage as damage:
        raise DamagedBackup(file, damage.offset, damage.reason) from damage
    finally:
        disk.close()
