"""An in-memory disk that loses unsynced data in a crash, completely or in part (contract D3).

It implements the disk interface in `raft/storage/disk.py`. A crash may lose, keep or tear unsynced writes, write by
write and sector by sector. Directory changes behave as on a journalling file system: a crash may undo the most recent
changes, but always preserves their order.

A failed sync behaves as it does with a page cache: the data remains readable, but no later sync persists it unless it
is written again. If the block has never held data, even rewriting does not help, as with preallocated space on ext4:
the data is readable only until the power fails. Directory changes cannot fail in this way, because a journalling file
system stops if it cannot write them.
"""

from __future__ import annotations

import errno
from collections.abc import Callable
from functools import cache
from types import ModuleType

from quorate.raft.storage import store

from .rng import RandomSource
from .small_limits import with_limits

SECTOR_BYTES = 512
BLOCK_BYTES = 512  # the unit in which a file system tracks unused space

SMALL_LIMITS = {
    "snapshots": {"PIECE_BYTES": 256},
    "scan": {"PIECE_BYTES": 256, "WINDOW_BYTES": 2_048},
    "renewal": {"_PIECE_BYTES": 512},
    "store": {"_MIN_BALLAST_BYTES": 512},
}
"""With these, snapshots and records take several pieces, downloads resume after a restart, and the ballast runs out."""

_small_storage = cache(lambda: with_limits(store, SMALL_LIMITS))


class _File:
    """A file's cached content, its durable content, and its unsynced writes."""

    def __init__(self, size: int) -> None:
        self.content = bytearray(size)
        self.durable = bytearray(size)
        self.unsynced: list[tuple[int, bytes]] = []
        self.used = 0  # bit set of the blocks that hold data
        self.lost = 0  # bit set of the blocks that cannot be written until the machine restarts

    def copy(self) -> _File:
        other = _File(0)
        other.content, other.durable, other.unsynced = self.content[:], self.durable[:], self.unsynced[:]
        other.used, other.lost = self.used, self.lost
        return other

    def keep(self, offset: int, data: bytes) -> None:
        """Make data durable, except in blocks that are marked as lost."""
        blocks = _blocks(offset, data)
        if not self.lost & blocks:
            _put(self.durable, offset, data)
            self.used |= blocks
            return
        for at, piece in _sectors(offset, data, BLOCK_BYTES):
            if not self.lost & _blocks(at, piece):
                self.keep(at, piece)

    def lose_unused(self) -> None:
        """Mark the blocks touched by unsynced writes as lost, unless they already hold data."""
        for offset, data in self.unsynced:
            self.lost |= _blocks(offset, data)
        self.lost &= ~self.used


