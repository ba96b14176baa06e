"""Logs the exceptions of jobs and ticks. Their text often quotes a job's value, so it is untrusted (contract A4)."""

from __future__ import annotations

import logging
from collections.abc import Iterator

from quorate.actors import text
from quorate.actors.log import MUTED, NAME

MAX_TEXT = 1000  # characters
MAX_EXCEPTIONS = 100  # in one traceback, counting causes and the members of groups


def one_line(error: BaseException) -> str:
    """Return an exception's type and text as one printable line of at most `MAX_TEXT` characters."""
    name = type(error).__name__
    message = text.text_of(error)[:MAX_TEXT]
    return _escape(f"{name}: {message}" if message else name)[:MAX_TEXT]


def report(message: str, error: BaseException) -> None:
    """Log an error with its traceback.

    Handlers format tracebacks in their own ways. So if any text needs escaping, they get an escaped copy of the
    exception. Otherwise they get the original, from which an error tracker can learn more.
    """
    if MUTED.get():
        return
    copier = _Copier()
    copy = copier.copy(error)
    logging.getLogger(NAME).error("%s", _escape(message), exc_info=copy if copier.has_changed else error, stacklevel=2)


def _escape(message: str) -> str:
    return text.without_secrets(text.one_line(message))


class _Copier:
    """Copies what a traceback shows of an exception, with all text escaped."""

    def __init__(self) -> None:
        self.has_changed = False
        self._seen: set[int] = set()

    def copy(self, error: BaseException) -> Exception:
        self._seen.add(id(error))
        if isinstance(error, SyntaxError):
            self.has_changed = True  # the original's traceback quotes the input
        copy = self._namesake(error)
        notes = getattr(error, "__notes__", ())
        for note in notes if isinstance(notes, list | tuple) else [notes]:
            copy.add_note(self._escape(text.text_of(note)))
        if error.__cause__ is not None:
            copy.__cause__ = next(self._copies(error.__cause__), None)
        elif error.__context__ is not None and not error.__suppress_context__:
            copy.__context__ = next(self._copies(error.__context__), None)
        return copy.with_traceback(error.__traceback__)

    def _namesake(self, error: BaseException) -> Exception:
        """Return an exception of a new class with the same name, because the original class may compute its text."""
        kind = type(error)
        message = self._escape(text.text_of(error))
        attributes = {"__module__": kind.__module__, "__qualname__": kind.__qualname__, "__str__": lambda _: message}
        base: type[Exception] = Exception
        arguments: list[object] = [message]
        if isinstance(error, BaseExceptionGroup) and (members := list(self._copies(*error.exceptions))):
            base = ExceptionGroup
            arguments.append(members)
        namesake: Exception = type(kind.__name__, (base,), attributes)(*arguments)
        return namesake

    def _copies(self, *errors: BaseException) -> Iterator[Exception]:
        for error in errors:
            if len(self._seen) >= MAX_EXCEPTIONS:
                self.has_changed = True
            elif id(error) not in self._seen:
                yield self.copy(error)

    def _escape(self, message: str) -> str:
        escaped = _escape(message)
        if escaped != message:
            self.has_changed = True
        return escaped
