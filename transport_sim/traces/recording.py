"""Records the events of a simulated cluster; docs/trace.md describes them."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Callable, Iterator, Sized
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Protocol

from quorate.raft.entries import Entry
from quorate.raft.errors import PortableError
from quorate.raft.membership import Configuration
from quorate.raft.messages import Message
from quorate.raft.node import Node
from quorate.raft.ready import Write
from quorate.raft.snapshot import Snapshot
from quorate.system.atomic_file import check_replaceable, replacing

Line = dict[str, Any]
"""One line of a trace, as a JSON object."""

TRACE_VERSION = 1
"""Changes when a field is removed or changes its meaning, but not for new events and fields."""

SIMULATOR_VERSION = 5
"""Changes with each release in which a seed produces a different run. Traces of 0.1.0 have no such field."""

MARKED_FAULTS = (
    "bit-rot",
    "bridge",
    "clock-jump",
    "crash",
    "disk-error",
    "disk-full",
    "one-way",
    "partition",
    "pause",
    "ring",
    "rolling-restart",
    "stall",
    "torn-write",
    "usurper",
    "worst-moment",
)
"""Faults that are also recorded as events of their own, to be marked in a diagram."""

MAX_TEXT_LENGTH = 60
"""Maximum recorded length of a command or a result, in characters."""

STATE = (
    "term",
    "vote",
    "role",
    "leader",
    "last_index",
    "last_term",
    "base_index",
    "commit_index",
    "applied_index",
    "durable_index",
)
"""The recorded parts of a node's state."""


class Host(Protocol):
    """The interface of a simulated host that the trace recorder uses."""

    id: str
    node: Node


class Recorder:
    """Writes the events of a cluster as lines of a trace.

    Args:
        sink: called with every line.
        now_us: returns the virtual time.
        in_words: returns a proposal's client and a readable description of its command, if known.
        committed: a list with one item per committed entry, starting at index 0. It grows during the run.
    """

    def __init__(
        self,
        sink: Callable[[Line], None],
        now_us: Callable[[], int],
        in_words: Callable[[object], tuple[str, str] | None],
        committed: Sized,
    ) -> None:
        self._now_us = now_us
        self._in_words = in_words
        self._committed = committed
        self._sink = sink
        self._states: dict[str, Line] = {}
        self._configurations: dict[str, Configuration] = {}
        self._snapshots: dict[str, Snapshot | None] = {}
        self._commits = 0
        self._asked = 0

    def record(self, event: str, **fields: object) -> None:
        """Record an event with its fields."""
        line = {"at": self._now_us(), "event": event}
        for name, value in fields.items():
            line[name] = _as_json(value)
        self._sink(line)

    def decided(self, kind: str, key: str) -> None:
        """Record one of the simulator's random decisions, such as a fault."""
        self.record("decision", kind=kind, key=key)
        if kind in MARKED_FAULTS:
            self.record("fault", fault=kind, key=key)

    # Hosts

    def started(self, host: Host, incarnation: int) -> None:
        """Record the start of a node."""
        state = self._states[host.id] = _state(host)
        self.record("start", node=host.id, **state, incarnation=f"{incarnation:x}")
        self._snapshots[host.id] = host.node.snapshots.newest
        self._configurations.pop(host.id, None)
        self._follow_configuration(host)

    def turn_ended(self, host: Host) -> None:
        """Record the changes in a node's state and configuration, and new commits."""
        before = self._states[host.id]
        state = self._states[host.id] = _state(host)
        changed = {name: value for name, value in state.items() if value != before[name]}
        if changed:
            self.record("state", node=host.id, **changed)
        self._follow_configuration(host)
        newest = host.node.snapshots.newest
        if newest is not None and newest is not self._snapshots[host.id]:
            self._snapshots[host.id] = newest
            how = "installed" if newest.index > before["last_index"] else "taken"
            self.record("snapshot", node=host.id, index=newest.index, term=newest.term, how=how)
        while self._commits < len(self._committed) - 1:
            self._commits += 1
            log = host.node.log
            term = {"term": log.term_at(self._commits)} if self._commits >= log.base_index else {}
            self.record("commit", index=self._commits, **term, by=host.id)

    def _follow_configuration(self, host: Host) -> None:
        configuration = host.node.configuration
        if self._configurations.get(host.id) is not configuration:
            self._configurations[host.id] = configuration
            index = host.node.log.configurations.newest_index
            self.record("configuration", node=host.id, index=index, **_as_json(configuration))

    def written(self, host: Host, write: Write) -> None:
        """Record a write that has become durable."""
        last_index = write.entries[-1].index if write.entries else None
        self.record(
            "durable", node=host.id, write=write.number, term=write.term, vote=write.vote, last_index=last_index
        )

    def asked(
        self, host: Host, what: str, subject: object, reply: Callable[[Exception | None, object], None]
    ) -> Callable[[Exception | None, object], None]:
        """Record a request to a node; return the callback that records the response and forwards it."""
        self._asked += 1
        number = self._asked
        command: Line = {"command": _text(subject)} if what == "propose" else {}
        in_words = self._in_words(subject) if what == "propose" else None
        if in_words is not None:
            command = {"client": in_words[0], "command": in_words[1]}
        self.record(what, node=host.id, request=number, subject=command.get("command", _text(subject)), **command)

        def answered(error: Exception | None, result: object) -> None:
            problem = None if error is None else f"{type(error).__name__}: {error}"
            self.record(
                "answer", node=host.id, request=number, what=what, error=problem, result=_text(result), **command
            )
            reply(error, result)

        return answered


