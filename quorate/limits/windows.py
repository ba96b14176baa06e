"""The three rate limiting strategies, on the key-value store.

A hit is admitted by one command, so contenders never overwrite each other. Time is measured only by TTLs: a host's
clock affects the reset time that it reports, but never what it admits. The store never evicts a limit. While their
space is full, it refuses new ones, and so do these classes.

A fixed window is a counter with a TTL. A moving or a sliding window is a key that the store maintains; see `kv_windows`
and `kv_sliding`.

While a cluster is below feature level 8, those two keep a running *total* of the admitted cost instead, so each hit has
a *position*: the total before it. It finds the position at which the window starts, and then increments the total up to
that position plus the limit. A slow caller works with an outdated start, which only makes it stricter. The keys of a
limit sort so that one short range query reads all that such a hit needs:

    count           the counter of a fixed window
    period          below level 8: where the previous and the current period start; its TTL says when the next is due
    total           below level 8: the running total, whose TTL is renewed once per period
    used/POSITION   below level 8: hits from this position on may be in the moving window; it expires when they leave it
    weighted        the sliding window
    window          the moving window
"""

from __future__ import annotations

import math
import sys
import time
from hashlib import sha256
from typing import NamedTuple

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import CommandRefused, LeaseExpired, StoreFull
from quorate.client.store import updates
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.client.store.types import Item
from quorate.raft.errors import InvalidConfig, OutcomeUnknown
from quorate.raft.machines.kv_commands import LIMITS_ROOT

MAX_TIMEOUT_S = 60  # a total lives this much longer than its hits, so that it cannot start over in the middle of a call
MAX_PERIOD_DAYS = 180  # a total lives for two periods, and a TTL is at most a year
TTL_RESOLUTION_S = 0.001
EXHAUSTED = sys.maxsize  # the cost that a limit reports while there is no space for it
RETRY_S = 60  # and when a fixed window then says to try again


class _State(NamedTuple):
    """The keys of a limit at one revision."""

    period: Item | None
    total: Item | None
    oldest_use: Item | None

    @property
    def position(self) -> int:
        """The position of the next hit."""
        return int(self.total.value) if self.total else 0


class _Periods(NamedTuple):
    """The positions at which the last two periods start, and the time until the current one ends."""

    previous: int
    current: int
    left_s: float
    is_stored: bool


class Window:
    """One call's access to the keys of one limit."""

    def __init__(self, calls: AsyncKeyValueCalls, key: str, timeout: float) -> None:
        self._calls = calls
        self._deadline = Deadline(timeout)
        # Callers choose a part of the key, so it may have any length, and it may hold an address or an API key.
        digest = sha256(key.encode(errors="surrogatepass")).hexdigest()[:32]
        self._prefix = LIMITS_ROOT + digest.encode() + b"/"

    async def clear(self) -> None:
        await self._calls.delete_prefix(self._prefix, self._deadline.left_s)

    async def _is_refused(self) -> bool:
        """Whether a limit without keys would be refused. It must then look exhausted to callers that only ask."""
        try:
            await updates.hit(self._calls, self._prefix + b"window", 1, 0, 0, self._deadline.left_s)
        except StoreFull:
            return True
        except CommandRefused:
            pass  # below feature level 8, there is no space to fill
        return False

    async def _ttl_of(self, item: Item) -> float | None:
        """Return the seconds until a key expires; None if it has expired or been replaced. This takes a log entry."""
        try:
            return (await self._calls.lease_info(item.lease, self._deadline.left_s)).remaining
        except LeaseExpired:
            return None


