"""Exports spans to a collector with OTLP over HTTP.

The OpenTelemetry SDK logs every failed attempt. This module logs one line when the collector starts failing, and one
when the collector recovers.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from threading import Thread

from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import ReadableSpan
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExporter, SpanExportResult

from quorate.actors.log import logger

_QUEUE = "opentelemetry.sdk._shared_internal"  # the logger that reports a full queue, once per span


class Sender(BatchSpanProcessor):
    """Sends spans to an OpenTelemetry collector in batches, from a separate thread.

    Spans that the collector does not accept in time are dropped. OpenTelemetry's environment variables `OTEL_BSP_*`,
    `OTEL_EXPORTER_OTLP_*` and `OTEL_RESOURCE_ATTRIBUTES` apply.

    Args:
        endpoint: the URL to post spans to.
    """

    def __init__(self, endpoint: str) -> None:
        self._reporting = Reporting(endpoint)
        super().__init__(self._reporting)

    def shutdown(self) -> None:
        """Flush the remaining spans, without waiting if the collector is failing."""
        end = super().shutdown
        if self._reporting.fails:
            self._reporting.shutdown()  # cancels the retry backoff, but not a request in flight
            Thread(target=end, daemon=True).start()
        else:
            end()  # type: ignore[no-untyped-call]


class Reporting(SpanExporter):
    """Exports batches of spans, and logs when exporting starts to fail and when it recovers.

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
        if self._is_over:
            return SpanExportResult.FAILURE
        _attempts.problem = ""
        try:
            result = self._exporter.export(spans)
        except Exception as error:  # some SDK versions let network errors escape
            _attempts.problem = _attempts.problem or f"{type(error).__name__}: {error}"
            result = SpanExportResult.FAILURE
        failed = result is not SpanExportResult.SUCCESS
        if failed and not self.fails:
            why = _attempts.problem or "no reason given"
            logger.warning("dropping traces until the collector at {} accepts them: {}", self._endpoint, why)
        elif self.fails and not failed:
            logger.info("the collector at {} accepts traces again", self._endpoint)
        self.fails = failed
        logging.getLogger(_QUEUE).disabled = failed and not self._is_over  # the loss of spans is already logged
        return result

    def shutdown(self) -> None:
        """Abort any export in flight. Idempotent."""
        if not self._is_over:
            self._is_over = True
            logging.getLogger(_QUEUE).disabled = False
            self._exporter.shutdown()  # type: ignore[no-untyped-call]


class _Attempts(logging.Filter):
    """Demotes the SDK's per-attempt log records to DEBUG, and keeps the first error of a batch."""

    problem = ""

    def filter(self, record: logging.LogRecord) -> bool:
        self.problem = self.problem or record.getMessage()
        record.levelno, record.levelname = logging.DEBUG, "DEBUG"
        return logging.getLogger().isEnabledFor(logging.DEBUG)


_attempts = _Attempts()
