"""msgpack, with integers of any size, and with refusals as a type of their own."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import msgpack

_INTEGER = 1  # the extension type of an int that needs more than 64 bits
_REFUSAL = 2
_MAX_NESTED_REFUSALS = 256

# It calls no Python code, so no other thread can use it at the same time.
_packer = msgpack.Packer()


class Refusal:
    """The answer to a command that was not carried out.

    Attributes:
        code: why.
        details: what the caller must know.
    """

    __slots__ = ("code", "details")

    def __init__(self, code: str, details: list[Any]) -> None:
        self.code = code
        self.details = details


def pack(plain: Any) -> bytes:
    """Return None, bool, int, float, str, bytes, and lists and dicts of these, as bytes.

    Raises:
        UnicodeEncodeError: a str has surrogates.
    """
    packed: bytes
    try:
        packed = _packer.pack(plain)
    except OverflowError:
        packed = msgpack.packb(plain, default=_large)
    return packed


def pack_refusal(code: str, *details: Any) -> bytes:
    """Return a `Refusal` as bytes."""
    return pack(msgpack.ExtType(_REFUSAL, pack([code, *details])))


def unpacker() -> Any:
    """Return an object that is fed with chunks, and yields what was packed one after the other."""
    return msgpack.Unpacker(ext_hook=_extended, max_buffer_size=0)


def _large(value: Any) -> msgpack.ExtType:
    if type(value) is not int:
        raise TypeError(f"{type(value).__name__} cannot be packed")
    return msgpack.ExtType(_INTEGER, value.to_bytes(value.bit_length() // 8 + 1, "big", signed=True))


def _extended(kind: int, data: bytes) -> Any:
    return _refusal(data) if kind == _REFUSAL else _integer(kind, data)


def _integer(kind: int, data: bytes) -> int:
    if kind != _INTEGER:
        raise ValueError(f"there is no extension type {kind}")
    return int.from_bytes(data, "big", signed=True)


def _refusal(data: bytes) -> Refusal:
    """Decode a refusal, and validate the refusals inside it without recursion: msgpack would overflow the C stack.

    Only a malformed request nests them. Its answer is replicated state and depends on whether they are valid, so they
    cannot simply be rejected.
    """
    nested: list[bytes] = []

    def defer(kind: int, data: bytes) -> Any:
        if kind != _REFUSAL:
            return _integer(kind, data)
        nested.append(data)
        return Refusal("", [])

    code, *details = msgpack.unpackb(data, ext_hook=defer)
    for _ in range(_MAX_NESTED_REFUSALS):
        level, nested = nested, []
        if not level:
            return Refusal(code, details)
        for each in level:
            _, *_ = msgpack.unpackb(each, ext_hook=defer)
    raise ValueError(f"refusals are nested more than {_MAX_NESTED_REFUSALS} deep")


unpack: Callable[[bytes], Any] = partial(msgpack.unpackb, ext_hook=_extended)
"""Return what was packed. Raises a ValueError or a TypeError if it was not packed here."""
