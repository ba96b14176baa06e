"""One member of a cluster as a gevent actor: `raft.driver.actor.RaftActor` with its ports and a mailbox.

Once the actor has stopped, for any reason, the node sets no timers, sends no messages and writes nothing. A pending
proposal fails with an unknown outcome, or is rejected if it was still in the mailbox.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Any, NamedTuple

from quorate.actors.debugging import insides
from quorate.actors.errors import NodeStopped
from quorate.actors.log import logger
from quorate.actors.machine import Reader, store_beside
from quorate.actors.machine_guard import MachineGuard
from quorate.actors.machine_stack import MachineStack, Monitors, build_stack
from quorate.actors.ports import Clock, Notes, Observer, Storage, Transport, Wall
from quorate.actors.runtime.gevent_actor import MAX_TURN_S, GeventActor, GeventInbox, describe
from quorate.actors.runtime.timers import SystemWall
from quorate.raft.config import Config
from quorate.raft.driver.actor import Tick
from quorate.raft.driver.server import SharingActor, TypedActor, server_actor
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SessionMachine, SnapshotSessionMachine
from quorate.raft.members.tenure import Tenure, Tenures
from quorate.raft.membership import Configuration
from quorate.raft.node import Node

from .node_view import NodeView
from .runner import GeventRunner, Runner
from .state_lock import StateLock

if TYPE_CHECKING:
    from quorate.actors.metrics.node import NodeMetrics
    from quorate.actors.tracing.member import MemberTracing
    from quorate.raft.members.lease_holder import LeaseHolder


class NodeParts(NamedTuple):
    """What a runner needs to run a node's batches itself, and to check them."""

    behaviour: SharingActor
    stack: MachineStack
    tenures: Tenures


