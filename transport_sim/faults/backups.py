"""Checks that the backup of a typed machine holds the state at the entry that it names (contract N11)."""

from __future__ import annotations

from typing import Any

from quorate.actors.machine import with_sessions
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.machine import SnapshotError


def check_backup(cluster: Cluster, host: Host, error: Exception | None, result: Any) -> None:
    """Take the reply to a `Backup`, and check it after the batch."""
    if error is not None or not cluster.world.has_clients:
        return
    snapshot, chunks = result
    try:
        content = b"".join(chunks)
    except SnapshotError:
        return
    cluster.scheduler.after(0, _restore, cluster, host.id, type(host.machine.inner), snapshot.index, content)


def _restore(cluster: Cluster, source: str, release: type[Any], index: int, content: bytes) -> None:
    """Restore a backup into a new replica, which compares its state with the others like any replica."""
    machine: Any = cluster.setting.application.machine(f"a backup from {source}", make=release)
    sessions: Any = with_sessions(machine, cluster.setting.limits, make_store=lambda: machine.side)
    sessions.restore([content])
    if machine.commands != cluster.checker.commands_up_to(index):
        raise InvariantError("N11", f"the backup of entry {index} from {source} holds the state of another entry")
    cluster.situations.reach("typed-backup-restored")
