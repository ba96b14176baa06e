"""Frames that carry the client protocol between members, so that a member needs no client port to reach the leader.

A `CALLS` frame wraps a frame of requests, and a `RESULTS` frame wraps a frame of answers; `client_codec` defines both.
They may be lost. The body is big-endian:

    stream        8 bytes   chosen at random by the caller, so that a restarted member ignores answers to its past self
    commit index  8 bytes   of the answering member, which covers every command that it has answered; 0 in `CALLS`
    offset        4 bytes   of this part in the wrapped frame: an answer may exceed the frame size limit of the peers
    total         4 bytes   the size of the wrapped frame
    part

An answer that needs several frames travels as `NUMBERED_RESULTS`, whose body begins with the answer's number (8 bytes).
So the parts of two answers are never joined, whichever frames are lost.
"""

from __future__ import annotations

import struct
from typing import NamedTuple

from quorate.transport_zmq.refusal import MALFORMED, TOO_LARGE, TRUNCATED, Refusal

from .frame import Header
from .versions import FIRST_SENT

CALLS = 6  # frame kinds; `probes` uses 5
RESULTS = 7
NUMBERED_RESULTS = 8
MAX_TOTAL_BYTES = 64 * 1024 * 1024  # the largest answer that a client accepts

_HEAD = struct.Struct(">QQII")
_NUMBER_BYTES = 8


class Part(NamedTuple):
    """The body of one frame; the module docstring describes the fields."""

    stream: int
    commit_index: int
    offset: int
    total: int
    data: bytes
    number: int = 0


def frames_of(
    header: Header, stream: int, commit_index: int, wrapped: bytes, part_bytes: int, number: int = 0
) -> list[bytes]:
    """Return the frames that carry a frame of the client protocol, in order."""
    total = len(wrapped)
    if total > part_bytes:
        head = header._replace(kind=NUMBERED_RESULTS).encode(FIRST_SENT) + number.to_bytes(_NUMBER_BYTES)
    else:
        head = header.encode(FIRST_SENT)
    return [
        b"".join((head, _HEAD.pack(stream, commit_index, offset, total), wrapped[offset : offset + part_bytes]))
        for offset in range(0, total, part_bytes)
    ]


def part_in(kind: int, body: memoryview) -> Part:
    """Decode the untrusted body of a frame of calls or results.

    Raises:
        Refusal: the body is malformed. No other error is ever raised, whatever the bytes.
    """
    number = 0
    if kind == NUMBERED_RESULTS:
        number, body = int.from_bytes(body[:_NUMBER_BYTES]), body[_NUMBER_BYTES:]
    if len(body) <= _HEAD.size:
        raise Refusal(TRUNCATED, "in a forwarded call")
    stream, commit_index, offset, total = _HEAD.unpack_from(body)
    data = bytes(body[_HEAD.size :])
    if total > MAX_TOTAL_BYTES:
        raise Refusal(TOO_LARGE, f"{total} bytes, at most {MAX_TOTAL_BYTES}")
    if offset + len(data) > total or (kind == CALLS and len(data) != total):
        raise Refusal(MALFORMED, "the size of a forwarded call does not match its header")
    return Part(stream, commit_index, offset, total, data, number)
