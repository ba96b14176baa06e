"""Restores a state machine from a snapshot while its node keeps running.

Restoring a large snapshot is slow. Meanwhile the node still responds to heartbeats, votes, and stores entries, but work
that needs the state machine waits: the node applies nothing, serves no reads, takes no snapshots, and does not
campaign. Each heartbeat response reports the progress to the leader.
"""

from ..status import Restoring

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node
    from ..snapshot import Snapshot
    from .snapshot_schedule import SnapshotScheduler


class MachineRestored:
    """Message from the restorer: restoring the state machine has finished or failed.

    Args:
        error: the exception that the state machine raised, or None.
    """

    __slots__ = ("error",)

    def __init__(self, error: "BaseException | None" = None) -> None:
        self.error = error


class Restoration:
    """Manages the background restores of one state machine from snapshots.

    Args:
        restorer: see `ports.Restorer`.
        scheduler: receives each restored snapshot's size and restore time, to schedule later snapshots.

    Attributes:
        report: the class of the message that `end` handles.
    """

    report = MachineRestored

    def __init__(self, node: "Node", machine, storage, restorer, clock, scheduler: "SnapshotScheduler") -> None:
        self._node = node
        self._machine = machine
        self._storage = storage
        self._restorer = restorer
        self._clock = clock
        self._began_ms = 0
        self._scheduler = scheduler

    def begin(self, snapshot: "Snapshot") -> None:
        """Restore the state machine from a stored snapshot."""
        snapshots = self._node.snapshots
        content = self._storage.read_snapshot(snapshot)
        size_bytes = getattr(content, "size_bytes", None)
        self._scheduler.size_bytes = size_bytes or 0
        restoring = Restoring(snapshot, size_bytes)
        self._began_ms = self._clock.now_ms()
        if not self._restorer.restore(self._machine, self._counted(restoring, content), size_bytes):
            snapshots.begin_restoring(restoring)
        elif snapshots.installing is not None:
            snapshots.restored(snapshot)

    def _counted(self, restoring: Restoring, content):
        """Yield the chunks, counting each as processed once the machine asks for the next."""
        node = self._node
        for chunk in content:
            yield chunk
            tenths = restoring.tenths
            restoring.taken_bytes += len(chunk)
            if restoring.tenths > tenths and node.snapshots.restoring is restoring:
                node.tracer.restore_progress(restoring, restoring.size_bytes)

    def end(self, message: MachineRestored) -> None:
        """Finish a background restore, and hand the state machine back to the node.

        Raises:
            Exception: the exception that the machine raised; the node must stop.
        """
        if message.error is not None:
            raise message.error
        if not getattr(self._machine, "snapshots_lazily", False):  # the store's snapshot blocks nothing
            self._scheduler.expect(self._clock.now_ms() - self._began_ms)
        restoring = self._node.snapshots.restoring
        if restoring is not None:
            self._node.snapshots.restored(restoring.snapshot)
