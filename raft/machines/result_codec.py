"""The encoding of state machine results, so that a command's reply can be cached, snapshotted and resent.

The supported types are None, bool, int, float, str, bytes, and tuples, lists and dicts of these, nested at most
`MAX_DEPTH` deep. The decoded value equals the original and has the same types; subclasses are refused. The items of a
dict are sorted by their encoded keys, so that equal results have equal bytes on every member.

A value is a 1-byte type tag followed by its contents. Lengths and counts are 4 bytes, big-endian. An int is encoded as
hexadecimal digits, and a float as 8 bytes of IEEE 754.

`UnsupportedResult` messages are replicated as part of replies, so their text must never change.
"""

import struct

from .errors import UnsupportedResult as UnsupportedResult

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

MAX_DEPTH = 16  # so that a self-referential result raises an error here instead of overflowing the stack
TEXT_BYTES = 256  # see `Budget`
DIGITS = 32
MAX_HASH_COLLISIONS = 16  # limit on a dict's keys with the same hash, since comparing them takes quadratic time

_CONSTANTS = {b"n": None, b"t": True, b"f": False}
_CONTAINERS = frozenset((b"u", b"l", b"m"))
_WITH_LENGTH = frozenset((b"b", b"i", b"s", b"u", b"l", b"m"))
_TOO_EARLY = "it ends too early"


class MalformedResult(ValueError):
    """The bytes are not an encoded result; the message gives the cause."""


def encode(result: "Any") -> bytes:
    """Return a result as bytes.

    Raises:
        UnsupportedResult: the result cannot be encoded.
    """
    return _encode(result, 0)


class TooManyValues(MalformedResult):
    """The bytes encode more values than the caller accepts; the rest was not decoded."""


class Budget:
    """Limits how much may be decoded, for one result or for several together.

    Args:
        values: the number of values, including nested ones. Values that are slow to decode count extra: a dict item
            counts as three, a str adds one for every `TEXT_BYTES`, and an int adds one for every `DIGITS`.

    Attributes:
        left: the remaining budget.
    """

    def __init__(self, values: int) -> None:
        self._values = values
        self.left = values

    @property
    def is_whole(self) -> bool:
        """Whether none of the budget has been spent."""
        return self.left == self._values

    def spend(self, values: int) -> None:
        """Count values that are about to be decoded.

        Raises:
            TooManyValues: the count exceeds the remaining budget, which then drops to zero.
        """
        if values > self.left:
            self.left = 0
            raise TooManyValues(
                f"it has more than {self._values} values, or long texts and numbers; ask for less at once"
            )
        self.left -= values


def decode(data: bytes, budget: "Budget | None" = None) -> "Any":
    """Return the result that the bytes encode.

    Args:
        budget: how much may be decoded if the data comes from an untrusted source; None for no limit.

    Raises:
        MalformedResult: the bytes are not an encoded result.
        TooManyValues: the values exceed the budget, or the keys of a dict have too many colliding hashes.
    """
    if budget is not None:
        budget.spend(1)
    values, end = _decode(data, 0, 0, 1, budget)
    if end != len(data):
        raise MalformedResult(f"{len(data) - end} bytes follow its end")
    return values[0]


def _encode(value: "Any", depth: int) -> bytes:
    kind = type(value)
    if value is None:
        return b"n"
    if kind is bytes:
        return b"".join((b"b", _length(value), value))
    if kind is int:
        digits = f"{value:x}".encode()  # decimal digits would take quadratic time
        return b"".join((b"i", _length(digits), digits))
    if kind is bool:
        return b"t" if value else b"f"
    if kind is str:
        try:
            text = value.encode()
        except UnicodeError:
            raise UnsupportedResult("a str that UTF-8 cannot encode") from None
        return b"".join((b"s", _length(text), text))
    if kind is float:
        return b"d" + struct.pack(">d", value)
    if kind is not tuple and kind is not list and kind is not dict:
        raise UnsupportedResult(f"a {kind.__name__} is no None, bool, int, float, str, bytes, tuple, list or dict")
    if depth == MAX_DEPTH:
        raise UnsupportedResult(f"it is nested more than {MAX_DEPTH} deep")
    if kind is dict:
        items = [(_encode(key, depth + 1), _encode(item, depth + 1)) for key, item in value.items()]
        return b"m" + _length(items) + b"".join([key + item for key, item in sorted(items)])
    parts = [_encode(item, depth + 1) for item in value]
    return (b"u" if kind is tuple else b"l") + _length(parts) + b"".join(parts)


def _length(value: "bytes | list[bytes] | list[tuple[bytes, bytes]]") -> bytes:
    if len(value) >> 32:
        raise UnsupportedResult("a part of it is 4 GiB long or longer")
    return len(value).to_bytes(4, "big")


def _decode(data: bytes, at: int, depth: int, count: int, budget: "Budget | None") -> "tuple[list[Any], int]":
    """Return `count` values from a position on, and the position after them."""
    size = len(data)
    values: list[Any] = []
    for _ in range(count):
        tag = data[at : at + 1]
        if tag in _WITH_LENGTH:
            start = at + 5
            length = int.from_bytes(data[at + 1 : start], "big")
            if tag in _CONTAINERS and start <= size:
                value, at = _decode_container(data, start, depth, tag, length, budget)
                values.append(value)
                continue
            at = start + length
            if at > size:
                raise MalformedResult(_TOO_EARLY)
            contents = data[start:at]
            values.append(contents if tag == b"b" else _decode_text(contents, tag, budget))
        elif tag == b"d":
            if at + 9 > size:
                raise MalformedResult(_TOO_EARLY)
            values.append(struct.unpack(">d", data[at + 1 : at + 9])[0])
            at += 9
        elif tag in _CONSTANTS:
            values.append(_CONSTANTS[tag])
            at += 1
        else:
            raise MalformedResult(f"there is no type {tag!r}")
    return values, at


def _decode_text(contents: bytes, tag: bytes, budget: "Budget | None") -> "str | int":
    length = len(contents)
    if budget is not None and length >= DIGITS:
        budget.spend(length // (TEXT_BYTES if tag == b"s" else DIGITS))
    try:
        text = contents.decode()
        if tag == b"s":
            return text
        number = int(text, 16)
    except ValueError:  # includes UnicodeError
        raise MalformedResult("a str or an int is malformed") from None
    if f"{number:x}" != text:
        raise MalformedResult("an int has another encoding than its own")
    return number


def _decode_container(
    data: bytes, at: int, depth: int, tag: bytes, length: int, budget: "Budget | None"
) -> "tuple[Any, int]":
    if depth == MAX_DEPTH:
        raise MalformedResult(f"it is nested more than {MAX_DEPTH} deep")
    if budget is not None:
        budget.spend(3 * length if tag == b"m" else length)
    if tag != b"m":
        values, at = _decode(data, at, depth + 1, length, budget)
        return (tuple(values) if tag == b"u" else values), at
    items = {}
    last = b""
    hashes: set[int] = set()
    for number in range(length):
        (key,), end = _decode(data, at, depth + 1, 1, budget)
        if data[at:end] <= last:
            raise MalformedResult("the keys of a dict are out of order")
        last = data[at:end]
        (item,), at = _decode(data, end, depth + 1, 1, budget)
        try:
            if budget is not None:
                hashes.add(hash(key))
                if number - len(hashes) >= MAX_HASH_COLLISIONS:
                    raise TooManyValues("the keys of a dict are hard to tell apart")
            items[key] = item
        except TypeError:
            raise MalformedResult("a key of a dict is a list or a dict") from None
    return items, at
