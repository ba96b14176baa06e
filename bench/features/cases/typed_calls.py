"""A command that stores an order, and a query that returns it. The size is the number of the order's lines.

Redis holds the order as JSON in a hash.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

from bench.features.caller import Caller, Timer, output_of, timed
from bench.features.shop import Line

ID = "order-17"


def _lines(size: int) -> list[Line]:
    return [Line(f"item-{number}", number % 7, number / 4) for number in range(size)]


def _as_json(lines: list[Line]) -> list[dict[str, Any]]:
    return [vars(line) for line in lines]


def _from_json(data: bytes) -> list[Line]:
    return [Line(**fields) for fields in json.loads(data)]


def _placing(redis: Any, lines: list[Line]) -> Any:
    return redis.pipeline().hset("orders", ID, json.dumps(_as_json(lines))).hlen("orders")


# Commands


def place(caller: Caller, size: int) -> Iterator[Timer]:
    lines = _lines(size)
    yield timed(lambda: caller.calls.place(ID, lines), 1)


def place_redis(caller: Caller, size: int) -> Iterator[Timer]:
    lines = _lines(size)
    yield timed(lambda: _placing(caller.redis, lines).execute())


def place_async(caller: Caller, size: int) -> Iterator[Timer]:
    lines = _lines(size)
    yield caller.timed(lambda: caller.calls.place(ID, lines), 1)


def place_async_redis(caller: Caller, size: int) -> Iterator[Timer]:
    lines = _lines(size)
    yield caller.timed(lambda: _placing(caller.async_redis, lines).execute())


def place_gateway(caller: Caller, size: int) -> Iterator[Timer]:
    lines = _lines(size)
    with caller.gateway() as http:
        yield timed(lambda: http.post("/v1/call/place", {"id": ID, "lines": _as_json(lines)}), 1)


def place_command(caller: Caller, size: int) -> Iterator[Timer]:
    command = caller.quorate("call", "place", ID, json.dumps(_as_json(_lines(size))))
    yield timed(lambda: output_of(command), b"1\n")


def place_redis_cli(caller: Caller, size: int) -> Iterator[Timer]:
    command = caller.redis_cli("hset", "orders", ID, json.dumps(_as_json(_lines(size))))
    yield timed(lambda: output_of(command))


# Queries


def order(caller: Caller, size: int) -> Iterator[Timer]:
    caller.calls.place(ID, _lines(size))
    yield timed(lambda: caller.calls.order(ID), _lines(size))


def order_redis(caller: Caller, size: int) -> Iterator[Timer]:
    _placing(caller.redis, _lines(size)).execute()
    yield timed(lambda: _from_json(caller.redis.hget("orders", ID)), _lines(size))


def order_async(caller: Caller, size: int) -> Iterator[Timer]:
    caller.run(caller.calls.place(ID, _lines(size)))
    yield caller.timed(lambda: caller.calls.order(ID), _lines(size))


def order_async_redis(caller: Caller, size: int) -> Iterator[Timer]:
    async def read() -> list[Line]:
        return _from_json(await caller.async_redis.hget("orders", ID))

    _placing(caller.redis, _lines(size)).execute()
    yield caller.timed(read, _lines(size))


def order_gateway(caller: Caller, size: int) -> Iterator[Timer]:
    caller.calls.place(ID, _lines(size))
    with caller.gateway() as http:
        yield timed(lambda: _from_json(http.fetch("POST", "/v1/call/order", {"id": ID})), _lines(size))


def order_command(caller: Caller, size: int) -> Iterator[Timer]:
    caller.calls.place(ID, _lines(size))
    yield timed(lambda: _from_json(output_of(caller.quorate("call", "order", ID))), _lines(size))


def order_redis_cli(caller: Caller, size: int) -> Iterator[Timer]:
    _placing(caller.redis, _lines(size)).execute()
    yield timed(lambda: _from_json(output_of(caller.redis_cli("hget", "orders", ID))), _lines(size))
