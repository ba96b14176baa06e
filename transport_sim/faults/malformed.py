"""Malformed messages, as from a peer with a bug: a node must count and drop them (contract C4)."""

from collections.abc import Callable, Iterable, Iterator
from copy import copy
from typing import Any

from quorate.raft.entries import CONFIGURATION, NOOP, Entry
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.messages import MESSAGES, Append, AppendRejected, Message, SnapshotChunk
from quorate.raft.node import Node
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.membership import Membership

from .false_starts import try_false_starts
from .impossible import deliver_impossible


def deliver_malformed(host_of: Callable[[str], Host], seen: set[object], receiver: str, message: Message) -> None:
    """Precede the first message of each kind with its malformed and impossible copies."""
    host = host_of(receiver)
    deliver_impossible(host, seen, message)
    kind = message.entries[-1].kind if type(message) is Append and message.entries else type(message)
    if host.actor is None:
        return
    node = host.node
    if kind not in seen:
        seen.add(kind)
        _expect_dropped(node, [*_damaged(message, _wrong), *_inconsistent(message)])
        if type(message) in MESSAGES:
            _check_told_apart(message)
    start = "start from a log" if node.snapshots.newest is None else "start from a snapshot"
    if start not in seen and node.configuration.members and node.log.last_index > node.log.base_index:
        seen.add(start)
        try_false_starts(node)


def _expect_dropped(node: Node, messages: Iterable[Any]) -> None:
    for count, message in enumerate(messages, node.dropped.get("malformed", 0) + 1):
        node.step(message, node.now)
        if node.dropped.get("malformed") != count:
            raise InvariantError("C4", f"{node.id} accepts the malformed {message!r:.300}")


def _check_told_apart(message: Message) -> None:
    """Check that a message differs from its damaged copies, also in a log line."""
    text = repr(message)
    if copy(message) not in {message}:
        raise InvariantError("C4", f"{text:.300} differs from its own copy")
    for damaged in _damaged(message, lambda _: [None]):
        if message == damaged or repr(damaged) == text:
            raise InvariantError("C4", f"{text:.300} cannot be told from a damaged copy")


def _with[Value](value: Value, **parts: object) -> Value:
    changed = copy(value)
    for name, part in parts.items():
        setattr(changed, name, part)
    return changed


def _damaged(value: Any, substitutes: Callable[[Any], Iterable[Any]]) -> Iterator[Any]:
    """Yield copies of a value in which one part, at any depth, is replaced by one of its substitutes."""
    yield from substitutes(value)
    if type(value) is tuple and value:
        yield from ((*value[:-1], last) for last in _damaged(value[-1], substitutes))
    names = ("index", "term", "kind", "data", "stamp_ms") if type(value) is Entry else getattr(value, "FIELDS", ())
    for name in (*names, "incarnation", "cluster") if isinstance(value, Message) else names:
        for part in _damaged(getattr(value, name), substitutes):
            yield _with(value, **{name: part})


def _wrong(value: Any) -> Iterator[Any]:
    """Yield substitutes that have the wrong type, or are out of range."""
    yield None
    if type(value) is int:
        yield from (-1, 1 << 64, float(value))
    elif type(value) is str:
        yield from ("", value * 65)
    is_configuration = type(value) is Entry and value.kind == CONFIGURATION
    if is_configuration and Membership.read(value.data).feature_level <= FEATURE_LEVEL:  # later formats are unknown
        roles = [value.data.replace(b"1:v", role) for role in (b"1:x", b"2:vl", b"2:vv") if b"1:v" in value.data]
        for data in (value.data[:-1], b"0" + value.data, b"-3:" + value.data, value.data * 100, *roles):
            yield _with(value, data=data)


def _inconsistent(message: Message) -> Iterator[Message]:
    """Yield copies whose fields are each in range, but contradict each other."""
    if type(message) is Append:
        start = _with(message, prev_index=0, prev_term=0, term=2)
        yield _with(start, prev_term=1, entries=())
        for terms in (0,), (3,), (2, 1):
            yield _with(start, entries=tuple(Entry(index, term, NOOP, b"") for index, term in enumerate(terms, 1)))
    elif type(message) is AppendRejected:
        yield _with(message, hint_index=message.prev_index + 1, hint_term=1)
    elif type(message) is SnapshotChunk:
        yield _with(message, snapshot=_with(message.snapshot, term=message.term + 1))
