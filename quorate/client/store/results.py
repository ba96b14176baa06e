"""Converts between the key-value store's units and results, and those of clients."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from quorate.actors.errors import CommandRefused, StoreFull, TookEffect, TooManyLeases
from quorate.raft.errors import OutcomeUnknown
from quorate.raft.machines.kv import CROWDED, INVALID, Result
from quorate.raft.machines.kv_commands import OutOfBounds
from quorate.raft.machines.kv_leases import MAX_TTL_MS, MIN_TTL_MS
from quorate.raft.machines.kv_quota import FULL


def checked(result: Result) -> Result:
    """Return the store's result, or raise `StoreFull` or `CommandRefused` if the store rejected the request."""
    if result.outcome == INVALID:
        problem = str(result.problem)
        raise StoreFull(problem) if problem.startswith(FULL) else CommandRefused(problem)
    return result


@contextmanager
def in_doubt_without_result() -> Iterator[None]:
    """Wrap one step of a longer call. Its `TookEffect` would tell the caller that the whole call has succeeded."""
    try:
        yield
    except TookEffect as error:
        raise OutcomeUnknown("a step of the call was committed, but its result did not arrive") from error


def granted(result: Result) -> int:
    """Return the id of the lease in the result of a grant, or raise `TooManyLeases`."""
    if result.outcome == CROWDED:
        raise TooManyLeases(result.value)
    id: int = result.value[0]
    return id


def ttl_in_ms(ttl: float) -> int:
    """Convert a TTL in seconds to milliseconds, or raise `OutOfBounds`."""
    can_round = type(ttl) in (int, float) and 0 <= ttl <= MAX_TTL_MS
    ttl_ms = round(ttl * 1000) if can_round else 0
    if not MIN_TTL_MS <= ttl_ms <= MAX_TTL_MS:
        raise OutOfBounds("ttl", repr(ttl), "0.1 to 31536000 seconds")
    return ttl_ms
