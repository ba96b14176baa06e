"""The stderr log of a process that runs one member."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Any

from actors.log import loguru_logger, using_loguru
from actors.text import one_line, text_of

from . import other_loggers
from .line import MAX_CHARACTERS, Format, Line
from .stack import raised_at
from .writer import Writer

if TYPE_CHECKING:
    from loguru import Message

STDERR = 2
END_S = 2.0  # how long to wait for the last lines if the log is not being read


class ProcessLog:
    """The process-wide log. Only one may exist at a time.

    Args:
        node: the member's id, included in every line.
        level: the minimum level, in upper case.

    Attributes:
        position: returns the term, the role and the commit index of the member, for lines that lack these fields.
            Assign this callback once the member exists. It may be called in any thread.
    """

    def __init__(self, node: str, level: str, format: Format, descriptor: int = STDERR) -> None:
        self.position: Callable[[], dict[str, Any]] = dict
        self._writer = Writer(descriptor, format, node)
        self._redirection = ExitStack()
        self._redirection.enter_context(using_loguru())
        loguru_logger().configure(handlers=[], extra={"node": node})
        self._handler = loguru_logger().add(self._take, level=level, format=_nothing, backtrace=False, diagnose=False)
        other_loggers.take_over(level)

    def set_level(self, level: str) -> None:
        earlier = self._handler
        self._handler = loguru_logger().add(self._take, level=level, format=_nothing, backtrace=False, diagnose=False)
        loguru_logger().remove(earlier)
        other_loggers.follow_level(level)

    def flush_summaries(self) -> None:
        """Flush the summaries of repeated lines. Call before logging the final line, so that no summary follows it."""
        self._writer.flush_summaries()

    def close(self) -> None:
        """Flush and close the log, with a short timeout in case nothing reads it.

        Lines logged afterwards are lost. Idempotent.
        """
        with suppress(ValueError):  # other code has removed all handlers
            loguru_logger().remove(self._handler)
        self._redirection.close()
        other_loggers.restore_hooks()
        self._writer.close(END_S)

    def _take(self, message: Message) -> None:
        record = message.record
        text = one_line(record["message"][:MAX_CHARACTERS])
        fields = {**record["extra"]}
        for name, value in (*self.position().items(), ("trace_id", _trace_id())):
            if value is not None:
                fields.setdefault(name, value)
        error = record["exception"]
        if error is None:
            line = Line(record["time"], record["level"].name, text, fields)
        else:
            shown = one_line(text_of(error.value, repr)[:MAX_CHARACTERS])
            line = Line(record["time"], record["level"].name, text, fields, shown, raised_at(error.traceback))
        self._writer.put(line)


def _nothing(record: object) -> str:
    """Return an empty loguru format, which stops loguru from appending a traceback."""
    return ""


def _trace_id() -> str | None:
    """Return the id of the current trace, if any."""
    tracing = sys.modules.get("opentelemetry.trace")
    context = None if tracing is None else tracing.get_current_span().get_span_context()
    return f"{context.trace_id:032x}" if context is not None and context.is_valid else None
