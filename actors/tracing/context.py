"""W3C Trace Context, which processes exchange to join their spans into one trace.

The wire format is a version 00 `traceparent` in binary: trace id (16 bytes), parent span id (8 bytes) and flags (1
byte). This module has no dependencies.
"""

from __future__ import annotations

import struct
from contextvars import ContextVar
from typing import NamedTuple

SAMPLED = 1

_FORM = struct.Struct(">QQQB")
CONTEXT_BYTES = _FORM.size
_LOW = (1 << 64) - 1


class TraceContext(NamedTuple):
    """A reference to a span that can be sent to other processes.

    Attributes:
        trace_id: 128 bits, not 0.
        span_id: 64 bits, not 0.
        flags: `SAMPLED` if the trace is recorded.
    """

    trace_id: int
    span_id: int
    flags: int = SAMPLED

    def encode(self) -> bytes:
        return _FORM.pack(self.trace_id >> 64, self.trace_id & _LOW, self.span_id, self.flags)

    @classmethod
    def decode(cls, data: bytes) -> TraceContext | None:
        """Parse a trace context from untrusted bytes; return None if it is invalid or not sampled."""
        if len(data) != CONTEXT_BYTES:
            return None
        high, low, span_id, flags = _FORM.unpack(data)
        trace_id = high << 64 | low
        return cls(trace_id, span_id, flags) if trace_id and span_id and flags & SAMPLED else None


CURRENT: ContextVar[TraceContext | None] = ContextVar("quorate_trace", default=None)
"""The span of the client call running in this greenlet or task; None if the call is not traced."""
