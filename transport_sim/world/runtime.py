"""Runs pykka actors in virtual time: when a message arrives, the scheduler runs the actor."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

from pykka import Actor, ActorRegistry, Future
from pykka._envelope import Envelope

from quorate.actors.runtime.references import BareRef
from quorate.raft.driver.actor import RaftActor, Tick

from .exemptions import Exemption
from .scheduler import Scheduler


class SimFuture(Future[Any]):
    """The future returned by `ask`. It never blocks, so run the scheduler until it is set before calling `get`."""

    def __init__(self) -> None:
        super().__init__()
        self._outcome: tuple[bool, Any] | None = None

    def set(self, value: Any = None) -> None:
        self._outcome = (True, value)

    def set_exception(self, exc_info: Any = None) -> None:
        """Set the error, as (type, value, traceback)."""
        self._outcome = (False, exc_info[1])

    def get(self, *, timeout: float | None = None) -> Any:
        """Return the result or raise the error; raise RuntimeError if there is none yet."""
        if self._outcome is None:
            raise RuntimeError("the result is not ready yet: keep running the scheduler")
        succeeded, value = self._outcome
        if not succeeded:
            raise value
        return value


class SimInbox:
    """An inbox as pykka sees it; `put` is that of its actor."""

    put: Callable[[Any], None]

    def __init__(self) -> None:
        self.waiting: deque[Any] = deque()

    def get(self) -> Any:
        return self.waiting.popleft()

    def empty(self) -> bool:
        return not self.waiting


class SimActor(Actor):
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
        super().__init__()
        self._actor_ref = BareRef(self)
        self.behaviour = behaviour
        self._scheduler = scheduler
        self._turn_delay_us = turn_delay_us
        self._receive = receive
        self._ended = ended
        self._failed = failed
        self._turn_is_due = False
        self._may_wait = may_wait
        self._waiting: deque[Any] = self.actor_inbox.waiting  # type: ignore[attr-defined]
        self.actor_inbox.put = self.put  # type: ignore[method-assign]

    @staticmethod
    def _create_actor_inbox() -> SimInbox:
        return SimInbox()

    @staticmethod
    def _create_future() -> SimFuture:
        return SimFuture()

    def launch(self) -> None:
        """Like `start`, but for an existing actor instance."""
        ActorRegistry.register(self.actor_ref)
        self._start_actor_loop()

    def abandon(self, reason: str) -> None:
        """Fail the requests that were pending when the actor was killed."""
        self.behaviour.abandon(reason)

    def _begin(self) -> None:
        self.behaviour.on_start()

    def _start_actor_loop(self) -> None:
        try:
            self._begin()
        except Exception as error:  # for example, a snapshot that needs a newer release
            self._stop_with(error)
            return
        self._ended()

    @property
    def last_message(self) -> Any:
        """The newest message in the inbox, or None if the inbox is empty."""
        return self._waiting[-1] if self._waiting else None

    def on_receive(self, message: Any) -> Any:
        return self._receive(message)

    def kill(self) -> None:
        """Stop at once, like a crash: messages in the inbox are lost."""
        ActorRegistry.unregister(self.actor_ref)
        self.actor_stopped.set()
        self._waiting.clear()

    def put(self, item: Any, /) -> None:
        """Add an envelope or a bare message to the inbox, and schedule a batch unless the message can wait."""
        self._waiting.append(item)
        if self._turn_is_due or self._may_wait(item):
            return
        self._turn_is_due = True
        delay_us = self._turn_delay_us()
        if delay_us:
            self._scheduler.after(delay_us, self._turn)
        else:
            self._scheduler.next(self._turn)

    def _turn(self) -> None:
        self._turn_is_due = False
        if self.actor_stopped.is_set():
            return
        try:
            waiting = self._waiting
            while waiting:
                item = waiting.popleft()
                if type(item) is not Envelope:
                    self._receive(item)
                    continue
                answer = self._handle_receive(item.message)
                if item.reply_to is not None:
                    item.reply_to.set(answer)
            self.behaviour.on_drained()
        except Exception as error:
            self._stop_with(error)
            return
        self._ended()

    def _stop_with(self, error: Exception) -> None:
        self.kill()
        self.behaviour.abandon(f"the node stopped: {error}")
        self._failed(error)


class Replies:
    """Routes the replies for commands that were proposed together to their separate callers."""

    def __init__(self, first: Callable[[Exception | None, object], None]) -> None:
        self.replies = [first]

    def __call__(
        self, error: Exception | None, results: list[object] | None, start: int = 0, stop: int | None = None
    ) -> None:
        for place in range(start, len(self.replies) if stop is None else stop):
            self.replies[place](error, None if results is None else results[place - start])


# A simulated host's clock, and its node's timer.


class SimClock:
    """One host's simulated clock, with its own offset and drift.

    Args:
        offset_us: the clock's reading when the run begins.
        drift_ppm: clock drift in parts per million; positive runs fast.

    Attributes:
        busy_until_us: when the latest slow batch ends. The host's time is already there, and the scheduler catches up.
        set_back_ms: the sum of all backward jumps, rounded up.
    """

    def __init__(self, scheduler: Scheduler, offset_us: int, drift_ppm: int) -> None:
        self._scheduler = scheduler
        self._offset_us = offset_us
        self._rate_ppm = 1_000_000 + drift_ppm
        self.busy_until_us = 0
        self.set_back_ms = 0

    @property
    def true_us(self) -> int:
        """The virtual time on this host, which only checks may know."""
        return max(self._scheduler.now_us, self.busy_until_us)

    def jump(self, by_us: int) -> None:
        """Make the clock jump forward or back, but never below 0."""
        self._offset_us = max(self._offset_us + by_us, 0)
        self.set_back_ms -= min(by_us, 0) // 1000

    def now_ms(self) -> int:
        true_us = self._scheduler.now_us
        if true_us < self.busy_until_us:  # quicker than the property, on the simulator's hottest path
            true_us = self.busy_until_us
        return (true_us * self._rate_ppm // 1_000_000 + self._offset_us) // 1000

    def lasts_us(self, milliseconds: int) -> int:
        """Return how much virtual time passes while the clock advances by `milliseconds`."""
        return milliseconds * 1_000_000_000 // self._rate_ppm

    def may_last_us(self, milliseconds: int) -> int:
        """Like `lasts_us`, for a timeout. A clock that was set back prolongs it, and no member can notice."""
        if Exemption.CLOCK_JUMP.covers(self.set_back_ms):
            milliseconds += self.set_back_ms
        return self.lasts_us(milliseconds)

    def reading_ms(self, true_us: int) -> int:
        """Return what the clock will show at a virtual time, unless it jumps."""
        return (true_us * self._rate_ppm // 1_000_000 + self._offset_us) // 1000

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

    def cancel(self) -> None:
        self._setting += 1

    def _ring(self, setting: int) -> None:
        if setting == self._setting:
            self._tell(Tick())
