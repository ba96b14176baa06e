"""Backup files: the state machine, the client sessions and the configuration, in the format of a snapshot.

A backup file appears under its final name only when it is complete and durable. A backup in a stream gets its trailer
only when it is complete, so readers reject one that was cut off.
"""

from __future__ import annotations

import codecs
import errno
import io
import os
import secrets
import shutil
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import reduce
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple, Self

from quorate.actors.runtime.native_threads import new_lock
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.disk import WRITE, perform
from quorate.raft.storage.errors import DamagedStorage, StorageError
from quorate.raft.storage.fingerprint import EMPTY, extended
from quorate.raft.storage.snapshots import MAGIC, PART, SnapshotFile, SnapshotWriter
from quorate.system import files, loops
from quorate.system.paths import exists, is_file

from .real_disk import ReadableDirectory, WritableDirectory

MAX_NUMBER = 1 << 62
"""No real index, term or log time is this large, and it leaves ample headroom below overflow."""

STREAM = Path("-")
"""Stands in for the path of a backup in a stream."""

_GZIP_MAGIC = b"\x1f\x8b"

CarryOut = Callable[[Any, list[Any]], object]
"""Performs operations on a disk, like `raft.storage.disk.perform`."""


class FileIsThere(StorageError):
    """The backup would overwrite an existing file; nothing was written.

    Attributes:
        file: the file's path.
    """

    def __init__(self, file: Path, option: str = "force=True") -> None:
        super().__init__(f"{file} already exists: choose another file, or overwrite it with {option}")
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

    def __init__(self, file: Path, offset: int, reason: str, remedy: str = "try another copy") -> None:
        super().__init__(
            f"{file} is damaged at offset {offset}, or not a backup: {reason}. The file was not used: {remedy}"
        )
        self.file = file
        self.offset = offset
        self.reason = reason


class BackupFile(NamedTuple):
    """A complete backup.

    Attributes:
        file: the file's path; `-` for a stream.
        snapshot: the index, term and log time of the backup's last entry, and the membership at that entry.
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


def path_or_stream(file: str | Path | BinaryIO) -> Path | BinaryIO:
    """Validate the `file` argument of a public function.

    Raises:
        TypeError: it is neither a path nor a binary stream.
    """
    if isinstance(file, (str, os.PathLike)):
        return Path(file)
    given: object = file  # callers may ignore the annotation
    if isinstance(given, io.TextIOBase) or not (hasattr(given, "read") or hasattr(given, "write")):
        raise TypeError(f"file must be a path or a binary stream, not {type(file).__name__}")
    return file


def path_of(file: Path | BinaryIO) -> Path:
    """Return the path by which results and errors refer to a backup."""
    return file if isinstance(file, Path) else STREAM


def check_is_free(file: Path | BinaryIO, force: bool) -> None:
    """Check that a file may be written. A stream always may.

    Raises:
        FileIsThere: the file exists, and `force` is not set.
        NoOrdinaryFile: the path is a device, a pipe or a directory.
        OSError: the name is invalid.
    """
    if not isinstance(file, Path):
        return
    if exists(file) and not is_file(file):
        raise NoOrdinaryFile(file)
    if not force and (exists(file) or file.is_symlink()):
        raise FileIsThere(file)
    if not files.is_valid_name(file.name):  # such as a time of day, whose colon NTFS reads as the start of a stream
        raise OSError(errno.EINVAL, "this system does not allow that file name; choose another", str(file))


class BackupWriter:
    """Writes a backup incrementally, in a `with` block. If the block exits early, the target file is unchanged.

    The methods may run in another thread, one at a time. Leaving the block waits for a call in progress.

    Args:
        snapshot: the index, term and log time of the backup's last entry, and the configuration at that entry.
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


class StreamWriter:
    """Like `BackupWriter`, but writes to a binary stream, which is flushed and left open.

    Leaving the `with` block does not wait for a write in progress, because a pipe may stay full forever.
    """

    def __init__(self, stream: BinaryIO, snapshot: Snapshot, *, carry_out: CarryOut = perform) -> None:
        self._stream = stream
        self._carry_out = carry_out
        self._writer = SnapshotWriter(STREAM.name, snapshot)
        self._is_closed = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._is_closed = True

    @property
    def fingerprint(self) -> int:
        """The fingerprint of the content so far."""
        return self._writer.fingerprint

    def begin(self) -> None:
        """Write the header."""
        self._carry_out(self, [operation for operation in self._writer.begin() if operation[0] == WRITE])

    def add(self, data: bytes) -> None:
        operations = self._writer.add(data)
        if operations:
            self._carry_out(self, operations)

    def finish(self) -> BackupFile:
        """Write the trailer, which marks the backup as complete."""
        self._carry_out(self, self._writer.complete())
        self._stream.flush()
        return BackupFile(STREAM, self._writer.snapshot, self._writer.size)

    def write(self, name: str, offset: int, data: bytes) -> None:
        """Perform the disk operation `WRITE`. A snapshot is written front to back, so the offset is not needed."""
        while data:
            if self._is_closed:
                raise InterruptedError(errno.EINTR, "the backup was aborted", name)
            written: int | None = self._stream.write(data)
            if written is None and isinstance(self._stream, io.RawIOBase):  # non-blocking, and full
                loops.wait_to_write(self._stream.fileno())
            else:
                data = b"" if written is None else data[written:]


