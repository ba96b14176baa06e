"""Increments, TTL changes, hits and the uses of sessions, each of which is one command."""

from __future__ import annotations

from contextlib import suppress

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import CommandRefused, NotANumber
from quorate.raft.errors import QuorateError
from quorate.raft.machines import kv_commands
from quorate.raft.machines.kv import CONFLICT, Result
from quorate.raft.machines.kv_updates import Hit, Increment, SetTtl, SlidingHit, Use

from .protocols import Store
from .results import in_doubt_without_result, ttl_in_ms

USE_TIMEOUT_S = 1.0  # a cluster that cannot write still serves sessions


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


async def read_session(calls: Store, key: bytes, timeout: float) -> bytes | None:
    """Return a session's value, and keep it from being evicted before those that nobody reads."""
    deadline = Deadline(timeout)
    try:
        found: tuple[bytes | None, bool] = (await calls._query(kv_commands.GET_USED + key, timeout)).value
    except CommandRefused:  # by a member of the last release, during an upgrade
        found = (await calls._query(kv_commands.get(key), deadline.left_s)).value, False
    value, wants_use = found
    if wants_use:
        with suppress(QuorateError):  # the next read reports it
            await _apply(calls, Use(key), min(deadline.left_s, USE_TIMEOUT_S))
    return value


async def _apply(calls: Store, update: Increment | SetTtl | Hit | Use, timeout: float) -> Result:
    with in_doubt_without_result():
        return await calls._command(update.encode(), timeout)


def _ttl_ms(ttl: float | None) -> int:
    return 0 if ttl is None else ttl_in_ms(ttl)
