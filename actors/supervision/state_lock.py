"""The lock with which other threads read a node's state machine while the node runs.

The node holds it while it applies a batch of entries or restores a snapshot. It never waits long for a reader, because
its loop must keep sending heartbeats: it tries again in its next batch, and new readers stand back until it succeeds.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from quorate.actors.runtime.native_threads import original
from quorate.raft.errors import ReadFailed
from quorate.system import clocks

N = TypeVar("N")
Q = TypeVar("Q")
T = TypeVar("T")

READER_WAIT_S = 5.0  # the default timeout of all calls
WRITER_WAIT_S = 0.002
POLL_S = 0.0005

BUSY = f"a command, a query or a snapshot restore has held the state machine for more than {READER_WAIT_S:g} s"
HALF_APPLIED = "the state machine is in the middle of a change, which this call has interrupted or which has failed"


class StateLock:
    """Keeps readers in other threads away from a state machine that is being changed.

    Attributes:
        version: counts the changes.
    """

    def __init__(self) -> None:
        self.version = 0
        # Reentrant, because a signal handler or a finalizer may read while its thread holds the lock.
        self._lock: Any = original("_thread", "RLock")()
        self._sleep = original("time", "sleep")
        self._is_changing = False
        self._is_wanted = False  # the node is waiting for a reader
        self._is_stuck = False  # a reader has timed out, and nobody has had the lock since

    def begin_change(self) -> bool:
        """Take the lock for the node; return False if a reader has it, in which case the node must try again soon."""
        if not self._lock.acquire(False):
            self._is_wanted = True
            if not self._lock.acquire(timeout=WRITER_WAIT_S):
                return False
        self._is_wanted = self._is_stuck = False
        self._is_changing = True
        return True

    def end_change(self, is_complete: bool) -> None:
        """Release the node's lock. After an incomplete change, all reads fail."""
        self._is_changing = not is_complete
        self.version += 1
        self._lock.release()

    def abandon(self) -> None:
        """Stop holding readers back, because the node is down."""
        self._is_wanted = False

    def read(self, function: Callable[[N, Q], T], node: N, query: Q) -> T:
        """Return `function(node, query)`, during which the state does not change. Any thread may call this.

        Raises:
            ReadFailed: the state is not consistent, or did not become available in time.
        """
        lock = self._lock
        was_owned = lock._is_owned()
        try:  # acquire inside, so that Ctrl-C cannot leave the lock held
            if not was_owned and (self._is_wanted or not lock.acquire(False)):
                self._wait()
            if self._is_changing:
                raise ReadFailed(HALF_APPLIED)
            self._is_stuck = False
            return function(node, query)
        finally:
            if not was_owned:
                try:  # noqa: SIM105 (a signal handler could raise while `suppress` is being entered)
                    lock.release()
                except RuntimeError:  # never acquired
                    pass

    def _wait(self) -> None:
        # After one timeout, fail fast: an event loop that waited the full time in every call would serve nothing else.
        until_s = clocks.monotonic_s() + (POLL_S if self._is_stuck else READER_WAIT_S)
        while self._is_wanted and clocks.monotonic_s() < until_s:
            self._sleep(POLL_S)
        if not self._lock.acquire(timeout=max(POLL_S, until_s - clocks.monotonic_s())):
            self._is_stuck = True
            raise ReadFailed(BUSY)
