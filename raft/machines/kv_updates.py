"""Commands whose effect depends on what the key holds: an increment, a change of the TTL alone, a hit and a use.

Each is `UPDATE_PREFIX`, a 1-byte kind, the key, and an 8-byte TTL in milliseconds, 0 for none. An increment goes on
with a byte of flags, and the amount and the maximum as signed 8-byte numbers, and a hit with its amount and its limit.
Hits and uses need a store that has had a `TIME` entry.

Each resolves to at most one put, so watches, the quota and eviction treat it like any other write.
"""

import struct

from . import kv_sliding, kv_windows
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
from .kv_transactions import MAX_NUMBER, MAX_TTL_MS, number_field, take_revision, take_ttl

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .kv_transactions import Operation
    from .protocols import UpdatedStore

    # The put to apply, if any, and the command's result.
    Resolved = tuple[Operation | None, Result]

INCREMENT = 1
SET_TTL = 2
HIT = 3
USE = 4
SLIDING_HIT = 5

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

    def resolve(self, store: "UpdatedStore") -> "Resolved":
        """Decide what to do with the key."""
        value = store._value_of(self.key)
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
        return (PUT, self.key, digits, store._leases.of.get(self.key, 0)), Result(DONE, number)


class SetTtl:
    """Gives a key a new TTL, or none if `ttl_ms` is 0. The result's value is whether the key exists."""

    def __init__(self, key: bytes, ttl_ms: int) -> None:
        self.key = key
        self.ttl_ms = ttl_ms

    def encode(self) -> bytes:
        """Return the command, or raise `OutOfBounds`."""
        return _head(SET_TTL, self.key, self.ttl_ms)

    def resolve(self, store: "UpdatedStore") -> "Resolved":
        """Write the value again, since clients rely on a key's lease changing only with its revision."""
        value = store._value_of(self.key)
        if value is None:
            return None, Result(DONE, False)
        operation = PUT_WITH_TTL if self.ttl_ms else PUT
        return (operation, self.key, value, self.ttl_ms), Result(DONE, True)


class Hit:
    """Adds an amount to the moving window at a key, unless that would exceed a limit; see `kv_windows`.

    The result's value holds whether the amount was added, the cost of all hits in the window, and the age of the oldest
    in milliseconds. An amount of 0 only asks for these, and is refused if a new limit would be.

    Args:
        ttl_ms: the window's period.
    """

    KIND = HIT

    def __init__(self, key: bytes, ttl_ms: int, amount: int, limit: int) -> None:
        self.key = key
        self.ttl_ms = ttl_ms
        self.amount = amount
        self.limit = limit

    def encode(self) -> bytes:
        """Return the command, or raise `OutOfBounds`."""
        numbers = number_field("amount", self.amount) + number_field("limit", min(self.limit, kv_windows.MAX_COST))
        return _head(self.KIND, self.key, self.ttl_ms) + numbers

    def resolve(self, store: "UpdatedStore") -> "Resolved":
        """Decide what to do with the key."""
        refusal = None if self.amount else kv_windows.refusal_of_new_limit(store, self.key)
        return self._admit(store) if refusal is None else (None, refusal)

    def _admit(self, store: "UpdatedStore") -> "Resolved":
        return kv_windows.admit(store, self.key, self.ttl_ms, self.amount, self.limit)


class SlidingHit(Hit):
    """A `Hit` of a sliding window; see `kv_sliding`.

    The result's value holds whether the amount was added, the costs of the previous and of the current period, and the
    milliseconds that are left of the current one.
    """

    KIND = SLIDING_HIT

    def _admit(self, store: "UpdatedStore") -> "Resolved":
        return kv_sliding.admit(store, self.key, self.ttl_ms, self.amount, self.limit)


class Use:
    """Reports that a session was read, if a `GET_USED` has asked for that; see `kv_eviction`. The key is unchanged."""

    def __init__(self, key: bytes) -> None:
        self.key = key

    def encode(self) -> bytes:
        """Return the command, or raise `OutOfBounds`."""
        return _head(USE, self.key, 0)

    def resolve(self, store: "UpdatedStore") -> "Resolved":
        """Record the use."""
        store._use(self.key)
        return None, Result(DONE)


def decode(data: bytes, knows_time: bool = True) -> "Increment | SetTtl | Hit | Use":
    """Return the command that the bytes encode.

    Raises:
        MalformedCommand: the bytes are not such a command.
    """
    kind, at = take_number(data, len(UPDATE_PREFIX), 1, "kind")
    if not INCREMENT <= kind <= (SLIDING_HIT if knows_time else SET_TTL):
        raise MalformedCommand(f"there is no update {kind}")
    key, ttl_at = take_key(data, at)
    ttl_ms, at = take_number(data, ttl_at, 8, "ttl")
    if ttl_ms:
        take_ttl(data, ttl_at)  # checks its bounds
    if kind == SET_TTL:
        check_end(data, at)
        return SetTtl(key, ttl_ms)
    if kind == USE:
        check_end(data, at)
        if ttl_ms:
            raise MalformedCommand("a use has no ttl")
        return Use(key)
    if kind in (HIT, SLIDING_HIT):
        amount, at = take_revision(data, at, "amount")
        limit, at = take_revision(data, at, "limit")
        check_end(data, at)
        if not ttl_ms or limit > kv_windows.MAX_COST:
            raise MalformedCommand("a hit needs a ttl, and a limit below 2**48")
        if kind == HIT:
            return Hit(key, ttl_ms, amount, limit)
        if 2 * ttl_ms > MAX_TTL_MS:
            raise MalformedCommand("the period of a sliding window must be at most half of the longest ttl")
        return SlidingHit(key, ttl_ms, amount, limit)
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
