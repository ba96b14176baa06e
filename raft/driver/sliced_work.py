"""Work that needs the whole state of a typed machine as of one entry, such as capturing a snapshot (contract N11).

It runs for one slice in each batch. Meanwhile the node applies nothing, but does everything else: it sends heartbeats,
votes, appends and commits entries, serves reads, and runs its duties. The node may therefore have another role and
another time after any pause.
"""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..machines.protocols import ChangeLock, Steps
    from ..node import Node


class SlicedWork:
    """Runs one piece of such work at a time.

    Args:
        slicer: see `ports.Slicer`.

    Attributes:
        is_busy: whether work has begun and not ended. Other work must wait.
        due_ms: when its next slice is due.
    """

    def __init__(self, node: "Node", slicer) -> None:
        self.is_busy = False
        self.due_ms = 0
        self._node = node
        self.slicer = slicer
        self._steps: "Steps | None" = None
        self._lock: "ChangeLock | None" = None

    def begin(self, work, lock: "ChangeLock | None" = None) -> None:
        """Run the first slice of `work`, which for a small state is all of it. An exception stops the node.

        Args:
            lock: the state lock, if the work changes the state. It is held for each slice, but not in between.
        """
        assert not self.is_busy, "N11: two sliced jobs work on the state at once"
        self.is_busy = self._node.log.is_paused = True
        self._steps = self.slicer.steps(work)
        self._lock = lock
        self.advance()

    def advance(self) -> None:
        """Run the next slice, unless a reader has the lock."""
        lock = self._lock
        if lock is None:
            self._run_slice()
        elif lock.begin_change():
            is_complete = False
            try:
                self._run_slice()
                is_complete = True
            finally:
                lock.end_change(is_complete)

    def cancel(self) -> None:
        """Abandon the work, because the state is replaced or the node stops. Its `finally` blocks run."""
        steps = self._steps
        self._steps = None
        if steps is not None:
            steps.close()
            self._end()

    def _run_slice(self) -> None:
        steps = self._steps
        assert steps is not None
        self._steps = None  # a running slice cannot be cancelled
        try:
            next(steps)
        except StopIteration:
            self._end()
        else:
            self._steps = steps
            self.due_ms = self._node.now + self.slicer.rest_ms()

    def _end(self) -> None:
        self.is_busy = self._node.log.is_paused = False
