"""Canonical form of a member: only the state that affects its future, so that equivalent members compare equal.

All fields of a node matter, with the exceptions below. Each exception makes more states equal, and each needs a reason
why the node's behaviour cannot depend on the difference:

- *Times* are relative to the node's current time: the core only compares them with that time and with each other.
- *Write numbers* are relative to the last finished write, and all finished writes are treated as equal: the core only
  asks whether a write is finished, and which one is next.
- *Omitted* fields are either never used in an exploration, or can be derived from other fields.

A new field of the core is included unchanged until it is listed here. This may distinguish equivalent states, but never
equates different ones.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from hashlib import blake2b
from typing import Any

from quorate.raft import log
from quorate.raft.candidate import Candidate, PreCandidate
from quorate.raft.entries import Entry
from quorate.raft.follower import Follower
from quorate.raft.leader import Leader
from quorate.raft.messages import AppendAccepted, AppendRejected, Message
from quorate.raft.node import Node
from quorate.raft.outbox import Outbox
from quorate.raft.progress import Progress
from quorate.raft.writes import Writes

from .clone import field_names

type Names = Mapping[str, str]  # maps each member to its new name
type Item = tuple[int, int, bytes]  # term, kind and data of an entry
type Log = tuple[Item, ...]

DIGEST_BYTES = 8

# Constant during an exploration: there are no membership changes, and no incarnations to bind.
_SETTINGS = {"config", "configuration", "configurations"}
# Back-references to an owner, and duplicated fields.
_TWICE = {"node", "_node", "_leader", "leading"}

LEFT_OUT: dict[type, frozenset[str]] = {
    Node: frozenset(
        {
            "now",  # other times are stored relative to it
            "tracer",  # has no listener
            "dropped",  # only a statistic
            "extensions",  # there are no extensions
            "reads",  # there are no reads
            "_batch_ms",  # only dates stale reads
            "eligibility",  # leases are off, so there are no lease promises
            "identity",  # there are no incarnations
            "features",  # all members run the same version
            "back_off",  # all priorities are equal
        }
    ),
    log.Log: frozenset(
        {
            "_base_stamp_ms",  # log time matters only for client sessions
            "taken_bytes",  # disks are never full
        }
    ),
    # The round matters only for quiescent leaders and for proving data loss; neither occurs here, and nor do leadership
    # transfers.
    Follower: frozenset({"_round", "pre_vote", "_deadline_ms"}),
    Leader: frozenset(
        {
            "_followers",  # always the other members
            "_stuck",  # only for diagnostics
            "stamp_offset_ms",  # log time, see above
            "witness_mode",  # there are no witnesses
            "reconfiguration",  # there are no membership changes
            "_read_rounds",  # there are no reads
        }
    ),
    Candidate: frozenset({"_incarnations"}),  # there are no incarnations
    Progress: frozenset(
        {
            "advanced_ms",  # only for diagnostics and witnesses
            "heard_since_ms",  # all priorities are equal
            "standstill_ms",
            "_sent_index",
            "_timed",
            "restored_ms",  # nothing is restored
            "_echoes_since",
            "promised_until_ms",  # leases are off
            "feature_level",  # all members run the same version
            "matched_round",  # only proves data loss, and no disk loses data here
            "trusted_round",
            "has_lost",
        }
    ),
}

MOMENTS: dict[type, frozenset[str]] = {
    Follower: frozenset({"timer_start_ms", "deadline", "heard_ms"}),
    PreCandidate: frozenset({"deadline"}),
    Candidate: frozenset({"deadline", "_asked_ms"}),
    Leader: frozenset({"deadline", "_round_sent_ms", "_woke_ms"}),
    Progress: frozenset({"heard_ms", "_probe_sent_ms"}),
    Writes: frozenset({"waiting_since_ms"}),
}

WRITE_NUMBERS: dict[type, frozenset[str]] = {
    Outbox: frozenset({"_hard_state_write", "_term_write"}),
    Writes: frozenset({"issued", "done"}),
}


def digest(value: object) -> int:
    """Return a 64-bit hash of a value that consists of tuples, numbers, strings and None."""
    return int.from_bytes(blake2b(repr(value).encode(), digest_size=DIGEST_BYTES).digest(), "little")


def item_of(entry: Entry) -> Item:
    """Return the fields of a log entry that affect the core's behaviour, which excludes its log time."""
    return entry.term, entry.kind, entry.data


