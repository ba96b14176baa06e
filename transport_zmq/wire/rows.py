"""Frame bodies: rows of msgpack, and how many of them a sender puts in one frame."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any

import msgpack

END = b"\xc0"  # nil
MAX_ARRAY_LENGTH = 16  # no message has more fields
KEPT_BYTES = 64 * 1024  # a longer body gets its own unpacker, so that its memory is freed afterwards

OVERHEAD_BYTES = 64 * 1024  # upper bound on what the header and msgpack add to the largest payload
FULL_BYTES = 1024 * 1024  # a frame is sent when it reaches this size
FULL_ITEMS = 4096  # or when it holds this many messages and entries
BATCH_ITEMS = 256  # requests or answers per frame, so that the receiver can start while the rest is being encoded

FEW_ARRAYS = 8192  # this many arrays take little memory, even at `MAX_ARRAY_LENGTH`

_NO_ARRAYS = bytes(set(range(256)) - {*range(0x90, 0xA0), 0xDC, 0xDD})  # bytes that cannot start an array


def may_nest(body: memoryview) -> bool:
    """Return whether a body is long and has enough array-header bytes to hide many nested arrays."""
    return len(body) > KEPT_BYTES and len(bytes(body).translate(None, _NO_ARRAYS)) > FEW_ARRAYS


def long_rows(body: memoryview, unpacker: msgpack.Unpacker) -> Iterator[tuple[Any, ...] | None]:
    """Yield the rows of a long body that `may_nest`, and None for its end.

    msgpack decodes an array and everything nested in it before the result can be validated, which takes half a second
    for a maximum-size body. Here each field is decoded separately and may not be an array. In exchange, valid rows take
    four times as long to decode.

    Args:
        body: already fed to the unpacker.
        unpacker: accepts no arrays, and is positioned at the start of the body.

    Raises:
        ValueError, msgpack.exceptions.UnpackException: the body is malformed.
    """
    tell, read_length, nil = unpacker.tell, unpacker.read_array_header, END[0]
    begin, end = tell(), len(body)
    while (at := tell() - begin) < end and body[at] != nil:
        length = read_length()
        if length > MAX_ARRAY_LENGTH:
            raise ValueError("a row is too long")
        yield tuple(islice(unpacker, length))  # shorter if the body is truncated
    yield unpacker.unpack()
