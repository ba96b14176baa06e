"""Increments and TTL changes, each of which is one command."""

from __future__ import annotations

from quorate.actors.errors import NotANumber
from quorate.raft.machines.kv import CONFLICT, Result
from quorate.raft.machines.kv_updates import Increment, SetTtl

from .protocols import Store
from .results import in_doubt_without_result, ttl_in_ms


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


async def _apply(calls: Store, update: Increment | SetTtl, timeout: float) -> Result:
    with in_doubt_without_result():
        return await calls._command(update.encode(), timeout)


def _ttl_ms(ttl: float | None) -> int:
    return 0 if ttl is None else ttl_in_ms(ttl)
