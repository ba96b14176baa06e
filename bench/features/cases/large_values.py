"""Reads and writes of one value. The size is its length in bytes."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from random import Random

from django.core.cache import cache

from bench.features.caller import Caller, Timer, for_etcd, output_of, timed

KEY = "image"


def _image(size: int) -> bytes:
    return Random(size).randbytes(size)


# Reads


def get_cache(caller: Caller, size: int) -> Iterator[Timer]:
    cache.set(KEY, _image(size))
    yield timed(lambda: cache.get(KEY), _image(size))


def get_async_cache(caller: Caller, size: int) -> Iterator[Timer]:
    cache.set(KEY, _image(size))
    yield caller.timed(lambda: cache.aget(KEY), _image(size))


def get_client(caller: Caller, size: int) -> Iterator[Timer]:
    caller.store.put(KEY, _image(size))
    yield timed(lambda: caller.store.get(KEY), _image(size))


def get_redis(caller: Caller, size: int) -> Iterator[Timer]:
    caller.redis.set(KEY, _image(size))
    yield timed(lambda: caller.redis.get(KEY), _image(size))


def get_gateway(caller: Caller, size: int) -> Iterator[Timer]:
    caller.store.put(KEY, _image(size))
    with caller.gateway() as http:
        yield timed(lambda: http.fetch("GET", f"/v1/kv/{KEY}"), _image(size))


def get_etcd(caller: Caller, size: int) -> Iterator[Timer]:
    key = {"key": for_etcd(KEY)}
    with caller.etcd_gateway() as http:
        http.post("/v3/kv/put", key | {"value": for_etcd(_image(size))})
        yield timed(lambda: base64.b64decode(http.post("/v3/kv/range", key)["kvs"][0]["value"]), _image(size))


def get_command(caller: Caller, size: int) -> Iterator[Timer]:
    caller.store.put(KEY, _image(size))
    yield timed(lambda: output_of(caller.quorate("get", KEY)), _image(size) + b"\n")


def get_redis_cli(caller: Caller, size: int) -> Iterator[Timer]:
    caller.redis.set(KEY, _image(size))
    yield timed(lambda: output_of(caller.redis_cli("get", KEY)), _image(size) + b"\n")


# Writes


def set_cache(caller: Caller, size: int) -> Iterator[Timer]:
    image = _image(size)
    yield timed(lambda: cache.set(KEY, image))


def set_async_cache(caller: Caller, size: int) -> Iterator[Timer]:
    image = _image(size)
    yield caller.timed(lambda: cache.aset(KEY, image))


def set_client(caller: Caller, size: int) -> Iterator[Timer]:
    image = _image(size)
    yield timed(lambda: caller.store.put(KEY, image))


def set_redis(caller: Caller, size: int) -> Iterator[Timer]:
    image = _image(size)
    yield timed(lambda: caller.redis.set(KEY, image))


def set_gateway(caller: Caller, size: int) -> Iterator[Timer]:
    image = _image(size)
    with caller.gateway() as http:
        yield timed(lambda: http.fetch("PUT", f"/v1/kv/{KEY}", image))


def set_etcd(caller: Caller, size: int) -> Iterator[Timer]:
    image = _image(size)
    with caller.etcd_gateway() as http:
        yield timed(lambda: http.post("/v3/kv/put", {"key": for_etcd(KEY), "value": for_etcd(image)}))


def set_command(caller: Caller, size: int) -> Iterator[Timer]:
    image = _image(size)
    yield timed(lambda: output_of(caller.quorate("put", KEY, "-"), image))


def set_redis_cli(caller: Caller, size: int) -> Iterator[Timer]:
    image = _image(size)
    yield timed(lambda: output_of(caller.redis_cli("-x", "set", KEY), image))
