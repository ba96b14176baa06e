"""An admitted hit of a rate limit, in the package `limits`. The size is the cost that its window already holds."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import cycle
from typing import Any
from uuid import uuid4

import limits.aio.storage
import limits.aio.strategies
import limits.storage
import limits.strategies

from bench.features.caller import Caller, Timer, output_of, timed
from quorate.limits import AsyncStorage, Storage

LIMIT = limits.parse("100000/hour")
USERS = 20  # who take turns, so that the timed hits add little to a window


def _users() -> list[str]:
    return [uuid4().hex for _ in range(USERS)]


def _hits(strategy: str, storage: Any, size: int) -> Iterator[Timer]:
    limiter = limits.strategies.STRATEGIES[strategy](storage)
    users = _users()
    for user in users:
        limiter.hit(LIMIT, user, cost=size)
    in_turn = cycle(users)
    yield timed(lambda: limiter.hit(LIMIT, next(in_turn)), True)


def _async_hits(strategy: str, caller: Caller, storage: Any, size: int) -> Iterator[Timer]:
    limiter = limits.aio.strategies.STRATEGIES[strategy](storage)  # type: ignore[abstract]
    users = _users()
    for user in users:
        caller.run(limiter.hit(LIMIT, user, cost=size))
    in_turn = cycle(users)
    yield caller.timed(lambda: limiter.hit(LIMIT, next(in_turn)), True)


def blocking(strategy: str, caller: Caller, size: int) -> Iterator[Timer]:
    return _hits(strategy, Storage(client=caller.store), size)


def redis(strategy: str, caller: Caller, size: int) -> Iterator[Timer]:
    return _hits(strategy, limits.storage.RedisStorage(caller.addresses.redis_url), size)


def awaited(strategy: str, caller: Caller, size: int) -> Iterator[Timer]:
    return _async_hits(strategy, caller, AsyncStorage(client=caller.store), size)


def async_redis(strategy: str, caller: Caller, size: int) -> Iterator[Timer]:
    storage = limits.aio.storage.RedisStorage(f"async+{caller.addresses.redis_url}", implementation="redispy")
    return _async_hits(strategy, caller, storage, size)


# Without the package, a fixed window is a counter with a TTL.


def gateway(caller: Caller, size: int) -> Iterator[Timer]:
    key = uuid4().hex
    caller.store.incr(key, size, ttl=3600)
    with caller.gateway() as http:
        yield timed(lambda: http.post(f"/v1/incr/{key}", {"amount": 1, "ttl": 3600, "maximum": LIMIT.amount}))


def command(caller: Caller, size: int) -> Iterator[Timer]:
    key = uuid4().hex
    caller.store.incr(key, size, ttl=3600)
    yield timed(lambda: output_of(caller.quorate("incr", key, "--ttl=3600", f"--maximum={LIMIT.amount}")))


def redis_cli(caller: Caller, size: int) -> Iterator[Timer]:
    key = uuid4().hex
    caller.redis.set(key, size, ex=3600)
    yield timed(lambda: output_of(caller.redis_cli("incr", key)))
