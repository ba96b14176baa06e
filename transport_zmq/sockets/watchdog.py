"""Closes connections that make no progress.

ZeroMQ can close a connection whose heartbeats go unanswered. But heartbeats queue behind data, so that timeout would
always cut off a large frame on a slow link. And without a timeout, nothing would be sent after a partition until TCP
retransmits, up to two minutes later. So the watchdog reads the kernel's traffic counters, and heartbeats only keep the
connection from going idle.
"""

from __future__ import annotations

from typing import Any

from quorate.actors.runtime.alarm import Alarm
from quorate.actors.runtime.loop import Loop
from quorate.system import tcp

MAX_STALLED_CHECKS = 4  # checks without progress before the connection is closed
BULK_BYTES = 4096  # heartbeats and small requests in flight stay below this size


def unanswered_ms(silence_ms: int) -> int:
    """Return the ZeroMQ heartbeat timeout to set: 0 (disabled) on systems that support `Watchdog`."""
    return 0 if tcp.reports_progress() else silence_ms


class Watchdog:
    """Closes a TCP connection that makes no progress. Watches one connection at a time.

    Progress means that the other end sends something, or acknowledges part of a large backlog. The kernel still
    acknowledges data for a hung process, so a few acknowledged bytes prove nothing.

    Args:
        silence_ms: close the connection after this long without progress.

    Attributes:
        carries_bulk: whether data other than heartbeats is in flight, or was recently.
    """

    def __init__(self, silence_ms: int, loop: Loop) -> None:
        self.carries_bulk = False
        self._alarm = Alarm(silence_ms / MAX_STALLED_CHECKS / 1000, self._look, loop)
        self._descriptor = -1
        self._peer: Any = None
        self._last = tcp.Progress(0, 0, 0)
        self._stalled_checks = 0  # checks without progress; a count, not a duration, as this process may be suspended

    @property
    def sends_bulk(self) -> bool:
        """Whether the unacknowledged data exceeds what heartbeats and small requests account for."""
        return tcp.unsent_bytes(self._descriptor) > BULK_BYTES

    def watch(self, descriptor: int) -> None:
        """Watch this connection instead of the previous one."""
        self._descriptor, self._peer = descriptor, tcp.peer_of(descriptor)
        self._last, self._stalled_checks, self.carries_bulk = tcp.Progress(0, 0, 0), 0, False
        if tcp.reports_progress():
            self._alarm.set()

    def stop(self) -> None:
        self._alarm.cancel()
        self._descriptor = -1
        self.carries_bulk = False

    def _look(self) -> None:
        progress = tcp.progress_of(self._descriptor)
        if progress is None:
            return  # the connection is closed, and ZeroMQ is about to report that
        last, self._last = self._last, progress
        read_bytes, arrived_bytes = progress.read_bytes - last.read_bytes, progress.arrived_bytes - last.arrived_bytes
        self.carries_bulk = read_bytes > BULK_BYTES or (arrived_bytes > 0 and self.sends_bulk)
        moves = read_bytes > 0 or self.carries_bulk
        is_reported = progress.read_bytes > 0  # true after any handshake, except in sandboxes such as gVisor
        self._stalled_checks = 0 if moves or not is_reported else self._stalled_checks + 1
        if self._stalled_checks >= MAX_STALLED_CHECKS:
            tcp.end(self._descriptor, self._peer, at_once=True)
        else:
            self._alarm.set()
