"""The actor as servers run it: with every optional feature. Boards build a bare `RaftActor` to save memory."""

from ..members.leader_loss import FastFailover
from ..members.machine_setup import MachineSetup
from ..members.machine_versions import MachineVersions
from ..members.state_comparison import StateComparison
from ..node import Node
from .actor import RaftActor
from .restoring import Restoration
from .snapshot_schedule import SnapshotScheduler


def server_actor(node: Node, clock, timer, transport, storage, machine, observer, restorer, is_late) -> RaftActor:
    """Return an actor that uses these ports (see `ports.py`). `is_late` is described in `RaftActor`."""
    snapshots = SnapshotScheduler(node, machine, storage, clock)
    duties: "list[object]" = []
    if hasattr(machine, "version"):
        duties.append(MachineVersions(node, machine.version))
    if getattr(machine, "setup", None) is not None:
        duties.append(MachineSetup(node, machine.setup))
    if hasattr(machine, "state"):
        machine.state.is_cheap = lambda: not snapshots.is_long
        duties.append(StateComparison(node, machine.state))
    return RaftActor(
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
