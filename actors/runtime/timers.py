"""Real time: the ports `Clock` and `Timer` of `raft.driver.ports`."""

from __future__ import annotations

import time
from typing import Any

from gevent import get_hub
from pykka import ActorRef

from actors.ports import Clock
from raft.driver.actor import Tick
from raft.errors import InvalidConfig

# Boot time includes the time in which the machine was suspended. So a node that wakes up does not trust its old leader
# (contract E9). Systems without it have only the monotonic clock. macOS counts suspended time in neither.
_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


class MonotonicClock:
    """The operating system's monotonic clock in milliseconds; changes of the wall clock do not affect it."""

    def now_ms(self) -> int:
        """Return the time in whole milliseconds since a fixed moment in the past."""
        return time.clock_gettime_ns(_CLOCK) // 1_000_000


class ClusterClock:
    """The clock of a cluster in one process, which stops while the whole cluster stands still.

    Such a cluster stands still while code in its thread does not wait by gevent: at a prompt, in `time.sleep`, in a
    debugger. By any other clock every node would find afterwards that it has heard from no other node for too long. So
    while code runs and the event loop does not, at most `longest_stretch_ms` count. The time that the loop itself
    spends waiting counts in full.

    All nodes must share this clock. A node that slept alone must notice how long (contract E9).

    Args:
        longest_stretch_ms: the most that one standstill counts, in milliseconds, 1 or more.
        source: a clock that never stops.

    Raises:
        InvalidConfig: gevent runs on libuv, which does not tell when it waits.
    """

    def __init__(self, longest_stretch_ms: int, source: Clock) -> None:
        loop: Any = get_hub().loop
        if "libuv" in type(loop).__module__:
            raise InvalidConfig("GEVENT_LOOP", "libuv", "unset or libev: clusters cannot run on other event loops")
        self._longest_stretch_ms = longest_stretch_ms
        self._source = source
        self._read_ms = self._now_ms = source.now_ms()
        # One runs last before the loop waits, the other first after it; no code runs between them. Neither wakes the
        # loop.
        self._before_waiting: Any = loop.prepare(ref=False, priority=loop.MINPRI)
        self._before_waiting.start(self.now_ms)
        self._after_waiting: Any = loop.check(ref=False, priority=loop.MAXPRI)
        self._after_waiting.start(self._count_waiting)

    def now_ms(self) -> int:
        """Return the time in whole milliseconds since a fixed moment in the past."""
        read_ms = self._source.now_ms()
        self._now_ms += min(read_ms - self._read_ms, self._longest_stretch_ms)
        self._read_ms = read_ms
        return self._now_ms

    def _count_waiting(self) -> None:
        read_ms = self._source.now_ms()
        self._now_ms += read_ms - self._read_ms
        self._read_ms = read_ms

    def close(self) -> None:
        """Detach from the event loop; may be called more than once."""
        for watcher in (self._before_waiting, self._after_waiting):
            watcher.stop()
            watcher.close()


class GeventTimer:
    """The alarm of one actor: a timer of gevent's loop that sends a `Tick` to the actor.

    Args:
        mailbox: the actor's mailbox.
        clock: the clock of the deadlines.

    Attributes:
        deadline_ms: of the newest alarm, which may be over; None if it was cancelled.
    """

    def __init__(self, mailbox: ActorRef[Any], clock: Clock) -> None:
        self.deadline_ms: int | None = None
        self._mailbox = mailbox
        self._clock = clock
        self._timer: Any = None

    def set(self, deadline_ms: int) -> None:
        """Send a `Tick` at `deadline_ms`, at once if that has passed. This replaces an earlier alarm."""
        self.cancel()
        self.deadline_ms = deadline_ms
        delay_ms = max(0, deadline_ms - self._clock.now_ms())
        self._timer = get_hub().loop.timer(delay_ms / 1000)
        # The loop reads its clock once per iteration; without the update the alarm would come early.
        self._timer.start(self._mailbox.tell, Tick(), update=True)

    def cancel(self) -> None:
        """Cancel the alarm, if there is one."""
        self.deadline_ms = None
        if self._timer is not None:
            self._timer.stop()
            self._timer.close()
            self._timer = None
