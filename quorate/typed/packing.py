"""msgpack, extended with integers of any size, refusals, and links to shared objects."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

import msgpack

from .encoding import Unacceptable
from .runs import Long

MAX_INTEGER_BYTES = 1500  # in a request; stays below Python's limit for int-to-str conversion
SMALL_BYTES = 512  # a request up to this size cannot exceed any limit

_INTEGER = 1  # the extension type of an int that needs more than 64 bits
_REFUSAL = 2
_LINK = 3
_MAX_NESTED_REFUSALS = 256
_FEW_HEADERS = 1000
_LENGTH_BYTES = {0xDC: 2, 0xDD: 4, 0xDE: 2, 0xDF: 4}  # of the headers of long arrays and maps
_NOT_HEADERS = bytes(set(range(256)) - {*range(0x80, 0xA0), *_LENGTH_BYTES})

# Safe to share between threads: it calls no Python code, so it holds the GIL throughout.
_packer = msgpack.Packer()
array_header: Callable[[int], bytes] = _packer.pack_array_header
map_header: Callable[[int], bytes] = _packer.pack_map_header


class HasLong(Exception):
    """A value contains a `Long`, so it must be packed in pieces."""


class Refusal:
    """The response to a rejected command: an error code from `answers`, and its details."""

    __slots__ = ("code", "details")

    def __init__(self, code: str, details: list[Any]) -> None:
        self.code = code
        self.details = details


class Link:
    """A reference to a shared object in a snapshot, by row number."""

    __slots__ = ("row",)

    def __init__(self, row: int) -> None:
        self.row = row


def pack(plain: Any) -> bytes:
    """Pack None, bool, int, float, str, bytes, and lists and dicts of these.

    Raises:
        UnicodeEncodeError: a str contains surrogates.
    """
    packed: bytes
    try:
        packed = _packer.pack(plain)
    except OverflowError:
        packed = msgpack.packb(plain, default=_large)
    return packed


def pack_refusal(code: str, *details: Any) -> bytes:
    """Pack a `Refusal` as a msgpack extension type."""
    return pack(msgpack.ExtType(_REFUSAL, pack([code, *details])))


def pack_state(plain: Any) -> bytes:
    """Like `pack`, but also accept links and strings with surrogates."""
    packed: bytes
    try:
        packed = _packer.pack(plain)
    except OverflowError, TypeError, UnicodeEncodeError:
        packed = msgpack.packb(plain, default=_large, unicode_errors="surrogatepass")
    return packed


def pack_piece(plain: Any, is_first: bool) -> bytes:
    """Like `pack_state`, but raise `HasLong` instead of packing a `Long`. Encoding 1 has no surrogates."""
    packed: bytes
    try:
        packed = _packer.pack(plain)
    except OverflowError, TypeError, UnicodeEncodeError:
        packed = msgpack.packb(plain, default=_unless_long, unicode_errors="strict" if is_first else "surrogatepass")
    return packed


def unpack_state(packed: bytes) -> Any:
    """Decode a complete value from `pack_state`."""
    try:
        return msgpack.unpackb(packed, ext_hook=_in_state, unicode_errors="surrogatepass")
    except TypeError as error:
        raise ValueError("the snapshot is malformed") from error


def unpacker(chunks: Iterable[bytes]) -> Iterator[Any]:
    """Yield the values in a stream of `pack_state` output.

    A first pass waits until each value is complete, because msgpack allocates whatever length an array claims.
    """
    scanner = msgpack.Unpacker(max_buffer_size=0)
    pending, start = bytearray(), 0
    for chunk in chunks:
        scanner.feed(chunk)
        pending += chunk
        while True:
            try:
                scanner.skip()
            except msgpack.OutOfData:
                break
            size, start = scanner.tell() - start, scanner.tell()
            try:
                yield msgpack.unpackb(pending[:size], ext_hook=_in_state, unicode_errors="surrogatepass")
            except TypeError as error:
                raise ValueError("the snapshot is malformed") from error
            del pending[:size]


def unpack_request(body: bytes, max_values: int) -> Any:
    """Unpack a client's arguments.

    Raises:
        Unacceptable: the arguments exceed a limit.
        ValueError, TypeError: the arguments are malformed.
    """
    if len(body) > max_values and not _has_few_values(body, max_values):
        _count_values(body, max_values)
    if len(body) > SMALL_BYTES:  # see `unpacker`
        scanner = msgpack.Unpacker(max_buffer_size=len(body))
        scanner.feed(body)
        try:
            scanner.skip()
        except msgpack.OutOfData:
            raise ValueError("the request is truncated") from None
    return unpack_small(body)


def _has_few_values(body: bytes, max_values: int) -> bool:
    """Whether the limit holds even if every byte that could begin an array or a map does. Faster than counting."""
    headers = body.translate(None, _NOT_HEADERS)
    if len(headers) > _FEW_HEADERS:
        return False
    at, count = 0, 1
    for first in headers:
        at = body.index(first, at) + 1
        length = int.from_bytes(body[at : at + _LENGTH_BYTES[first]], "big") if first >= 0xDC else first & 0x0F
        count += length * (2 if first < 0x90 or first >= 0xDE else 1)
    return count <= max_values


def _count_values(body: bytes, max_values: int) -> None:
    """Add up the lengths of all arrays and maps, without building any of them."""
    scanner = msgpack.Unpacker(max_buffer_size=len(body))
    scanner.feed(body)
    seen, count = 0, 1
    try:
        while seen < count:
            seen += 1
            first = body[scanner.tell()]
            if 0xA0 <= first < 0xDC or first < 0x80:  # the usual case, for speed
                scanner.skip()
                continue
            if 0x90 <= first <= 0x9F or first in (0xDC, 0xDD):
                count += scanner.read_array_header()
            elif 0x80 <= first <= 0x8F or first in (0xDE, 0xDF):
                count += 2 * scanner.read_map_header()
            else:
                scanner.skip()
            if count > max_values:
                raise Unacceptable(f"has more than {max_values:,} values; split it")
    except msgpack.OutOfData, IndexError:
        raise ValueError("the request is truncated") from None


def _unless_long(value: Any) -> Any:
    if type(value) is Long:
        raise HasLong
    return _large(value)


def _large(value: Any) -> Any:
    if type(value) is Long:
        return value.whole()
    if type(value) is Link:
        return msgpack.ExtType(_LINK, value.row.to_bytes(4, "big"))
    if type(value) is not int:
        raise TypeError(f"{type(value).__name__} cannot be packed")
    return msgpack.ExtType(_INTEGER, value.to_bytes(value.bit_length() // 8 + 1, "big", signed=True))


def _in_state(kind: int, data: bytes) -> Any:
    return Link(int.from_bytes(data, "big")) if kind == _LINK else _integer(kind, data)


def _in_request(kind: int, data: bytes) -> int:
    if kind == _INTEGER and len(data) > MAX_INTEGER_BYTES:
        raise Unacceptable(f"has an integer of more than {MAX_INTEGER_BYTES:,} bytes; send it as bytes")
    return _integer(kind, data)


def _extended(kind: int, data: bytes) -> Any:
    return _refusal(data) if kind == _REFUSAL else _integer(kind, data)


def _integer(kind: int, data: bytes) -> int:
    if kind != _INTEGER:
        raise ValueError(f"there is no extension type {kind}")
    return int.from_bytes(data, "big", signed=True)


def _refusal(data: bytes) -> Refusal:
    """Decode a refusal, and validate the refusals inside it without recursion: msgpack would overflow the C stack.

    Only a malformed request contains nested refusals. They cannot simply be rejected, because the request's answer is
    replicated state and depends on whether they are valid.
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
    raise ValueError(f"errors are nested more than {_MAX_NESTED_REFUSALS} levels deep")


def unpack(data: bytes, on_map: Callable[[dict[str, Any]], object] | None = None) -> Any:
    """Decode the output of `pack`; `on_map` replaces each map. Raises ValueError or TypeError for malformed input."""
    return msgpack.unpackb(data, ext_hook=_extended, object_hook=on_map)


def unpack_small(body: bytes) -> Any:
    """`unpack_request` for a body of at most `SMALL_BYTES`."""
    return msgpack.unpackb(body, ext_hook=_in_request)
