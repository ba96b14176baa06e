"""Content fingerprints: equal bytes have equal fingerprints on every member, however they are stored.

A follower uses the fingerprint to check that a new leader's snapshot matches its partial download, and to verify the
complete download. A fingerprint is a 32-bit checksum and a 32-bit size, so it detects accidental corruption but not
tampering.
"""

from binascii import crc32

EMPTY = 0
"""The fingerprint of empty content."""


def extended(fingerprint: int, data: bytes) -> int:
    """Return a snapshot fingerprint, updated to cover the appended `data`."""
    size = (fingerprint >> 32) + len(data) & 0xFFFFFFFF
    return size << 32 | crc32(data, fingerprint & 0xFFFFFFFF)
