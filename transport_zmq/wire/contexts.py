"""Frames that carry trace contexts between members. They are optional, and may be lost.

A tracing member asks its peers for contexts with an empty frame: no messages, no address, no incarnation. A peer sends
`CONTEXTS` frames only after such a request, each ahead of the entries that it describes. Releases that predate this
frame kind therefore never receive it, and they treat the request as a greeting.

The body is a sequence of rows of equal size, big-endian:

    index    8 bytes   of the entry
    term     8 bytes
    context  25 bytes  of the span that it belongs to at the sender, see `actors.tracing.context`
"""

from __future__ import annotations

import struct
from collections.abc import Iterable

from quorate.actors.tracing.context import CONTEXT_BYTES, TraceContext
from quorate.transport_zmq.refusal import MALFORMED, TOO_MANY, Refusal

from .frame import PEER, Header
from .rows import END

CONTEXTS = 4  # frame kind; `client_codec` uses 2 and 3
MAX_ROWS = 1024

Traced = tuple[int, int, TraceContext]
"""The index and the term of an entry, and a span."""

_ROW = struct.Struct(f">QQ{CONTEXT_BYTES}s")


def question(member: str, receiver: str) -> bytes:
    """Return the frame that requests trace contexts from a peer."""
    return Header(PEER, 0, 0, member, receiver).encode() + END


def is_question(header: Header) -> bool:
    """Whether a frame without messages requests trace contexts."""
    return not (header.incarnation or header.address)


def frame_of(member: str, receiver: str, cluster: int, rows: Iterable[Traced]) -> bytes:
    """Return a frame that carries trace contexts."""
    body = [_ROW.pack(index, term, context.encode()) for index, term, context in rows]
    return Header(CONTEXTS, cluster, 0, member, receiver).encode() + b"".join(body[:MAX_ROWS])


def contexts_in(body: memoryview) -> list[Traced]:
    """Decode the trace contexts in an untrusted frame body.

    Raises:
        Refusal: the body is malformed. No other error is ever raised, whatever the bytes.
    """
    if len(body) > MAX_ROWS * _ROW.size:
        raise Refusal(TOO_MANY, f"more than {MAX_ROWS} trace contexts")
    if len(body) % _ROW.size:
        raise Refusal(MALFORMED, "truncated trace contexts")
    rows = [(index, term, TraceContext.decode(data)) for index, term, data in _ROW.iter_unpack(body)]
    return [(index, term, context) for index, term, context in rows if context is not None]