class FaultyDisk:
    """One host's simulated file system, with a page cache and fault injection.

    Args:
        sector_bytes: the unit of atomic writes.
        has_small_limits: whether the files are those of a storage with `SMALL_LIMITS`.

    Attributes:
        capacity: limit on the total size of all files in bytes, or None. Files already over the limit cannot grow.
        has_rotted: whether a byte was ever corrupted.
        before: called before each operation that modifies the disk; its exceptions propagate to the caller.
    """

    def __init__(self, sector_bytes: int = SECTOR_BYTES, has_small_limits: bool = False) -> None:
        self.has_small_limits = has_small_limits
        self.has_rotted = False
        self.capacity: int | None = None
        self.before: Callable[[tuple[object, ...]], None] = lambda operation: None
        self._sector_bytes = sector_bytes
        self._files: dict[str, _File] = {}
        self._durable: dict[str, _File] = {}
        self._changes: list[dict[str, _File]] = []  # the directory after each change since its last sync

    @property
    def storage(self) -> ModuleType:
        """The module `raft.storage.store` that can read these files."""
        return _small_storage() if self.has_small_limits else store

    def names(self) -> list[str]:
        return sorted(self._files)

    def unsynced_names(self) -> list[str]:
        """Return the files with writes that are not durable yet."""
        return [name for name, file in self._files.items() if file.unsynced]

    def size(self, name: str) -> int:
        return len(self._file(name).content)

    def read(self, name: str, offset: int, limit: int) -> bytes:
        return bytes(self._file(name).content[offset : offset + limit])

    @property
    def used(self) -> int:
        """Total size of all files in bytes."""
        return sum(len(file.content) for file in self._files.values())

    def create(self, name: str, size: int) -> None:
        """Create a file filled with zeros."""
        self.before(("create", name, size))
        self._reserve(size)
        self._files = {**self._files, name: _File(size)}
        self._changes.append(self._files)

    def write(self, name: str, offset: int, data: bytes) -> None:
        self.before(("write", name, offset, data))
        file = self._file(name)
        self._reserve(max(offset + len(data) - len(file.content), 0))
        _put(file.content, offset, data)
        file.unsynced.append((offset, data))

    def sync(self, name: str) -> None:
        """Make the writes to a file durable."""
        self.before(("sync", name))
        file = self._file(name)
        for offset, data in file.unsynced:
            file.keep(offset, data)
        file.unsynced = []

    def fail_to_sync(self, name: str, rng: RandomSource) -> None:
        """Fail a sync: some of the data reaches the disk, and the rest stays only in the page cache."""
        file = self._file(name)
        kept = rng.pick((0.0, 0.0, rng.unit()))
        for offset, data in file.unsynced:
            for at, sector in _sectors(offset, data, self._sector_bytes):
                if rng.happens(kept):
                    file.keep(at, sector)
        file.lose_unused()
        file.unsynced = []

    def rename(self, name: str, new_name: str) -> None:
        """Rename a file, replacing any file with the new name."""
        self.before(("rename", name, new_name))
        file = self._file(name)
        self._files = {**{kept: self._files[kept] for kept in self._files if kept != name}, new_name: file}
        self._changes.append(self._files)

    def delete(self, name: str) -> None:
        self.before(("delete", name))
        self._file(name)
        self._files = {kept: self._files[kept] for kept in self._files if kept != name}
        self._changes.append(self._files)

    def sync_directory(self) -> None:
        """Make file creations, deletions and renames durable."""
        self.before(("sync_directory",))
        self._durable = self._files
        self._changes = []

    def drop_cache(self, name: str, share: float) -> None:
        """Evict a file's clean pages from the relative position `share` on, so that reads go to the disk."""
        file = self._file(name)
        held = bytearray(file.durable)
        for offset, data in file.unsynced:
            _put(held, offset, data)
        block = int(share * len(file.content)) // BLOCK_BYTES
        file.content[block * BLOCK_BYTES :] = held[block * BLOCK_BYTES :]
        file.lost &= (1 << block) - 1  # blocks read from the disk again are no longer lost

    def crash(self, rng: RandomSource, kept: float, tears: bool = False) -> None:
        """Simulate a power loss, in which unsynced writes may be lost or torn.

        Args:
            kept: probability that a write, or a sector of it, survives.
            tears: whether even sectors may be torn, as on an unusually bad disk.
        """
        count = round(kept * len(self._changes)) if kept in (0, 1) else rng.between(0, len(self._changes))
        self._durable = self._changes[count - 1] if count else self._durable
        for name in sorted(self._durable):
            file = self._durable[name]
            for offset, data in file.unsynced:
                for at, sector in _sectors(offset, data, self._sector_bytes):
                    if rng.happens(kept):
                        file.keep(at, sector)
                    elif tears:
                        file.keep(at, sector[: rng.between(0, len(sector))])
            file.unsynced = []
            file.lost = 0
            file.content = bytearray(file.durable)
        self._files = self._durable
        self._changes = []

    def copy(self) -> FaultyDisk:
        """Return a copy, including unsynced data."""
        other = FaultyDisk(self._sector_bytes, self.has_small_limits)
        other.has_rotted = self.has_rotted
        copy_of = cache(_File.copy)  # the directories share their files
        other._files, other._durable, *other._changes = (
            {name: copy_of(file) for name, file in directory.items()}
            for directory in (self._files, self._durable, *self._changes)
        )
        return other

    def flip(self, name: str, offset: int, mask: int) -> None:
        """Corrupt a byte by flipping some of its bits."""
        self.has_rotted = True
        file = self._file(name)
        file.content[offset] ^= mask
        file.durable[offset] ^= mask

    def replace(self, name: str, content: bytes) -> None:
        """Replace the content of a file, durably."""
        file = self._file(name)
        file.content, file.durable, file.unsynced = bytearray(content), bytearray(content), []
        file.used = _blocks(0, content)

    def _file(self, name: str) -> _File:
        try:
            return self._files[name]
        except KeyError:
            raise FileNotFoundError(errno.ENOENT, "no such file", name) from None

    def _reserve(self, more: int) -> None:
        if self.capacity is not None and more > 0 and self.used + more > self.capacity:
            raise OSError(errno.ENOSPC, "no space left on the disk")


def _put(content: bytearray, offset: int, data: bytes) -> None:
    if offset > len(content):
        content += bytes(offset - len(content))
    content[offset : offset + len(data)] = data


def _blocks(offset: int, data: bytes) -> int:
    """Return the blocks that a write touches, as a bit set."""
    first, end = offset // BLOCK_BYTES, -(-(offset + len(data)) // BLOCK_BYTES)
    return (1 << end) - (1 << first)


def _sectors(offset: int, data: bytes, size: int) -> list[tuple[int, bytes]]:
    """Split a write at sector boundaries: each sector is written atomically."""
    pieces = []
    at = 0
    while at < len(data):
        end = min(at + size - (offset + at) % size, len(data))
        pieces.append((offset + at, data[at:end]))
        at = end
    return pieces
