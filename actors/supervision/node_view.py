"""What the other parts of a member see of its node, whether gevent or the simulator runs it."""

from __future__ import annotations

from typing import Any

from actors.ports import Clock
from actors.replay_check import ReplayCheck
from raft.machines.revocations import Revocations
from raft.machines.session_table import SessionLimits
from raft.machines.sessions import SessionMachine
from raft.members.checksum_comparison import ChecksumReport
from raft.membership import Configuration
from raft.node import Node
from raft.status import Status


class NodeView:
    """A running node, between its batches. Subclasses supply its parts, and call `_note_stored` when it starts.

    Attributes:
        has_replayed: whether the state machine has become at least as new as it was before the node restarted.
    """

    _node: Node
    _clock: Clock
    _sessions: SessionMachine | None
    _replay: ReplayCheck | None

    def check_replayed(self) -> None:
        """Update `has_replayed`. Call this after each batch, until it is true."""
        node, log = self._node, self._node.log
        index = log.readable_index
        if not index or node.snapshots.restoring is not None:
            return
        if self._stored is None:  # it may be replacing a lost disk, so it has to catch up with the leader
            is_added = log.configurations.at(index).has(node.id, self.incarnation)
            self.has_replayed = is_added and self.staleness_ms() is not None
        else:
            # An earlier run applied only stored entries, and those that are committed precede any of a later term.
            # A heartbeat proves nothing here: it may have been sent before that run applied its last entries.
            self.has_replayed = (log.term_at(index) or 0, index) >= self._stored

    def status(self) -> Status:
        """Return the node's status, which is never mid-update: no other greenlet runs during a batch."""
        return self._node.status()

    def staleness_ms(self) -> int | None:
        """Return the time since the state machine was last known to be up to date; None if it never was."""
        return self._node.staleness_ms(self._clock.now_ms())

    @property
    def accepted_ms(self) -> int | None:
        """When the node was last up to date, if the cluster had bound its id to its incarnation; otherwise None."""
        node = self._node
        is_bound = self.committed[1].incarnations.get(node.id) == self.incarnation
        return node.reads.current_ms if is_bound and self.staleness_ms() is not None else None

    @property
    def batch_ms(self) -> int:
        """The time of the node's latest batch."""
        return self._node.now

    @property
    def is_removed(self) -> bool:
        """Whether the node knows that it was removed from the cluster."""
        return self._node.identity.removal.is_removed

    @property
    def is_out_of_space(self) -> bool:
        """Whether the disk is full, and so little is left of the reserve that a command may be refused."""
        space = self._node.disk_space
        return space.is_full and space.free_bytes < self._node.config.max_entry_bytes

    @property
    def leader(self) -> str | None:
        """The leader of the current term, if this node knows it."""
        return self._node.role.leader

    @property
    def configuration(self) -> Configuration:
        """The latest configuration in the log, which takes effect even before it is committed (contract M3)."""
        return self._node.configuration

    @property
    def committed(self) -> tuple[int, Configuration]:
        """The commit index, and the configuration as of that entry."""
        log = self._node.log
        return log.commit_index, log.configurations.at(log.commit_index)

    @property
    def commit_index(self) -> int:
        """The index of the last entry that this node knows to be committed."""
        return self._node.log.commit_index

    def has_applied(self, index: int) -> bool:
        """Whether the state machine reflects the entry at this index; False during a restore."""
        return self._node.log.readable_index >= index

    def announce_commit(self) -> None:
        """Send the followers a delayed commit notice in the next batch, because one of them is waiting for it."""
        leader = self._node.leading
        if leader is not None and leader.commit_notice.due_ms is not None:
            leader.commit_notice.hurry(self._node.now)
            self._tick()

    @property
    def committed_on_disk(self) -> tuple[int, Configuration]:
        """Like `committed`, but limited to what is durable on the local disk."""
        log = self._node.log
        return log.appliable_index, log.configurations.at(log.appliable_index)

    @property
    def cluster(self) -> int:
        """The cluster id; 0 until the node knows that the id is committed (contract M9)."""
        return self._node.identity.cluster

    @property
    def incarnation(self) -> int:
        """The id of this member's storage, by which peers detect a replaced disk; 0 if it has none (contract M6)."""
        return self._node.identity.incarnation

    @property
    def feature_level(self) -> int:
        """The active feature level, as far as the node knows (contract M10)."""
        return self._node.features.level

    @property
    def machine_version(self) -> dict[str, Any] | None:
        """The state machine's name, active version and newest supported version; None for a witness."""
        if self._sessions is None:
            return None
        version = self._sessions.version
        return {"name": version.name or None, "version": version.in_force, "newest": version.newest}

    @property
    def machine_failures(self) -> int:
        """The number of commands and alarms whose exception the state machine caught."""
        return 0 if self._sessions is None else self._sessions.failures

    @property
    def diverged(self) -> tuple[str, ...]:
        """The members that failed their last state comparison; known only to the leader (contract M16)."""
        if self._sessions is None or self._node.leading is None:
            return ()
        diverged = [*self._sessions.state.diverged, *getattr(self._node.extensions.get(ChecksumReport), "diverged", ())]
        return tuple(id for id in self._node.configuration.members if id in diverged)

    def why_machine_not_ready(self) -> str:
        """Return why a typed machine keeps this member from being ready, or ""."""
        return "" if self._replay is None else self._replay.why_not_ready()

    @property
    def session_limits(self) -> SessionLimits | None:
        """The session limits as of the last applied entry; None for a witness."""
        return None if self._sessions is None else self._sessions.limits

    @property
    def sessions(self) -> int | None:
        """The number of client sessions as of the last applied entry; None for a witness."""
        return None if self._sessions is None else self._sessions.sessions

    @property
    def revocations(self) -> Revocations | None:
        """The revoked client tokens as of the last applied entry; None for a witness."""
        return None if self._sessions is None else self._sessions.revocations

    @property
    def is_current(self) -> bool:
        """Whether the state reflects all earlier terms and, on a follower, has recently been up to date."""
        node = self._node
        if self._sessions is None or node.log.term_at(node.log.readable_index) != node.term:
            return False
        if node.leading is not None:
            return True
        staleness_ms = self.staleness_ms()
        return staleness_ms is not None and staleness_ms <= 2 * node.config.election_timeout_ms

    def _note_stored(self) -> None:
        log = self._node.log
        self._stored = (log.last_term, log.last_index) if self.configuration.members else None
        self.has_replayed = False

    def _tick(self) -> None:
        """Make the node run another batch, unless it is down."""
        raise NotImplementedError
