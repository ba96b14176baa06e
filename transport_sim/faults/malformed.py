"""Malformed messages, as from a peer with a bug: a node must count and drop them (contract C4)."""

from collections.abc import Callable, Iterator
from copy import copy
from typing import Any

from quorate.raft.entries import CONFIGURATION, Entry
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.messages import Append, Message
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.membership import Membership

from .impossible import deliver_impossible


def deliver_malformed(host_of: Callable[[str], Host], seen: set[object], receiver: str, message: Message) -> None:
    """Precede the first message of each kind with its malformed and impossible copies."""
    deliver_impossible(host_of(receiver), seen, message)
    kind = message.entries[-1].kind if type(message) is Append and message.entries else type(message)
    if kind not in seen and host_of(receiver).actor is not None:
        node = host_of(receiver).node
        seen.add(kind)
        for count, malformed in enumerate(_damaged(message), node.dropped.get("malformed", 0) + 1):
            node.step(malformed, node.now)
            if node.dropped.get("malformed") != count:
                raise InvariantError("C4", f"{node.id} accepts the malformed {malformed!r:.300}")


def _damaged(value: Any) -> Iterator[Any]:
    """Yield copies of a value in which one part has the wrong type, or is out of range."""
    yield None
    if type(value) is int:
        yield from (-1, 1 << 64, float(value))
    elif type(value) is str:
        yield from ("", value * 65)
    elif type(value) is tuple and value:
        yield from ((*value[:-1], last) for last in _damaged(value[-1]))
    names = ("index", "term", "kind", "data", "stamp_ms") if type(value) is Entry else getattr(value, "FIELDS", ())
    for name in (*names, "incarnation", "cluster") if isinstance(value, Message) else names:
        for part in _damaged(getattr(value, name)):
            setattr(damaged := copy(value), name, part)
            yield damaged
    is_configuration = type(value) is Entry and value.kind == CONFIGURATION
    if is_configuration and Membership.read(value.data).feature_level <= FEATURE_LEVEL:  # later formats are unknown
        roles = [value.data.replace(b"1:v", role) for role in (b"1:x", b"2:vl", b"2:vv") if b"1:v" in value.data]
        for data in (value.data[:-1], b"0" + value.data, *roles):
            yield Entry(value.index, value.term, CONFIGURATION, data, value.stamp_ms)
