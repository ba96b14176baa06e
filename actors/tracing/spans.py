"""Creates OpenTelemetry spans.

The SDK's tracer takes ten times as long per span, which a member's event loop cannot spare. So a member builds its
spans here, directly in the form that the SDK exports.
"""

from __future__ import annotations

from collections.abc import Iterable
from importlib.metadata import version
from random import Random
from threading import Thread
from time import time_ns

from opentelemetry.sdk.resources import OTELResourceDetector, Resource
from opentelemetry.sdk.trace import Event, ReadableSpan, SpanProcessor
from opentelemetry.sdk.util.instrumentation import InstrumentationScope
from opentelemetry.trace import Link, SpanContext, SpanKind, TraceFlags

from quorate.actors.log import logger
from quorate.actors.text import text_of

from .context import SAMPLED, TraceContext

SERVICE = "quorate"
CLOSE_S = 2.0  # timeout for the final flush

INTERNAL = SpanKind.INTERNAL
SERVER = SpanKind.SERVER
CONSUMER = SpanKind.CONSUMER

_FLAGS = TraceFlags(SAMPLED)

Attributes = dict[str, str | int | bool]


class Span:
    """An open span.

    Attributes:
        context: identifies the span, for use as the parent of other spans.
        attributes: may be changed until the span ends.
    """

    __slots__ = ("_begin_ns", "_events", "_kind", "_links", "_name", "_parent", "_spans", "attributes", "context")

    def __init__(
        self,
        spans: Spans,
        name: str,
        parent: TraceContext | None,
        attributes: Attributes,
        links: Iterable[TraceContext],
        kind: SpanKind,
    ) -> None:
        self._begin_ns = time_ns()
        self._spans = spans
        self._name = name
        self._parent = parent
        self._kind = kind
        self._links = links
        self._events: list[Event] = []
        self.attributes = attributes
        bits = spans.random.getrandbits
        self.context = TraceContext(bits(128) if parent is None else parent.trace_id, bits(64))

    def note(self, name: str, attributes: Attributes) -> None:
        """Add a span event at the current time."""
        self._events.append(Event(name, attributes, time_ns()))

    def end(self) -> None:
        """End the span; must be called once."""
        try:
            self._spans.processor.on_end(self._finished())
        except Exception as error:  # an SDK error must not stop the member
            logger.warning("dropped a span: {}", text_of(error, repr))

    def _finished(self) -> ReadableSpan:
        return ReadableSpan(
            self._name,
            _library_context(self.context),
            None if self._parent is None else _library_context(self._parent, is_remote=True),
            self._spans.resource,
            self.attributes,
            self._events,
            [Link(_library_context(other)) for other in self._links],
            self._kind,
            start_time=self._begin_ns,
            end_time=time_ns(),
            instrumentation_scope=self._spans.scope,
        )


class _Resource(Resource):
    """A resource with a constant hash. The SDK hashes it per span, which would take a third of the export time."""

    def __hash__(self) -> int:
        return 0


class Spans:
    """Creates the spans of one member, and passes finished ones to `processor`.

    Attributes:
        random: generates span ids; separate from the global generator, which the application may seed.
    """

    def __init__(self, member: str, processor: SpanProcessor) -> None:
        release = version("quorate-raft")
        given = OTELResourceDetector().detect().attributes  # OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES
        self.member = member
        self.processor = processor
        known = Resource.create(
            {"service.name": SERVICE, "service.version": release, **given, "service.instance.id": member}
        )
        self.resource = _Resource(known.attributes, known.schema_url)
        self.scope = InstrumentationScope(SERVICE, release)
        self.random = Random()

    def begin(
        self,
        name: str,
        parent: TraceContext | None = None,
        attributes: Attributes | None = None,
        links: Iterable[TraceContext] = (),
        kind: SpanKind = INTERNAL,
    ) -> Span:
        """Start a span, which the caller must end. Without a `parent` it starts a new trace."""
        return Span(self, name, parent, {"quorate.member": self.member, **(attributes or {})}, links, kind)

    def close(self) -> None:
        """Flush the remaining spans, waiting at most `CLOSE_S`."""
        thread = Thread(target=self.processor.shutdown, daemon=True)
        thread.start()
        thread.join(CLOSE_S)


def _library_context(context: TraceContext, is_remote: bool = False) -> SpanContext:
    return SpanContext(context.trace_id, context.span_id, is_remote, _FLAGS)
