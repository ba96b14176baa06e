"""The actor as servers run it: with every optional feature. Boards build a bare `RaftActor` to save memory."""

from ..errors import StateDiffers
from ..members.checksum_comparison import ChecksumComparison
from ..members.leader_loss import FastFailover
from ..members.machine_setup import MachineSetup
from ..members.machine_versions import MachineVersions
from ..members.schema_changes import SchemaChanges
from ..members.state_comparison import PROMPT_LEVEL, StateComparison
from ..members.wall_clock import WallClock
from ..node import Node
from .actor import RaftActor
from .restoring import Restoration
from .snapshot_schedule import SnapshotScheduler


class SharingActor(RaftActor):
    """An actor whose state machine other threads may read. It applies entries only while it holds `lock`, if any."""

    def __init__(self, lock, *args, **features) -> None:
        super().__init__(*args, **features)
        self._lock = lock

    def _apply(self, entries) -> None:
        if self._lock is None:
            super()._apply(entries)
            return
        if not self._lock.begin_change():
            self.node.log.put_back()  # as in a batch that has run out of time
            return
        is_complete = False
        try:
            super()._apply(entries)
            is_complete = True
        finally:
            self._lock.end_change(is_complete)


class TypedActor(SharingActor):
    """The actor of a typed machine, which must be wrapped in an `actors.replay_check.ReplayCheck`."""

    def __init__(self, lock, node: Node, *ports, snapshots: SnapshotScheduler, duties, **features) -> None:
        machine = ports[-2]
        sessions = machine.sessions
        snapshots.is_allowed = machine.allows_snapshot
        self._wall_clock = WallClock(node, machine.wall, sessions.hooks.uses_clock)
        first = [self._wall_clock, machine, SchemaChanges(node, sessions, machine.may_report_class)]
        duties = first + duties + [ChecksumComparison(node, sessions)]
        super().__init__(lock, node, *ports, snapshots=snapshots, duties=duties, **features)

    def take_last_snapshot(self) -> bool:
        """Ask for a snapshot, so that the next start replays nothing; return whether to wait for it."""
        node, scheduler = self.node, self.snapshots
        assert scheduler is not None
        # Snapshots below `PROMPT_LEVEL` lose shared references.
        if scheduler.failure is not None or node.features.level < PROMPT_LEVEL or not scheduler.is_allowed(True):
            return False
        if not scheduler.is_last:
            scheduler.is_last, node.snapshots.goal = True, node.log.applied_index
            self._alarm = self._clock.now_ms()
            self._timer.set(self._alarm)
        newest = node.snapshots.newest
        return node.snapshots.is_due and (newest is None or newest.index < node.snapshots.goal)

    def _propose(self, proposal, now: int) -> None:
        self._wall_clock.settle(now)
        super()._propose(proposal, now)

    def _settle(self, first: int, answers: "list[object]") -> None:
        self._machine.flush()
        super()._settle(first, answers)

    def on_drained(self) -> None:
        """End the batch."""
        try:
            super().on_drained()
        except StateDiffers:
            self._machine.forget()
            raise


def server_actor(
    node: Node, clock, timer, transport, storage, machine, observer, restorer, is_late, lock=None
) -> RaftActor:
    """Return an actor that uses these ports (see `ports.py`).

    `is_late` is described in `RaftActor`. `lock` guards a state machine that other threads read; the restorer must
    hold it too.
    """
    snapshots = SnapshotScheduler(node, machine, storage, clock)
    duties: "list[object]" = []
    sessions = machine.sessions if hasattr(machine, "wall") else None  # see `TypedActor`
    if hasattr(machine, "version"):
        duties.append(MachineVersions(node, machine.version, sessions and sessions.max_version))
    if getattr(machine, "setup", None) is not None:
        duties.append(MachineSetup(node, machine.setup))
    if hasattr(machine, "state"):
        machine.state.is_cheap = lambda: not snapshots.is_long
        duties.append(StateComparison(node, machine.state, sessions and sessions.digest_done))
    return (SharingActor if sessions is None else TypedActor)(
        lock,
        node,
        clock,
        timer,
        transport,
        storage,
        machine,
        observer,
        restoration=Restoration(node, machine, storage, restorer, clock, snapshots),
        snapshots=snapshots,
        duties=duties,
        failover=FastFailover(node),
        is_late=is_late,
    )
