"""The `limits` file in a data directory: the client session limits that apply at the start of its log.

Until the log itself sets limits, the limits from the member's first start apply. Every restart replays the entries
before that point and must reach the same state, even if the settings have changed. Under tighter limits a session that
was once accepted could be rejected, losing every write acknowledged to its client. Older releases ignore the file.
"""

from __future__ import annotations

import struct
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.storage.codec import is_sealed, seal
from quorate.raft.storage.disk import replacement
from quorate.raft.storage.errors import DamagedStorage, NewerFormat
from quorate.system.paths import is_file

from .real_disk import ReadableDirectory

if TYPE_CHECKING:
    from quorate.raft.storage.disk import Operations

FILE = "limits"
VERSION = 1
MAGIC = b"QUORATEL"
_HEADER_BYTES = len(MAGIC) + 4
_MAX_BYTES = 1 << 16


def encode(limits: SessionLimits) -> bytes:
    """Serialize the initial session limits for their file in the data directory."""
    return MAGIC + struct.pack("<I", VERSION) + seal(limits.encode(), VERSION)


def decode(data: bytes) -> SessionLimits:
    """Parse the file that stores the initial session limits.

    Raises:
        NewerFormat: the file was written by a newer release.
        DamagedStorage: the file is damaged.
    """
    header, body = data[:_HEADER_BYTES], data[_HEADER_BYTES:]
    if len(header) < _HEADER_BYTES or not header.startswith(MAGIC):
        raise DamagedStorage(FILE, 0, "it is not a session limits file")
    version = struct.unpack("<I", header[len(MAGIC) :])[0]
    if version > VERSION:
        raise NewerFormat(FILE, version, VERSION)
    if not is_sealed(body, version):
        raise DamagedStorage(FILE, _HEADER_BYTES, "the checksum does not match")
    try:
        return SessionLimits.decode(body[4:])
    except ValueError as error:
        raise DamagedStorage(FILE, _HEADER_BYTES, str(error)) from None


def creation(limits: SessionLimits) -> Operations:
    """Return the disk operations that write the initial session limits to their file."""
    return replacement(FILE, encode(limits))


def read(directory: Path) -> SessionLimits | None:
    """Return a data directory's initial session limits; None if an older release did not store them.

    Raises:
        NewerFormat, DamagedStorage: see `decode`.
    """
    if not is_file(directory / FILE):
        return None
    disk = ReadableDirectory(directory)
    try:
        return decode(disk.read(FILE, 0, _MAX_BYTES))
    finally:
        disk.close()