class FixedWindow(Window):
    """Counts the hits of a period that begins with the first one."""

    async def add(self, expiry: int, amount: int) -> int:
        try:
            return await self._calls.incr(self._prefix + b"count", amount, ttl=expiry, timeout=self._deadline.left_s)
        except StoreFull:
            return EXHAUSTED

    async def count(self) -> int:
        count = await self._calls.get(self._prefix + b"count", self._deadline.left_s)
        if count is None:
            return EXHAUSTED if await self._is_refused() else 0
        return int(count)

    async def end(self) -> float:
        """Return when the period ends, on this host's clock."""
        page = await self._calls.prefix(self._prefix + b"count", timeout=self._deadline.left_s)
        if not page.items:
            return time.time() + (RETRY_S if await self._is_refused() else 0)
        return time.time() + (await self._ttl_of(page.items[0]) or 0)


class _RunningTotal(Window):
    def __init__(self, calls: AsyncKeyValueCalls, key: str, timeout: float, expiry: int) -> None:
        if expiry > MAX_PERIOD_DAYS * 24 * 3600:
            allowed = f"at most {MAX_PERIOD_DAYS} days; for up to a year, use the fixed-window strategy"
            raise InvalidConfig("the limit's period in seconds", expiry, allowed)
        super().__init__(calls, key, timeout)
        self._expiry = expiry
        self._period_key = self._prefix + b"period"
        self._total_key = self._prefix + b"total"
        self._used_prefix = self._prefix + b"used/"

    async def _read(self) -> _State:
        page = await self._calls.prefix(self._prefix, limit=4, timeout=self._deadline.left_s)
        items = {item.key: item for item in page.items}
        uses = (item for item in page.items if item.key.startswith(self._used_prefix))
        return _State(items.get(self._period_key), items.get(self._total_key), next(uses, None))

    async def _begin_period(self, state: _State, previous: int, ttl: float) -> None:
        """Begin a period and renew the total, unless another caller has written the total since `state` was read."""
        change = self._calls.txn().if_revision(self._total_key, state.total.revision if state.total else 0)
        change.put(self._period_key, f"{previous} {state.position}", ttl=ttl)
        change.put(self._total_key, str(state.position), ttl=2 * self._expiry + MAX_TIMEOUT_S)
        await change.commit(self._deadline.left_s)

    async def _add(self, amount: int, maximum: int) -> bool:
        timeout = self._deadline.left_s
        total = await self._calls.incr(self._total_key, amount, create=False, maximum=maximum, timeout=timeout)
        if not self._deadline.left_s:
            # This process may have been frozen for so long that `maximum` belongs to an earlier total.
            raise OutcomeUnknown("the hit was not confirmed in time")
        return total is not None


class MovingWindow(_RunningTotal):
    """Counts the hits of the last `expiry` seconds."""

    async def acquire(self, limit: int, amount: int) -> bool:
        try:
            is_admitted, cost, _ = await self._hit(amount, limit)
        except StoreFull:
            return False
        except CommandRefused:
            return await self._acquire_below_level_8(limit, amount)
        return is_admitted or (not amount and cost <= limit)

    async def stats(self, limit: int) -> tuple[float, int]:
        """Return the time of the oldest hit in the window, on this host's clock, and the cost of all hits in it."""
        try:
            _, cost, age_s = await self._hit(0, 0)
            if age_s == self._expiry:  # the hit has left the window, but counts through the final millisecond
                await self._calls.loop.sleep(TTL_RESOLUTION_S)
                _, cost, age_s = await self._hit(0, 0)
        except StoreFull:
            return time.time(), limit
        except CommandRefused:
            return await self._stats_below_level_8()
        # A hit counts through the final millisecond of its period.
        return time.time() - age_s + (TTL_RESOLUTION_S if cost else 0), cost

    async def _hit(self, amount: int, limit: int) -> tuple[bool, int, float]:
        key = self._prefix + b"window"
        return await updates.hit(self._calls, key, self._expiry, amount, limit, self._deadline.left_s)

    async def _acquire_below_level_8(self, limit: int, amount: int) -> bool:
        while True:
            state = await self._read()
            maximum = self._start(state) + limit
            if state.position + amount > maximum:
                return False
            if state.period is None or state.total is None:
                await self._begin_period(state, state.position, ttl=self._expiry)
                continue
            # This comes first, or others would take the hit for one that has already left the window.
            use = self._used_prefix + b"%019d" % state.position
            await self._calls.put(use, b"", ttl=self._expiry, timeout=self._deadline.left_s)
            if await self._add(amount, maximum):
                return True

    async def _stats_below_level_8(self) -> tuple[float, int]:
        state = await self._read()
        if state.oldest_use is None:
            return time.time(), 0
        left_s = await self._ttl_of(state.oldest_use)
        if left_s == 0:  # the hit has left the window, but a key lasts through the final millisecond of its TTL
            await self._calls.loop.sleep(TTL_RESOLUTION_S)
            left_s = await self._ttl_of(state.oldest_use)
        if left_s is None:
            state = await self._read()
        return time.time() + (left_s or 0) - self._expiry, state.position - self._start(state)

    def _start(self, state: _State) -> int:
        if state.oldest_use is None:
            return state.position
        oldest = int(state.oldest_use.key.removeprefix(self._used_prefix))
        return min(oldest, state.position)  # a hit that overlaps `clear` may leave its key behind


