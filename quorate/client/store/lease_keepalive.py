"""Renews a lease in the background, and tracks how long it is certain to be alive."""

from __future__ import annotations

import warnings
import weakref
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import ResultNotKept, Unavailable
from quorate.actors.runtime import background
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.forks import this_process
from quorate.actors.runtime.loop import VIRTUAL_CLOCK, Loop, Stop, run
from quorate.actors.runtime.timers import MonotonicClock
from quorate.actors.tracing.client import leave_trace
from quorate.client.core import Era
from quorate.raft.errors import OutcomeUnknown, RaftError

from .held_keys import HeldKeys, is_unchanged
from .protocols import Store
from .types import BaseLease

RETRY_S = 0.05  # the pause after a failed renewal
SAFE_TTL_FRACTION = 0.95  # fraction of the TTL: the local and leader clocks may drift apart by a percent or two
SHORT_S = 3.0  # below this TTL, opening new connections may take longer than the lease's last third
WATCH_DELAY_S = 0.01  # a lock that is held for less than this does not pay for a watch

_CLOCK = MonotonicClock()

_Connect = Callable[[], Store]


class LeaseKeepalive:
    """Renews a lease until `stop`, even if its holder's thread is blocked.

    A task in the holder's thread renews the lease after a third of its ttl. If that thread is blocked, the background
    thread renews it in the last third, over separate connections that most clients never need to open. With a short
    ttl, the background thread does all renewals.

    The ttl is counted on the local clock from just before each request, and the cluster's log time runs at most
    slightly faster. So `lost` becomes true shortly before the lease can expire, and may be true while the cluster still
    has the lease.

    `asked_s` is when the lease was requested, by `now_s`. It is lost when `era` ends, by default the present one.
    """

    def __init__(self, calls: Store, lease: BaseLease, asked_s: float, era: Era | None = None) -> None:
        self.lease = lease
        self._calls = calls
        self._now_s = VIRTUAL_CLOCK.get() or now_s  # bound once, because `lost` is also read outside of tasks
        self._until_s = asked_s + SAFE_TTL_FRACTION * lease.ttl
        self._is_lost = False
        self._required: tuple[bytes, int] | None = None  # a key and its revision, see `require_key`
        self._waiting: list[Callable[[], object]] = []  # thread-safe callbacks, see `on_loss`
        self._process = this_process()
        self._era = era or calls._dispatcher.era
        self._stops: list[Stop] = []
        self._in_background = calls.in_background()
        is_short = lease.ttl < SHORT_S
        if self._in_background is None or not is_short:
            self._spawn_here(partial(self._keep, 2 / 3, 2 / 3))
        if self._in_background is not None:
            self._spawn_in_background(partial(self._keep, *((1.0, 2 / 3) if is_short else (1 / 3, 1 / 2))))

    @classmethod
    async def begin(cls, calls: Store, ttl: float, timeout: float) -> LeaseKeepalive:
        """Grant a lease and start renewing it."""
        asked_s = now_s()
        era = calls._dispatcher.era
        return cls(calls, await calls.grant(ttl, timeout), asked_s, era)

    def require_key(self, key: bytes, revision: int) -> None:
        """Count the lease as lost once a key that was written at `revision` is deleted or overwritten.

        A renewal then counts only if a read confirms the key, so the loss is noticed within the ttl.
        """
        self._required = key, revision

    def watch_key(self) -> None:
        """Also watch the required key, to notice its loss within a round trip.

        This cannot replace the reads: the watch may be at a member that lags or is partitioned.
        """
        self._spawn_in_background(self._watch)

    def warn_if_dropped(self, owner: object, message: str) -> None:
        """Emit a `ResourceWarning` if `owner` is garbage-collected while the lease is still being renewed."""
        finalizer = weakref.finalize(owner, self._warn, message)
        finalizer.atexit = False
        self._stops.append(finalizer.detach)

    def stop_renewing(self) -> None:
        """Stop renewing, from any thread. The lease then expires after its TTL."""
        stops, self._stops = self._stops, []
        for stop in stops:
            stop()

    @property
    def until_s(self) -> float:
        """The time, by `now_s`, before which the lease cannot expire. Each renewal advances it."""
        return self._until_s

    @property
    def lost(self) -> bool:
        """Whether the lease may have expired, or the required key is gone. Once true, this stays true.

        In a forked child the lease always counts as lost: otherwise two processes would believe that they hold the same
        lock.
        """
        if self._now_s() >= self._until_s or self._is_forked or self._era.is_over:
            self._is_lost = True  # latch it: a renewal in another thread may succeed concurrently
        return self._is_lost

    async def wait_lost(self, timeout: float | None) -> bool:
        """Wait up to `timeout` seconds for the lease to be lost; return whether it was lost."""
        deadline = None if timeout is None else Deadline(timeout)
        loop = self._calls.loop
        ended = loop.event()
        with self.on_loss(ended.set):
            while not self.lost and (deadline is None or deadline.left_s):
                left_s = max(0.0, self._until_s - now_s())
                await loop.wait(ended, left_s if deadline is None else min(left_s, deadline.left_s))
        return self.lost

    @contextmanager
    def on_loss(self, callback: Callable[[], object]) -> Iterator[None]:
        """Call a non-blocking function in this thread if the lease is lost before or during the `with` block."""
        wake = partial(self._calls.loop.from_threads(), callback)
        self._waiting.append(wake)
        self._era.listeners[wake] = None
        try:
            if self.lost:
                wake()
            yield
        finally:
            self._waiting.remove(wake)
            del self._era.listeners[wake]

    async def stop(self, timeout: float) -> None:
        """Stop renewing the lease and revoke it.

        If revoking takes longer than `timeout`, the lease is left to expire.
        """
        if self._is_forked:
            return  # the lease belongs to the parent process
        self.end()
        if self._era.is_over:
            return  # the id may be another lease's by now
        with suppress(RaftError):
            await self._calls.revoke(self.lease.id, timeout)

    def end(self) -> None:
        """Stop renewing the lease and report it as lost, from any thread."""
        self._is_lost = True
        if not self._is_forked:
            self.stop_renewing()
            for wake in self._waiting.copy():
                wake()

    @property
    def _is_forked(self) -> bool:
        return self._process is not this_process()

    def _warn(self, message: str) -> None:
        if not self.lost and not self._calls._dispatcher.core.closed:
            warnings.warn(message, ResourceWarning, stacklevel=3)

    def _spawn_here(self, task: Callable[[Loop, _Connect], Coroutine[Any, Any, None]]) -> None:
        loop = self._calls.loop
        stop = loop.spawn(partial(task, loop, lambda: self._calls))
        self._stops.append(partial(loop.from_threads(), stop))

    def _spawn_in_background(self, task: Callable[[Loop, _Connect], Coroutine[Any, Any, None]]) -> None:
        """Start a task in the background thread, or in this one if the client is not thread-safe."""
        connect = self._in_background
        if connect is None:
            self._spawn_here(task)
        else:
            self._stops.append(background.spawn(lambda: run(task(GEVENT, lambda: connect()._async))))

    async def _keep(self, first_part: float, part: float, loop: Loop, connect: _Connect) -> None:
        """Renew the lease whenever less than the fraction `part` of its ttl remains (`first_part` the first time)."""
        leave_trace()
        too_little_s = first_part * self.lease.ttl
        while not self.lost:
            asked_s = now_s()
            spare_s = self._until_s - asked_s - too_little_s
            if spare_s > 0:
                await loop.sleep(spare_s)
                continue
            try:
                if not await self._renew(connect(), Deadline(max(0.0, self._until_s - asked_s))):
                    break
            except OutcomeUnknown, ResultNotKept, Unavailable:
                await loop.sleep(RETRY_S)  # this attempt failed, but the next may succeed
            except RaftError:
                break  # the lease has expired, or the client is closed
            else:
                self._until_s = max(self._until_s, asked_s + SAFE_TTL_FRACTION * self.lease.ttl)
                too_little_s = part * self.lease.ttl
        self.end()

    async def _renew(self, calls: Store, deadline: Deadline) -> bool:
        """Renew the lease once; return False if the required key is gone."""
        await calls.keep_alive(self.lease.id, deadline.left_s)
        return self._required is None or await is_unchanged(calls, *self._required, deadline.left_s)

    async def _watch(self, loop: Loop, connect: _Connect) -> None:
        assert self._required is not None, "call require_key first"
        leave_trace()
        await loop.sleep(WATCH_DELAY_S)
        with suppress(RaftError):  # the client is closed, which the next renewal reports
            await HeldKeys.of(connect()).wait_for_change(*self._required)
            self.end()


def now_s() -> float:
    """Return the time in seconds. Like the leader's clock, this clock keeps running during system suspend."""
    virtual = VIRTUAL_CLOCK.get()
    return _CLOCK.now_ms() / 1000 if virtual is None else virtual()