def backup_writer(
    file: Path | BinaryIO, snapshot: Snapshot, *, force: bool = False, carry_out: CarryOut = perform
) -> BackupWriter | StreamWriter:
    """Return the writer for a path or a stream."""
    if isinstance(file, Path):
        return BackupWriter(file, snapshot, force=force, carry_out=carry_out)
    return StreamWriter(file, snapshot, carry_out=carry_out)


def write_backup(
    file: Path | BinaryIO,
    snapshot: Snapshot,
    chunks: Iterable[bytes],
    *,
    force: bool = False,
    carry_out: CarryOut = perform,
) -> BackupFile:
    """Write a backup. On failure, no new file remains and an existing one is unchanged. See `BackupWriter`."""
    with backup_writer(file, snapshot, force=force, carry_out=carry_out) as writer:
        writer.begin()
        for data in chunks:
            writer.add(data)
        return writer.finish()


@contextmanager
def opened_backup(file: Path | BinaryIO) -> Iterator[SnapshotFile]:
    """Open a backup and verify its checksums. Damage found inside the `with` block also raises `DamagedBackup`.

    Raises:
        DamagedBackup: the file is damaged, or is not a backup.
        NewerFormat: the file was written by a newer release.
        OSError: the file cannot be read.
    """
    path = path_of(file)
    try:
        with ExitStack() as stack:
            if isinstance(file, Path) and file.is_fifo():
                file = stack.enter_context(file.open("rb"))
            disk = ReadableDirectory(file.parent) if isinstance(file, Path) else _Spool(file)
            try:
                opened = SnapshotFile(stack.enter_context(closing(disk)), path.name)
            except DamagedStorage:
                _explain_common_mistakes(path, disk.read(path.name, 0, len(_GZIP_MAGIC)))
                raise
            snapshot = opened.snapshot
            if max(snapshot.index, snapshot.term, snapshot.stamp_ms) >= MAX_NUMBER:
                raise DamagedBackup(path, 0, "its index, term or log time is implausibly large")
            # Each piece has its own checksum, but only the fingerprint shows that all come from the same backup.
            if reduce(extended, opened.pieces(), EMPTY) != opened.fingerprint:
                raise DamagedBackup(path, 0, "its content does not match its fingerprint")
            yield opened
    except DamagedStorage as damage:
        raise DamagedBackup(path, damage.offset, damage.reason) from damage


def _explain_common_mistakes(path: Path, start: bytes) -> None:
    """Raise a more helpful `DamagedBackup` if the first bytes show what went wrong in a pipeline."""
    if start == _GZIP_MAGIC:
        raise DamagedBackup(path, 0, "it is compressed with gzip", "decompress it with gunzip first") from None
    if start == codecs.BOM_UTF16_LE:
        reason = "it is UTF-16 text, which is what > writes in Windows PowerShell"
        raise DamagedBackup(path, 0, reason, "take a new backup, with a file name in place of -") from None
    if not start:
        raise DamagedBackup(path, 0, "it is empty", "check whether the command that wrote it failed") from None


class _Spool:
    """A stream's content in an unnamed temporary file, because a restore reads a backup more than once."""

    def __init__(self, stream: BinaryIO) -> None:
        self._file = tempfile.TemporaryFile()  # noqa: SIM115
        try:
            start = b""
            while len(start) < len(MAGIC) and (more := stream.read(len(MAGIC) - len(start))):
                start += more
            self._file.write(start)
            if start == MAGIC:  # anything else may be endless
                shutil.copyfileobj(stream, self._file)
            self._file.flush()
        except BaseException as error:
            self.close()
            if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
                error.filename = tempfile.gettempdir()
            raise

    def close(self) -> None:
        with suppress(OSError):  # closing retries a failed write
            self._file.close()

    def size(self, name: str) -> int:
        return self._file.seek(0, os.SEEK_END)

    def read(self, name: str, offset: int, limit: int) -> bytes:
        self._file.seek(offset)
        return self._file.read(limit)
