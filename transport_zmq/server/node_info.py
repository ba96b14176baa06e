"""What a node reports about itself, as JSON objects: for `quorate status`, HTTP and clients."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from quorate.actors.machine import declared_name, is_store
from quorate.actors.supervision.node import NodeActor
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SessionMachine
from quorate.raft.status import Status
from quorate.transport_zmq.sockets.security import Security


def report(status: Status) -> dict[str, Any]:
    """Return the status of a node as a JSON object.

    The keys are those of `raft.status.Status`.
    """
    configuration = status.configuration
    return {
        "id": status.id,
        "role": status.role,
        "term": status.term,
        "leader": status.leader,
        "first_index": status.first_index,
        "last_index": status.last_index,
        "commit_index": status.commit_index,
        "applied_index": status.applied_index,
        "restoring": _restoring(status.restoring),
        "learner": status.learner,
        "removed": status.removed,
        "witness": status.witness,
        "witness_mode": status.witness_mode,
        "transfer": status.transfer,
        "feature_level": status.feature_level,
        "supported_level": status.supported_level,
        "upgrade_waits_for": list(status.upgrade_waits_for),
        "configuration": {
            "voters": list(configuration.voters),
            "outgoing": list(configuration.outgoing),
            "learners": list(configuration.learners),
            "witnesses": list(configuration.witnesses),
            "addresses": dict(configuration.addresses),
            "priorities": dict(configuration.priorities),
        },
        "followers": [
            {
                "id": follower.id,
                "state": follower.state,
                "match_index": follower.match_index,
                "lag": max(0, status.last_index - follower.match_index),
                "stuck": follower.stuck,
                "heard": follower.heard,
                "silent_ms": follower.silent_ms,
                "no_room": follower.no_room,
                "has_lost": follower.has_lost,
                "restoring": _restoring(follower.restoring),
            }
            for follower in status.followers
        ],
    }


def status_of(actor: NodeActor) -> dict[str, Any]:
    """Return the `report` of a running node, with its identity."""
    return {
        **report(actor.status()),
        "cluster": f"{actor.cluster:x}" if actor.cluster else None,
        "machine": actor.machine_version,
        "incarnation": f"{actor.incarnation:x}" if actor.incarnation else None,
    }


def _restoring(how_far: tuple[int, int] | None) -> dict[str, int] | None:
    return None if how_far is None else {"taken_bytes": how_far[0], "size_bytes": how_far[1]}


def greeting(
    member: str, leader: str | None, machine: StateMachine | None, limits: SessionLimits, frame_bytes: int
) -> dict[str, Any]:
    """Return the handshake fields for a new client. With `ways`, they make up `node_connection.About`."""
    return {
        "member": member,
        "leader": leader,
        "machine": None if machine is None else type(machine).__name__,
        "machine_name": declared_name(machine),
        "is_store": is_store(machine),
        "is_typed": Capabilities(machine).typed is not None,
        "window": limits.window,
        "timeout_ms": limits.timeout_ms,
        "frame_bytes": frame_bytes,
    }


def standing(actor: NodeActor) -> dict[str, Any]:
    """Return what a running node adds to the `greeting`."""
    _, committed = actor.committed
    return {
        **_origin(actor.session_machine),
        # Include both configurations, since a pending change may still be rolled back.
        "members": sorted({*committed.members, *actor.configuration.members}),
        "commit_index": actor.commit_index,
        "feature_level": actor.feature_level,
    }


def _origin(sessions: SessionMachine | None) -> dict[str, Any]:
    """Return what changes in the `greeting` if the cluster began as the store, or may have."""
    if sessions is None:
        return {}
    if sessions.began_as_store:
        # Clients accept either name, so those of the store match `machine`, and those of the machine `machine_name`.
        return {"machine": KeyValue.name, "is_store": sessions.is_store_only}
    return {"may_be_store": True} if sessions.is_store_only is None else {}


def ways(addresses: Mapping[str, str], security: Security | None) -> dict[str, Any]:
    """Return the members' client addresses and, with CURVE, their allowed public keys."""
    keys = {} if security is None else {member: security.keys_of_member(member) for member in addresses}
    shared = {} if security is None or security.secrets is None else {"shared_keys": security.shared_keys}
    return {"addresses": dict(addresses), "keys": keys, **shared}
