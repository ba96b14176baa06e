"""A data directory whose small files are in memory, for members that have no file system."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path

from quorate.actors.address_book import Entry
from quorate.actors.storage.marks import SIZE_BYTES, Marks
from quorate.raft.machines.session_table import SessionLimits

from .ports import RenewalFailed, Source


class MemoryFile:
    """A `SmallFile` in a dictionary."""

    def __init__(self, files: dict[str, str], name: str) -> None:
        self._files = files
        self._name = name

    def read(self) -> str:
        return self._files.get(self._name, "")

    def write_now(self, content: str) -> None:
        self._files[self._name] = content

    async def write(self, content: str) -> None:
        self.write_now(content)


class MemoryNotes:
    """The `Notes` of a typed machine, in memory."""

    def __init__(self) -> None:
        self._content = bytearray()

    def read(self) -> bytes:
        return bytes(self._content)

    def append(self, data: bytes) -> None:
        self._content += data

    def replace(self, data: bytes) -> None:
        self._content[:] = data

    def keep_state(self, snapshot: object, chunks: object) -> str:
        raise OSError("this member has no directory")

    def close(self) -> None:
        pass


class MemoryFiles:
    """The small files of a `Directory`. A subclass adds the identity and the disk.

    Attributes:
        files: the content of each `file`, by name.
    """

    def __init__(self) -> None:
        self.files: dict[str, str] = {}
        self._addresses: dict[str, Entry] = {}
        self._marks: Marks | None = None

    async def receive_backup(self, offset: int, chunk: bytes) -> None:
        raise OSError("this member has no directory")

    def renew(self, incarnation: int, source: Source, address: str, cluster: int) -> None:
        if source is not Source.NOTHING:
            raise RenewalFailed("this member has no directory")

    def first_limits(self) -> SessionLimits:
        return SessionLimits()

    def notes(self) -> MemoryNotes:
        return MemoryNotes()

    def marks(self) -> Marks | None:
        return self._marks

    def end_read_lease(self) -> None:
        if self._marks is not None:
            self._marks.epoch = 0

    def new_marks(self) -> Marks:
        self._marks = self._marks or Marks()
        self._marks.slots.cast("B")[:] = bytes(SIZE_BYTES)
        return self._marks

    def file(self, name: str) -> MemoryFile:
        return MemoryFile(self.files, name)

    def read_addresses(self) -> dict[str, Entry]:
        return dict(self._addresses)

    def write_addresses(self, entries: Mapping[str, Entry]) -> None:
        self._addresses = dict(entries)

    def in_background(self, write: Callable[[], None]) -> Callable[[float], object]:
        write()
        return lambda timeout_s: None

    def write_crash_dump(self, dump: bytes) -> Path | None:
        return None
