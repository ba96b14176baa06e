"""Redirects standard library logging (including pykka's), warnings and uncaught exceptions to the log."""

from __future__ import annotations

import logging
import sys
import threading
from types import TracebackType
from typing import Any

from gevent import get_hub

from actors.log import loguru_logger

_LEVELS = ("CRITICAL", "ERROR", "WARNING", "INFO")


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
