"""The encoding of the key-value store's commands and contents.

A command is a 1-byte operation followed by its fields. Keys have a 2-byte length prefix, and values a 4-byte length
prefix. An expected value is the byte 0 for "absent", or the byte 1 followed by the value. Numbers are big-endian. Each
command has exactly one encoding, and trailing bytes are invalid. The store's contents are encoded as a sequence of
keys, each followed by its value.
"""

import struct

from .errors import OutOfBounds as OutOfBounds

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

PUT = 1
GET = 2
DELETE = 3
CAS = 4
# Operations that other modules encode. They are listed here so that no number is ever reused.
TRANSACTION = 5  # see `kv_transactions`
GRANT = 6  # see `kv_leases`, like the next two
KEEP_ALIVE = 7
REVOKE = 8
RANGE = 9  # see `kv_ranges`
CHANGES = 10  # see `kv_history`
# Since `COUNTING_LEVEL`:
PUT_WITH_TTL = 11  # only in a transaction
DELETE_RANGE = 12  # see `kv_ranges`
LEASES = 13  # see `kv_leases`
SET_QUOTA = 14  # see `kv_quota`
USAGE = 15  # a query without fields

COUNTING_LEVEL = 5  # the feature level from which every store counts revisions, and has the operations above

# See `kv_queue_commands`. To earlier releases and levels, these are transactions with too many conditions. A new
# operation could clash with one that a user's subclass of the store has added.
QUEUE_PREFIX = bytes([TRANSACTION, 255])
QUEUE_LEVEL = 7  # for the commands; the queries need no level
QUEUE_ROOT = b"quorate/queues/"

UPDATE_PREFIX = bytes([TRANSACTION, 254])  # see `kv_updates`; chosen like `QUEUE_PREFIX`
EVICTABLE_ROOT = b"quorate/evictable/"  # see `kv_eviction`
CACHE_LEVEL = 7  # for both
LIMITS_ROOT = EVICTABLE_ROOT + b"limits/"
SCHEDULE_CLAIMS = b"quorate/scheduler/claims/"  # see `kv_deadlines`
GET_USED = bytes([TRANSACTION, 252])  # and a key: a query for its value, whether to report its use, and its expiry
FULL_USAGE = bytes([TRANSACTION, 253])  # `USAGE` with the evictable keys, which earlier clients do not expect

MAX_KEY_BYTES = 1024  # keys stay in memory and appear in every listing; longer data belongs in values
MAX_VALUE_BYTES = 1024 * 1024  # so that one command never delays replication for long

_SHORTEST_PUT = 8  # in bytes: a put with a 1-byte key and an empty value
PIECE_BYTES = 16 * 1024  # short values are combined into pieces of this size


class MalformedCommand(ValueError):
    """The bytes are not a valid command or valid store contents; the message gives the cause."""


class Command:
    """A decoded command.

    Attributes:
        operation: `PUT`, `GET`, `DELETE` or `CAS`.
        key: 1 to `MAX_KEY_BYTES` bytes.
        value: the new value of a put or cas, else None.
        expected: the value that a cas expects, or None for "absent".
    """

    __slots__ = ("expected", "key", "operation", "value")

    def __init__(
        self, operation: int, key: bytes, value: "bytes | None" = None, expected: "bytes | None" = None
    ) -> None:
        self.operation = operation
        self.key = key
        self.value = value
        self.expected = expected


def put(key: bytes, value: bytes) -> bytes:
    """Encode a command that stores a value under a key.

    Args:
        key: 1 to `MAX_KEY_BYTES` bytes.
        value: 0 to `MAX_VALUE_BYTES` bytes.

    Raises:
        OutOfBounds: an argument has the wrong type or size; all encoders in this module raise it.
    """
    if type(key) is bytes and type(value) is bytes and 1 <= len(key) <= MAX_KEY_BYTES and len(value) <= MAX_VALUE_BYTES:
        return b"".join((b"\x01", len(key).to_bytes(2, "big"), key, len(value).to_bytes(4, "big"), value))
    return bytes([PUT]) + key_field(key) + value_field("value", value)  # raises the specific error


