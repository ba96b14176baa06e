"""The state of a member: liveness, readiness and statistics."""

from __future__ import annotations

import importlib.metadata
import time
from pathlib import Path
from typing import Any

from quorate.actors.runtime.gevent_actor import describe
from quorate.actors.supervision.node import NodeActor
from quorate.actors.supervision.supervisor import Supervisor
from quorate.raft.features import MIN_LEVEL
from quorate.raft.machines.kv import KeyValue
from quorate.system import files
from quorate.transport_zmq.errors import UPGRADE_FIRST
from quorate.transport_zmq.sockets.network import Network

from .advice import LEVEL_TOO_LOW, MACHINE_HOLDS_LEVEL, REMOVED, on_refusal
from .group_status import groups_in
from .member_addresses import MemberAddresses
from .membership import Membership
from .options import AUTO
from .ports import Peers
from .queue_status import queues_in
from .settings import Settings

VERSION = importlib.metadata.version("quorate-raft")


class State:
    """Reports a member's liveness, readiness and status.

    Attributes:
        ending: why the member is shutting down, in a few words; empty while it is not.
    """

    def __init__(
        self,
        settings: Settings,
        network: Network,
        transport: Peers,
        actor: NodeActor,
        supervisor: Supervisor,
        addresses: MemberAddresses,
        membership: Membership,
    ) -> None:
        self.ending = ""
        self.security = network.security
        self._settings = settings
        self._statistics = network.statistics
        self._transport = transport
        self._actor = actor
        self._supervisor = supervisor
        self._addresses = addresses
        self._membership = membership
        self._began_s = time.monotonic()
        self._replicated: dict[str, list[dict[str, Any]]] = {}
        self._replicated_index = -1  # the applied index that `_replicated` describes

    @property
    def is_alive(self) -> bool:
        """Whether the node is running. The call itself shows that the event loop is responsive."""
        return self._supervisor.running or bool(self.ending)

    def why_not_ready(self) -> str:
        """Return a short reason why this member is not ready for clients; empty if it is ready."""
        if self.ending:
            return self.ending
        if not self._supervisor.running:
            return "the node is down"
        is_removed = self._actor.is_removed and self._settings.join != AUTO
        if reason := self._actor.yield_reason or ("" if is_removed else self._membership.problem):
            return reason
        member = self._supervisor.status()
        if member.refused is not None:
            return self._settings.spelled(on_refusal(member.refused))
        status = self._actor.status()
        if not status.configuration.members:
            return "it waits to be added to a cluster"
        if status.removed:
            return self._settings.spelled(REMOVED)
        if self._actor.is_out_of_space:
            return "the disk is full"
        if status.restoring is not None and not self._actor.is_replacing_state:
            taken_bytes, size_bytes = status.restoring
            return f"its state machine is being restored: {100 * taken_bytes // size_bytes} % of {size_bytes:,} bytes"
        if status.leader is None:
            missing = self._settings.spelled(self._addresses.missing())
            return f"no leader is known: {missing}" if missing else "no leader is known"
        if status.configuration.feature_level < MIN_LEVEL:
            advice = MACHINE_HOLDS_LEVEL if self._actor.holds_level else UPGRADE_FIRST
            return self._actor.replay_obstacle or LEVEL_TOO_LOW.format(status.configuration.feature_level, advice)
        if not self._actor.has_state:
            return ""  # a witness serves only other members
        staleness_ms = self._actor.staleness_ms()
        is_stale = staleness_ms is None or staleness_ms > 2 * self._settings.election_timeout_ms
        if is_stale or not self._actor.has_replayed or status.feature_level < MIN_LEVEL:
            return self._actor.replay_obstacle or f"it has not caught up with {status.leader}"
        return self._actor.why_machine_not_ready()

    @property
    def waits_to_be_added(self) -> bool:
        """Whether the node has not been added to a cluster yet, or was removed."""
        status = self._actor.status()
        return status.removed or not status.configuration.members

    def _fingerprints(self) -> list[str]:
        secrets = None if self.security is None else self.security.secrets
        return [] if secrets is None else secrets.fingerprints

    def facts(self) -> dict[str, Any]:
        """Return the runtime's fields of the member's status, as a JSON object."""
        refused = self._supervisor.status().refused
        statistics = self._statistics
        why_not = self.why_not_ready()
        return {
            "version": VERSION,
            "uptime_s": round(time.monotonic() - self._began_s, 3),
            "wall_ms": int(1000 * time.time()),
            "ready": not why_not,
            "why_not_ready": why_not or None,
            "address": self._transport.book.own or None,
            "http_peers": self._settings.http_peers,
            "election_timeout_ms": self._settings.election_timeout_ms,
            "made_as_witness": not self._actor.has_state,
            "disk_full": self._actor.status().disk_full,
            "snapshot_failure": self._snapshot_failure(),
            "diverged": list(self._actor.diverged),
            "release": self._actor.release,
            "sizes": self._actor.sizes,
            "disk_bytes": _bytes_in(self._settings.data_dir),
            "refused_by": None if refused is None else refused.by,
            "sessions": self.sessions(),
            **self.replicated(),
            "bucket": self.bucket(),
            "sync": self._settings.sync.text,
            "encrypted": self.security is not None,
            "secrets": self._fingerprints(),
            "transport": {
                "wire_version": self._transport.wire_version,
                "connected": self.connected(),
                "frames_sent": statistics.frames_sent,
                "bytes_sent": statistics.bytes_sent,
                "messages_sent": statistics.messages_sent,
                "frames_received": statistics.frames_received,
                "bytes_received": statistics.bytes_received,
                "messages_received": statistics.messages_received,
                "connections": statistics.connections,
                "handshakes": statistics.handshakes,
                "dropped": dict(statistics.dropped),
                "refused": dict(statistics.refused),
            },
        }

    def bucket(self) -> dict[str, Any] | None:
        """Return the bucket's address, the age of its newest backup and of the first change after that; or None."""
        keeper = self._membership.keeper
        return None if keeper is None else keeper.facts()

    def connected(self) -> dict[str, bool]:
        """Return whether each of the other members can be reached.

        The transport also knows nodes that it only answers, such as a member that was removed.
        """
        members = self._actor.configuration.members
        connected = self._transport.connected
        return {id: connected[id] for id in connected if id in members or not members}  # a joining node has none yet

    def replicated(self) -> dict[str, Any]:
        """Return the fields of the status that describe queues, schedules and groups, and how current they are."""
        from .schedules import schedules_in

        index = self._actor.applied_index
        if index != self._replicated_index:
            store = self._actor.store
            if isinstance(store, KeyValue) and index:
                self._replicated = {
                    "queues": queues_in(store),
                    "schedules": schedules_in(store),
                    "groups": groups_in(store),
                }
            else:
                self._replicated = {"queues": [], "schedules": [], "groups": []}
            self._replicated_index = index
        return {**self._replicated, "staleness_ms": self._actor.staleness_ms()}

    def _snapshot_failure(self) -> str | None:
        failure = self._actor.snapshot_failure
        if failure is None:
            return None
        return getattr(failure, "public_text", "") or describe(failure, with_text=False)

    def sessions(self) -> dict[str, int] | None:
        """Return the number of client sessions and its limit; None without a state machine."""
        limits = self._actor.session_limits
        if limits is None:
            return None
        return {"open": self._actor.sessions or 0, "most": limits.sessions}


def _bytes_in(directory: Path) -> int | None:
    """Return the disk space used by a directory's files, or None if it cannot be determined."""
    try:
        return sum(files.allocated_bytes(file.stat()) for file in directory.iterdir())
    except OSError:  # the directory does not exist yet, or a file was deleted meanwhile
        return None
