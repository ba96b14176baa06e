"""W3C Trace Context, which processes exchange to join their spans into one trace.

The wire format is a version 00 `traceparent` in binary: trace id (16 bytes), parent span id (8 bytes) and flags (1
byte). This module has no dependencies.
"""

from __future__ import annotations

import struct
from contextvars import ContextVar
from typing import NamedTuple

API = "opentelemetry.trace"  # the module that a program has imported if it traces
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


class TracedCall:
    """Holds a call's span until the call returns. Tasks that inherit `CURRENT` meanwhile then lose the span too."""

    def __init__(self, context: TraceContext | None) -> None:
        self.context = context


CURRENT: ContextVar[TracedCall | None] = ContextVar("quorate_trace", default=None)


def current() -> TraceContext | None:
    """Return the span of the call that is running in this greenlet or task; None if the call is not traced."""
    call = CURRENT.get()
    return None if call is None else call.context
