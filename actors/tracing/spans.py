"""Makes spans of OpenTelemetry.

The tracer of OpenTelemetry's library takes ten times as long for a span, which the event loop of a member cannot spare.
So the spans of a member are made here, in the form in which the library sends them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from importlib.metadata import version
from random import Random
from threading import Thread
from time import time_ns

from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import Event, ReadableSpan, SpanProcessor
from opentelemetry.sdk.util.instrumentation import InstrumentationScope
from opentelemetry.trace import Link, SpanContext, SpanKind, TraceFlags

from actors.log import logger
from actors.text import text_of

from .context import SAMPLED, TraceContext

SERVICE = "quorate"
CLOSE_S = 2.0  # the longest time for the last spans to leave

INTERNAL = SpanKind.INTERNAL
SERVER = SpanKind.SERVER
CONSUMER = SpanKind.CONSUMER

_FLAGS = TraceFlags(SAMPLED)

Attributes = dict[str, str | int | bool]


class Span:
    """A span that has begun.

    Attributes:
        context: what others must know to make spans below it.
        attributes: more about it; may be changed until it ends.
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
        """Add an event that happens now."""
        self._events.append(Event(name, attributes, time_ns()))

    def end(self) -> None:
        """End the span; must be called once."""
        try:
            self._spans.processor.on_end(self._finished())
        except Exception as error:  # of a library; no member stops for a span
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
    """Who makes the spans. The library hashes it for every span that it sends, which took a third of the time."""

    def __hash__(self) -> int:
        return 0


class Spans:
    """The spans of one member.

    Args:
        member: its id.
        processor: takes the spans that have ended.

    Attributes:
        processor: see above.
        resource, scope: who makes the spans.
        random: draws their ids; programs in the same process may seed the generator of the module `random`.
    """

    def __init__(self, member: str, processor: SpanProcessor) -> None:
        release = version("quorate-raft")
        about: Mapping[str, str] = {
            "service.name": SERVICE, "service.instance.id": member, "service.version": release
        }  # fmt: skip
        self.processor = processor
        known = Resource.create(about)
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
        """Begin a span; the caller ends it.

        Args:
            name: of the span.
            parent: the span that it belongs to; None to begin a trace.
            attributes: more about it.
            links: spans of other traces that it also works for.
            kind: as OpenTelemetry defines it.
        """
        return Span(self, name, parent, {} if attributes is None else attributes, links, kind)

    def close(self) -> None:
        """Send the last spans, if the collector takes them soon."""
        thread = Thread(target=self.processor.shutdown, daemon=True)
        thread.start()
        thread.join(CLOSE_S)


def _library_context(context: TraceContext, is_remote: bool = False) -> SpanContext:
    return SpanContext(context.trace_id, context.span_id, is_remote, _FLAGS)
