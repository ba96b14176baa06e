"""The `Clock` and `Timer` ports of `raft.driver.ports`, in real time."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from typing import Any

from gevent import get_hub
from pykka import ActorRef

from quorate.actors.ports import Clock
from quorate.raft.driver.actor import Tick
from quorate.raft.errors import InvalidConfig
from quorate.system import clocks


class MonotonicClock:
    """The operating system's monotonic clock in milliseconds; changes of the wall clock do not affect it."""

    seconds = staticmethod(time.perf_counter)
    now_ms = staticmethod(clocks.now_ms)


class SystemWall:
    """The real source of a `raft.members.wall_clock.WallClock`."""

    wall_ms = staticmethod(clocks.wall_ms)

    def seed(self) -> bytes:
        return os.urandom(16)


class MovableWall(SystemWall):
    """The wall clock of a test's own member, which the test may stop and move; see `raft.driver.movable_time`."""

    is_movable = True

    @staticmethod
    def wall_ms() -> int:
        return (time.time_ns() + 500_000) // 1_000_000  # rounded, since freezegun computes it from a float


class ClusterClock:
    """The clock of an in-process cluster, which pauses while the whole cluster is stalled.

    The cluster stalls whenever code in its thread blocks without yielding to gevent: at a prompt, in `time.sleep`, in a
    debugger. With a real clock, every node would then time out on its peers. So each stall advances the clock by at
    most `longest_stretch_ms`. Time that the loop spends waiting counts in full.

    All nodes must share this clock. A node that stalled on its own must see how much time has passed (contract E9).

    Args:
        longest_stretch_ms: the maximum that one stall adds to the clock, in milliseconds, 1 or more.
        source: a clock that never stops.

    Raises:
        InvalidConfig: gevent runs on libuv, which does not report when it waits.
    """

    seconds = staticmethod(time.perf_counter)

    def __init__(self, longest_stretch_ms: int, source: Clock) -> None:
        loop: Any = get_hub().loop
        if "libuv" in type(loop).__module__:
            raise InvalidConfig("GEVENT_LOOP", "libuv", "libev-cext, unless the cluster has background=True")
        self._longest_stretch_ms = longest_stretch_ms
        self._source = source
        self._read_ms = self._now_ms = source.now_ms()
        self._epoch_ms = SystemWall().wall_ms() - self._now_ms
        # One watcher runs just before the loop waits and the other just after. Neither wakes the loop.
        self._before_waiting: Any = loop.prepare(ref=False, priority=loop.MINPRI)
        self._before_waiting.start(self.now_ms)
        self._after_waiting: Any = loop.check(ref=False, priority=loop.MAXPRI)
        self._after_waiting.start(self._count_waiting)

    def now_ms(self) -> int:
        read_ms = self._source.now_ms()
        if read_ms != self._read_ms:
            self._now_ms += min(read_ms - self._read_ms, self._longest_stretch_ms)
            self._read_ms = read_ms
        return self._now_ms

    def wall_ms(self) -> int:
        """Return the wall clock for the store's TTLs, which pauses too."""
        return self._epoch_ms + self.now_ms()

    def _count_waiting(self) -> None:
        read_ms = self._source.now_ms()
        self._now_ms += read_ms - self._read_ms
        self._read_ms = read_ms

    def close(self) -> None:
        """Detach from the event loop. Idempotent."""
        for watcher in (self._before_waiting, self._after_waiting):
            watcher.stop()
            watcher.close()


class GeventTimer:
    """A gevent timer that sends a `Tick` to one actor.

    Args:
        postpone: called when the timer fires; if it returns True, no `Tick` is sent.

    Attributes:
        deadline_ms: the latest deadline, which may have passed; None if cancelled.
    """

    def __init__(self, mailbox: ActorRef[Any], clock: Clock, postpone: Callable[[], bool] = bool) -> None:
        self._postpone = postpone
        self.deadline_ms: int | None = None
        self._mailbox = mailbox
        self._clock = clock
        self._timer: Any = None

    def set(self, deadline_ms: int) -> None:
        """Send a `Tick` at `deadline_ms`, or immediately if that has passed. Replaces any earlier deadline."""
        self.cancel()
        self.deadline_ms = deadline_ms
        delay_ms = max(0, deadline_ms - self._clock.now_ms())
        self._timer = get_hub().loop.timer(delay_ms / 1000)
        # The loop reads its clock once per iteration; without the update the timer would fire early.
        self._timer.start(self._fire, update=True)

    def _fire(self) -> None:
        if not self._postpone():
            self._mailbox.tell(Tick())

    def cancel(self) -> None:
        self.deadline_ms = None
        if self._timer is not None:
            self._timer.stop()
            self._timer.close()
            self._timer = None
