"""The trace of a violation: all events on its path, with the path itself in the header for replay."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from hashlib import blake2b
from pathlib import Path
from typing import Any

from quorate.raft.entries import Entry
from quorate.raft.messages import Message

from .bounds import ELECTION_TIMEOUT_MS, Bounds
from .member import Member
from .path import InvalidPath, Paths, Step
from .space import Space
from .turn import COMMAND, CRASH, DURABLE, START, Turn, take_turn
from .walk import Violation
from .world import DUPLICATE, LOSE, World

_STEP_US = 1000
_DIGEST_BYTES = 16


@dataclass(frozen=True)
class Replay:
    """The result of replaying a trace.

    Attributes:
        promise, message: the violation, or None.
        steps: number of steps taken.
    """

    promise: str | None
    message: str | None
    steps: int


def header_of(bounds: Bounds, violation: Violation) -> dict[str, Any]:
    """Return the header line of a violation's trace; the rest of the trace can be derived from it."""
    return {
        "trace": "quorate",
        "version": 1,
        "kind": "explore",
        "nodes": bounds.nodes,
        "bounds": bounds.as_object(),
        "path": Paths(Space(bounds, symmetric=False)).to_json(violation.path),
        "members": [{"id": id, "part": "voter"} for id in bounds.members],
        "election_timeout_ms": ELECTION_TIMEOUT_MS,
    }


def write(file: Path, bounds: Bounds, violation: Violation) -> None:
    """Write the trace of a violation.

    Raises:
        OSError: the file cannot be written.
    """
    header = header_of(bounds, violation)
    with file.open("w", encoding="utf-8", newline="\n") as stream:
        stream.write(_line(header))
        for event in events(header):
            stream.write(_line(event))


def replay(header: Mapping[str, Any]) -> Replay:
    """Replay the path in a trace's header with the current core.

    Raises:
        InvalidBounds: the bounds in the trace are invalid.
        InvalidPath: the core behaves differently now.
    """
    taken = 0
    for step in _paths(header).follow(_path(header)):
        taken += 1
        if step.broken is not None:
            return Replay(step.broken.invariant, step.broken.message, taken)
    return Replay(None, None, taken)


