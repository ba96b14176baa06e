"""Renews a lease in the background, and tracks how long it is certain to be alive."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial

from actors.client.deadline import Deadline
from actors.errors import Unavailable
from actors.runtime import background
from actors.runtime.affinity import this_process
from actors.runtime.default_loop import GEVENT
from actors.runtime.loop import Loop, Stop, run
from actors.runtime.timers import MonotonicClock
from quorate.client.kv_calls import AsyncKeyValueCalls
from quorate.client.kv_types import BaseLease
from raft.errors import OutcomeUnknown, RaftError

from .clients import coroutines_of

RETRY_S = 0.05  # the pause after a failed renewal
SAFE_TTL_FRACTION = 0.95  # fraction of the TTL: the local and leader clocks may drift apart by a percent or two
SHORT_S = 3.0  # below this TTL, opening new connections may take longer than the lease's last third

_CLOCK = MonotonicClock()


class LeaseKeepalive:
    """Renews a lease until `stop`, even if its holder's thread is blocked.

    A task in the holder's thread renews the lease after a third of its ttl. If that thread is blocked, the background
    thread renews it in the last third, over separate connections that most clients never need to open. With a short
    ttl, the background thread does all renewals.

    The ttl is counted on the local clock from just before each request, and the cluster's log time runs at most
    slightly faster. So `lost` becomes true shortly before the lease can expire, and may be true while the cluster still
    has the lease.

    `asked_s` is when the lease was requested, by `now_s`.
    """

    def __init__(self, calls: AsyncKeyValueCalls, lease: BaseLease, asked_s: float) -> None:
        self.lease = lease
        self._calls = calls
        self._until_s = asked_s + SAFE_TTL_FRACTION * lease.ttl
        self._is_lost = False
        # Callbacks that wake each caller of `wait_lost` in its own thread.
        self._waiting: list[Callable[[], object]] = []
        self._process = this_process()
        self._stops: list[Stop] = []
        connect = calls.in_background()
        is_short = lease.ttl < SHORT_S
        if connect is None or not is_short:
            stop = calls.loop.spawn(partial(self._keep, calls.loop, lambda: calls, 2 / 3, 2 / 3))
            self._stops.append(partial(calls.loop.from_threads(), stop))
        if connect is not None:
            parts = (1.0, 2 / 3) if is_short else (1 / 3, 1 / 2)
            keep = partial(self._keep, GEVENT, lambda: coroutines_of(connect()), *parts)
            self._stops.append(background.spawn(lambda: run(keep())))

    @classmethod
    async def begin(cls, calls: AsyncKeyValueCalls, ttl: float, timeout: float) -> LeaseKeepalive:
        """Grant a lease and start renewing it."""
        asked_s = now_s()
        return cls(calls, await calls.grant(ttl, timeout), asked_s)

    def stop_renewing(self) -> None:
        """Stop renewing, from any thread. The lease then expires after its TTL."""
        for stop in self._stops:
            stop()

    @property
    def lost(self) -> bool:
        """Whether the lease may have expired. Once true, this stays true.

        In a forked child the lease always counts as lost: otherwise two processes would believe that they hold the same
        lock.
        """
        if now_s() >= self._until_s or self._is_forked:
            self._is_lost = True  # latch it: a renewal in another thread may succeed concurrently
        return self._is_lost

    async def wait_lost(self, timeout: float | None) -> bool:
        """Wait up to `timeout` seconds for the lease to be lost; return whether it was lost."""
        deadline = None if timeout is None else Deadline(timeout)
        loop = self._calls.loop
        ended = loop.event()
        wake = partial(loop.from_threads(), ended.set)
        self._waiting.append(wake)
        try:
            while not self.lost and (deadline is None or deadline.left_s):
                left_s = max(0.0, self._until_s - now_s())
                await loop.wait(ended, left_s if deadline is None else min(left_s, deadline.left_s))
        finally:
            self._waiting.remove(wake)
        return self.lost

    async def stop(self, timeout: float) -> None:
        """Stop renewing the lease and revoke it.

        If revoking takes longer than `timeout`, the lease is left to expire.
        """
        if self._is_forked:
            return  # the lease belongs to the parent process
        self.stop_renewing()
        self._end()
        with suppress(RaftError):
            await self._calls.revoke(self.lease, timeout)

    @property
    def _is_forked(self) -> bool:
        return self._process is not this_process()

    def _end(self) -> None:
        self._is_lost = True
        for wake in self._waiting.copy():
            wake()

    async def _keep(
        self, loop: Loop, connect: Callable[[], AsyncKeyValueCalls], first_part: float, part: float
    ) -> None:
        """Renew the lease whenever less than the fraction `part` of its ttl remains (`first_part` the first time)."""
        too_little_s = first_part * self.lease.ttl
        while not self.lost:
            asked_s = now_s()
            spare_s = self._until_s - asked_s - too_little_s
            if spare_s > 0:
                await loop.sleep(spare_s)
                continue
            try:
                await connect().keep_alive(self.lease, max(0.0, self._until_s - asked_s))
            except (OutcomeUnknown, Unavailable):
                await loop.sleep(RETRY_S)  # this attempt failed, but the next may succeed
            except RaftError:
                self._end()  # the lease has expired, or the client is closed
            else:
                self._until_s = max(self._until_s, asked_s + SAFE_TTL_FRACTION * self.lease.ttl)
                too_little_s = part * self.lease.ttl


def now_s() -> float:
    """Return the time in seconds. Like the leader's clock, this clock keeps running during system suspend."""
    return _CLOCK.now_ms() / 1000
