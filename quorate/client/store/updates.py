"""Increments and TTL changes: one command from feature level 7 on, and a compare-and-set loop below it."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import CommandRefused, NotANumber, Unavailable
from quorate.raft.machines.kv import CONFLICT, Result
from quorate.raft.machines.kv_commands import UPDATE_PREFIX
from quorate.raft.machines.kv_updates import Increment, SetTtl

from .protocols import Store
from .results import checked, in_doubt_without_result, ttl_in_ms

if TYPE_CHECKING:
    from quorate.raft.machines.kv_updates import Resolved

_UNSUPPORTED = f"there are {UPDATE_PREFIX[1]} parts;"  # see `UPDATE_PREFIX`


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


async def rewrite(
    calls: Store, key: bytes, resolve: Callable[[bytes | None, int], Resolved], deadline: Deadline
) -> Result:
    """Apply the put that `resolve` derives from a key's value and lease; repeat if the key has changed meanwhile."""
    with in_doubt_without_result():
        outcome = await calls.txn().get(key).commit(deadline.left_s)
    while True:
        item: Any = outcome.results[0]
        put, result = resolve(None, 0) if item is None else resolve(item.value, item.lease)
        if put is None:
            return checked(result)
        change = calls.txn().if_revision(key, 0 if item is None else item.revision)
        change._then.append(put)
        with in_doubt_without_result():
            outcome = await change.otherwise().get(key).commit(deadline.left_s)
        if outcome.succeeded:
            return result
        if not deadline.left_s:
            cause = "every attempt to update the key conflicted with another client"
            raise Unavailable(cause, deadline.timeout_s, {}, "increase the timeout")


async def _apply(calls: Store, update: Increment | SetTtl, timeout: float) -> Result:
    deadline = Deadline(timeout)
    try:
        with in_doubt_without_result():
            return await calls._command(update.encode(), timeout)
    except CommandRefused as error:
        if _UNSUPPORTED not in str(error):
            raise
    return await rewrite(calls, update.key, update.resolve, deadline)


def _ttl_ms(ttl: float | None) -> int:
    return 0 if ttl is None else ttl_in_ms(ttl)
