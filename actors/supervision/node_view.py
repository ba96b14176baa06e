"""What the other parts of a member see of its node, whether gevent or the simulator runs it."""

from __future__ import annotations

from typing import Any

from quorate.actors.machine_stack import ReplayGuard
from quorate.actors.ports import Clock
from quorate.raft.entries import CONFIGURATION
from quorate.raft.errors import ChangeRefused
from quorate.raft.machines.revocations import Revocations
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SessionMachine
from quorate.raft.members.bootstrap import Bootstrapper
from quorate.raft.members.timekeeper import AWAITED, Timekeeper
from quorate.raft.membership import Configuration, Configurations
from quorate.raft.node import Node
from quorate.raft.status import Status

from .signals import NodeSignals


class NodeView:
    """A running node, between its batches. Subclasses supply its parts, and call `_note_stored` when it starts.

    Attributes:
        has_replayed: whether the state machine has become at least as new as it was before the node restarted.
        has_state: False for a witness, whose `session_machine` is None.
        signals: tell the member's other parts what has changed.
    """

    _node: Node
    _clock: Clock
    _sessions: SessionMachine | None
    _replay: ReplayGuard | None
    _timekeeper: Timekeeper
    _frozen: tuple[int | None] | None = None  # `current_ms` as it was when the node came to be held

    def check_replayed(self) -> None:
        """Update `has_replayed`. Call this after each batch, until it is true."""
        node, log = self._node, self._node.log
        index = log.readable_index
        if self._replay is not None and self._replay.typed.release.trust.contradiction:
            # Only entries up to the last certain state count. Under load, the batch that restores a fetched state may
            # already contradict it.
            index = min(index, self._replay.typed.release.trust.base_index)
        if not index or node.snapshots.restoring is not None or node.is_held():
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
    def current_ms(self) -> int | None:
        """When that was, for any thread. It counts a leader's latest contact only once `staleness_ms` has."""
        frozen = self._frozen
        if not self._timekeeper.has_had_time:
            return None  # local readers could see keys that expired before the start
        return self._node.reads.current_ms if frozen is None else frozen[0]

    def follow_hold(self) -> None:
        """Keep `current_ms` from advancing while the node is held, since another cluster may take writes then."""
        self._frozen = (self._frozen or (self._node.reads.current_ms,)) if self._node.is_held() else None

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
    def replaced_by(self) -> int:
        """The incarnation that has this node's id, if the node was told so with its removal; otherwise 0."""
        return self._node.identity.removal.bound if self.is_removed else 0

    @property
    def was_outside(self) -> bool:
        """Whether the log still shows a time at which the cluster had no member with this id."""
        return any(each.cluster and self._node.id not in each.members for each in self._node.log.configurations.all)

    def ask_if_removed(self) -> None:
        """Ask the other members now whether this node has been removed, instead of after a timeout."""
        self._node.identity.removal.ask(0)
        self._tick()

    def withdraw_promotion(self) -> None:
        """Fail the membership change in progress, if it is still waiting for a new voter to catch up."""
        if self._node.leading is not None:
            refusal = ChangeRefused("the promotion was withdrawn: a learner has not caught up in time")
            self._node.leading.reconfiguration.withdraw(refusal)
            self._tick()

    def bootstrap(self, configuration: Configuration) -> None:
        """Give a node that started without a configuration its initial one, unless a leader has sent it one."""
        node = self._node
        if not node.configuration.members:
            now = node.pass_time(self._clock.now_ms())
            node.log.configurations = Configurations(0, configuration)
            node.follow_configuration(now)
            node.eligibility.bootstrapper = Bootstrapper.of(node, now)  # a refusal by any member still stops it (M12)
            self._tick()

    @property
    def term(self) -> int:
        """The node's current term."""
        return self._node.term

    @property
    def vote_term(self) -> int:
        """The current term if this node has voted in it; otherwise 0."""
        return 0 if self._node.vote is None else self._node.term

    @property
    def bootstrap_term(self) -> int | None:
        """The term of the entry that gave the cluster its id; None unless that entry is in the log."""
        log = self._node.log
        indexes = () if log.base_index or not self.cluster else range(1, log.last_index + 1)
        return next((log.term_at(index) for index in indexes if log.configurations.at(index).cluster), None)

    @property
    def yield_reason(self) -> str:
        """Why the node refuses commands and reads; empty unless its cluster yields (contract M19)."""
        return self._node.yield_reason

    def set_yield_reason(self, reason: str) -> None:
        self._node.yield_reason = reason
        self._tick()

    @property
    def is_held(self) -> bool:
        """Whether the node serves nothing, because its cluster has stopped, or it is not cleared."""
        return self._node.is_held()

    @property
    def is_cleared(self) -> bool:
        return self._node.is_cleared

    def set_cleared(self, is_cleared: bool) -> None:
        """Say whether the cluster is known to be the one that may serve from the member's bucket (contract M28)."""
        self._node.is_cleared = is_cleared
        self._tick()

    @property
    def may_reconfigure(self) -> bool:
        """Whether this node leads, has committed in its term, and has no change in progress (contract M2)."""
        node = self._node
        leader = node.leading
        if leader is None or node.transfer is not None or leader.reconfiguration.ticket or node.configuration.joint:
            return False
        return node.log.commit_index >= max(leader.first_index, node.log.configurations.newest_index)

    def set_stopped(self, is_stopped: bool) -> None:
        """Append a stop, or the entry that resumes (contract M27). The node must be one that `may_reconfigure`."""
        node = self._node
        assert node.leading is not None
        configuration = node.configuration.replaced(stop_index=node.log.last_index + 1 if is_stopped else 0)
        node.leading.append(CONFIGURATION, configuration.encode(), node.pass_time(self._clock.now_ms()))
        self._tick()

    def has_acknowledged(self, follower: str) -> bool:
        """Whether this node leads, and a follower has acknowledged any entry in its term."""
        leader = self._node.leading
        return leader is not None and follower in leader.progress and leader.progress[follower].match_index > 0

    def silence_ms(self, member: str) -> int:
        """Return how much longer than a quorum another member has been silent; 0 unless this node leads."""
        leader = self._node.leading
        if leader is None or member not in leader.progress:
            return 0
        heard_ms = leader.quorum_heard_ms(self._node.now)  # not the clock: the leader itself may have been paused
        return heard_ms - leader.progress[member].heard_ms

    def has_other_code(self, member: str) -> bool:
        """Whether this node leads, and a replica of a typed machine reports other code than that in force."""
        return self._node.leading is not None and member in self._node.leading.transfers.unfit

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
    def hears_leader(self) -> bool:
        """Whether this node leads, or has recently heard its leader. A learner keeps its `leader` when that is gone."""
        return self._node.role.hears_leader(self._clock.now_ms())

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
        """The index of the last entry that this node knows to be committed; 0 while that `_is_tentative`."""
        return 0 if self._is_tentative else self._node.log.commit_index

    @property
    def applied_index(self) -> int:
        """The last entry that the state machine reflects; 0 during a restore, and while that `_is_tentative`."""
        return 0 if self._is_tentative else self._node.log.readable_index

    @property
    def _is_tentative(self) -> bool:
        """Whether the cluster may yet give way to one with lower indexes, so that no program must learn of its own."""
        return not self.has_replayed and self._node.is_held()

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
    def root(self) -> int:
        """The id by which programs know the cluster, which a continuation keeps (contract M28); 0 like `cluster`."""
        node = self._node
        cluster = node.identity.cluster
        return (node.configuration.root or cluster) if node.configuration.cluster == cluster else cluster

    @property
    def incarnation(self) -> int:
        """The id of this member's storage, by which peers detect a replaced disk; 0 if it has none (contract M6)."""
        return self._node.identity.incarnation

    @property
    def feature_level(self) -> int:
        """The active feature level, as far as the node knows (contract M10)."""
        return self._node.features.level

    @property
    def holds_level(self) -> bool:
        """Whether the state machine keeps the feature level from rising."""
        return self._node.features.is_held

    @property
    def machine_version(self) -> dict[str, Any] | None:
        """The state machine's name, active version and newest supported version; None for a witness."""
        if self._sessions is None:
            return None
        version = self._sessions.version
        return {"name": version.name or None, "version": version.in_force, "newest": version.newest}

    @property
    def release(self) -> dict[str, Any] | None:
        """The code in force and who has other code, as in `/status`; None unless a typed machine's code is in force."""
        return None if self._replay is None else self._replay.release_status()

    @property
    def machine_failures(self) -> int:
        """The number of commands and alarms whose exception the state machine caught."""
        return 0 if self._sessions is None else self._sessions.failures

    @property
    def diverged(self) -> tuple[str, ...]:
        """The members that failed their last state comparison; known only to the leader (contract M16)."""
        if self._sessions is None or self._node.leading is None:
            return ()
        return tuple(id for id in self._node.configuration.members if id in self._sessions.state.diverged)

    @property
    def own_queries(self) -> list[str]:
        """The queries that a member with the code in force could not answer as this one does."""
        return [] if self._replay is None else self._replay.typed.release.own_queries()

    @property
    def is_replacing_state(self) -> bool:
        """Whether a transfer is replacing a provisional state. Calls wait for it, but it is no reason to be unready."""
        return self._replay is not None and self._replay.is_replacing

    @property
    def replay_obstacle(self) -> str:
        """Why a typed machine's replica cannot get the state, or what a switch of its code waits for; or ""."""
        return "" if self._replay is None else self._replay.obstacle

    def why_machine_not_ready(self) -> str:
        """Return why a typed machine or the store keeps this member from being ready, or ""."""
        reason = "" if self._replay is None else self._replay.why_not_ready()
        return reason or (AWAITED if not self._timekeeper.has_had_time and self._timekeeper.is_awaited() else "")

    @property
    def session_limits(self) -> SessionLimits | None:
        """The session limits as of the last applied entry; None for a witness."""
        return None if self._sessions is None else self._sessions.limits

    @property
    def sessions(self) -> int | None:
        """The number of client sessions as of the last applied entry; None for a witness."""
        return None if self._sessions is None else self._sessions.sessions

    def session_used_ms(self, id: int) -> int | None:
        """Return the log time of a session's last use; None if it is unknown."""
        return None if self._sessions is None else self._sessions.used_ms(id)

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
        log = self.log = self._node.log
        self.session_machine, self.has_state = self._sessions, self._sessions is not None
        self._stored = (log.last_term, log.last_index) if self.configuration.members else None
        self.has_replayed = False
        self.signals = NodeSignals()

    def _tick(self) -> None:
        """Make the node run another batch, unless it is down."""
        raise NotImplementedError