def events(header: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Replay the path in a trace's header and yield its events, finishing with the end event.

    Raises:
        InvalidBounds, InvalidPath: as for `replay`.
    """
    paths, path = _paths(header), _path(header)
    writer = EventWriter(paths.space)
    digest = blake2b(digest_size=_DIGEST_BYTES)
    count = at = 0
    for at, event in _timed(writer, paths, path):
        whole = {"at": at, **event}
        digest.update(_line(whole).encode())
        count += 1
        yield whole
    yield {"at": at, "event": "end", "events": count, "digest": digest.hexdigest()}


def _timed(writer: EventWriter, paths: Paths, path: list[Any]) -> Iterator[tuple[int, dict[str, Any]]]:
    for event in writer.beginning(paths.beginning(path)):
        yield 0, event
    for number, step in enumerate(paths.follow(path), 1):
        for event in writer.of_step(step):
            yield number * _STEP_US, event


def _paths(header: Mapping[str, Any]) -> Paths:
    return Paths(Space(Bounds.of_object(header.get("bounds")), symmetric=False))


def _path(header: Mapping[str, Any]) -> list[Any]:
    path = header.get("path")
    if not isinstance(path, list):
        raise InvalidPath(0, "the trace has no path of steps to replay")
    return path


def _line(said: Mapping[str, Any]) -> str:
    return json.dumps(said, separators=(",", ":")) + "\n"


class EventWriter:
    """Converts the steps of an explored path to trace events: JSON objects without timestamps."""

    def __init__(self, space: Space) -> None:
        self._space = space
        self._sent = 0
        self._in_flight: dict[int, list[int]] = {}  # message number -> the trace ids of its in-flight copies

    def beginning(self, world: World) -> list[dict[str, Any]]:
        """Return a start event for each member of an initial cluster state."""
        told = []
        for number in world[: self._space.bounds.nodes]:
            told += _start(self._space.members[number].member)
        return told

    def of_step(self, step: Step) -> list[dict[str, Any]]:
        """Return the events of a step."""
        space = self._space
        id = space.ids[step.position]
        if step.action >= LOSE and step.message is not None:
            sender = space.messages[step.message][1].sender
            number = self._in_flight[step.message].pop(0)
            return [{"event": "drop", "node": sender, "to": id, "id": number, "why": "loss"}]
        member = space.members[step.before[step.position]].member
        assert step.code is not None
        told = self._cause(step, id, member)
        try:
            content = None if step.message is None else space.messages[step.message][1]
            turn = take_turn(member, space.ids, space.bounds.config, step.code, content)
        except Exception:
            turn = None  # the node stopped; the violation names the reason
        if turn is not None:
            told += self._effects(step, id, turn)
        if step.broken is not None:
            error = step.broken
            told.append({"event": "violation", "promise": error.invariant, "message": error.message, "node": id})
        return told

    def _cause(self, step: Step, id: str, member: Member) -> list[dict[str, Any]]:
        code = step.code or 0
        if step.message is not None:
            sender = self._space.messages[step.message][1].sender
            numbers = self._in_flight[step.message]
            if step.action >= DUPLICATE:
                return [
                    {"event": "duplicate", "node": sender, "to": id, "id": numbers[0]},
                    {"event": "deliver", "node": id, "from": sender, "id": numbers[0]},
                ]
            return [{"event": "deliver", "node": id, "from": sender, "id": numbers.pop(0)}]
        if code >= COMMAND:
            return [{"event": "propose", "node": id, "client": "explorer", "command": str(code - COMMAND)}]
        if code >= CRASH:
            kept = member.disk.pending[: code - CRASH]
            return [
                *[_durable(id, member, number) for number in range(1, len(kept) + 1)],
                {"event": "crash", "node": id},
            ]
        if code == DURABLE:
            return [_durable(id, member, 1)]
        return []

    def _effects(self, step: Step, id: str, turn: Turn) -> list[dict[str, Any]]:
        told = []
        if step.code == START:
            told += _start(turn.after)
        else:
            changed = _changes(turn.before, turn.after)
            if changed:
                told.append({"event": "state", "node": id, **changed})
        for receiver, message in turn.sent:
            self._sent += 1
            self._in_flight.setdefault(self._space.add_message(receiver, message), []).append(self._sent)
            shown = {"type": type(message).__name__, **_fields(message)}
            told.append({"event": "send", "node": id, "to": receiver, "id": self._sent, "message": shown})
        if turn.committed is not None:
            log, led = turn.committed
            place = self._space.bounds.nodes
            if len(log) > len(self._space.histories[step.before[place]].history.committed):
                told.append({"event": "commit", "index": len(log), "term": led or log[-1][0], "by": id})
        return told


def _state(member: Member) -> dict[str, Any]:
    node = member.node
    assert node is not None
    log = node.log
    return {
        "term": node.term,
        "vote": node.vote,
        "role": node.role.name,
        "leader": node.role.leader,
        "last_index": log.last_index,
        "last_term": log.last_term,
        "base_index": log.base_index,
        "commit_index": log.commit_index,
        "applied_index": log.applied_index,
        "durable_index": log.durable_index,
    }


def _start(member: Member) -> list[dict[str, Any]]:
    assert member.node is not None
    voters = list(member.node.configuration.voters)
    configuration = {"index": 0, "voters": voters, "outgoing": [], "learners": [], "witnesses": []}
    return [
        {"event": "start", "node": member.id, **_state(member), "incarnation": 0},
        {"event": "configuration", "node": member.id, **configuration},
    ]


def _changes(before: Member, after: Member) -> dict[str, Any]:
    if before.node is None or after.node is None:
        return {}
    old = _state(before)
    return {name: value for name, value in _state(after).items() if value != old[name]}


def _durable(id: str, member: Member, count: int) -> dict[str, Any]:
    """Return the `durable` trace event for the `count`-th pending write, counting from 1."""
    disk = member.disk
    for _ in range(count):
        disk = disk.after_oldest()
    write = member.disk.pending[count - 1]
    event: dict[str, Any] = {"event": "durable", "node": id, "write": write.number}
    if write.term is not None:
        event |= {"term": write.term, "vote": write.vote}
    return {**event, "last_index": len(disk.entries)}


def _fields(message: Message) -> dict[str, Any]:
    return {name: _shown(getattr(message, name)) for name in message.FIELDS if name != "sender"}


def _shown(value: Any) -> Any:
    if isinstance(value, tuple):
        return [_shown(item) for item in value]
    if isinstance(value, Entry):
        return {"index": value.index, "term": value.term, "kind": value.kind, "bytes": len(value.data)}
    return value
