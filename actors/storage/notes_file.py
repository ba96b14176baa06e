"""The file in a data directory that holds the notes of `quorate.typed.safety.notebook`."""

from __future__ import annotations

import binascii
import os
import struct
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

from quorate.actors.log import logger
from quorate.actors.runtime import forks, slices
from quorate.actors.runtime.native_threads import NativeEvent, start_thread
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.disk import perform
from quorate.system import files

FILE = "results"
DIVERGED = "diverged.backup"
DISK_POLL_S = 0.001


def holds_notes(file: Path) -> bool:
    """Whether a file begins with a note: its size, its CRC-32 and its content. A user may have a file of this name."""
    with file.open("rb") as opened:
        size, checksum = struct.unpack("<II", opened.read(8).ljust(8, b"\0"))
        return bool(size <= file.stat().st_size and binascii.crc32(opened.read(size)) == checksum)


def forget_if_applied(directory: Path, index: int, term: int) -> None:
    """Delete the notes if they mention an entry. Once it is skipped, the later results may rightly differ."""
    if struct.pack("<QQ", index, term) in NotesFile(directory).read():
        files.delete(directory / FILE)


class NotesFile:
    """Implements `actors.ports.Notes`. They are only a check, so a failed write does not stop the member."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE
        self._file: int | None = None
        self._size = 0
        self._has_failed = False

    def read(self) -> bytes:
        """Return the content. Call this before the first write."""
        with suppress(OSError):
            data = self._path.read_bytes()
            self._size = len(data)
            return data
        return b""

    def append(self, data: bytes) -> None:
        """Add to the content."""
        self._write(data, self._size)

    def replace(self, data: bytes) -> None:
        """Replace the content."""
        self._write(data, 0)
        if self._file is not None:
            with suppress(OSError):
                os.ftruncate(self._file, self._size)

    def keep_state(self, snapshot: Snapshot, chunks: Iterable[bytes]) -> str:
        """Write a diverged state as a backup, which `quorate state` can show. This pauses while the disk works."""
        from .backup_file import write_backup  # most members never need it

        file = self._path.with_name(DIVERGED)
        write_backup(file, snapshot, chunks, force=True, carry_out=_perform_in_thread)
        return str(file)

    def _write(self, data: bytes, offset: int) -> None:
        try:
            if self._file is None:
                self._file = files.open_file(self._path, os.O_WRONLY | os.O_CREAT | files.NO_FOLLOW)
                forks.withhold(self._file)
            self._size = offset
            files.write_at(self._file, data, offset)
            self._size += len(data)
        except OSError as error:
            if not self._has_failed:
                logger.warning("cannot write {}: {}; after a crash, the replay is not checked", self._path, error)
            self._has_failed = True

    def close(self) -> None:
        """Close the file."""
        file, self._file = self._file, None
        if file is not None:
            forks.close(file)


class ReadOnlyNotes(NotesFile):
    """The notes of a directory that must not change."""

    def _write(self, data: bytes, offset: int) -> None:
        pass


def _perform_in_thread(disk: Any, operations: list[Any]) -> None:
    is_done = NativeEvent()
    errors: list[Exception] = []

    def run() -> None:
        try:
            perform(disk, operations)
        except Exception as error:
            errors.append(error)
        finally:
            is_done.set()

    start_thread(run)
    try:
        while not is_done.wait(DISK_POLL_S):
            slices.pause()
    finally:
        is_done.wait(-1)  # a caller that is abandoned closes the file next
    if errors:
        raise errors[0]
