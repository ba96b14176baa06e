"""A simulated host: its disk and clock persist while its node crashes and restarts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Protocol

from quorate.actors.accepted_changes import SKIPPED
from quorate.actors.errors import ReplayDiffers, SchemaDiffers
from quorate.actors.machine import with_sessions
from quorate.actors.machine_stack import MachineStack, ReplayGuard, build_stack
from quorate.actors.supervision.leadership import Leadership
from quorate.raft.changes import Change
from quorate.raft.driver.actor import RaftActor
from quorate.raft.driver.deferred_responses import is_idle_echo
from quorate.raft.driver.last_snapshot import LastSnapshot
from quorate.raft.driver.requests import STALE, ChangeMembership, ProposeAll, Read, ReadAll, TransferLeadership
from quorate.raft.driver.server import TypedActor, server_actor
from quorate.raft.errors import MachineDiffers, ProgramTooOld, ProposalRefused, QuorateError, ReadFailed, StorageFailed
from quorate.raft.events import observer as events
from quorate.raft.machines.sessions import SessionMachine
from quorate.raft.machines.state_digest import PROMPT_LEVEL
from quorate.raft.members.leader_loss import MemberDown
from quorate.raft.membership import Configuration
from quorate.raft.messages import Message
from quorate.raft.node import Node
from quorate.raft.ready import Restored, Write

from .application import Application
from .checker_state import InvariantError
from .cluster_setting import REAL, Setting
from .disk import DamagedStorage, SimDisk
from .exemptions import Exemption
from .machine import Machine, Query, SnapshotError, SnapshotMachine, failing_snapshot
from .network import Network
from .places import initial_address
from .programs import InstalledReleases
from .restorer import SimRestorer
from .rng import RandomSource
from .runtime import Replies, SimActor, SimClock, SimTimer
from .scheduler import Scheduler
from .slicer import SimSlicer
from .stored_disk import StoredDisk
from .typed import SimNotes, SimWall
from .watchers import Audit, Checker, Coverage, Levels, Reply

if TYPE_CHECKING:
    from quorate.transport_sim.traces.recording import Recorder

TURN_DELAY_US = 5_000  # maximum delay of a busy actor before a batch
WITNESS_DISKS = 0.3  # fraction of new disks formatted as witnesses, regardless of the member's previous role
COMPARE_ENTRIES = 50  # entries between state comparisons
UPGRADE_US = 500_000  # time until an outdated release is replaced


@dataclass(slots=True)
class World:
    """Objects and settings that all hosts of a simulation share.

    Attributes:
        leadership: tracks the leader for clients.
        has_clients: whether hosts serve requests.
        may_refuse: returns whether a member is right to refuse its class; None if only an outdated one is.
    """

    setting: Setting
    scheduler: Scheduler
    rng: RandomSource
    network: Network
    checker: Checker[Host]
    levels: Levels[Host]
    audit: Audit[Host]
    configuration: Configuration
    programs: InstalledReleases
    leadership: Leadership
    faults: Counter[str]
    turn_ended: Callable[[Host], None]
    record: Callable[..., None]
    role_changed: Callable[[Host, str], None]
    hands_over: Callable[[Host, events.TransferBegun | events.LeadershipLost], None]
    broke: Callable[[str, Exception], None]
    storage_failed: Callable[[Host], None]
    coverage: Coverage[Host]
    application: Application
    trace: Recorder | None = None
    has_clients: bool = True
    may_refuse: Callable[[Host, Exception], bool] | None = None


class Host:
    """A simulated host that runs one cluster member, and serves as that member's transport and observer.

    Attributes:
        actor: the running actor, or None while the node is down.
        node: the running actor's node, or the most recent node while the host is down.
        machine: the node's state machine, without the session wrapper.
        sessions: that wrapper; None on a witness.
        program: what `start` starts in place of a bare node, if anything.
        repairs: whether the host comes back after a refusal or a disk failure, with a class or release that fits.
        replay: the check around a typed machine; None for another machine.
        accepted: see `Guards`.
        may_upgrade: whether the host may start with a later class, see `Application.waits_for_schema`.
        release: a class to start in place of the installed one, until the member refuses it; or None.
        previous: the release that was in force when a replay was refused; it overrides both, see `faults.remedy`.
        starts: how often the node has started.
        joins: whether the node starts without a configuration and waits to be added.
        had_another_disk: whether the host's disk was ever replaced.
        level: the minimum level of the events that the host observes.
        changes: counts starts, stops, pauses and clock jumps on this host.
        forward_jumps: when its clock has jumped forward and how far, in microseconds, and whether it led then.
        restoring_us: the duration of a restore; random if None.
        failing_snapshots: overrides `Setting.failing_snapshots` unless None.
        is_overloaded: whether every batch is delayed, and applies only one command.
        notice: a hook, called with each signal of `faults/states.py`.
        snapshot_us: the duration of a snapshot; random if None.
    """

    # CPython reads the attributes of an object more slowly once it has 30 of them outside of slots.
    __slots__ = ("__dict__", "clock", "_rng", "_world", "actor", "disk", "id", "machine", "node", "sessions", "starts")

    level: int | None = events.DEBUG

    node: Node
    machine: Machine
    timer: SimTimer
    program: Program | None = None
    repairs = True

    def __init__(self, id: str, world: World, is_witness: bool, drift_ppm: int) -> None:
        self.id = id
        self.had_another_disk = False
        self.actor: SimActor | None = None
        self.replay: ReplayGuard | None = None
        self.accepted: tuple[str, ...] = (SKIPPED,)  # before there is a schema, the class that wrote the log replays it
        self.may_upgrade = not world.application.waits_for_schema
        self.release: type[Any] | None = None
        self.previous: Callable[[], Any] | None = None
        self.starts = 0
        self.changes = 0
        self.forward_jumps: list[tuple[int, int, bool]] = []
        self.restoring_us: int | None = None
        self.failing_snapshots: float | None = None
        self.snapshot_us: int | None = None
        self.is_overloaded = False
        self.notice: Callable[..., None] = lambda *_, **__: None
        self._world = world
        self.joins = id not in world.configuration.members
        self._earlier_lease_reads = 0
        self.paused_until_us = 0
        self._stop_index = 0  # the applied index when a clean stop began
        self._latest_ms = 0  # the node's time after its last batch
        self._rng = world.rng.fork(id)
        self.clock = SimClock(world.scheduler, self._rng.between(0, 3_600_000_000), drift_ppm)
        self._restores = world.rng.fork(f"restores {id}")
        self._snapshots = world.rng.fork(f"snapshots {id}")
        self._slices = world.rng.fork(f"slices {id}")
        self.slicer = SimSlicer(self._slices, world.setting)
        self._lateness = world.rng.fork(f"late {id}")
        self.wall = SimWall(world.scheduler, world.rng.fork(f"wall {id}"))
        self.notes = SimNotes(world.rng.fork(f"notes {id}"))
        rng = world.rng.fork(f"disk {id}")
        setting = world.setting
        disk = (world.scheduler, rng, setting.disk_speed, self.tell, self._disk_changed, is_witness)
        if setting.storage == REAL:
            self.disk: SimDisk = StoredDisk(id, *disk, setting.policy, self._disk_cut, setting.min_segment_bytes)
        else:
            self.disk = SimDisk(*disk, setting.reserve_bytes, setting.policy, self._disk_cut)

    @property
    def is_witness(self) -> bool:
        """Whether the host's disk was formatted for a witness, which has no state machine."""
        return self.disk.is_witness

    @property
    def now_ms(self) -> int:
        """The host's clock, without the time that the current batch has spent."""
        return self.clock.reading_ms(self._world.scheduler.now_us)

    @property
    def feature_level(self) -> int:
        """The node's feature level as reported to clients; 0 while the node is down."""
        return 0 if self.actor is None else self.node.features.level

    @property
    def has_machine(self) -> bool:
        """Whether the state machine is usable: False on a witness, and during a restore."""
        return not self.is_witness and self.node.snapshots.restoring is None

    @property
    def has_left_old_entries(self) -> bool:
        """Whether a snapshot covers the entries that a later class of a typed machine need not understand."""
        return self.replay is not None and self.replay.sessions.version.raised_index <= self.snapshot_index

    @property
    def snapshot_index(self) -> int:
        return 0 if self.node.snapshots.newest is None else self.node.snapshots.newest.index

    @property
    def address(self) -> str:
        places = self._world.network.places
        return initial_address(self.id) if places is None else places.of(self.id)

    def lasts_us(self, milliseconds: int) -> int:
        """Return how much virtual time passes while the host's clock advances by `milliseconds`."""
        return self.clock.lasts_us(milliseconds)

    def start(self) -> None:
        """Start the `program`, or else a bare node, unless the disk is corrupt."""
        if self.disk.forgets and self.starts and not self.disk.is_new:
            self.lose_disk()
        try:
            if self.program is not None and self._world.has_clients:
                self.program.start()
            else:
                self._start_bare_node()
        except DamagedStorage:
            pass
        except SchemaDiffers as error:
            self.refused(error)

    def _start_bare_node(self) -> None:
        """Run the core with nothing of a member around it, which is faster."""
        world = self._world
        known = None if self.joins else world.configuration
        restored = self.load(known)
        seed = self._rng.between(0, (1 << 30) - 1)
        node = Node(self.id, known, world.programs.config(self.id), restored, seed, self.clock.now_ms())
        machine = self.new_machine()
        stack = build_stack(
            node,
            None if self.is_witness else machine,
            world.setting.limits,
            wanted_limits=world.setting.wanted_limits.get(self.id),
            new_store=attrgetter("side"),
            wall=self.wall,
            notes=self.notes,
            accepted=self.accepted,
            make_spare=self.new_spare,
        )
        ports = (node, self.clock, self.new_timer(self.tell), self, self.disk, stack.top, self)
        restorer = self.new_restorer()
        if world.setting.boards:
            behaviour = RaftActor(*ports)
        else:
            behaviour = server_actor(*ports, restorer, self.is_late, slicer=self.new_slicer(), wall=self.wall)
        actor = SimActor(
            behaviour,
            world.scheduler,
            lambda message: world.audit.handle(self, message, behaviour.on_receive),
            lambda message: not world.setting.boards and is_idle_echo(node, message),
            self.turn_delay_us,
            self.turn_ended,
            self.node_failed,
        )
        self.run(actor, stack)

    def load(self, first: Configuration | None) -> Restored:
        """Read the disk for a node with this initial configuration; raise `DamagedStorage` if it is corrupt."""
        restored = self.disk.load()
        self.disk.delays.forget()
        self._world.programs.check_downgrade_refused(self.id, restored, first)
        return restored

    def new_machine(self, release: type[Any] | None = None) -> Machine:
        """Return the next node's `machine`, by default of the installed class."""
        world = self._world
        version = world.programs.machine(self.id) if self.may_upgrade else 1
        make = release or self.previous or self.release
        self._make = partial(world.application.machine, self.id, version=version, make=make)
        self.machine = self._make()
        if isinstance(self.machine, SnapshotMachine):
            self.machine.trouble = self._snapshot
        if world.application.sets_up and world.programs.has_setup(self.id):
            self.machine.use_setup()
        self.replay = None
        return self.machine

    def new_timer(self, fire: Callable[[object], None]) -> SimTimer:
        self.timer = SimTimer(self._world.scheduler, self.clock, fire)
        return self.timer

    def new_restorer(self) -> SimRestorer:
        slicer = SimSlicer(self._slices, self._world.setting)
        self.restorer = SimRestorer(self._world.scheduler, self._restore_duration_us, slicer, self.machine, self.tell)
        return self.restorer

    def new_slicer(self) -> SimSlicer:
        self.slicer = SimSlicer(self._slices, self._world.setting, self.notice)
        return self.slicer

    def new_copy_slicer(self) -> SimSlicer:
        """Return the slicer of a process's copy of the state, which outlives this host's nodes."""
        return SimSlicer(self._slices, self._world.setting)

    def abandon_work(self) -> None:
        """Abandon the restore, the sliced work or the slow batch of a node that no longer runs."""
        self.restorer.close()
        self.slicer.close()
        self.clock.busy_until_us = 0

    def run(self, actor: SimActor, stack: MachineStack) -> None:
        """Start a node that was built from this host's parts, and put it under the checks."""
        world = self._world
        behaviour = actor.behaviour
        self._earlier_lease_reads = self.lease_reads
        self.starts += 1
        self.changes += 1
        self.node = behaviour.node
        self.sessions = stack.sessions
        self.replay = stack.replay
        self._latest_ms = self.node.now
        if stack.sessions is not None:
            stack.sessions.state.every_entries = COMPARE_ENTRIES
            stack.sessions.state.every_ms = world.setting.compare_ms
        if isinstance(self.machine, SnapshotMachine):
            self.machine.report_healing()
        world.checker.started(self)
        world.audit.started(self, behaviour.snapshots if hasattr(stack.top, "snapshot") else None)
        world.coverage.started(self)
        if world.trace is not None:
            world.trace.started(self, self.disk.incarnation)
        self.actor = actor
        self.disk.space.begin()
        if world.network.places is not None:
            world.network.places.started(self)
        world.leadership.begin(self.id, self.node.configuration)
        self.notice("start")
        actor.launch()

    def refused(self, error: SchemaDiffers) -> None:
        """Check that a member was right to refuse its class before it started."""
        if not self._may_refuse(error):
            raise error
        self.disk.crash(loses_power=False)
        if self.repairs:
            self._replace_class(error)
            self.start()

    def new_spare(self) -> SessionMachine:
        """Return a replica for an audit or a trial, which no check compares with the others."""
        machine = self._make(agrees=False)
        if machine.typed is not None and self.machine.typed is not None:
            machine.typed.release.own = self.machine.typed.release.own
        side: Any = machine.side
        return with_sessions(machine, self._world.setting.limits, make_store=lambda: side)

    def upgrade(self) -> None:
        """Install the next release; it takes effect when the node restarts."""
        self._world.programs.upgrade(self.id)

    def roll_back(self) -> None:
        """Start with the code in force from now on."""
        assert self._world.application.reference is not None
        self.previous = self._world.application.reference.release_in_force

    def crash(self, loses_power: bool = True, is_clean: bool = False) -> None:
        """Crash the node and the `program`. Unless `loses_power`, only processes die; see `SimDisk.crash`."""
        self.kill_node(loses_power, is_clean)
        if self.program is not None:
            self.program.crash()

    def kill_node(self, loses_power: bool = True, is_clean: bool = False) -> None:
        """Like `crash`, but the `program` lives on."""
        if (actor := self.actor) is not None:
            self.notice("rolling-restart" if is_clean else "crash")
            self.actor = None
            self.changes += 1
            if self._world.trace is not None:
                self._world.trace.record("crash", node=self.id)
            self._world.coverage.crashed(self, is_clean)
            self._world.leadership.forget(self.id)
            actor.kill()
            self.abandon_work()
            term = self.disk.term
            self._world.faults["lost-write"] += self.disk.crash(loses_power)
            if self.disk.term < term:
                raise InvariantError("S6", f"a crash takes the durable term of {self.id} back from {term}")
            if loses_power and not is_clean:
                self.notes.lose_power()
            actor.abandon("the node crashed")

    def hand_over_code(self) -> bool:
        """Announce a clean stop; return whether to wait for a switch of code, and call this again."""
        behaviour = None if self.actor is None else self.actor.behaviour
        return isinstance(behaviour, TypedActor) and behaviour.hand_over_code()

    def take_last_snapshot(self) -> bool:
        """Prepare a typed machine for a clean stop; return whether to wait, and call this again."""
        behaviour = None if self.actor is None else self.actor.behaviour
        if not isinstance(behaviour, TypedActor) or behaviour.snapshots is None:
            return False
        node, snapshots = self.node, behaviour.snapshots
        if not snapshots.is_last:
            self._stop_index = node.log.applied_index
        if behaviour.take_last_snapshot():
            return True
        is_allowed = self.replay is not None and self.replay.allows_snapshot(True)
        is_possible = snapshots.failure is None and is_allowed and node.snapshots.installing is None
        if is_possible and node.features.level >= PROMPT_LEVEL and self.snapshot_index < self._stop_index:
            raise InvariantError("T5", f"{self.id} stops cleanly without a snapshot of entry {self._stop_index}")
        return False

    @property
    def stopping(self) -> LastSnapshot | None:
        """The clean stop that `take_last_snapshot` has begun, if any."""
        behaviour = None if self.actor is None else self.actor.behaviour
        if isinstance(behaviour, TypedActor) and behaviour.last_snapshot.is_stopping:
            return behaviour.last_snapshot
        return None

    def cancel_stop(self) -> None:
        """Keep running after `hand_over_code` or `take_last_snapshot`."""
        if self.actor is not None and isinstance(self.actor.behaviour, TypedActor):
            self.actor.behaviour.cancel_stop()

    def stop(self) -> None:
        """Shut the node down cleanly, so that all its writes are durable."""
        self.disk.finish()
        self.crash(is_clean=True)

    def prepare_to_join(self) -> None:
        """Prepare to join the cluster. A host that is certainly not a member may first get a new disk."""
        is_member = any(self.id in membership.members for membership in self._world.checker.configurations())
        loses_disk = self._rng.happens(0.5) or self.disk.is_damaged
        if self.starts and not self.disk.is_new and not is_member and loses_disk:
            self.crash()
            self.lose_disk(witness=self._rng.happens(WITNESS_DISKS))
        if self.actor is None:
            self.start()

    def lose_disk(self, joins: bool = True, witness: bool | None = None) -> None:
        """Replace the disk with an empty one. The node must be down.

        Args:
            joins: whether the node waits to be added; otherwise it starts again as an initial member.
            witness: whether to format the new disk for a witness; None for the same kind as the old disk.
        """
        self._world.faults["lost-disk"] += 1
        self.joins = joins
        self.had_another_disk = True
        if witness is not None:
            self.disk.is_witness = witness
        self.disk.format()
        self.notes.replace(b"")
        self.release = self.previous = None
        self.may_upgrade = not self._world.application.waits_for_schema
        self._world.programs.put_back(self.id)
        self._world.checker.disk_lost(self)

    def pause(self, duration_us: int) -> None:
        """Suspend the node, as in a long garbage collection; its clock keeps running."""
        self.paused_until_us = max(self._world.scheduler.now_us + duration_us, self.clock.busy_until_us)
        if duration_us:
            self.notice("pause")
        self.changes += 1
        if self._world.trace is not None:
            self._world.trace.record("pause", node=self.id, until=self.paused_until_us)

    def spend(self, duration_us: int) -> None:
        """Let time pass within a batch. Whatever the node sends afterwards leaves that much later."""
        self.clock.busy_until_us = self.clock.true_us + duration_us
        self.pause(self.clock.busy_until_us - self._world.scheduler.now_us)

    @property
    def is_paused(self) -> bool:
        """Whether the node is suspended."""
        return self.paused_until_us > self._world.scheduler.now_us

    def jump_clock(self, by_us: int) -> None:
        """Make the clock jump forward or back."""
        self.clock.jump(by_us)
        self.notice("clock-jump")
        self.changes += 1
        if self.actor is not None:
            self.timer.follow_clock()
            if by_us > 0:
                self.forward_jumps.append((self.clock.true_us, by_us, self.node.leading is not None))
        if self._world.trace is not None:
            direction = "forward" if by_us >= 0 else "back"
            self._world.trace.record("clock", node=self.id, direction=direction, microseconds=abs(by_us))

    @property
    def lease_reads(self) -> int:
        """Number of reads served by a lease on this host."""
        return self._earlier_lease_reads + (self.node.reads.served_by_lease if self.starts else 0)

    def receive(self, message: Message) -> bool:
        """Deliver a message from the network. If the node is down, drop the message and return False."""
        if self.actor is None:
            return False
        world = self._world
        world.checker.delivered(self, message)
        world.audit.delivered(self, message)
        world.coverage.received(self, message)
        self.actor.put(message)
        return True

    def tell(self, message: object) -> None:
        """Put a message in the node's mailbox, if it is running."""
        if self.actor is not None and not self.actor.actor_stopped.is_set():
            self.actor.put(message)

    def report_peer_down(self, member: str) -> None:
        """Notify the node that a peer's process seems to have died. The report may be false (contract E13)."""
        if self.actor is not None and not self._world.setting.boards:  # boards use datagrams, which are never refused
            self._world.checker.reported_down(self, member)
            self._world.coverage.reported_down(self, member)
            self.tell(MemberDown(member))

    def propose(self, data: bytes, reply: Reply) -> bool:
        """Propose a command; return False if the node is down.

        Consecutive commands in the mailbox are proposed together, like those that arrive in one frame.
        """
        reply = self._watched("propose", data, self._from_certain_state(reply))
        if self.actor is None:
            return False
        last = self.actor.last_message
        if type(last) is ProposeAll:
            last.commands.append(data)
            last.reply.replies.append(reply)
            return True
        return self._ask(ProposeAll([data], Replies(reply)))

    def read(self, consistency: str, reply: Reply, query: Query | bytes | None = None) -> bool:
        """Query the state machine, by default for the number of applied commands; return False if the node is down."""
        if self.actor is not None:
            self._world.coverage.asked_to_read(self, consistency)
        if consistency != STALE and not isinstance(query, bytes):  # the store is never provisional
            reply = self._from_certain_state(reply)
        reply = self._watched("read", consistency, self._world.audit.read(self, consistency, reply))
        if consistency == STALE or self.actor is None:
            return self._ask(Read(query, consistency, reply))
        last = self.actor.last_message
        if type(last) is ReadAll and last.consistency == consistency:
            last.queries.append(query)
            last.reply.replies.append(reply)
            return True
        return self._ask(ReadAll([query], consistency, Replies(reply)))

    def transfer(self, target: str | None, reply: Reply) -> bool:
        """Ask the node to transfer leadership; return False if it is down."""
        if self.actor is not None:
            reply = self._world.audit.transfer(self, target, reply)
        return self._ask(TransferLeadership(target, self._watched("transfer", target, reply)))

    def change(self, changes: list[Change], reply: Reply) -> bool:
        """Ask the node to change the membership; return False if it is down."""
        if self.actor is not None:
            reply = self._world.audit.change(self, changes, reply)
        return self._ask(ChangeMembership(changes, self._watched("change", changes, reply)))

    def _from_certain_state(self, reply: Reply) -> Reply:
        def checked(error: Exception | None, result: object) -> None:
            if error is None and self.machine.is_provisional:
                raise InvariantError("T5", f"{self.id} answers from a provisional state")
            reply(error, result)

        return reply if self.replay is None else checked

    def _watched(self, what: str, subject: object, reply: Reply) -> Reply:
        world, asked_ms = self._world, self._latest_ms

        def answered(error: Exception | None, result: object) -> None:
            if isinstance(error, InvariantError):
                raise error  # the node would report the violation as a mere query error
            if isinstance(error, ProposalRefused):
                error.__traceback__ = None  # a reference cycle, which would keep the whole stack
            if error is not None and (what != "read" or isinstance(error, ReadFailed)):  # a query may raise anything
                world.audit.failed(self, subject, error, asked_ms)
            if error is None:
                world.checker.answered(self)
            if world.has_clients:
                world.coverage.answered(error, result)
                reply(error, result)

        if world.trace is None or self.actor is None:
            return answered
        return world.trace.asked(self, what, subject, answered)

    def _ask(self, request: object) -> bool:
        if self.actor is None or not self._world.has_clients:
            return False
        self.actor.actor_ref.tell(request)
        return True

    # Ports

    def send(self, messages: list[tuple[str, Message]]) -> None:
        """Check each outgoing message against the invariants, then send it over the simulated network."""
        world = self._world
        for receiver, message in messages:
            world.checker.sent(self, receiver, message)
            world.audit.sent(self, receiver, message)
            self.notice(message, receiver)
        world.record(self.id, messages)
        world.network.send(self.id, messages, self.clock.true_us - world.scheduler.now_us)

    def observe(self, event: events.Event) -> None:
        """Forward a node's event. The checker does not rely on events; it inspects the node directly."""
        self._world.audit.observe(self, event)
        self.notice(event)
        if type(event) is events.RoleChanged:
            self._world.leadership.observe(event)
            self._world.role_changed(self, event.role)
            return
        snapshots = None if self.actor is None else self.actor.behaviour.snapshots
        if type(event) is events.ConfigurationChanged:
            self._world.leadership.observe(event)
        elif type(event) is events.TransferBegun or type(event) is events.LeadershipLost:
            self._world.hands_over(self, event)
        elif (
            type(event) is events.SnapshotFailed
            and snapshots is not None
            and isinstance(snapshots.failure, InvariantError)
        ):
            raise snapshots.failure  # the node would treat the violation as a mere snapshot failure
        self._world.coverage.observe(self, event)

    # Callbacks

    def _disk_changed(self, write: Write) -> None:
        self.disk.delays.end(write.number)
        if self._world.trace is not None:
            self._world.trace.written(self, write)
        self._world.checker.disk_changed(self, write)
        if write.install is not None:
            self._world.coverage.installed(self)

    def _disk_cut(self, index: int) -> None:
        if self._world.trace is not None:
            self._world.trace.record("power-loss", node=self.id, last_index=index)
        self._world.checker.disk_cut(self, index)

    def turn_delay_us(self) -> int:
        world = self._world
        paused_us = self.paused_until_us - world.scheduler.now_us
        if paused_us > 0:
            return paused_us
        if self.is_overloaded:
            return TURN_DELAY_US
        if not world.setting.busy:
            return 0
        delay_us = self._rng.between(1, TURN_DELAY_US)
        return delay_us if self._rng.strikes("busy", world.setting.busy) else 0

    def is_late(self) -> bool:
        """Whether the actor should defer its remaining work to the next batch."""
        return self.is_overloaded or self._lateness.strikes("busy", self._world.setting.busy)

    def turn_ended(self) -> None:
        now = self.node.now
        if now < self._latest_ms:
            raise InvariantError("E9", f"time went back from {self._latest_ms} to {now} ms on {self.id}")
        self._latest_ms = now
        # If a synchronous write fails, the node notices immediately and still finishes the batch.
        if self.disk.has_just_failed:
            self.disk.has_just_failed = False
        elif self.disk.has_failed:
            raise InvariantError("D2", f"{self.id} keeps running although its disk has failed")
        if not self.may_upgrade and self.replay is not None and self.replay.typed.release.code:
            self.may_upgrade = self.has_left_old_entries
        self._world.turn_ended(self)

    def _restore_duration_us(self) -> int:
        if self.is_witness or self.restoring_us is not None:
            return self.restoring_us or 0
        lasts_us = self._restores.long_tailed(1_000, self.node.config.election_timeout_ms * 1000)
        return lasts_us if self._restores.strikes("slow-restore", self._world.setting.slow_restores) else 0

    def _snapshot(self, content: Sequence[bytes]) -> Iterable[bytes]:
        """Return a snapshot's content, possibly after a delay, or inject a failure now or partway through reading."""
        rng = self._snapshots
        lasts_us = self.snapshot_us
        if lasts_us is None and rng.strikes("long-snapshot", self._world.setting.long_snapshots):
            lasts_us = rng.between(1_000, 2_000 * self.node.config.election_timeout_ms)
        if lasts_us and self.machine.typed is not None:
            self.slicer.linger(lasts_us // 1000)
        elif lasts_us:
            self.spend(lasts_us)
        setting = self._world.setting
        probability = setting.failing_snapshots if self.failing_snapshots is None else self.failing_snapshots
        if Exemption.BOARD.covers(setting.boards) or not rng.strikes("failing-snapshot", probability):
            return content
        if rng.happens(0.5):
            raise SnapshotError
        return failing_snapshot(content, rng.between(0, len(content)))

    def node_failed(self, error: Exception) -> None:
        self._world.audit.stopped(self, error)
        self.actor = None
        self.changes += 1
        self.abandon_work()
        self._world.leadership.forget(self.id)
        if self._world.trace is not None and isinstance(error, QuorateError):
            self._world.trace.turn_ended(self)  # the batch did not finish, but has changed the node
        too_old = isinstance(error, ProgramTooOld) and self.node.config.feature_level < error.level
        is_refused = isinstance(error, MachineDiffers | SchemaDiffers | ReplayDiffers) and self._may_refuse(error)
        if not (too_old or is_refused) and not (isinstance(error, StorageFailed) and self.disk.has_failed):
            self._world.broke(self.id, error)
            return
        self._world.checker.stopped(self)
        if self._world.trace is not None:
            self._world.trace.record("crash", node=self.id, why=str(error))
        self._world.faults["lost-write"] += self.disk.crash()
        if not self.repairs:
            return
        if is_refused:
            self._replace_class(error)
            self._world.scheduler.after(UPGRADE_US, self._start_if_down)
        elif isinstance(error, ProgramTooOld):
            self._world.levels.stopped(self, error.level)
            self._world.faults["old-program"] += 1
            self._world.programs.upgrade(self.id, error.level)
            self._world.scheduler.after(UPGRADE_US, self._start_if_down)
        else:
            self._world.storage_failed(self)

    def _may_refuse(self, error: Exception) -> bool:
        if self._world.may_refuse is not None:
            return self._world.may_refuse(self, error)
        if isinstance(error, MachineDiffers):
            return self.machine.version < error.version
        if isinstance(error, ReplayDiffers):
            return self.machine.is_provisional and self._world.application.waits_for_schema  # else nobody rolls back
        return isinstance(error, SchemaDiffers) and self._world.application.is_outdated(self.machine)

    def _replace_class(self, error: Exception) -> None:
        """After a refusal, go back to the code in force or the installed class, or install a later one."""
        world = self._world
        world.faults["old-machine"] += 1
        if isinstance(error, ReplayDiffers):
            self.roll_back()
            return
        if self.previous is not None:
            self.previous = None
            return
        if self.release is None:
            world.programs.upgrade_machine(self.id, world.application.release_with(getattr(error, "version", None)))
        self.release, self.may_upgrade = None, True

    def _start_if_down(self) -> None:
        if self.actor is None:
            self.start()


class Program(Protocol):
    """The processes on a host, which `assemble` its member when they see fit."""

    def start(self) -> None: ...
    def crash(self) -> None: ...
