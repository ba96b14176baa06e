"""Bursts of random values and damaged encodings for `result_codec`, which also decodes the queries of clients."""

from __future__ import annotations

import struct
import sys
from typing import Any

from quorate.raft.machines import result_codec, side_store
from quorate.raft.machines.result_codec import MAX_DEPTH, Budget, MalformedResult, TooManyValues, UnsupportedResult
from quorate.raft.machines.session_commands import StoreBytes
from quorate.transport_sim.world.rng import RandomSource

from .damage import check_equal, check_truncation, flipped, refusal, truncated

VALUES = 50

_KEYS = ("", "a", "é", b"", b"a", (), ("a",))
_SCALARS = (None, True, False, 0, 17, -255, 2**140, 2.5, -7.25, "text" * 70, *_KEYS)
_UNSUPPORTED: tuple[object, ...] = (frozenset(), "\ud800", StoreBytes(), 1j)


def draw_value(rng: RandomSource, depth: int = 2) -> Any:
    """Return a value that a machine may return."""
    if not depth or rng.happens(0.3):
        return rng.pick(_SCALARS)
    items = [draw_value(rng, depth - 1) for _ in range(rng.between(0, 3))]
    return rng.pick((items, tuple(items), {rng.pick(_KEYS): item for item in items}))


def encoded(value: Any) -> bytes:
    """Return a value in the format that every release reads."""
    match value:
        case None | bool():
            return repr(value)[0].lower().encode()
        case float():
            return b"d" + struct.pack(">d", value)
        case bytes():
            return b"b" + len(value).to_bytes(4) + value
        case int():
            return b"i" + encoded(b"%x" % value)[1:]
        case str():
            return b"s" + encoded(value.encode())[1:]
        case dict():
            return _container(b"m", sorted(encoded(key) + encoded(item) for key, item in value.items()))
    return _container(b"l" if isinstance(value, list) else b"u", [encoded(item) for item in value])


def _container(tag: bytes, items: list[bytes]) -> bytes:
    return tag + len(items).to_bytes(4) + b"".join(items)


def _cost(value: Any) -> int:
    """Return what a value takes from a `Budget`."""
    match value:
        case dict():
            return 1 + sum(map(_cost, value.items()))
        case list() | tuple():
            return 1 + sum(map(_cost, value))
        case str():
            return 1 + len(value.encode()) // result_codec.TEXT_BYTES
        case int():
            return 1 + len(f"{value:x}") // result_codec.DIGITS
    return 1


def run(rng: RandomSource) -> None:
    """Run one burst."""
    for _ in range(VALUES):
        value = draw_value(rng)
        data = encoded(value)
        check_equal("C1", f"the encoding of {value!r}", side_store.encode_query(value), data)
        _check_budget(data, _cost(value))
        _check_damaged(rng, data)
    _check_limits(rng, value)
    query = side_store.encode_query(StoreBytes(data))
    found = [side_store.is_store_query(each) for each in (query, data, None)]
    check_equal("C12", "which queries are for the store", found, [True, False, False])
    decoded = side_store.decode_query(query)
    check_equal("C12", "a decoded query for the store", (type(decoded), decoded), (StoreBytes, data))


def _check_budget(data: bytes, cost: int) -> None:
    """Decode a value twice, with a budget that is just too small for that."""
    budget = Budget(2 * cost - 1)
    check_equal("A3", "whether a new budget is whole", budget.is_whole, True)
    check_equal("C1", "a decoded value", encoded(side_store.decode_query(data, budget)), data)
    check_equal("A3", f"the budget after {data!r}", (budget.left, budget.is_whole), (cost - 1, False))
    refusal("A3", "a value beyond the budget", TooManyValues, result_codec.decode, data, budget)
    check_equal("A3", "an exceeded budget", budget.left, 0)


def _check_damaged(rng: RandomSource, data: bytes) -> None:
    """Each value has one encoding, and any other bytes are refused."""
    error = refusal("C4", "a truncated value", MalformedResult, result_codec.decode, truncated(rng, data))
    check_truncation(error)
    pairs = [encoded(rng.pick((*_KEYS, []))) + data for _ in range(2)]
    number = b"i" + encoded(rng.pick((b"01", b"F", b"-0", b" 1", b"")))[1:]
    for damaged in flipped(rng, data), rng.pick((data + b"n", _container(b"m", pairs), number)):
        try:
            value = result_codec.decode(damaged)
        except MalformedResult:
            continue
        check_equal("C4", "the encoding of a value from damaged bytes", encoded(value), damaged)


def _check_limits(rng: RandomSource, value: Any) -> None:
    refusal("C1", "an unsupported result", UnsupportedResult, result_codec.encode, [value, rng.pick(_UNSUPPORTED)])
    for _ in range(MAX_DEPTH + 1):
        value = rng.pick(([value], (value,), {"": value}))
    refusal("C1", "a result that is nested too deeply", UnsupportedResult, result_codec.encode, value)
    refusal("A3", "a value that is nested too deeply", MalformedResult, result_codec.decode, encoded(value))
    distinct = dict.fromkeys(range(20))
    check_equal("C1", "a decoded dict", result_codec.decode(encoded(distinct), Budget(100)), distinct)
    colliding = encoded({key * sys.hash_info.modulus: None for key in distinct})
    refusal("A3", "a dict whose keys have one hash", TooManyValues, result_codec.decode, colliding, Budget(100))
