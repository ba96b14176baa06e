"""Commands and alarms that fail or are unknown: which ones fail only that call, and how they are reported."""

from __future__ import annotations

import errno

from quorate.actors.log import logger
from quorate.actors.logging.stack import raised_at
from quorate.actors.text import text_of
from quorate.raft.features import SCHEMA_LEVEL

MAX_LOGGED = 100
_OWN_PACKAGES = (__package__, f"{__package__}.safety", f"{__package__}.transactions")

_ENVIRONMENTAL = (MemoryError, OSError, ImportError, RecursionError, SystemError)

MAX_NAMES = 100  # limits logging, since clients can invent names
MAX_NAME_LENGTH = 100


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

    def add(self, machine: str, call: str, error: Exception) -> None:
        self.count += 1
        trace = error.__traceback__
        while trace and trace.tb_frame.f_globals.get("__package__") in _OWN_PACKAGES:
            trace = trace.tb_next
        cause = type(error).__name__, raised_at(trace) if trace else f"at the end of the {call}"
        self.last = f"{cause[0]}: {text_of(error)} ({cause[1]})"
        if self.is_silent or cause in self._logged or len(self._logged) == MAX_LOGGED:
            return
        self._logged.add(cause)
        logger.error(
            "the {} of {} failed: {}; this traceback is logged once",
            call,
            machine,
            self.last,
        )


class UnknownCommandLog:
    """Logs, once each, the commands that the class does not know although they need only the active version.

    Until there is a schema, another member's class may know such a command, and the replicas then diverge. A member
    must not stop because of this, since any client could send one.
    """

    def __init__(self, machine: str) -> None:
        self._machine = machine
        self._names: set[str] = set()

    def met(self, request: bytes, version: int) -> None:
        """Log the name of the command in an untrusted request, but not its arguments."""
        call, bracket, _ = request.partition(b"(")
        number, _, written = call.partition(b" ")
        name = written[: MAX_NAME_LENGTH + 1].decode(errors="replace")
        if not (bracket and number.isdigit() and name.isidentifier()) or len(name) > MAX_NAME_LENGTH:
            return  # not a valid command for any class
        if name in self._names or len(self._names) == MAX_NAMES:
            return
        self._names.add(name)
        logger.error(
            "{} does not know the command {} as it was sent for version {}, which is in force; if the class of another "
            "member does, their states differ: run the same class on all members until the feature level is 6",
            self._machine,
            name,
            version,
        )
