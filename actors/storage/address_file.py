"""The `addresses` file in a data directory: the member addresses with which this member was last started.

The file exists only if the addresses differ from the cluster's bootstrap addresses. Older releases ignore it.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.actors.address_book import Entry
from quorate.actors.log import logger
from quorate.raft.storage.codec import is_sealed, pack_text, seal, unpack_text
from quorate.raft.storage.disk import perform, replacement
from quorate.system.paths import is_file

from .real_disk import ReadableDirectory, WritableDirectory

if TYPE_CHECKING:
    from quorate.raft.storage.disk import Operations

FILE = "addresses"
VERSION = 1
MAGIC = b"QUORATEA"
_MAX_BYTES = 1 << 20


def encode(entries: Mapping[str, Entry]) -> bytes:
    """Serialize peer address entries for the address file."""
    body = struct.pack("<H", len(entries))
    for id, entry in sorted(entries.items()):
        body += pack_text(id) + pack_text(entry.address) + struct.pack("<B", entry.counts)
    return MAGIC + struct.pack("<I", VERSION) + seal(body, VERSION)


def decode(data: bytes) -> dict[str, Entry] | None:
    """Parse the address file; return None if it is damaged or has another format version."""
    if data[:12] != MAGIC + struct.pack("<I", VERSION) or not is_sealed(data[12:], VERSION):
        return None
    entries = {}
    at = 18
    try:
        while at < len(data):
            id, at = unpack_text(data, at)
            address, at = unpack_text(data, at)
            entries[id or ""] = Entry(address or "", bool(data[at]))
            at += 1
    except ValueError, IndexError:
        return None
    return entries


def creation(entries: Mapping[str, Entry]) -> Operations:
    """Return the disk operations that durably create or replace the address file."""
    return replacement(FILE, encode(entries))


def read(directory: Path) -> dict[str, Entry]:
    """Return the peer addresses stored in a data directory; empty if the file is missing or unreadable.

    A damaged file does not stop the member, since the file holds only old addresses.
    """
    if not is_file(directory / FILE):
        return {}
    disk = ReadableDirectory(directory)
    try:
        entries = decode(disk.read(FILE, 0, _MAX_BYTES))
    finally:
        disk.close()
    if entries is None:
        logger.warning(
            "{} cannot be read; comparing --peers with the cluster's initial addresses instead",
            directory / FILE,
        )
    return entries or {}


def write(directory: Path, entries: Mapping[str, Entry]) -> None:
    """Durably store peer addresses in a data directory."""
    disk = WritableDirectory(directory)
    try:
        perform(disk, creation(entries))
    finally:
        disk.close()