def message_value(receiver: str, message: Message, names: Names) -> object:
    """Return an in-flight message in canonical form, for comparing states."""
    # The round in an append response matters only after data loss, and no disk loses data here.
    without = "round" if isinstance(message, (AppendAccepted, AppendRejected)) else ""
    fields = [_plain(getattr(message, name), names) for name in message.FIELDS if name != without]
    return names[receiver], type(message).__name__, tuple(fields)


def node_value(node: Node, names: Names) -> object:
    """Return a running node's state in canonical form, with members renamed. Call only between batches."""
    return _Encoder(node, names).encode(node)


def _plain(value: Any, names: Names) -> object:
    if type(value) is str:
        return names.get(value, value)
    if type(value) is tuple:
        return tuple([_plain(item, names) for item in value])
    if type(value) is Entry:
        return value.index, *item_of(value)
    return value


class _Encoder:
    """Converts one node's state to its canonical value."""

    def __init__(self, node: Node, names: Names) -> None:
        self._now = node.now
        self._done = node.log.writes.done
        self._names = names

    def encode(self, value: Any) -> Any:
        kind = type(value)
        if kind is int or value is None or kind is bool or kind is bytes:
            return value
        if kind is str:
            return self._names.get(value, value)
        if kind is list or kind is tuple:
            return tuple([self.encode(item) for item in value])
        if kind is dict:
            return tuple(sorted([(self.encode(key), self.encode(item)) for key, item in value.items()]))
        if kind is set:
            return tuple(sorted([self.encode(item) for item in value]))
        if kind is Entry:
            return value.index, *item_of(value)
        return self._fields(value, kind)

    def _fields(self, value: Any, kind: type) -> object:
        plan = _PLANS.get(kind)
        if plan is None:
            plan = _PLANS[kind] = _plan(value, kind)
        found: list[object] = [kind.__name__]
        for name, how in plan:
            field = getattr(value, name)
            if how is None:
                found.append(field if type(field) is int else self.encode(field))
            else:
                found.append(how(self, field))
        return tuple(found)

    def moment(self, at: Any) -> object:
        if type(at) is list:
            return tuple([one - self._now for one in at])
        return None if at is None else at - self._now

    def write_number(self, number: int) -> int:
        return max(number - self._done, 0)


def _plan(value: Any, kind: type) -> list[tuple[str, Callable[[_Encoder, Any], object] | None]]:
    """Return the fields of a class that belong in its canonical form, each with its encoding."""
    names = field_names(kind) or list(value.__dict__)
    left_out = LEFT_OUT.get(kind, frozenset()) | _SETTINGS | _TWICE
    plan: list[tuple[str, Callable[[_Encoder, Any], object] | None]] = []
    for name in sorted(names):
        if name in MOMENTS.get(kind, ()):
            plan.append((name, _Encoder.moment))
        elif name in WRITE_NUMBERS.get(kind, ()):
            plan.append((name, _Encoder.write_number))
        elif (kind, name) in _CUSTOM_ENCODERS:
            plan.append((name, _CUSTOM_ENCODERS[kind, name]))
        elif name not in left_out:
            plan.append((name, None))
    return plan


def _held(encoder: _Encoder, held: dict[tuple[int, str, str], Message]) -> object:
    """Encode the messages that are held until a write is durable, sorted by write number."""
    names = encoder._names
    return tuple(
        sorted(
            [
                (encoder.write_number(number), names[receiver], handler, message_value(receiver, message, names))
                for (number, receiver, handler), message in held.items()
            ]
        )
    )


def _flights(encoder: _Encoder, flights: list[tuple[int, int, int]]) -> object:
    return tuple([(last_index, size_bytes, sent_ms - encoder._now) for last_index, size_bytes, sent_ms in flights])


def _pending(encoder: _Encoder, pending: list[tuple[int, int]]) -> object:
    return tuple([(encoder.write_number(number), first) for number, first in pending])


def _completed(encoder: _Encoder, completed: set[int]) -> object:
    return tuple(sorted([encoder.write_number(number) for number in completed]))


_CUSTOM_ENCODERS: dict[tuple[type, str], Callable[[_Encoder, Any], object]] = {
    (Outbox, "_held"): _held,
    (Progress, "_flights"): _flights,
    (Writes, "_pending"): _pending,
    (Writes, "_completed"): _completed,
}

_PLANS: dict[type, list[tuple[str, Callable[[_Encoder, Any], object] | None]]] = {}