class SlidingWindow(_RunningTotal):
    """Counts the hits of the current period, and a share of the previous period's that shrinks as time passes."""

    async def acquire(self, limit: int, amount: int) -> bool:
        try:
            is_admitted, previous_cost, current_cost, left_s = await self._hit(amount, limit)
        except StoreFull:
            return False
        except CommandRefused:
            return await self._acquire_below_level_8(limit, amount)
        return is_admitted or (not amount and math.floor(previous_cost * left_s / self._expiry) + current_cost <= limit)

    async def stats(self) -> tuple[int, float, int, float]:
        """Return the previous period's cost and for how long it still counts, then the same for the current one."""
        try:
            _, previous_cost, current_cost, left_s = await self._hit(0, 0)
        except StoreFull:
            return 0, 0, EXHAUSTED, 2 * self._expiry - TTL_RESOLUTION_S
        except CommandRefused:
            previous_cost, current_cost, left_s = await self._costs_below_level_8()
        # `limits` takes this modulo the period, so a whole period would mean that the reset is due now.
        current_left_s = min(left_s, self._expiry - TTL_RESOLUTION_S)
        return previous_cost, left_s, current_cost, current_left_s + self._expiry

    async def _hit(self, amount: int, limit: int) -> tuple[bool, int, int, float]:
        key = self._prefix + b"weighted"
        return await updates.sliding_hit(self._calls, key, self._expiry, amount, limit, self._deadline.left_s)

    async def _acquire_below_level_8(self, limit: int, amount: int) -> bool:
        while True:
            state, periods = await self._read_periods()
            share = math.floor((periods.current - periods.previous) * periods.left_s / self._expiry)
            maximum = periods.current - share + limit
            if state.position + amount > maximum:
                return False
            if not periods.is_stored:
                await self._begin_period(state, periods.previous, ttl=periods.left_s + self._expiry)
            elif await self._add(amount, maximum):
                return True

    async def _costs_below_level_8(self) -> tuple[int, int, float]:
        state, periods = await self._read_periods()
        return periods.current - periods.previous, state.position - periods.current, periods.left_s

    async def _read_periods(self) -> tuple[_State, _Periods]:
        while True:
            state = await self._read()
            if state.period is None or state.total is None or not state.period.lease:
                return state, _Periods(state.position, state.position, self._expiry, is_stored=False)
            ttl = await self._ttl_of(state.period)
            if ttl is None:
                continue
            previous, current = map(int, state.period.value.split())
            if ttl > self._expiry:
                return state, _Periods(previous, current, ttl - self._expiry, is_stored=True)
            return state, _Periods(current, state.position, ttl, is_stored=False)  # the stored period has ended
