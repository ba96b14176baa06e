"""Reads traces: newline-delimited JSON with one protocol event per line. docs/trace.md describes the format.

A trace is read line by line and never held in memory as a whole. The fields that readers rely on are validated here, so
readers need no checks of their own. Unknown events and fields are allowed, because the format may gain new ones.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, BinaryIO, NoReturn, cast

from quorate.raft.errors import PortableError

VERSION = 1
"""The version of the format that this module reads."""

MAX_LINE_BYTES = 4 << 20
"""Maximum length of a line in bytes: many times that of the largest append."""

MAX_EVENTS = 2_000_000
"""Maximum number of events in a trace: about ten minutes of a busy cluster."""


MAX_MEMBERS = 100
"""Maximum number of members in a trace, including spares."""

MAX_NUMBER = 2**53 - 1
"""The largest index, term or time that every JSON parser represents exactly (RFC 8259, section 6)."""

KINDS = ("run", "explore")
PARTS = ("voter", "witness", "learner", "spare")
ROLES = ("follower", "pre-candidate", "candidate", "leader")

Event = dict[str, Any]
"""One event: the time "at" in microseconds of virtual time, the name "event", and its fields."""


class TraceError(PortableError):
    """A trace cannot be read.

    Attributes:
        line: the line number, starting with 1; 0 if the problem is not in one line.
        problem: the cause and the remedy.
    """

    def __init__(self, file: str, line: int, problem: str) -> None:
        super().__init__(f"{file}:{line}: {problem}" if line else f"{file}: {problem}")
        self.file = file
        self.line = line
        self.problem = problem


class UnreadableFile(TraceError):
    """The file cannot be opened or read."""


class NoTrace(TraceError):
    """The file does not start with a trace header of a known version."""


class MalformedTrace(TraceError):
    """A line is not a valid event, or contradicts earlier ones."""


class TruncatedTrace(TraceError):
    """The trace has no end line: the process that wrote it did not finish."""


class TraceTooLarge(TraceError):
    """A trace has a line that is too long, or too many events."""


@dataclass(frozen=True)
class Header:
    """The first line of a trace.

    Attributes:
        kind: "run" for a run with random faults, or "explore" for a path found by exhaustive state-space search.
        members: the ids of the cluster's members, in order.
        fields: all fields of the header line.
    """

    kind: str
    members: tuple[str, ...]
    fields: dict[str, Any]


class Trace:
    """An open trace, as returned by `opened`.

    Attributes:
        header: the first line.
        end: the trace's last line; available once `events` is exhausted.
    """

    def __init__(self, name: str, stream: BinaryIO, max_events: int) -> None:
        self._name = name
        self._stream = stream
        self._max_events = max_events
        self._line = 0
        self.end: Event | None = None
        self.header = self._read_header()
        self._members = frozenset(self.header.members)

    def events(self) -> Iterator[Event]:
        """Yield the events between the header and the end. Can be used once.

        Raises:
            TraceError: as soon as an invalid line is read; the subclass names the cause.
        """
        now = count = 0
        while (event := self._next()) is not None:
            if self.end is not None:
                self._fail("there is a line after the event 'end'; remove it and all later lines")
            at: Any = event.get("at")
            if not is_number(at):
                self._fail(f"'at' is {_shown(at)}; it must be an integer from 0 to 2^53 - 1, in microseconds")
            if at < now:
                self._fail(f"'at' decreases from {now} to {at}; events must be in chronological order")
            now = at
            name = event.get("event")
            if not isinstance(name, str) or not name:
                self._fail(f"'event' is {_shown(name)}; it must be the name of an event")
            for field, is_good, wanted in _FIELDS.get(name, ()):
                if not is_good(event.get(field)):
                    self._fail(f"field {field!r} of {name!r} is {_shown(event.get(field))}; it must be {wanted}")
            self._check_members(event)
            if name == "end":
                self.end = event
                continue
            count += 1
            if count > self._max_events:
                message = f"more than the maximum of {self._max_events:,} events; record a shorter run"
                raise TraceTooLarge(self._name, self._line, f"{message}, with a smaller --seconds")
            yield event
        if self.end is None:
            problem = "the trace has no event 'end': the run was interrupted or the file truncated; record it again"
            raise TruncatedTrace(self._name, self._line, problem)

    def _read_header(self) -> Header:
        fields = self._next() or {}
        if fields.get("trace") != "quorate":
            problem = 'the first line must be the header of a trace, {"trace":"quorate",...}; is this the right file?'
            raise NoTrace(self._name, 1, problem)
        version = fields.get("version")
        if version != VERSION or isinstance(version, bool):
            problem = f"the format has version {_shown(version)}; this release reads version {VERSION}"
            raise NoTrace(self._name, 1, f"{problem}; use the release that recorded it, or record it again")
        if fields.get("kind") not in KINDS:
            self._fail(f"'kind' is {_shown(fields.get('kind'))}; it must be one of {', '.join(KINDS)}")
        members = fields.get("members")
        if not isinstance(members, list) or not 1 <= len(members) <= MAX_MEMBERS:
            self._fail(f"'members' must be a list of 1 to {MAX_MEMBERS} members")
        ids = []
        for member in members:
            if not isinstance(member, dict) or not is_name(member.get("id")) or member.get("part") not in PARTS:
                self._fail(
                    f'{_shown(member)} is not a member; write {{"id":"n1","part":PART}}, PART one of {", ".join(PARTS)}'
                )
            if member["id"] in ids:
                self._fail(f"the member {_shown(member['id'])} is listed twice")
            ids.append(member["id"])
        return Header(fields["kind"], tuple(ids), fields)

    def _next(self) -> dict[str, Any] | None:
        """Return the object in the next line that is not blank, or None at the end of the file."""
        line = b"\n"
        while line.isspace():
            try:
                line = self._stream.readline(MAX_LINE_BYTES + 1)
            except OSError as error:
                raise _unreadable(self._name, error) from error
            if not line:
                return None
            self._line += 1
            if len(line) > MAX_LINE_BYTES:
                problem = f"the line is longer than the maximum of {MAX_LINE_BYTES:,} bytes"
                raise TraceTooLarge(self._name, self._line, f"{problem}; propose smaller commands")
        try:
            found = json.loads(
                line.decode("utf-8-sig"), object_pairs_hook=_without_duplicates, parse_constant=_refuse_constant
            )
        except UnicodeDecodeError as error:
            self._fail(f"byte {error.start + 1} of the line is not valid UTF-8; save the file as UTF-8, uncompressed")
        except (ValueError, RecursionError) as error:
            if not line.endswith(b"\n"):
                raise TruncatedTrace(
                    self._name, self._line, "the last line is truncated; record the trace again"
                ) from error
            self._fail(f"not valid JSON: {error}")
        if not isinstance(found, dict):
            self._fail(f"a line must be a JSON object, not {_shown(found)}")
        return cast("dict[str, Any]", found)

    def _check_members(self, event: Event) -> None:
        for field in ("node", "to", "from", "by"):
            member = event.get(field)
            if member is not None and (not isinstance(member, str) or member not in self._members):
                self._fail(
                    f"field {field!r} of {event['event']!r} is {_shown(member)}, which is not a member in the header"
                )

    def _fail(self, problem: str) -> NoReturn:
        raise MalformedTrace(self._name, self._line, problem)


@contextmanager
def opened(path: Path, max_events: int = MAX_EVENTS) -> Iterator[Trace]:
    """Open a trace and read its header. Use it as a context manager.

    Raises:
        TraceError: the trace cannot be read; the subclass names the cause.
    """
    try:
        stream = path.open("rb")
    except OSError as error:
        raise _unreadable(str(path), error) from error
    with stream:
        yield Trace(str(path), stream, max_events)


def is_number(value: object) -> bool:
    """Whether a value is an integer from 0 to 2^53 - 1."""
    return type(value) is int and 0 <= value <= MAX_NUMBER


def is_name(value: object) -> bool:
    """Whether a value is a string of 1 to 64 characters, like the ids of members."""
    return isinstance(value, str) and 1 <= len(value) <= 64


def _unreadable(name: str, error: OSError) -> UnreadableFile:
    return UnreadableFile(name, 0, f"cannot be read: {error.strerror or error}")


def _without_duplicates(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) < len(pairs):
        raise ValueError("an object has the same key twice")
    return found


def _refuse_constant(text: str) -> NoReturn:
    raise ValueError(f"{text} is not a number in JSON")


def _shown(value: object) -> str:
    text = json.dumps(value)
    return text if len(text) <= 60 else f"{text[:57]}..."


_Check = tuple[str, Callable[[object], bool], str]


def _optional(is_good: Callable[[object], bool]) -> Callable[[object], bool]:
    return lambda value: value is None or is_good(value)


def _is_message(value: object) -> bool:
    return isinstance(value, dict) and is_name(value.get("type")) and is_number(value.get("term"))


def _is_links(value: object) -> bool:
    return isinstance(value, list) and all(
        isinstance(link, list) and len(link) == 2 and all(is_name(end) for end in link) for link in value
    )


def _is_names(value: object) -> bool:
    return isinstance(value, list) and all(is_name(name) for name in value)


def _check(fields: str, is_good: Callable[[object], bool], wanted: str) -> tuple[_Check, ...]:
    return tuple((field, is_good, wanted) for field in fields.split())


def _numbers(fields: str) -> tuple[_Check, ...]:
    return _check(fields, is_number, "an integer from 0 to 2^53 - 1")


def _maybe_numbers(fields: str) -> tuple[_Check, ...]:
    return _check(fields, _optional(is_number), "an integer from 0 to 2^53 - 1, or missing")


def _names(fields: str) -> tuple[_Check, ...]:
    return _check(fields, is_name, "a string of 1 to 64 characters")


_POSITIONS = "last_index last_term base_index commit_index applied_index durable_index"
_ROLE = _check("role", lambda value: value in ROLES, f"one of {', '.join(ROLES)}")
_MAYBE_ROLE = _check("role", lambda value: value is None or value in ROLES, f"one of {', '.join(ROLES)}, or missing")
_MAYBE_NAMES = _check("vote leader", _optional(is_name), "the id of a member, null or missing")
_FIELDS: dict[str, tuple[_Check, ...]] = {
    "start": (*_names("node"), *_numbers(f"term {_POSITIONS}"), *_ROLE, *_MAYBE_NAMES),
    "crash": _names("node"),
    "pause": (*_names("node"), *_numbers("until")),
    "state": (*_names("node"), *_maybe_numbers(f"term {_POSITIONS}"), *_MAYBE_ROLE, *_MAYBE_NAMES),
    "configuration": (
        *_names("node"),
        *_numbers("index"),
        *_check("voters", _is_names, "a list of ids"),
        *_check("outgoing learners witnesses", _optional(_is_names), "a list of ids, null or missing"),
    ),
    "send": (
        *_names("node to"),
        *_numbers("id"),
        *_check("message", _is_message, 'an object with a "type" and a "term"'),
    ),
    "deliver": (*_names("node from"), *_numbers("id")),
    "drop": (*_names("node to"), *_numbers("id"), *_names("why")),
    "duplicate": (*_names("node to"), *_numbers("id")),
    "durable": (*_names("node"), *_numbers("write"), *_maybe_numbers("term last_index")),
    "commit": (*_numbers("index"), *_maybe_numbers("term"), *_names("by")),
    "snapshot": (*_names("node how"), *_numbers("index term")),
    "propose": _names("node"),
    "fault": _names("fault"),
    "cut": _check("links", _is_links, "a list of pairs of ids"),
    "violation": (*_names("promise"), *_check("message", lambda value: isinstance(value, str), "a string")),
}
