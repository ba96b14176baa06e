"""Exceptions in commands and alarms: which ones fail only that call, and how they are reported."""

from __future__ import annotations

import errno
from typing import TYPE_CHECKING

from actors.log import logger
from actors.logging.stack import raised_at
from actors.text import text_of
from raft.features import SCHEMA_LEVEL

if TYPE_CHECKING:
    from .machine import Machine

MAX_LOGGED = 100

_ENVIRONMENTAL = (MemoryError, OSError, ImportError, RecursionError, SystemError)


def is_environmental(error: Exception) -> bool:
    """Whether an exception may be specific to this member, so that continuing could make replicas diverge."""
    if isinstance(error, ExceptionGroup):
        return error.subgroup(_ENVIRONMENTAL) is not None
    return isinstance(error, _ENVIRONMENTAL)


def stops_member(error: Exception, level: int) -> bool:
    """Whether an exception from a command or an alarm must stop the member, at the entry's feature level."""
    if level < SCHEMA_LEVEL:
        return is_environmental(error)
    if isinstance(error, ExceptionGroup):
        return any(stops_member(each, level) for each in error.exceptions)
    if isinstance(error, OSError):
        # `OSError("a", "b")` has the errno "a". EOVERFLOW is how the C library rejects a timestamp.
        return isinstance(error.errno, int) and error.errno != errno.EOVERFLOW
    return is_environmental(error) and not isinstance(error, RecursionError)


class Failures:
    """Records the exceptions that one replica's commands have raised. Each traceback is logged once.

    Attributes:
        last: a description of the latest exception.
        is_silent: whether logging is disabled.
    """

    def __init__(self) -> None:
        self.count = 0
        self.last = ""
        self.is_silent = False
        self._logged: set[tuple[str, str]] = set()

    def add(self, machine: Machine, call: str, error: Exception) -> None:
        self.count += 1
        trace = error.__traceback__
        while trace and trace.tb_next and trace.tb_frame.f_globals.get("__package__") == __package__:
            trace = trace.tb_next  # our own frames differ between a command's first calls and later ones
        cause = type(error).__name__, raised_at(trace)
        self.last = f"{cause[0]}: {text_of(error)} ({cause[1]})"
        if self.is_silent or cause in self._logged or len(self._logged) == MAX_LOGGED:
            return
        self._logged.add(cause)
        logger.error(
            "the {} of {} failed and may have had partial effect: {}; this traceback is logged once; a fix that "
            "changes the outcome needs a new version of the machine, or replicas that replay the entry will diverge",
            call,
            machine.name,
            self.last,
        )
