"""From the start of some writes until an open watch has delivered them all. The size is their number."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Iterator
from itertools import batched
from typing import Any

from bench.features.caller import Caller, Timer, for_etcd, running, timed

from .many_keys import MAX_OPERATIONS, products, put_all, put_all_in_etcd, put_all_in_gateway

PREFIX = "product/"
AFTER_PREFIX = "product0"


def _until_delivered(write: Callable[[dict[str, str]], object], receive: Callable[[], int], size: int) -> Timer:
    """`receive` waits for the next message, and returns how many changes it has."""

    def write_and_receive() -> int:
        write(values)
        received = 0
        while received < size:
            received += receive()
        return received

    values = products(size)
    return timed(write_and_receive, size)


def blocking(caller: Caller, size: int) -> Iterator[Timer]:
    with caller.store.watch(prefix=PREFIX) as watch:
        yield _until_delivered(lambda values: put_all(caller.store, values), lambda: bool(next(watch)), size)


def awaited(caller: Caller, size: int) -> Iterator[Timer]:
    async def write_and_receive() -> None:
        for part in batched(values.items(), MAX_OPERATIONS, strict=False):
            async with caller.store.batch() as batch:
                for key, value in part:
                    batch.put(key, value)
        for _ in values:
            await anext(watch)

    values = products(size)
    watch = caller.run(caller.store.watch(prefix=PREFIX))
    yield caller.timed(write_and_receive)
    caller.run(watch.__aexit__())


def _publishing(redis: Any, values: dict[str, str]) -> Any:
    pipeline = redis.pipeline().mset(values)
    for key, value in values.items():
        pipeline.publish(key, value)
    return pipeline


def redis(caller: Caller, size: int) -> Iterator[Timer]:
    with caller.redis.pubsub() as subscription:
        subscription.psubscribe(f"{PREFIX}*")
        messages = subscription.listen()
        next(messages)  # the confirmation
        yield _until_delivered(
            lambda values: _publishing(caller.redis, values).execute(), lambda: bool(next(messages)), size
        )


def async_redis(caller: Caller, size: int) -> Iterator[Timer]:
    async def write_and_receive() -> None:
        await _publishing(caller.async_redis, values).execute()
        for _ in values:
            await anext(messages)

    values = products(size)
    subscription = caller.async_redis.pubsub()
    caller.run(subscription.psubscribe(f"{PREFIX}*"))
    messages = subscription.listen()
    caller.run(anext(messages))  # the confirmation
    yield caller.timed(write_and_receive)
    caller.run(subscription.aclose())


def gateway(caller: Caller, size: int) -> Iterator[Timer]:
    def receive() -> int:
        field, _, data = next(lines).partition(b": ")
        return field == b"data" and "key" in json.loads(data)

    with caller.gateway() as http, caller.gateway() as watching:
        lines = watching.stream("GET", f"/v1/watch?prefix={PREFIX}")
        yield _until_delivered(lambda values: put_all_in_gateway(http, values), receive, size)


def etcd(caller: Caller, size: int) -> Iterator[Timer]:
    def receive() -> int:
        return len(json.loads(next(lines))["result"].get("events", ()))

    request = {"create_request": {"key": for_etcd(PREFIX), "range_end": for_etcd(AFTER_PREFIX)}}
    with caller.etcd_gateway() as http, caller.etcd_gateway() as watching:
        lines = watching.stream("POST", "/v3/watch", request)
        receive()  # the confirmation
        yield _until_delivered(lambda values: put_all_in_etcd(http, values), receive, size)


# A command does not confirm its watch, so it starts from a revision, and the warm-up waits for it.


def command(caller: Caller, size: int) -> Iterator[Timer]:
    revision = caller.store.prefix(PREFIX, limit=1).revision + 1
    watch = caller.quorate("watch", "--prefix", f"--from-revision={revision}", PREFIX)
    with caller.gateway() as http, running(watch, stdout=subprocess.PIPE) as process:
        yield _until_delivered(lambda values: put_all_in_gateway(http, values), lambda: _has_key(process), size)


def etcdctl(caller: Caller, size: int) -> Iterator[Timer]:
    with caller.etcd_gateway() as http:
        revision = int(http.post("/v3/kv/range", {"key": for_etcd(PREFIX)})["header"]["revision"]) + 1
        with running(
            caller.etcdctl("watch", "--prefix", f"--rev={revision}", PREFIX), stdout=subprocess.PIPE
        ) as process:
            yield _until_delivered(lambda values: put_all_in_etcd(http, values), lambda: _has_key(process), size)


def _has_key(process: subprocess.Popen[bytes]) -> bool:
    assert process.stdout is not None
    return PREFIX.encode() in next(process.stdout)
