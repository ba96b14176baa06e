"""Restores state machines in virtual time; implements the `Restorer` port in `raft.driver.ports`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any

from quorate.raft.driver.ports import Slicer
from quorate.raft.driver.restoring import MachineRestored

from .disk import PARTS
from .machine import Machine
from .scheduler import Scheduler
from .slicer import SimSlicer


class SimRestorer:
    """Restores one node's state machine, chunk by chunk; using the machine meanwhile is an error.

    Args:
        lasts_us: returns how long a restore takes; 0 restores synchronously.
        slicer: slices a typed machine's decoding, which follows the last chunk, unless the restore is synchronous.
        machine: the innermost machine, which is marked as being restored.
        tell: posts to the node's mailbox.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        lasts_us: Callable[[], int],
        slicer: SimSlicer,
        machine: Machine,
        tell: Callable[[object], None],
    ) -> None:
        self._scheduler = scheduler
        self._lasts_us = lasts_us
        self._slicer = slicer
        self._innermost = machine
        self._tell = tell
        self._is_closed = False
        self._resumes_us = 0

    def restore(self, machine: Any, chunks: Iterable[bytes], size_bytes: int | None) -> bool:
        """Restore the machine; return whether the restore has finished. If not, `MachineRestored` is sent later."""
        lasts_us = self._lasts_us()
        if not lasts_us:
            machine.restore(chunks)
            return True
        self._innermost.is_restoring = True
        self._take(machine, iter(chunks), [], lasts_us // PARTS)
        return False

    def prolong(self, duration_us: int) -> None:
        """Take no further chunk for this long."""
        self._resumes_us = self._scheduler.now_us + duration_us

    def close(self) -> None:
        """Cancel a restore, because the node is down."""
        self._is_closed = True
        self._slicer.close()

    def _take(self, machine: Any, chunks: Iterator[bytes], taken: Sequence[bytes], pause_us: int) -> None:
        if self._is_closed:
            return
        if self._scheduler.now_us < self._resumes_us:
            self._scheduler.at(self._resumes_us, self._take, machine, chunks, taken, pause_us)
            return
        chunk = next(chunks, None)
        if chunk is not None:
            self._scheduler.after(pause_us, self._take, machine, chunks, [*taken, chunk], pause_us)
            return
        slicer = Slicer() if self._innermost.typed is None else self._slicer
        self._decode(slicer.steps(partial(machine.restore, taken)))

    def _decode(self, steps: Iterator[None]) -> None:
        if self._is_closed:
            return
        self._innermost.is_restoring = False
        try:
            next(steps)
        except StopIteration:
            self._tell(MachineRestored())
        except Exception as error:
            self._tell(MachineRestored(error))
        else:
            self._innermost.is_restoring = True
            self._scheduler.after(1000 * self._slicer.rest_ms(), self._decode, steps)
