"""Content fingerprints: the same for the same bytes on every member, however they are stored.

A follower uses it to check whether another leader has the same bytes as its partial download, and whether the complete
content is what was sent. It protects against accidents, not against malice: it consists of a checksum and the size, 32
bits each.
"""

from binascii import crc32

EMPTY = 0
"""The fingerprint of empty content."""


def extended(fingerprint: int, data: bytes) -> int:
    """Return the updated fingerprint after `data` is appended."""
    size = (fingerprint >> 32) + len(data) & 0xFFFFFFFF
    return size << 32 | crc32(data, fingerprint & 0xFFFFFFFF)
