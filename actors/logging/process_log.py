"""The stderr log of a process that runs one member."""

from __future__ import annotations

import logging
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from types import TracebackType
from typing import TYPE_CHECKING, Any

from gevent import get_hub

from quorate.actors.log import loguru_logger, using_loguru
from quorate.actors.text import one_line, text_of, without_secrets

from .line import MAX_CHARACTERS, Format, Line
from .stack import raised_at
from .writer import Writer

if TYPE_CHECKING:
    from loguru import Message

STDERR = 2
END_S = 2.0  # how long to wait for the last lines if the log is not being read

_LEVELS = ("CRITICAL", "ERROR", "WARNING", "INFO")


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
        take_over(level)

    def set_level(self, level: str) -> None:
        earlier = self._handler
        self._handler = loguru_logger().add(self._take, level=level, format=_nothing, backtrace=False, diagnose=False)
        loguru_logger().remove(earlier)
        follow_level(level)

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
        restore_hooks()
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
            shown = one_line(without_secrets(text_of(error.value, repr))[:MAX_CHARACTERS])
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


# Redirects standard library logging (including pykka's), warnings and uncaught exceptions to the log.


class _Forward(logging.Handler):
    """Forwards records from the standard `logging` module to Quorate's log."""

    def emit(self, record: logging.LogRecord) -> None:
        try:
            message = record.getMessage().strip()  # warnings end with a newline
        except Exception as error:  # arguments do not match the format; `logging` would print a traceback
            message = f"{record.msg} ({type(error).__name__} in its arguments)"
        exception = record.exc_info if record.exc_info and record.exc_info[0] is not None else None
        name = next((name for name in _LEVELS if record.levelno >= getattr(logging, name)), "DEBUG")
        loguru_logger().bind(logger=record.name).opt(exception=exception).log(name, "{}: {}", record.name, message)


def take_over(level: str) -> None:
    """Redirect this process's logging, warnings and uncaught exceptions to the log. Call in the loop's thread."""
    logging.basicConfig(handlers=[_Forward()], force=True)
    logging.captureWarnings(True)
    follow_level(level)
    sys.excepthook = _uncaught
    threading.excepthook = _uncaught_in_thread
    hub: Any = get_hub()
    hub.print_exception = _uncaught_in_greenlet


def follow_level(level: str) -> None:
    """Set the standard library's loggers to the given log level, which must be in upper case."""
    logging.getLogger().setLevel("DEBUG" if level == "TRACE" else level)


def restore_hooks() -> None:
    """Restore Python's default handling of uncaught exceptions. Call after closing the log."""
    sys.excepthook = sys.__excepthook__
    threading.excepthook = threading.__excepthook__
    hub: Any = get_hub()
    vars(hub).pop("print_exception", None)


def _uncaught(kind: type[BaseException], error: BaseException | None, traceback: TracebackType | None) -> None:
    loguru_logger().opt(exception=(kind, error, traceback)).error("an unexpected error")


def _uncaught_in_thread(failure: threading.ExceptHookArgs) -> None:
    name = "a thread" if failure.thread is None else f"thread {failure.thread.name}"
    loguru_logger().opt(exception=(failure.exc_type, failure.exc_value, failure.exc_traceback)).error(
        "an unexpected error in {}", name
    )


def _uncaught_in_greenlet(context: object, kind: type[BaseException], error: Any, traceback: Any) -> None:
    # The context may include call arguments, and so user data.
    loguru_logger().opt(exception=(kind, error, traceback)).error("an unexpected error in a {}", type(context).__name__)
