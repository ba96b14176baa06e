"""A job stores the span of its put, and each attempt continues that trace."""

from __future__ import annotations

from collections.abc import Awaitable
from contextlib import AbstractContextManager, nullcontext
from typing import Any

from quorate.actors.tracing.client import ClientTracing, spans_for
from quorate.actors.tracing.context import TraceContext, current

from .worker import Job

QUEUE = "quorate.queue"


class QueueTracing:
    """Creates the spans of one queue."""

    def __init__(self, name: str, tracing: ClientTracing | None) -> None:
        self._name = name
        self._tracing = tracing

    def put(self, call: Awaitable[str]) -> Awaitable[str]:
        """Give a put a span if the caller is in a trace."""
        spans = spans_for(self._tracing)
        if spans is None or not spans.is_wanted():
            return call
        return spans.follow(call, "enqueue", {QUEUE: self._name}, "PRODUCER")

    def attempt(self, job: Job[Any]) -> AbstractContextManager[None]:
        """Return a context manager that runs a job in the trace of its put, if that had one."""
        parent = TraceContext.decode(job._keepalive.context)
        spans = spans_for(self._tracing)
        if parent is None or spans is None:
            return nullcontext()
        return spans.resume(parent, "job", {QUEUE: self._name, "quorate.job": job.id, "quorate.attempt": job.attempt})


def note_failure(job: Job[Any], error: BaseException) -> None:
    """Mark the running attempt's span as failed, for a job that handles its own error."""
    spans = spans_for(None)
    if spans is not None and job._keepalive.context:
        spans.mark_failed(error)


def context_to_store() -> bytes:
    """Return the encoded span of the put that is running; empty if it is not traced."""
    context = current()
    return b"" if context is None else context.encode()