class NodeActor(GeventActor, NodeView):
    """The actor that runs one Raft node.

    Args:
        id: the member's id, which must be in `configuration` if that is given.
        configuration: the members of a new cluster; None to join an existing one. A stored configuration overrides it.
        seed: seeds the election timeouts; must differ between members and between starts.
        storage: the member's storage, which is loaded before the actor starts.
        machine: a fresh state machine, which the node restores from its snapshot and log; None for a witness.
        limits: the session limits that apply until the log sets others; the same on every member.
        wanted_limits: the limits that this member proposes when it leads; `limits` if None (see `SessionMachine`).
        metrics: the node's metrics, if any. Their counters are updated only if they also receive the node's events.
        on_down: called with the exception if the node failed, or with None if it was stopped. Not called after `crash`.
        tracing: optional; notified of the entries that the node stores and applies.
        notes, accepted, make_spare, label: for a typed machine; see `Guards`.
        runner, wall: gevent and the system's wall clock if None. With another runner, start the node through that.
        new_store: see `store_beside`.
        is_stand_in: see `Node`.

    Raises:
        InvalidConfig: the id is not a member.
        InvalidRestore: the stored data is inconsistent.

    Attributes:
        machine: the user's state machine; None for a witness.
        state_lock: lets other threads read the state machine.
    """

    def __init__(
        self,
        id: str,
        configuration: Configuration | None,
        config: Config,
        seed: int,
        *,
        clock: Clock,
        storage: Storage,
        transport: Transport,
        machine: StateMachine | None,
        limits: SessionLimits,
        wanted_limits: SessionLimits | None = None,
        observer: Observer,
        on_down: Callable[[BaseException | None], None],
        metrics: NodeMetrics | None = None,
        tracing: MemberTracing | None = None,
        notes: Notes | None = None,
        accepted: Collection[str] = (),
        runner: Runner | None = None,
        wall: Wall | None = None,
        new_store: Callable[[StateMachine], KeyValue | None] = store_beside,
        make_spare: Callable[[], SessionMachine] | None = None,
        label: str | None = None,
        is_stand_in: bool = False,
    ) -> None:
        self._runner = runner = runner or GeventRunner()
        super().__init__()
        self.id = id
        restored = storage.load()
        skipped = getattr(storage, "skipped", {})
        trace = None
        if tracing is not None:
            from quorate.actors.tracing.ports import TracedMachine, TracedStorage  # most members are not traced

            storage = TracedStorage(storage, tracing)
            trace = partial(TracedMachine, tracing=tracing)
        self._storage = storage
        self._transport = transport
        self._clock = clock
        self._timer = runner.timer(self.actor_ref, clock, self._postpone_tick)
        self._on_down = on_down
        self._failure: str | None = None
        self._node = Node(id, configuration, config, restored, seed, clock.now_ms())
        typed_actor = TypedActor
        if is_stand_in:
            from quorate.raft.driver.stand_in import StandInActor

            self._node.is_stand_in = True
            self._node.features.is_held = True
            typed_actor = StandInActor
        monitors = Monitors(
            guard=MachineGuard,
            measure=None if metrics is None else metrics.commands.measured,
            trace=trace,
        )
        wall = wall or SystemWall()
        self._stack = build_stack(
            self._node,
            machine,
            limits,
            wanted_limits=wanted_limits,
            new_store=new_store,
            skipped=skipped,
            monitors=monitors,
            wall=wall,
            notes=notes,
            accepted=accepted,
            make_spare=make_spare,
            label=label,
        )
        self._sessions = self._stack.sessions
        self._replay = self._stack.replay
        self.machine: Any = machine
        self.reader = Reader(machine)
        self.state_lock = StateLock()
        self._note_stored()
        self._restorer = runner.restorer(self.actor_ref, self.state_lock)
        ports = (clock, self._timer, transport, storage, self._stack.top, observer, self._restorer)
        self._raft = server_actor(
            self._node,
            *ports,
            runner.lateness(self),
            self.state_lock,
            runner.slicer(),
            wall=clock if hasattr(clock, "wall_ms") else wall,  # see `ClusterClock`
            store=self._stack.store,
            typed_actor=typed_actor,
        )
        self._timekeeper = self._raft.timekeeper
        self._raft.shared.on_unreadable = partial(_log_unreadable, id)
        self.on_receive = self._raft.on_receive  # type: ignore[method-assign]
        self.actor_inbox.may_wait = self._raft.can_defer
        self._tenures = Tenures(self._node)
        self._metrics = metrics
        if metrics is not None:
            metrics.begin(self, self._node)
            self.tell_all = partial(self._tell_all_timed, metrics)  # type: ignore[method-assign]

    def update_tenure(self, has_jobs: bool) -> Tenure | None:
        """Return the node's tenure as leader, if it has one. Call this between batches; see `Tenures.update`."""
        if self._tenures.update(self._clock.now_ms(), has_jobs):
            self.actor_ref.tell(Tick())
        return self._tenures.current

    @property
    def parts(self) -> NodeParts:
        """For the node's runner only. The rest of a member uses the `NodeView`."""
        return NodeParts(self._raft, self._stack, self._tenures)

    @property
    def store(self) -> KeyValue | None:
        """The key-value store: the machine itself, or the one beside it. None for a witness or a wrapped store."""
        return self._stack.store

    @property
    def sizes(self) -> dict[str, Any]:
        """The size and quota of a typed machine and of the store, and the cost of a snapshot, as far as it has them."""
        sizes = {}
        if isinstance(self._raft, TypedActor):
            sizes["machine"] = self._raft.meter.status()
        if self.store is not None:
            sizes["store"] = {"bytes": self.store.used_bytes, "quota": self.store.quota_bytes}
        last = self._raft.snapshots
        if last is not None and self.has_state:
            sizes["snapshot"] = {"bytes": last.size_bytes, "pause_ms": last.stall_ms, "duration_ms": last.duration_ms}
        return sizes

    def request_snapshot(self, min_index: int, reply: Callable[[Exception | None, Any], None]) -> None:
        """Ask for a snapshot for another process's copy; see `SharedSnapshots.add_copy`."""
        assert isinstance(self._sessions, SnapshotSessionMachine)
        self._raft.shared.add_copy(min_index, self._sessions.snapshot, reply, self._clock.now_ms())
        self._tick()

    def withdraw_snapshot_request(self, reply: Callable[[Exception | None, Any], None]) -> None:
        self._raft.shared.withdraw(reply)

    def hold_read_lease(self) -> LeaseHolder:
        """Return the part with which this member takes read leases (contract L6). Call this once."""
        self._raft.begin_marking()
        return self._raft.holder

    def want_read_lease(self) -> None:
        """Keep a read lease for a while, if the holder has marks."""
        if self._raft.holder.want(self._clock.now_ms()):
            self._tick()

    def set_leaving(self, is_leaving: bool) -> None:
        """Say whether the member is about to stop, so that no write should come to wait for its read lease."""
        self._raft.holder.set_leaving(is_leaving)
        self._tick()

    @property
    def is_term_stored(self) -> bool:
        """Whether the node's term is on its disk. Until then, its messages wait."""
        return self._node.outbox.hard_state_is_durable

    def require_disks(self, count: int) -> None:
        """Answer no command before this many voters have it, and refuse commands while fewer are present (M24)."""
        self._raft.min_disks = count

    def why_paused(self) -> str:
        """Return why this node leads and yet refuses commands, or ""."""
        return self._raft.why_paused(self._node.now)

    def skip_election_timeout(self) -> None:
        """Campaign as soon as the state is restored. This is for a sole voter, which has no leader to wait for."""
        self.signals.batch.add(self._campaign_if_restored)
        self._tick()

    def _campaign_if_restored(self) -> None:
        node = self._node
        if node.snapshots.restoring is not None:
            return  # a campaign now would be postponed by a whole election timeout
        self.signals.batch.discard(self._campaign_if_restored)
        if node.role.name == "follower":
            node.role.deadline = self._clock.now_ms()
            self._tick()

    @property
    def is_typed(self) -> bool:
        """Whether the node has the state of a typed machine."""
        return isinstance(self._raft, TypedActor)

    @property
    def is_working(self) -> bool:
        """Whether a typed machine's whole state is being restored, checked or handed to the next code."""
        raft = self._raft
        return isinstance(raft, TypedActor) and (raft.is_working or raft.node.snapshots.restoring is not None)

    def hand_over_code(self) -> bool:
        """Announce a stop to the other replicas of a typed machine; return whether to wait for a switch of code."""
        return isinstance(self._raft, TypedActor) and self._raft.hand_over_code()

    @property
    def has_code_in_force(self) -> bool:
        """Whether this leader's release has taken the state over; always so without a typed machine."""
        return not isinstance(self._raft, TypedActor) or self._raft.has_code_in_force()

    def take_last_snapshot(self) -> bool:
        """Ask for a snapshot of a typed machine, so that the next start replays nothing; return whether to wait."""
        return isinstance(self._raft, TypedActor) and self._raft.take_last_snapshot()

    def keep_saved(self, is_wanted: bool) -> None:
        """Whether a typed machine's snapshot follows every command, so that a kill leaves nothing to replay."""
        if isinstance(self._raft, TypedActor):
            self._raft.keep_saved(is_wanted)

    def cancel_stop(self) -> None:
        """Take commands again after `take_last_snapshot`."""
        if isinstance(self._raft, TypedActor):
            self._raft.cancel_stop()

    @property
    def needs_last_snapshot(self) -> bool:
        """Whether a typed machine has run commands that a snapshot could cover, and none does."""
        raft = self._raft
        return isinstance(raft, TypedActor) and raft.idle_snapshots.has_unsaved and raft.last_snapshot.is_allowed()

    @property
    def receipt(self) -> str:
        """The token that `quorate wal skip` needs if a failing command stopped this member; otherwise empty."""
        return "" if self._stack.guard is None else self._stack.guard.receipt

    def check_command(self, command: bytes) -> None:
        """Raise `EntryTooLarge` if a command exceeds the state machine's decoding limits (contract A3)."""
        if self._sessions is not None and self._sessions.typed is not None:
            self._sessions.typed.check(command)

    @property
    def snapshot_failure(self) -> Exception | None:
        """The exception from the last snapshot, if it failed. The log grows until a snapshot succeeds."""
        return None if self._raft.snapshots is None else self._raft.snapshots.failure

    @property
    def position(self) -> dict[str, Any]:
        """The term, role and commit index, for log lines. Safe to read from any thread."""
        node = self._node
        role = "down" if self.actor_stopped.is_set() else node.role.name
        return {"term": node.term, "role": role, "index": node.log.commit_index}

    def listen(self, level: int) -> None:
        """Set the minimum level of the events that the observer receives."""
        self._node.tracer.listen(level)

    def insides(self) -> dict[str, Any]:
        """Return the state of the node for debugging, as a JSON object; see `actors.debugging.insides`."""
        return {
            "mailbox": self.actor_inbox.kinds(),
            **insides.of_node(self._node, self._clock.now_ms(), self._timer.deadline_ms),
        }

    def _tell_all_timed(self, metrics: NodeMetrics, messages: Iterable[Any]) -> None:
        messages = tuple(messages)
        metrics.requests.start(messages)
        super().tell_all(messages)

    def on_start(self) -> None:
        self._storage.open(self.actor_ref)
        self._transport.open(self.actor_ref)
        self._raft.on_start()

    def on_drained(self) -> None:
        """Flush the batch's writes, messages and replies."""
        self._raft.on_drained()
        self.after_batch()

    def after_batch(self) -> None:
        """Tell the member's other parts what the batch has changed."""
        if not self.has_replayed:
            self.check_replayed()
        if self._metrics is not None:
            self._metrics.after_turn(self._node, self._until_s - MAX_TURN_S)
        self.signals.after_batch(self._node)

    def on_undelivered(self, message: Any) -> None:
        """Reject a request that was still in the mailbox when the node went down."""
        if hasattr(message, "reply"):
            message.reply(NodeStopped(self.id, self._failure), None)

    def on_stop(self) -> None:
        self._take_down(f"node {self.id} was stopped")
        self._report_down(None)

    def on_failure(
        self,
        exception_type: type[BaseException] | None,
        exception_value: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        """Stop and report the error, since the node's state can no longer be trusted."""
        assert exception_value is not None
        self._failure = describe(exception_value)
        try:
            self._take_down(f"node {self.id} has failed: {self._failure}")
        finally:  # otherwise the supervisor would report a dead node as running
            self._report_down(exception_value)

    def crash(self) -> None:
        """Stop immediately, as in a power failure: the mailbox and unfinished writes are lost."""
        self._take_down(f"node {self.id} was killed")
        super().crash()

    def _create_actor_inbox(self) -> GeventInbox:  # type: ignore[override]
        return self._runner.inbox()

    def _postpone_tick(self) -> bool:
        return self._raft.postpone_tick()

    def _report_down(self, error: BaseException | None) -> None:
        self._on_down(error)
        self.signals.down.fire()

    def _tick(self) -> None:
        if not self.actor_stopped.is_set():
            self.actor_inbox.put(Tick())

    def _take_down(self, reason: str) -> None:
        self._restorer.close()
        self.state_lock.abandon()
        self._timer.cancel()
        self._transport.close()
        self._storage.close()
        self._raft.abandon(reason)
        if self._metrics is not None:
            self._metrics.end()


def _log_unreadable(node: str, error: Exception) -> None:
    logger.error("node {} cannot read its snapshot, and sends its state from memory; check the disk: {}", node, error)
