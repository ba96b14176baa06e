"""The memory in which a member tells its host's processes what they must not read yet; see `raft.members.lease_holder`.

It is a mapped file in the data directory, like the index of SQLite's write-ahead log. That is the one place that the
member's next run is sure to find, even in another container. Its contents mean nothing once those processes are gone.
"""

from __future__ import annotations

import mmap
import os
from collections.abc import Buffer
from contextlib import suppress
from pathlib import Path
from zlib import crc32

from quorate.system import files

from .ownership import MARKS, PROCESSES

SLOTS = 4096  # keys that share one only make each other's reads ask the cluster, while a write is in progress
EPOCH = SLOTS
EVERYTHING = SLOTS + 1
SLOT_BYTES = 8
SIZE_BYTES = SLOT_BYTES * (SLOTS + 2)


class Marks:
    """A table of numbers, each of which is read and written whole. Only the process that runs the member writes.

    Attributes:
        slots: a key's mark is at `crc32(key) % SLOTS`.
    """

    def __init__(self, memory: Buffer | None = None) -> None:
        self.slots = memoryview(bytearray(SIZE_BYTES) if memory is None else memory).cast("q")

    @property
    def epoch(self) -> int:
        return self.slots[EPOCH]

    @epoch.setter
    def epoch(self, epoch: int) -> None:
        self.slots[EPOCH] = epoch

    @property
    def everything(self) -> int:
        return self.slots[EVERYTHING]

    @everything.setter
    def everything(self, index: int) -> None:
        self.slots[EVERYTHING] = index

    def mark(self, key: bytes, index: int) -> None:
        self.slots[crc32(key) % SLOTS] = index

    @property
    def is_in_place(self) -> bool:
        """Whether the member's next run would find these marks."""
        return True


class FileMarks(Marks):
    """The marks in a file. Raises `OSError` or `ValueError` if that cannot be mapped."""

    def __init__(self, path: Path) -> None:
        self._path = path
        with open(files.open_file(path, os.O_RDWR | files.NO_FOLLOW), "r+b") as file:
            self._status = os.fstat(file.fileno())
            super().__init__(mmap.mmap(file.fileno(), SIZE_BYTES))

    @property
    def is_in_place(self) -> bool:
        with suppress(OSError):
            return os.path.samestat(self._status, self._path.stat())
        return False


def find(directory: Path) -> Marks | None:
    """Return the marks in a data directory, or None if they cannot be mapped."""
    with suppress(OSError, ValueError):
        return FileMarks(directory / PROCESSES / MARKS)
    return None


def erase_epoch(directory: Path) -> None:
    """End the lease of any process that uses the marks in a data directory, or raise `OSError`."""
    with suppress(FileNotFoundError, NotADirectoryError):
        descriptor = files.open_file(directory / PROCESSES / MARKS, os.O_WRONLY | files.NO_FOLLOW)
        with open(descriptor, "wb") as file:
            file.seek(EPOCH * SLOT_BYTES)
            file.write(bytes(SLOT_BYTES))


def create(directory: Path) -> Marks:
    """Return blank marks, or raise `OSError`. The epoch of any earlier ones must have been erased."""
    path = directory / PROCESSES / MARKS
    path.parent.mkdir(0o700, exist_ok=True)
    with open(files.open_file(path, os.O_WRONLY | os.O_CREAT | files.NO_FOLLOW), "wb") as file:
        file.write(bytes(SIZE_BYTES))  # in place, since processes may have it mapped; and whole, to reserve the space
    return FileMarks(path)
