"""Client spans: one for each traced command, from the call to its result."""

from __future__ import annotations

from collections.abc import Awaitable
from random import random
from typing import TYPE_CHECKING, TypeVar

from quorate.raft.errors import InvalidConfig

from .context import CURRENT, TraceContext

if TYPE_CHECKING:
    from opentelemetry.trace import Tracer

T = TypeVar("T")


class ClientTracing:
    """Traces a client's commands with OpenTelemetry.

        tracer = opentelemetry.trace.get_tracer("shop")
        client = Client("db1:7201", tracing=ClientTracing(tracer, sampling=0.01))

    A command that is sent while a recorded span is active is always traced, as a child of that span. Clients may share
    this object.

    Args:
        tracer: creates the spans. The application's tracer provider decides where they go.
        sampling: the fraction of commands to trace when no recorded span is active, from 0 to 1.

    Raises:
        InvalidConfig: `sampling` is out of range.
    """

    def __init__(self, tracer: Tracer, sampling: float = 0.01) -> None:
        from opentelemetry import trace

        if not 0 <= sampling <= 1:
            raise InvalidConfig("sampling", sampling, "a number from 0 to 1")
        self._tracer = tracer
        self._sampling = sampling
        self._get_current_span = trace.get_current_span
        self._kind = trace.SpanKind.CLIENT
        self._failed = trace.StatusCode.ERROR

    async def follow(self, call: Awaitable[T]) -> T:
        """Await a command's result, tracing the command if it is sampled or already part of a trace."""
        if not self._get_current_span().is_recording() and random() >= self._sampling:
            return await call
        # An error message may contain user data, so the span gets only the error's type.
        with self._tracer.start_as_current_span(
            "command", kind=self._kind, record_exception=False, set_status_on_exception=False
        ) as span:
            context = span.get_span_context()
            known = TraceContext(context.trace_id, context.span_id) if span.is_recording() else None
            before = CURRENT.set(known)
            try:
                return await call
            except BaseException as error:
                span.set_attribute("error.type", type(error).__name__)
                span.set_status(self._failed)
                raise
            finally:
                CURRENT.reset(before)
