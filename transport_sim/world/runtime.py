"""Runs actors in virtual time: when a message arrives, the scheduler runs the actor."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

from raft.driver.actor import RaftActor, Tick

from .scheduler import Scheduler


class SimActor:
    """An actor run by the scheduler, which handles its whole inbox as one batch.

    Args:
        receive: passes a message to the behaviour.
        may_wait: returns whether a message can wait for the next batch instead of triggering one.
        turn_delay_us: returns the delay before each batch, usually 0. Messages that arrive meanwhile join the batch.
        ended: called after each batch.
        failed: called with the exception that stopped the actor.
    """

    def __init__(
        self,
        behaviour: RaftActor,
        scheduler: Scheduler,
        receive: Callable[[object], None],
        may_wait: Callable[[object], bool],
        turn_delay_us: Callable[[], int],
        ended: Callable[[], None],
        failed: Callable[[Exception], None],
    ) -> None:
        self.is_stopped = False
        self.behaviour = behaviour
        self._scheduler = scheduler
        self._turn_delay_us = turn_delay_us
        self._receive = receive
        self._ended = ended
        self._failed = failed
        self._turn_is_due = False
        self._may_wait = may_wait
        self._waiting: deque[Any] = deque()

    def launch(self) -> None:
        """Start the behaviour, which counts as the first batch."""
        try:
            self.behaviour.on_start()
        except Exception as error:  # for example, a snapshot that needs a newer release
            self._stop_with(error)
            return
        self._ended()

    @property
    def last_message(self) -> Any:
        """The newest message in the inbox, or None if the inbox is empty."""
        return self._waiting[-1] if self._waiting else None

    def kill(self) -> None:
        """Stop at once, like a crash: messages in the inbox are lost."""
        self.is_stopped = True
        self._waiting.clear()

    def put(self, message: object) -> None:
        """Add a message to the inbox, and schedule a batch unless the message can wait."""
        self._waiting.append(message)
        if self._turn_is_due or self._may_wait(message):
            return
        self._turn_is_due = True
        delay_us = self._turn_delay_us()
        if delay_us:
            self._scheduler.after(delay_us, self._turn)
        else:
            self._scheduler.next(self._turn)

    def _turn(self) -> None:
        self._turn_is_due = False
        if self.is_stopped:
            return
        try:
            waiting = self._waiting
            while waiting:
                self._receive(waiting.popleft())
            self.behaviour.on_drained()
        except Exception as error:
            self._stop_with(error)
            return
        self._ended()

    def _stop_with(self, error: Exception) -> None:
        self.kill()
        self.behaviour.abandon(f"the node stopped: {error}")
        self._failed(error)


# A simulated host's clock, and its node's timer.


class SimClock:
    """One host's simulated clock, with its own offset and drift.

    Args:
        offset_us: the clock's reading when the run begins.
        drift_ppm: clock drift in parts per million; positive runs fast.

    Attributes:
        ahead_us: the time spent in the current batch; virtual time catches up afterwards.
    """

    def __init__(self, scheduler: Scheduler, offset_us: int, drift_ppm: int) -> None:
        self._scheduler = scheduler
        self._offset_us = offset_us
        self._rate_ppm = 1_000_000 + drift_ppm
        self.ahead_us = 0

    def jump(self, by_us: int) -> None:
        """Make the clock jump forward or back, but never below 0."""
        self._offset_us = max(self._offset_us + by_us, 0)

    def now_ms(self) -> int:
        return ((self._scheduler.now_us + self.ahead_us) * self._rate_ppm // 1_000_000 + self._offset_us) // 1000

    def lasts_us(self, milliseconds: int) -> int:
        """Return how much virtual time passes while the clock advances by `milliseconds`."""
        return milliseconds * 1_000_000_000 // self._rate_ppm

    def when_us(self, time_ms: int) -> int:
        """Return the virtual time at which the clock shows `time_ms`."""
        return -((self._offset_us - time_ms * 1000) * 1_000_000 // self._rate_ppm)


class SimTimer:
    """One running node's simulated timer."""

    def __init__(self, scheduler: Scheduler, clock: SimClock, tell: Callable[[object], None]) -> None:
        self._scheduler = scheduler
        self._clock = clock
        self._tell = tell
        self._setting = 0
        self.deadline_ms = 0

    def follow_clock(self) -> None:
        """Reschedule the timer after a clock jump."""
        if self._setting:
            self.set(self.deadline_ms)

    def set(self, deadline_ms: int) -> None:
        """Set the deadline, replacing the previous one."""
        self._setting += 1
        self.deadline_ms = deadline_ms
        self._scheduler.at(self._clock.when_us(deadline_ms), self._ring, self._setting)

    def _ring(self, setting: int) -> None:
        if setting == self._setting:
            self._tell(Tick())
