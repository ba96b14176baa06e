"""Increments, TTL changes, hits and the uses of sessions, each of which is one command."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import CommandRefused, NotANumber
from quorate.raft.errors import QuorateError
from quorate.raft.machines import kv_commands
from quorate.raft.machines.kv import CONFLICT, Result
from quorate.raft.machines.kv_updates import Hit, Increment, SetTtl, SlidingHit, Use

from .protocols import Store
from .results import in_doubt_without_result, ttl_in_ms

USE_TIMEOUT_S = 1.0  # a cluster that cannot write still serves its cache
EXPIRY_DOUBT_MS = 200  # twice the error that the time in the log may have; see `timekeeper`


async def incr(
    calls: Store, key: bytes, amount: int, ttl: float | None, create: bool, maximum: int | None, timeout: float
) -> int | None:
    """Add to a key's integer, and return the sum."""
    result = await _apply(calls, Increment(key, amount, _ttl_ms(ttl), create, maximum), timeout)
    if result.outcome == CONFLICT:
        raise NotANumber(key, result.value)
    number: int | None = result.value
    return number


async def expire(calls: Store, key: bytes, ttl: float | None, timeout: float) -> bool:
    """Change a key's TTL, and return whether the key exists."""
    result = await _apply(calls, SetTtl(key, _ttl_ms(ttl)), timeout)
    return bool(result.value)


async def hit(
    calls: Store, key: bytes, period: float, amount: int, limit: int, timeout: float
) -> tuple[bool, int, float]:
    """Add to a moving window; return whether that fitted, the window's cost, and the age of its oldest hit.

    Raises:
        CommandRefused: the cluster is below feature level 8.
    """
    is_admitted, cost, age_ms = (await _apply(calls, Hit(key, ttl_in_ms(period), amount, limit), timeout)).value
    return is_admitted, cost, age_ms / 1000


async def sliding_hit(
    calls: Store, key: bytes, period: float, amount: int, limit: int, timeout: float
) -> tuple[bool, int, int, float]:
    """Add to a sliding window; return whether that fitted, the last two periods' costs, and what is left of the last.

    Raises:
        CommandRefused: the cluster is below feature level 8.
    """
    result = await _apply(calls, SlidingHit(key, ttl_in_ms(period), amount, limit), timeout)
    is_admitted, previous_cost, current_cost, left_ms = result.value
    return is_admitted, previous_cost, current_cost, left_ms / 1000


async def read_cached(
    calls: Store, key: bytes, timeout: float, wall_ms: Callable[[], int], reports_use: bool = True
) -> bytes | None:
    """Return the value of a cache key, unless it has expired.

    A key goes with the first entry after its TTL, and a query does not wait for that entry. So near the expiry, this
    sends one.

    Args:
        wall_ms: the caller's clock. It decides only when to send that entry, unless the cluster cannot write.
        reports_use: whether to keep a session from being evicted before those that nobody reads.
    """
    deadline = Deadline(timeout)
    try:
        found: tuple[bytes | None, bool, int] = (await calls._query(kv_commands.GET_USED + key, timeout)).value
    except CommandRefused:  # by a member of the last release, during an upgrade
        found = (await calls._query(kv_commands.get(key), deadline.left_s)).value, False, 0
    value, wants_use, expiry_ms = found
    if is_expiring(expiry_ms, wall_ms()):
        if not await report_use(calls, key, deadline):
            return value if wall_ms() <= expiry_ms else None
        value = (await calls._query(kv_commands.get(key), deadline.left_s)).value
    elif wants_use and reports_use:
        await report_use(calls, key, deadline)  # if that fails, the next read reports it
    return value


def is_expiring(expiry_ms: int, wall_ms: int) -> bool:
    """Whether a key with this expiry, from the answer to `GET_USED`, may be past its TTL."""
    return 0 < expiry_ms < wall_ms + EXPIRY_DOUBT_MS


async def report_use(calls: Store, key: bytes, deadline: Deadline) -> bool:
    """Send a `Use`, which like any entry also removes the keys that have expired. Return whether it was applied."""
    with suppress(QuorateError):
        await _apply(calls, Use(key), min(deadline.left_s, USE_TIMEOUT_S))
        return True
    return False


async def _apply(calls: Store, update: Increment | SetTtl | Hit | Use, timeout: float) -> Result:
    with in_doubt_without_result():
        return await calls._command(update.encode(), timeout)


def _ttl_ms(ttl: float | None) -> int:
    return 0 if ttl is None else ttl_in_ms(ttl)
