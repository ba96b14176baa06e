"""The actor as servers run it: with every optional feature. Boards build a bare `RaftActor` to save memory."""

from ..members.leader_loss import FastFailover
from ..members.machine_setup import MachineSetup
from ..members.machine_versions import MachineVersions
from ..members.state_comparison import StateComparison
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


def server_actor(
    node: Node, clock, timer, transport, storage, machine, observer, restorer, is_late, lock=None
) -> RaftActor:
    """Return an actor that uses these ports (see `ports.py`).

    `is_late` is described in `RaftActor`. `lock` guards a state machine that other threads read; the restorer must
    hold it too.
    """
    snapshots = SnapshotScheduler(node, machine, storage, clock)
    duties: "list[object]" = []
    if hasattr(machine, "version"):
        duties.append(MachineVersions(node, machine.version))
    if getattr(machine, "setup", None) is not None:
        duties.append(MachineSetup(node, machine.setup))
    if hasattr(machine, "state"):
        machine.state.is_cheap = lambda: not snapshots.is_long
        duties.append(StateComparison(node, machine.state))
    return SharingActor(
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
