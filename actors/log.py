"""The project's logger. It writes every message as one printable line, whatever text the message contains.

In a host program, messages go to the standard library's logger "quorate". The daemon and the command line own their
process, and send them to loguru instead. Either library is imported on first use, because most programs log nothing.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from functools import cache, partialmethod
from typing import TYPE_CHECKING, Any

from .text import one_line, without_secrets

if TYPE_CHECKING:
    from loguru import Logger, Record

NAME = "quorate"

MUTED = ContextVar("muted", default=False)
"""Set in simulated clients, whose warnings are about faults that were injected on purpose."""

is_direct = False
"""Whether our own threads bypass `log_queue`. Set for tests that read the log."""

_LEVELS = {"TRACE": 5, "DEBUG": 10, "INFO": 20, "WARNING": 30, "ERROR": 40}
_loguru_users = 0


class StandardLogger:
    """The part of loguru's interface that the library uses, on top of `logging`."""

    def bind(self, **fields: object) -> StandardLogger:
        """Return this logger: only the daemon's log has fields."""
        return self

    def contextualize(self, **fields: object) -> AbstractContextManager[None]:
        """Do nothing: the host program decides what context its records carry."""
        return nullcontext()

    def log(self, level: str, message: str, *arguments: object) -> None:
        """Log a message whose `{}` placeholders stand for the arguments."""
        import logging

        target = logging.getLogger(NAME)
        if target.isEnabledFor(_LEVELS[level]) and not MUTED.get():
            text = without_secrets(one_line(message.format(*arguments) if arguments else message))
            file, line, function, _ = target.findCaller(stacklevel=2)
            record = target.makeRecord(NAME, _LEVELS[level], file, line, text, (), None, function)
            if is_direct:
                target.handle(record)
            else:
                from .log_queue import hand_over

                hand_over(target, record)

    debug = partialmethod(log, "DEBUG")
    info = partialmethod(log, "INFO")
    warning = partialmethod(log, "WARNING")
    error = partialmethod(log, "ERROR")


@contextmanager
def using_loguru() -> Iterator[None]:
    """Send this process's messages to loguru until the block ends."""
    global _loguru_users
    _loguru_users += 1
    try:
        yield
    finally:
        _loguru_users -= 1


@cache
def loguru_logger() -> Logger:
    """Return loguru's logger, for code that owns the process."""
    import loguru

    return loguru.logger.patch(_in_one_line)


def _in_one_line(record: Record) -> None:
    record["message"] = without_secrets(one_line(record["message"]))


class _CurrentLogger:
    def __getattr__(self, name: str) -> Any:
        return getattr(loguru_logger() if _loguru_users and not MUTED.get() else StandardLogger(), name)


logger: StandardLogger = _CurrentLogger()  # type: ignore[assignment]
