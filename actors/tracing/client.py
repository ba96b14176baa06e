"""The spans of calls and jobs, which the host program's own tracer creates and exports.

A program that traces has imported OpenTelemetry, so nothing here imports it first. A span begins and ends in the
caller's thread, because an exporter may block, which a member's thread must not.
"""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from random import random
from typing import TYPE_CHECKING, TypeVar

from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.session_commands import StoreBytes

from .context import API, CURRENT, TraceContext, TracedCall, current
from .names import COMMAND, store_operation

if TYPE_CHECKING:
    from opentelemetry.trace import Span, Tracer

T = TypeVar("T")


class ClientTracing:
    """Gives a client a tracer of your choice, and samples the commands that are not part of any trace.

        tracer = opentelemetry.trace.get_tracer("shop")
        client = Client("db1:7201", tracing=ClientTracing(tracer, sampling=0.01))

    A call that is made while a recorded span is active is always traced, as a child of that span. Without this object,
    that uses the global tracer provider. Clients may share it.

    Args:
        tracer: creates the spans. The application's tracer provider decides where they go.
        sampling: the fraction of commands to trace when no recorded span is active, from 0 to 1.

    Raises:
        InvalidConfig: `sampling` is out of range.
    """

    def __init__(self, tracer: Tracer, sampling: float = 0.01) -> None:
        if not 0 <= sampling <= 1:
            raise InvalidConfig("sampling", sampling, "a number from 0 to 1")
        self._spans = CallerSpans(tracer, sampling)

    async def follow(self, call: Awaitable[T]) -> T:
        """Await a command's result, tracing the command if it is sampled or already part of a trace."""
        if self._spans.is_wanted(may_sample=True):
            return await self._spans.follow(call, "command", {})
        return await call


class CallerSpans:
    """Creates spans with one tracer."""

    def __init__(self, tracer: Tracer, sampling: float) -> None:
        from opentelemetry import trace

        self._api = trace
        self._tracer = tracer
        self._sampling = sampling

    def is_in_trace(self) -> bool:
        """Whether the caller's active span is recorded, and has not ended."""
        return self._api.get_current_span().is_recording()

    def is_wanted(self, *, may_sample: bool = False) -> bool:
        """Whether a call that begins now gets a span. The requests within a traced call get none of their own."""
        is_sampled = may_sample and self._sampling > 0 and random() < self._sampling
        return (self.is_in_trace() or is_sampled) and current() is None

    def begin(self, name: str, attributes: Mapping[str, str], kind: str = "CLIENT") -> Span:
        """Start a child of the active span, which the caller must end."""
        return self._tracer.start_span(name, kind=self._api.SpanKind[kind], attributes=attributes)

    async def follow(self, call: Awaitable[T], name: str, attributes: Mapping[str, str], kind: str = "CLIENT") -> T:
        """Await a call in a new span, whose context its commands carry to the leader."""
        span = self.begin(name, attributes, kind)
        ids = span.get_span_context()
        is_exported = span.is_recording() and ids.trace_flags.sampled
        traced = TracedCall(TraceContext(ids.trace_id, ids.span_id) if is_exported else None)
        CURRENT.set(traced)
        try:
            with self._ending(span):
                return await call
        finally:
            traced.context = None

    async def follow_request(self, call: Awaitable[T], name: str, request: object, method: str) -> T:
        """Like `follow`, with the name of the store's operation, or else that of the machine's method, if known."""
        operation = store_operation(request) if type(request) is StoreBytes else method
        return await self.follow(call, name, {COMMAND: operation} if operation else {})

    @contextmanager
    def resume(self, parent: TraceContext, name: str, attributes: Mapping[str, str | int]) -> Iterator[None]:
        """Run a block in a new active span, whose parent may be in another process."""
        api = self._api
        remote = api.SpanContext(parent.trace_id, parent.span_id, True, api.TraceFlags(parent.flags))
        context = api.set_span_in_context(api.NonRecordingSpan(remote))
        span = self._tracer.start_span(name, context, api.SpanKind.CONSUMER, attributes)
        with self._ending(span), api.use_span(span, record_exception=False, set_status_on_exception=False):
            yield

    def mark_failed(self, error: BaseException, span: Span | None = None) -> None:
        """Give a span, by default the active one, an error's type. The message may contain user data."""
        span = span or self._api.get_current_span()
        span.set_attribute("error.type", type(error).__name__)
        span.set_status(self._api.StatusCode.ERROR)

    @contextmanager
    def _ending(self, span: Span) -> Iterator[None]:
        try:
            yield
        except BaseException as error:
            self.mark_failed(error, span)
            raise
        finally:
            span.end()


def spans_for(tracing: ClientTracing | None) -> CallerSpans | None:
    """Return the spans of a client's own tracer, or else the host's; None if the host has no OpenTelemetry."""
    if isinstance(tracing, ClientTracing):  # any other object needs only `follow`
        return tracing._spans
    return _host_spans() if sys.modules.get(API) else None


@cache
def _host_spans() -> CallerSpans:
    from opentelemetry.trace import get_tracer

    return CallerSpans(get_tracer("quorate"), sampling=0)  # this follows a provider that the host sets later


def leave_trace() -> None:
    """Take the calling task or greenlet out of the trace that it has inherited, for the rest of its life."""
    if sys.modules.get(API):
        from opentelemetry.context import Context, attach

        attach(Context())
        CURRENT.set(None)
