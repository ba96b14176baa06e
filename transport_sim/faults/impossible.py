"""Well-formed messages that no correct peer sends: a node must count and drop them, and not make matters worse."""

from __future__ import annotations

from collections.abc import Iterator
from copy import copy

from quorate.raft.entries import COMMAND
from quorate.raft.members.witness import marked_chunk, marked_entries
from quorate.raft.messages import Append, AppendAccepted, Heartbeat, Message, SnapshotChunk
from quorate.raft.node import Node
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host


def deliver_impossible(host: Host, seen: set[object], message: Message) -> None:
    """Precede the first suitable message of each type with its impossible variants."""
    key = ("impossible", type(message))
    # With an empty mailbox, the genuine message comes next, and explains to the checks why the node has heard its peer.
    if key in seen or host.actor is None or host.actor.last_message is not None:
        return
    node = host.node
    for promise, what, variant in _variants(node, message):
        seen.add(key)
        before = _state(node)
        dropped = sum(node.dropped.values())
        node.step(variant, node.now)
        if _state(node) != before or sum(node.dropped.values()) != dropped + 1:
            raise InvariantError(promise, f"{node.id} does not drop {what}: {variant!r:.300}")


def _state(node: Node) -> object:
    log = node.log
    return node.role, node.role.leader, log.last_index, log.commit_index, node.snapshots.download


def _variants(node: Node, message: Message) -> Iterator[tuple[str, str, Message]]:
    """Yield the promise at stake, a description and the variant, if the node would act on the genuine message."""
    if not isinstance(message, Append | AppendAccepted | Heartbeat | SnapshotChunk) or message.term != node.term:
        return
    bound = node.configuration.incarnations
    is_ours = message.cluster and message.cluster == node.identity.cluster
    if not is_ours or bound.get(message.sender) != message.incarnation:
        return
    if isinstance(message, AppendAccepted):
        if node.leading is not None:
            beyond = _edited(message, match_index=node.log.last_index + 1)
            yield "R2", "an acknowledgement of entries that it never had", beyond
            yield "S1", "a second leader's message", _like(message, Heartbeat(message.sender, node.term, 1, 0, 0))
        return
    if node.role.leader != message.sender or not _is_news(node, message):
        return
    yield (
        "M21",
        "a message from a copy of itself",
        _edited(message, sender=node.id, incarnation=node.identity.incarnation),
    )
    if isinstance(message, Heartbeat) and node.configuration.feature_level >= 6:
        yield "M12", "a new leader that names no cluster", _edited(message, term=node.term + 1, cluster=0)
    for rival in sorted(bound.keys() - {node.id, message.sender})[:1]:
        yield "S1", "a second leader's message", _edited(message, sender=rival, incarnation=bound[rival])
    if isinstance(message, Append):
        yield "S5", "entries for a witness", _edited(message, entries=marked_entries(message.entries))
    elif isinstance(message, SnapshotChunk):
        yield (
            "S5",
            "a snapshot for a witness",
            _like(message, marked_chunk(message.sender, node.term, message.snapshot)),
        )


def _is_news(node: Node, message: Message) -> bool:
    """Whether a leader's message is a heartbeat, or brings a full member commands that it can take now."""
    log = node.log
    if node.identity.is_witness is not False or node.snapshots.installing is not None or log.is_slow:
        return False
    if isinstance(message, Append):
        is_next = (message.prev_index, message.prev_term) == (log.last_index, log.last_term)
        return is_next and any(entry.kind == COMMAND for entry in message.entries)
    return not isinstance(message, SnapshotChunk) or message.snapshot.index > log.last_index


def _like(genuine: Message, message: Message) -> Message:
    return _edited(message, incarnation=genuine.incarnation, cluster=genuine.cluster)


def _edited(message: Message, **fields: object) -> Message:
    edited = copy(message)
    for name, value in fields.items():
        setattr(edited, name, value)
    return edited
