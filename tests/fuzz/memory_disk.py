"""An in-memory disk for fuzzed content. It counts reads, and rejects those that only a forged length would cause."""

from contextlib import contextmanager
from unittest.mock import patch

MAX_READ_BYTES = 1 << 20
READ_TIMES = 100
"""How often the files may be read, all together."""


class TooMuch(AssertionError):
    """A parser has believed what it was told."""


class MemoryDisk:
    """See `raft.storage.disk.Disk`; nothing can be changed.

    Args:
        files: their contents by name.
        holes: how many zeros some have behind their content, by name.
    """

    def __init__(self, files, holes=None):
        self.files = files
        self.holes = holes or {}
        self.left = MAX_READ_BYTES + READ_TIMES * sum(map(self.size, files))

    def names(self):
        return list(self.files)

    def size(self, name):
        return len(self.files[name]) + self.holes.get(name, 0)

    def read(self, name, offset, limit):
        if limit > MAX_READ_BYTES:
            raise TooMuch(f"{limit:,} bytes of {name} are read at once")
        self.left -= min(limit, max(self.size(name) - offset, 0))
        if self.left < 0:
            raise TooMuch("files are read again and again")
        data = self.files[name][offset : offset + limit]
        return data + bytes(min(limit, max(self.size(name) - offset, 0)) - len(data))


@contextmanager
def without_checksums():
    """Let every checksum of a file be 0: mutations get past them, and are as many bytes as before."""
    with (
        patch("quorate.raft.storage.codec.crc32", _zero),
        patch("quorate.raft.storage.segment.crc32", _zero),
        patch("quorate.raft.storage.scan.crc32", _zero),
        patch("quorate.raft.storage.snapshots.crc32", _zero),
        patch("quorate.raft.storage.fingerprint.crc32", _zero),
    ):
        yield


def _zero(data, seed=0):
    return 0
