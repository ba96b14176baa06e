"""The `Restorer` port: restores a state machine from a snapshot while the event loop keeps running.

`restore(chunks)` runs in slices, which end between two chunks, or wherever the machine pauses.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from functools import partial
from typing import Any

import gevent

from quorate.actors.runtime import slices
from quorate.actors.runtime.collector import COLLECTOR
from quorate.raft.driver.restoring import MachineRestored

from .state_lock import StateLock

SMALL_BYTES = 128 * 1024
"""A snapshot up to this size is restored synchronously, which fits within the time limit of a batch."""


class GeventRestorer:
    """Restores one node's state machine from a snapshot, holding `lock`; `tell` posts to the node's mailbox."""

    def __init__(self, tell: Callable[[object], object], lock: StateLock | None = None) -> None:
        self._tell = tell
        self._lock = lock or StateLock()
        self._greenlet: Any = None
        self._is_closed = False

    def restore(self, machine: Any, chunks: Iterable[bytes], size_bytes: int | None) -> bool:
        """Start a restore; return True if it finished synchronously, else post `MachineRestored` later."""
        if size_bytes is not None and size_bytes <= SMALL_BYTES and self._lock.begin_change():
            self._restore_and_unlock(machine, chunks)
            return True
        self._greenlet = gevent.spawn(self._restore, machine, chunks, size_bytes or 0)
        return False

    def close(self) -> None:
        """Abandon an unfinished restore; the partly restored machine is discarded."""
        self._is_closed = True
        if self._greenlet is not None:
            self._greenlet.kill(block=False)

    def _restore(self, machine: Any, chunks: Iterable[bytes], size_bytes: int) -> None:
        try:
            while not self._lock.begin_change():
                gevent.sleep(slices.PAUSE_S)
            steps = slices.steps(partial(self._restore_and_unlock, machine, _pausing(chunks)))
            with COLLECTOR.restoring(size_bytes), closing(steps):
                for _ in steps:
                    gevent.sleep(slices.PAUSE_S)
                    if self._is_closed:
                        return
        except gevent.GreenletExit:
            return
        except BaseException as error:
            self._tell(MachineRestored(error))
            if not isinstance(error, Exception):
                raise  # Ctrl-C may hit any greenlet; gevent passes it to the main greenlet
            return
        self._tell(MachineRestored())

    def _restore_and_unlock(self, machine: Any, chunks: Iterable[bytes]) -> None:
        is_complete = False
        try:
            machine.restore(chunks)
            is_complete = True
        finally:
            self._lock.end_change(is_complete)


def _pausing(chunks: Iterable[bytes]) -> Iterator[bytes]:
    for chunk in chunks:
        slices.pause()
        yield chunk