def get(key: bytes) -> bytes:
    """Encode a command, or a query, that returns the value of a key."""
    return bytes([GET]) + key_field(key)


def delete(key: bytes) -> bytes:
    """Encode a command that deletes a key."""
    return bytes([DELETE]) + key_field(key)


def usage() -> bytes:
    """Encode a query for the store's size and quota."""
    return bytes([USAGE])


def cas(key: bytes, expected: "bytes | None", value: bytes) -> bytes:
    """Encode a compare-and-set: a command that stores a value if the key currently has the expected value.

    Args:
        key: 1 to `MAX_KEY_BYTES` bytes.
        expected: the value that the key must have now, or None for "absent".
        value: 0 to `MAX_VALUE_BYTES` bytes.
    """
    if expected is None:
        return bytes([CAS]) + key_field(key) + b"\x00" + value_field("value", value)
    return bytes([CAS]) + key_field(key) + b"\x01" + value_field("expected", expected) + value_field("value", value)


def put_in(data: bytes) -> "tuple[bytes, bytes] | None":
    """Fast path for puts, the most frequent command: return key and value, or None for anything else (see `decode`)."""
    size = len(data)
    if size < _SHORTEST_PUT or data[0] != PUT:
        return None
    key_end = 3 + (data[1] << 8) + data[2]
    start = key_end + 4
    if (
        3 < key_end <= 3 + MAX_KEY_BYTES
        and 0 <= size - start <= MAX_VALUE_BYTES
        and struct.unpack_from(">I", data, key_end)[0] == size - start
    ):
        return data[3:key_end], data[start:]
    return None


def decode(data: bytes) -> Command:
    """Return the command that the bytes encode.

    Raises:
        MalformedCommand: the bytes are not a command.
    """
    if not data:
        raise MalformedCommand("it is empty")
    operation = data[0]
    if not PUT <= operation <= CAS:
        raise MalformedCommand(f"there is no operation {operation}")
    if operation in (GET, DELETE):
        key = data[3:]
        if 1 <= len(key) <= MAX_KEY_BYTES and len(key) == (data[1] << 8) + data[2]:
            return Command(operation, key)  # fast path for the most common commands here
    key, at = take_key(data, 1)
    value = None
    expected = None
    if operation == CAS:
        flag = data[at : at + 1]
        at += 1
        if flag == b"\x01":
            expected, at = take_value(data, at, "expected")
        elif flag != b"\x00":
            raise MalformedCommand("whether a value is expected must be told by 0 or 1")
    if operation in (PUT, CAS):
        value, at = take_value(data, at)
    check_end(data, at)
    return Command(operation, key, value, expected)


def encode_pairs(pairs: "Iterable[tuple[bytes, bytes]]") -> "Iterator[bytes]":
    """Encode contents, given as pairs of key and value; small pairs are combined into larger pieces."""
    parts: list[bytes] = []
    size = 0
    for key, value in pairs:
        parts += (len(key).to_bytes(2, "big"), key, len(value).to_bytes(4, "big"), value)
        size += len(key) + len(value)
        if size >= PIECE_BYTES:
            yield b"".join(parts)
            parts = []
            size = 0
    if parts:
        yield b"".join(parts)


def decode_runs(
    chunks: "Iterable[bytes]", own_bytes: int, more_bytes: int
) -> "Iterator[tuple[list[bytes], list[bytes], list[bytes]]]":
    """Decode contents into runs of keys, values and suffixes, at most one run per chunk.

    Args:
        chunks: the encoded contents, which may be split anywhere.
        own_bytes: the number of bytes after each value that are returned as part of the value.
        more_bytes: the number of suffix bytes after those.

    Raises:
        MalformedCommand: the data ends within a pair, or a length is out of bounds.
    """
    number = int.from_bytes
    pieces: list[bytes] = []  # an incomplete pair from earlier chunks
    size = 0
    needed = 0  # a lower bound on that pair's size
    for chunk in chunks:
        pieces.append(chunk)
        size += len(chunk)
        if size < needed:
            continue
        data = b"".join(pieces)
        keys: list[bytes] = []
        values: list[bytes] = []
        more: list[bytes] = []
        at = 0
        while True:
            # This loop may run a million times. A truncated pair appears to end beyond the data.
            key_at = at + 2
            key_end = key_at + number(data[at:key_at], "big")
            value_at = key_end + 4
            if value_at > size:
                needed = value_at - at
                break
            value_end = value_at + number(data[key_end:value_at], "big")
            if not 0 < key_end - key_at <= MAX_KEY_BYTES or value_end - value_at > MAX_VALUE_BYTES:
                _check_pair(data, at)
            value_end += own_bytes
            end = value_end + more_bytes
            if end > size:
                needed = end - at
                break
            keys.append(data[key_at:key_end])
            values.append(data[value_at:value_end])
            if more_bytes:
                more.append(data[value_end:end])
            at = end
        pieces = [data[at:]]
        size -= at
        if keys:
            yield keys, values, more
    if size:
        _check_pair(b"".join(pieces), 0)
        raise MalformedCommand("it ends within what follows the value")


