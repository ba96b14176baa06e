"""Locks. The size is the number of callers that want one at the same time; the time is until all have had it."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, AbstractContextManager, ExitStack, contextmanager
from functools import partial

from bench.features.caller import Caller, Http, Timer, for_etcd, output_of, timed
from quorate import AsyncLock, Lock

NAME = "locks/stock"
TTL_S = 10
HOLD_S = 0.001  # if there are several callers, so that they do meet

NewLock = Callable[[], AbstractContextManager[object]]


def _at_once(calls: list[Callable[[], object]]) -> Iterator[Timer]:
    if len(calls) == 1:
        yield timed(calls[0])
        return
    with ThreadPoolExecutor(len(calls)) as threads:
        yield timed(lambda: list(threads.map(lambda call: call(), calls)))


def _in_threads(locks: list[NewLock]) -> Iterator[Timer]:
    def hold(new_lock: NewLock) -> None:
        with new_lock():
            if len(locks) > 1:
                time.sleep(HOLD_S)

    return _at_once([partial(hold, each) for each in locks])


def _in_tasks(caller: Caller, size: int, new_lock: Callable[[], AbstractAsyncContextManager[object]]) -> Timer:
    async def hold() -> None:
        async with new_lock():
            if size > 1:
                await asyncio.sleep(HOLD_S)

    return caller.timed(lambda: asyncio.gather(*(hold() for _ in range(size))))


def blocking(caller: Caller, size: int) -> Iterator[Timer]:
    return _in_threads([partial(Lock, caller.store, NAME, ttl=TTL_S)] * size)


def redis(caller: Caller, size: int) -> Iterator[Timer]:
    return _in_threads([partial(caller.redis.lock, NAME, TTL_S)] * size)


def awaited(caller: Caller, size: int) -> Iterator[Timer]:
    yield _in_tasks(caller, size, partial(AsyncLock, caller.store, NAME, ttl=TTL_S))


def async_redis(caller: Caller, size: int) -> Iterator[Timer]:
    yield _in_tasks(caller, size, partial(caller.async_redis.lock, NAME, TTL_S))


def gateway(caller: Caller, size: int) -> Iterator[Timer]:
    @contextmanager
    def lock(http: Http) -> Iterator[None]:
        lease = http.post("/v1/leases", {"ttl": TTL_S})["id"]
        http.post(f"/v1/locks/{NAME}", {"lease": lease, "wait": TTL_S})
        yield
        http.fetch("DELETE", f"/v1/leases/{lease}")

    with ExitStack() as stack:
        yield from _in_threads([partial(lock, stack.enter_context(caller.gateway())) for _ in range(size)])


def etcd(caller: Caller, size: int) -> Iterator[Timer]:
    @contextmanager
    def lock(http: Http) -> Iterator[None]:
        lease = http.post("/v3/lease/grant", {"TTL": TTL_S})["ID"]
        http.post("/v3/lock/lock", {"name": for_etcd(NAME), "lease": lease})
        yield
        http.post("/v3/lease/revoke", {"ID": lease})

    with ExitStack() as stack:
        yield from _in_threads([partial(lock, stack.enter_context(caller.etcd_gateway())) for _ in range(size)])


def command(caller: Caller, size: int) -> Iterator[Timer]:
    return _at_once([partial(output_of, caller.quorate("lock", NAME, "--", "true"))] * size)


def etcdctl(caller: Caller, size: int) -> Iterator[Timer]:
    return _at_once([partial(output_of, caller.etcdctl("lock", NAME, "--", "true"))] * size)
