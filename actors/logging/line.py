"""A log line and its formats: human-readable, human-readable with key fields, and JSON."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import datetime
from typing import Any, NamedTuple

from quorate.actors.text import one_line

MAX_CHARACTERS = 4000  # per message; a state machine's error can be any length
_SHOWN = ("term", "role", "index", "trace_id")
_BOLD, _PLAIN = "\033[1m", "\033[0m"
_COLORS = {"TRACE": "\033[36m", "DEBUG": "\033[34m", "WARNING": "\033[33m", "ERROR": "\033[31m", "CRITICAL": "\033[31m"}


class Line(NamedTuple):
    """One log record.

    Attributes:
        level: the severity, in upper case.
        message: printable text without newlines.
        fields: structured context; always includes `node`.
        exception: the error that the line reports, or empty.
        where: where the error was raised, or empty.
    """

    time: datetime
    level: str
    message: str
    fields: dict[str, Any]
    exception: str = ""
    where: str = ""


Format = Callable[[Line], str]


def as_human(line: Line) -> str:
    """Format a line as time, level, node and message."""
    return _human(line, f"{line.level: <7}")


def as_colored(line: Line) -> str:
    """Like `as_human`, with terminal colors."""
    return _human(line, f"{_BOLD}{_COLORS.get(line.level, '')}{line.level: <7}{_PLAIN}")


def as_text(line: Line) -> str:
    """Like `as_human`, followed by term, role, index and trace id as name=value."""
    known = [f"{name}={one_line(line.fields[name])}" for name in _SHOWN if line.fields.get(name) is not None]
    return " ".join((as_human(line), *known))


def as_json(line: Line) -> str:
    """Return a line as a JSON object with all fields."""
    said = {
        "time": line.time.isoformat(timespec="milliseconds"),
        "level": line.level.lower(),
        "message": line.message,
    }
    said.update((name, value) for name, value in line.fields.items() if name not in said)
    if line.exception:
        said["exception"] = line.exception
    if line.where:
        said["where"] = line.where
    return json.dumps(said, default=str)


def _human(line: Line, level: str) -> str:
    when = line.time.isoformat(" ", "milliseconds")[:23]  # without the time zone
    error = f": {line.exception}" if line.exception else ""
    where = f" ({line.where})" if line.where else ""
    return f"{when} {level} {line.fields.get('node')}: {line.message}{error}{where}"
