"""Commands whose write depends on what the key holds: an increment, and a change of the TTL alone.

Each is `UPDATE_PREFIX`, a 1-byte kind, the key, and an 8-byte TTL in milliseconds, 0 for none. An increment goes on
with a byte of flags, and the amount and the maximum as signed 8-byte numbers.

Each resolves to at most one put, so watches, the quota and eviction treat it like any other write.
"""

import struct

from .kv_commands import (
    PUT,
    PUT_WITH_TTL,
    UPDATE_PREFIX,
    MalformedCommand,
    OutOfBounds,
    check_end,
    key_field,
    take_key,
    take_number,
)
from .kv_outcomes import CONFLICT, DONE, INVALID, Result
from .kv_transactions import MAX_NUMBER, number_field, take_ttl

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .kv_transactions import Operation

    # The put to apply, if any, and the command's result.
    Resolved = tuple[Operation | None, Result]

INCREMENT = 1
SET_TTL = 2

MIN_NUMBER = -MAX_NUMBER - 1
OVERFLOW = "the sum does not fit a signed 64-bit integer"

_CREATES = 1
_HAS_MAXIMUM = 2
_MAX_DIGITS = 19


class Increment:
    """Adds to the integer that a key holds as decimal digits.

    The result's value is the sum, or None if `creates` or `maximum` has prevented it. If the key holds anything else,
    the result is a `CONFLICT` with that value.

    Args:
        ttl_ms: for a key that this command creates; 0 for none. An existing key keeps its lease.
        creates: whether an absent key counts as 0.
        maximum: the largest sum to store, or None.
    """

    def __init__(
        self, key: bytes, amount: int, ttl_ms: int = 0, creates: bool = True, maximum: "int | None" = None
    ) -> None:
        self.key = key
        self.amount = amount
        self.ttl_ms = ttl_ms
        self.creates = creates
        self.maximum = maximum

    def encode(self) -> bytes:
        """Return the command, or raise `OutOfBounds`."""
        flags = _CREATES if self.creates else 0
        maximum = 0
        if self.maximum is not None:
            flags |= _HAS_MAXIMUM
            maximum = self.maximum
        head = _head(INCREMENT, self.key, self.ttl_ms)
        return head + bytes([flags]) + _signed_field("amount", self.amount) + _signed_field("maximum", maximum)

    def resolve(self, value: "bytes | None", lease: int) -> "Resolved":
        """Decide what to do with a key that has this value and lease."""
        if value is None and not self.creates:
            return None, Result(DONE)
        number = 0 if value is None else _number_in(value)
        if number is None:
            return None, Result(CONFLICT, value)
        number += self.amount
        if self.maximum is not None and number > self.maximum:
            return None, Result(DONE)
        if not MIN_NUMBER <= number <= MAX_NUMBER:
            return None, Result(INVALID, None, OVERFLOW)
        digits = str(number).encode()
        if value is None and self.ttl_ms:
            return (PUT_WITH_TTL, self.key, digits, self.ttl_ms), Result(DONE, number)
        return (PUT, self.key, digits, lease), Result(DONE, number)


class SetTtl:
    """Gives a key a new TTL, or none if `ttl_ms` is 0. The result's value is whether the key exists."""

    def __init__(self, key: bytes, ttl_ms: int) -> None:
        self.key = key
        self.ttl_ms = ttl_ms

    def encode(self) -> bytes:
        """Return the command, or raise `OutOfBounds`."""
        return _head(SET_TTL, self.key, self.ttl_ms)

    def resolve(self, value: "bytes | None", lease: int) -> "Resolved":
        """Write the value again, since clients rely on a key's lease changing only with its revision."""
        if value is None:
            return None, Result(DONE, False)
        operation = PUT_WITH_TTL if self.ttl_ms else PUT
        return (operation, self.key, value, self.ttl_ms), Result(DONE, True)


def decode(data: bytes) -> "Increment | SetTtl":
    """Return the command that the bytes encode.

    Raises:
        MalformedCommand: the bytes are not such a command.
    """
    kind, at = take_number(data, len(UPDATE_PREFIX), 1, "kind")
    if kind not in (INCREMENT, SET_TTL):
        raise MalformedCommand(f"there is no update {kind}")
    key, ttl_at = take_key(data, at)
    ttl_ms, at = take_number(data, ttl_at, 8, "ttl")
    if ttl_ms:
        take_ttl(data, ttl_at)  # checks its bounds
    if kind == SET_TTL:
        check_end(data, at)
        return SetTtl(key, ttl_ms)
    flags, at = take_number(data, at, 1, "flags")
    amount, at = _take_signed(data, at, "amount")
    maximum, at = _take_signed(data, at, "maximum")
    check_end(data, at)
    if flags > _CREATES | _HAS_MAXIMUM or (maximum and not flags & _HAS_MAXIMUM):
        raise MalformedCommand(f"the flags {flags} are unknown, or leave the maximum out")
    return Increment(key, amount, ttl_ms, bool(flags & _CREATES), maximum if flags & _HAS_MAXIMUM else None)


def _number_in(value: bytes) -> "int | None":
    # What else `int` accepts depends on the interpreter and its settings.
    digits = value[1:] if value.startswith(b"-") else value
    if len(digits) > _MAX_DIGITS or not digits.isdigit():
        return None
    return int(value.decode())


def _head(kind: int, key: bytes, ttl_ms: int) -> bytes:
    return UPDATE_PREFIX + bytes([kind]) + key_field(key) + number_field("ttl", ttl_ms)


def _signed_field(field: str, number: int) -> bytes:
    if type(number) is not int or not MIN_NUMBER <= number <= MAX_NUMBER:
        found = "beyond 64 bits" if type(number) is int else repr(number)
        raise OutOfBounds(field, found, "an integer from -2**63 to 2**63 - 1")
    return struct.pack(">q", number)


def _take_signed(data: bytes, at: int, field: str) -> "tuple[int, int]":
    _, end = take_number(data, at, 8, field)
    return struct.unpack_from(">q", data, at)[0], end