def _state(host: Host) -> Line:
    node = host.node
    log = node.log
    values = (
        node.term,
        node.vote,
        node.role.name,
        node.role.leader,
        log.last_index,
        log.last_term,
        log.base_index,
        log.commit_index,
        log.applied_index,
        log.durable_index,
    )
    return dict(zip(STATE, values, strict=True))


def _text(value: object) -> str | None:
    if value is None:
        return None
    text = value.decode("utf-8", "replace") if isinstance(value, bytes) else str(value)
    return text if len(text) <= MAX_TEXT_LENGTH else text[: MAX_TEXT_LENGTH - 1] + "…"


def _as_json(value: Any) -> Any:
    """Convert a value to JSON-compatible form, replacing payloads with their size."""
    if isinstance(value, bytes):
        return len(value)
    if isinstance(value, (list, tuple)):
        return [_as_json(item) for item in value]
    if isinstance(value, Entry):
        return {"index": value.index, "term": value.term, "kind": value.kind, "bytes": len(value.data)}
    if isinstance(value, Snapshot):
        return {"index": value.index, "term": value.term}
    if isinstance(value, Configuration):
        parts = ("voters", "outgoing", "learners", "witnesses")
        return {part: list(getattr(value, part)) for part in parts}
    if isinstance(value, Message):
        fields = {field: _as_json(getattr(value, field)) for field in value.FIELDS if field != "sender"}
        return {"type": type(value).__name__, **fields}
    return value


# Writes traces: a file appears under its name only when it is complete.


class UnwritableTrace(PortableError):
    """A trace cannot be written to `path`; `problem` is the system's error message."""

    def __init__(self, path: Path, problem: str) -> None:
        super().__init__(f"{path}: cannot be written: {problem}; name another file, or free space")
        self.path = path
        self.problem = problem


@contextmanager
def trace_file(path: Path) -> Iterator[Callable[[Line], None]]:
    """Yield a function that writes one line of a trace. On exit, `path` is replaced atomically.

    The function never raises, because the error would be attributed to the run. Errors are raised on exit.

    Raises:
        UnwritableTrace: the file cannot be written.
    """
    problems: list[OSError] = []
    try:
        with replacing(path) as stream:

            def write(line: Line) -> None:
                if problems:
                    return
                try:
                    stream.write(json.dumps(line, separators=(",", ":")) + "\n")
                except OSError as error:
                    problems.append(error)

            yield write
            if problems:
                raise problems[0]
    except OSError as error:
        raise UnwritableTrace(path, error.strerror or str(error)) from error


def check_writable(path: Path) -> None:
    """Raise `UnwritableTrace` if the trace file is not writable, to fail before a long run. Writes nothing."""
    try:
        check_replaceable(path)
        tempfile.TemporaryFile(dir=path.parent).close()
    except OSError as error:
        raise UnwritableTrace(path, error.strerror or str(error)) from error
