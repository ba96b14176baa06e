"""Encodings shared by all files: checksums and strings."""

import struct
from binascii import crc32


def seal(body: bytes, seed: int = 0) -> bytes:
    """Return the body, preceded by a 4-byte checksum."""
    return struct.pack("<I", crc32(body, seed)) + body


def is_sealed(data: bytes, seed: int = 0) -> bool:
    """Whether the data begins with the checksum of the rest."""
    return len(data) > 4 and struct.unpack("<I", data[:4])[0] == crc32(data[4:], seed)


def pack_text(text: "str | None") -> bytes:
    """Return a length-prefixed string; None and the empty string are distinct."""
    if text is None:
        return struct.pack("<H", 0)
    data = text.encode()
    return struct.pack("<H", len(data) + 1) + data


def unpack_text(data: bytes, offset: int) -> "tuple[str | None, int]":
    """Return the string that `pack_text` wrote at an offset, and the offset after it.

    Raises:
        ValueError: the string is truncated.
    """
    if len(data) < offset + 2:
        raise ValueError("truncated string")
    size = struct.unpack("<H", data[offset : offset + 2])[0]
    if size == 0:
        return None, offset + 2
    end = offset + 1 + size
    if len(data) < end:
        raise ValueError("truncated string")
    return str(data[offset + 2 : end], "utf-8"), end
