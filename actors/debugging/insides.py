"""A node's internal state and all actors' mailboxes, as JSON objects with user data redacted."""

from __future__ import annotations

import sys
import threading
from typing import TYPE_CHECKING, Any

from pykka import ActorRegistry

from quorate.actors.logging.stack import stack_of
from quorate.actors.runtime.gevent_actor import GeventInbox

from .redaction import figures

if TYPE_CHECKING:
    from quorate.raft.node import Node

_PARTS = ("role", "log", "snapshots", "reads", "outbox", "eligibility", "disk_space", "features")


def of_node(node: Node, now_ms: int, alarm_ms: int | None) -> dict[str, Any]:
    """Describe a node for debugging: its fields, timers and in-flight window per follower.

    `alarm_ms` is the node's next wake-up time, if any.
    """
    leader = node.leading
    deadlines = {
        "alarm": alarm_ms,
        "next": node.deadline,
        "role": node.role.deadline,
        "reads": node.reads.deadline,
        "eligibility": getattr(node.eligibility.bootstrapper, "deadline", None),
        "transfer": None if node.transfer is None else node.transfer.deadline,
    }
    return {
        "node": figures(node),
        **{part: figures(getattr(node, part)) for part in _PARTS},
        "dropped": dict(node.dropped),
        "windows": {} if leader is None else {id: figures(progress) for id, progress in leader.progress.items()},
        "now_ms": now_ms,
        "timers_ms": {name: None if due is None else due - now_ms for name, due in deadlines.items()},
    }


def of_actors() -> list[dict[str, Any]]:
    """Return the running actors of this process, with their queued messages counted by type."""
    return [
        {"actor": actor.actor_class.__name__, "urn": actor.actor_urn, "mailbox": actor.actor_inbox.kinds()}
        for actor in ActorRegistry.get_all()
        if isinstance(actor.actor_inbox, GeventInbox)
    ]


def of_threads() -> dict[str, str]:
    """Return the stack of each thread, by its name."""
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    return {f"{names.get(id, 'unknown')} {id}": stack_of(frame) for id, frame in sys._current_frames().items()}
