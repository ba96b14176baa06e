"""Reads and writes of many keys at once. The size is their number."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from itertools import batched
from typing import Any

from django.core.cache import cache

from bench.features.caller import Caller, Http, Timer, for_etcd, output_of, timed

MAX_OPERATIONS = 128  # in a transaction, for Quorate and for etcd


def products(size: int) -> dict[str, str]:
    """Return keys with one prefix, and values of 40 to 400 bytes."""
    return {f"product/{size}/{number}": f"{number:8} " * (5 + number % 40) for number in range(size)}


def put_all(store: Any, values: Mapping[str, str]) -> None:
    for part in batched(values.items(), MAX_OPERATIONS, strict=False):
        with store.batch() as batch:
            for key, value in part:
                batch.put(key, value)


def put_all_in_gateway(http: Http, values: Mapping[str, str]) -> None:
    for part in batched(values.items(), MAX_OPERATIONS, strict=False):
        http.post("/v1/txn", {"then": [{"op": "put", "key": key, "value": value} for key, value in part]})


def put_all_in_etcd(http: Http, values: Mapping[str, str]) -> None:
    for part in batched(values.items(), MAX_OPERATIONS, strict=False):
        puts = [{"request_put": {"key": for_etcd(key), "value": for_etcd(value)}} for key, value in part]
        http.post("/v3/kv/txn", {"success": puts})


# Reads


def get_cache(caller: Caller, size: int) -> Iterator[Timer]:
    values = products(size)
    cache.set_many(values)
    yield timed(lambda: cache.get_many(values), values)


def get_async_cache(caller: Caller, size: int) -> Iterator[Timer]:
    values = products(size)
    cache.set_many(values)
    yield caller.timed(lambda: cache.aget_many(values), values)


def get_client(caller: Caller, size: int) -> Iterator[Timer]:
    def get() -> list[bytes]:
        with caller.store.pipeline() as pipeline:
            futures = [pipeline.get(key) for key in values]
        return [future.get() for future in futures]

    values = products(size)
    put_all(caller.store, values)
    yield timed(get, [value.encode() for value in values.values()])


def get_redis(caller: Caller, size: int) -> Iterator[Timer]:
    values = products(size)
    caller.redis.mset(values)
    yield timed(lambda: caller.redis.mget(list(values)), [value.encode() for value in values.values()])


def get_gateway(caller: Caller, size: int) -> Iterator[Timer]:
    put_all(caller.store, products(size))
    with caller.gateway() as http:
        yield timed(
            lambda: len(json.loads(http.fetch("GET", f"/v1/kv?prefix=product/{size}/&limit=1000"))["items"]), size
        )


def get_etcd(caller: Caller, size: int) -> Iterator[Timer]:
    prefix = {"key": for_etcd(f"product/{size}/"), "range_end": for_etcd(f"product/{size}0")}
    with caller.etcd_gateway() as http:
        put_all_in_etcd(http, products(size))
        yield timed(lambda: len(http.post("/v3/kv/range", prefix)["kvs"]), size)


def get_command(caller: Caller, size: int) -> Iterator[Timer]:
    put_all(caller.store, products(size))
    yield timed(lambda: output_of(caller.quorate("get", "--prefix", f"product/{size}/")).count(b"\n"), size)


def get_redis_cli(caller: Caller, size: int) -> Iterator[Timer]:
    values = products(size)
    caller.redis.mset(values)
    yield timed(lambda: output_of(caller.redis_cli("mget", *values)).count(b"\n"), size)


# Writes


def set_cache(caller: Caller, size: int) -> Iterator[Timer]:
    values = products(size)
    yield timed(lambda: cache.set_many(values), [])


def set_async_cache(caller: Caller, size: int) -> Iterator[Timer]:
    values = products(size)
    yield caller.timed(lambda: cache.aset_many(values), [])


def set_client(caller: Caller, size: int) -> Iterator[Timer]:
    values = products(size)
    yield timed(lambda: put_all(caller.store, values))


def set_redis(caller: Caller, size: int) -> Iterator[Timer]:
    values = products(size)
    yield timed(lambda: caller.redis.mset(values))


def set_gateway(caller: Caller, size: int) -> Iterator[Timer]:
    values = products(size)
    with caller.gateway() as http:
        yield timed(lambda: put_all_in_gateway(http, values))


def set_etcd(caller: Caller, size: int) -> Iterator[Timer]:
    values = products(size)
    with caller.etcd_gateway() as http:
        yield timed(lambda: put_all_in_etcd(http, values))


def set_command(caller: Caller, size: int) -> Iterator[Timer]:
    lines = "\n".join(json.dumps({"key": key, "value": value}) for key, value in products(size).items())
    yield timed(lambda: output_of(caller.quorate("import"), lines.encode()))


def set_redis_cli(caller: Caller, size: int) -> Iterator[Timer]:
    arguments = [word for pair in products(size).items() for word in pair]
    yield timed(lambda: output_of(caller.redis_cli("mset", *arguments)))
