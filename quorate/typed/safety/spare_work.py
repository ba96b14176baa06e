"""Work on a spare replica, in slices. Unlike during `SlicedWork`, the member keeps applying entries."""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate.actors.supervision.runner import Slicer


class SpareWork:
    """Runs one such job at a time, for a duty."""

    def __init__(self) -> None:
        self._steps: Generator[None] | None = None
        self._slicer: Slicer
        self._due_ms = 0

    @property
    def is_busy(self) -> bool:
        """Whether a job has begun and not ended."""
        return self._steps is not None

    def begin(self, job: Callable[[], object], slicer: Slicer) -> None:
        """Set the job that `advance` runs. No other may be in progress."""
        self._steps = slicer.steps(job)
        self._slicer = slicer

    def deadline(self, now: int) -> int | None:
        """Return when the next slice is due; None if there is no job."""
        return max(now, self._due_ms) if self.is_busy else None

    def advance(self, now: int) -> None:
        """Run the next slice, if one is due."""
        if self._steps is None or now < self._due_ms:
            return
        try:
            next(self._steps)
        except StopIteration:
            self._steps = None
        else:
            self._due_ms = now + self._slicer.rest_ms()

    def cancel(self) -> None:
        """Abandon the job, if there is one. Its `finally` blocks run."""
        if self._steps is not None:
            self._steps.close()
            self._steps = None
