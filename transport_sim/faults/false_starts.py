"""Starts copies of a running node, each with one mistake in its settings or its data (contract S11)."""

from collections.abc import Callable, Iterator
from typing import Any

from quorate.raft.config import Config
from quorate.raft.entries import CONFIGURATION, NOOP, Entry
from quorate.raft.errors import InvalidConfig, InvalidRestore, ProgramTooOld
from quorate.raft.membership import Configuration
from quorate.raft.node import Node
from quorate.raft.ready import Restored
from quorate.transport_sim.checks.answers import check_form
from quorate.transport_sim.world.checker_state import InvariantError

Arguments = dict[str, Any]

_NUMBERS = (-1, 1 << 64, 1.0)
_TEXTS = (7, "x" * 256, "\ud800")
_IDS = ("", *_TEXTS)


def try_false_starts(node: Node) -> None:
    """Require that each mistake is refused. The node must have a configuration and an entry, and is not changed."""
    log, snapshot = node.log, node.snapshots.newest
    data: Arguments = {
        "term": node.term,
        "entries": tuple(map(log.entry, range(log.base_index + 1, log.last_index + 1))),
        "base": (log.base_index, log.base_term),
        "snapshot": snapshot,
    }

    def start(**stored: Any) -> Node:
        return Node(node.id, None, node.config, Restored(**stored))

    members = {"voters": node.configuration.voters}
    _try(node, node.config.replaced, {}, _wrong_settings(node.config), InvalidConfig)
    _try(node, Configuration, members, _wrong_members(node.configuration.voters), InvalidConfig)
    _try(node, Node, {"id": node.id, "configuration": None}, _wrong_arguments(node), InvalidConfig)
    _try(node, start, data, _wrong_data(node, data["entries"]), InvalidRestore)
    _try(node, start, data, _later_data(data["entries"]), ProgramTooOld)
    if snapshot is not None:  # as after a crash between storing a leader's snapshot and dropping the old log
        ready = start(term=node.term, snapshot=snapshot).ready()
        if ready is None or ready.write is None or ready.write.base != (snapshot.index, snapshot.term):
            raise InvariantError("N3", f"{node.id} would keep a stored log that ends before its snapshot")


def _try(
    node: Node, make: Callable[..., object], right: Arguments, mistakes: Iterator[Arguments], refusal: type[Exception]
) -> None:
    make(**right)
    for mistake in mistakes:
        try:
            make(**right | mistake)
        except refusal as error:
            check_form(node.id, error)
        else:
            raise InvariantError("S11", f"{node.id} would start with {mistake!a:.300}")


def _wrong_settings(config: Config) -> Iterator[Arguments]:
    yield from ({"window_bytes": number} for number in _NUMBERS)
    yield {"election_timeout": config.election_timeout_ms}
    yield {"heartbeat_interval_ms": config.election_timeout_ms // 2}
    yield {"lease_promise_ms": config.election_timeout_ms + 1}


def _wrong_members(voters: tuple[str, ...]) -> Iterator[Arguments]:
    crowd = tuple(map(str, range(100)))
    yield from ({"voters": wrong} for wrong in ((), "ab", voters * 2, crowd, *((id,) for id in _IDS)))
    yield from ({"learners": voters}, {"witnesses": voters}, {"witnesses": ("a stranger",)})
    for name, right, wrongs in ("addresses", "a", _TEXTS), ("incarnations", 1, _NUMBERS), ("priorities", 1, _NUMBERS):
        yield {name: list(voters)}
        yield {name: {"a stranger": right}}
        yield from ({name: {voters[0]: wrong}} for wrong in wrongs)
    yield from ({name: number} for name in ("cluster", "feature_level") for number in _NUMBERS)


def _wrong_arguments(node: Node) -> Iterator[Arguments]:
    yield from ({"id": id} for id in _IDS)
    yield {"id": "a stranger", "configuration": node.configuration}
    yield from ({"now": -1}, {"now": 1.0}, {"config": {}})


def _wrong_data(node: Node, entries: tuple[Entry, ...]) -> Iterator[Arguments]:
    last = entries[-1]
    for entry in None, last, Entry(last.index + 1, last.term - 1, NOOP, b""):
        yield {"entries": (*entries, entry)}
    yield from ({"term": last.term - 1}, {"term": float(node.term)}, {"vote": 7})
    yield {"entries": (), "base": (last.index + 1, last.term)}
    yield {"entries": (), "base": (0, 0), "snapshot": None, "term": 0, "vote": node.id}


def _later_data(entries: tuple[Entry, ...]) -> Iterator[Arguments]:
    """Yield a log that a later release has continued, in a format of its own (contract M10)."""
    last = entries[-1]
    yield {"entries": (*entries, Entry(last.index + 1, last.term, CONFIGURATION, b"8:level 99?", last.stamp_ms))}
