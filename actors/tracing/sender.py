"""Sends spans to a collector, by OTLP over HTTP.

OpenTelemetry's library logs a line for each attempt that fails. Here the log gets one line when the collector begins to
fail, and one when it works again.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from threading import Thread

from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import ReadableSpan
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExporter, SpanExportResult

from actors.log import logger

TRACES_PATH = "/v1/traces"
_QUEUE = "opentelemetry.sdk._shared_internal"  # the logger that tells of a full queue, for each span


class Sender(BatchSpanProcessor):
    """Sends spans in batches, by a thread of its own.

    Spans that the collector does not take in time are dropped. The variables `OTEL_BSP_*`, `OTEL_EXPORTER_OTLP_*` and
    `OTEL_RESOURCE_ATTRIBUTES` of OpenTelemetry apply.

    Args:
        url: of the collector; without a path it is that of traces.
    """

    def __init__(self, url: str) -> None:
        self._reporting = Reporting(endpoint_of(url))
        super().__init__(self._reporting)

    def shutdown(self) -> None:
        """Send the last spans, unless the collector fails anyway."""
        end = super().shutdown
        if self._reporting.fails:
            self._reporting.shutdown()  # ends the wait for another attempt, but not the wait for an answer
            Thread(target=end, daemon=True).start()
        else:
            end()  # type: ignore[no-untyped-call]


class Reporting(SpanExporter):
    """Sends batches of spans, and reports when that begins to fail, and when it works again.

    Args:
        endpoint: the URL that takes traces.

    Attributes:
        fails: whether the last batch was lost.
    """

    def __init__(self, endpoint: str) -> None:
        self.fails = False
        self._endpoint = endpoint
        self._exporter = OTLPSpanExporter(endpoint)
        self._is_over = False
        logging.getLogger(OTLPSpanExporter.__module__).addFilter(_attempts)

    def export(self, spans: Sequence[ReadableSpan]) -> SpanExportResult:
        """Send a batch; return whether that has worked."""
        if self._is_over:
            return SpanExportResult.FAILURE
        _attempts.problem = ""
        try:
            result = self._exporter.export(spans)
        except Exception as error:  # some versions of the library raise what the network does
            _attempts.problem = _attempts.problem or f"{type(error).__name__}: {error}"
            result = SpanExportResult.FAILURE
        failed = result is not SpanExportResult.SUCCESS
        if failed and not self.fails:
            why = _attempts.problem or "no reason given"
            logger.warning("dropping traces until the collector at {} accepts them: {}", self._endpoint, why)
        elif self.fails and not failed:
            logger.info("the collector at {} accepts traces again", self._endpoint)
        self.fails = failed
        logging.getLogger(_QUEUE).disabled = failed and not self._is_over  # the log says already that spans are lost
        return result

    def shutdown(self) -> None:
        """Give up what is under way; may be called again."""
        if not self._is_over:
            self._is_over = True
            logging.getLogger(_QUEUE).disabled = False
            self._exporter.shutdown()  # type: ignore[no-untyped-call]


class _Attempts(logging.Filter):
    """Makes what the library logs about single attempts fine detail, and keeps the first problem of a batch."""

    problem = ""

    def filter(self, record: logging.LogRecord) -> bool:
        self.problem = self.problem or record.getMessage()
        record.levelno, record.levelname = logging.DEBUG, "DEBUG"
        return logging.getLogger().isEnabledFor(logging.DEBUG)


_attempts = _Attempts()


def endpoint_of(url: str) -> str:
    """Return where the collector at a URL takes traces."""
    scheme, _, rest = url.partition("://")
    host, _, path = rest.partition("/")
    return f"{scheme}://{host}/{path}" if path else f"{scheme}://{host}{TRACES_PATH}"