def _check_pair(data: bytes, at: int) -> None:
    """Raise an error that says what is wrong with the key or the value at a position."""
    take_value(data, take_key(data, at)[1])


def key_field(key: bytes, shortest: int = 1) -> bytes:
    """Encode a key.

    Args:
        key: `shortest` to `MAX_KEY_BYTES` bytes.
        shortest: the minimum length; 0 for a prefix or the start of a range.
    """
    return _prefixed("key", key, 2, shortest, MAX_KEY_BYTES)


def value_field(field: str, value: bytes) -> bytes:
    """Encode a value.

    Args:
        field: the field's name, for error messages.
        value: 0 to `MAX_VALUE_BYTES` bytes.
    """
    return _prefixed(field, value, 4, 0, MAX_VALUE_BYTES)


def _prefixed(field: str, data: bytes, width: int, shortest: int, longest: int) -> bytes:
    if type(data) is bytes and shortest <= len(data) <= longest:
        return len(data).to_bytes(width, "big") + data
    got = f"{len(data)} bytes" if type(data) is bytes else type(data).__name__
    raise OutOfBounds(field, got, f"{shortest} to {longest} bytes")


def _take(
    data: "bytes | bytearray", at: int, width: int, field: str, shortest: int, longest: int
) -> "tuple[bytes, int]":
    """Return the length-prefixed bytes at a position, and the position after them.

    Args:
        at: the position of the length.
        width: the size of the length, in bytes.
        field: the field's name, for error messages.
        shortest: the smallest length allowed.
        longest: the largest length allowed.

    Raises:
        MalformedCommand: the data ends too early, or the length is not allowed.
    """
    start = at + width
    if start > len(data):
        raise MalformedCommand(f"it ends before the length of the {field}")
    length = int.from_bytes(data[at:start], "big")
    if not shortest <= length <= longest:
        raise MalformedCommand(f"the {field} has {length} bytes; it must have {shortest} to {longest}")
    if start + length > len(data):
        raise MalformedCommand(f"it ends within the {field}")
    return bytes(data[start : start + length]), start + length


def take_key(data: "bytes | bytearray", at: int, shortest: int = 1) -> "tuple[bytes, int]":
    """Return the key at a position, and the position after it; see `key_field`."""
    return _take(data, at, 2, "key", shortest, MAX_KEY_BYTES)


def take_value(data: "bytes | bytearray", at: int, field: str = "value") -> "tuple[bytes, int]":
    """Return the value at a position, and the position after it; see `value_field`."""
    return _take(data, at, 4, field, 0, MAX_VALUE_BYTES)


def take_number(data: "bytes | bytearray", at: int, width: int, field: str) -> "tuple[int, int]":
    """Return the number of `width` bytes at a position, and the position after it.

    Raises:
        MalformedCommand: the data ends too early.
    """
    end = at + width
    if end > len(data):
        raise MalformedCommand(f"it ends within the {field}")
    return int.from_bytes(data[at:end], "big"), end


def check_end(data: "bytes | bytearray", at: int) -> None:
    """Raise `MalformedCommand` if any data follows this position."""
    if at != len(data):
        raise MalformedCommand(f"{len(data) - at} bytes follow its end")
