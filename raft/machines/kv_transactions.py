"""The encoding of transactions: conditions on several keys, and the operations to apply on success or failure.

A transaction is the byte `TRANSACTION` followed by three lists: the conditions, the operations to apply if all of them
hold, and the operations to apply otherwise. Each list has a 1-byte length prefix. A condition is a 1-byte kind and a
key, followed by a value for `VALUE` or an 8-byte revision for `REVISION`. An operation is the byte `PUT`, `GET` or
`DELETE` and a key; a put also has a value and an 8-byte lease id, 0 for none. `PUT_WITH_TTL` is a put with a TTL in
milliseconds in place of the lease id. Fields are encoded as in `kv_commands`. Each transaction has exactly one
encoding, and trailing bytes are invalid.
"""

from .kv_commands import (
    DELETE,
    GET,
    PUT,
    PUT_WITH_TTL,
    TRANSACTION,
    MalformedCommand,
    OutOfBounds,
    check_end,
    key_field,
    take_key,
    take_number,
    take_value,
    value_field,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    # Kind, key and operand: a value, a revision, or None.
    Condition = tuple[int, bytes, bytes | int | None]
    # Operation, key, value, and lease or TTL. The last two are None and 0 except in a put.
    Operation = tuple[int, bytes, bytes | None, int]

# The kinds of conditions.
VALUE = 1  # the key has this value
ABSENT = 2
PRESENT = 3
REVISION = 4  # the key was last changed at this revision; 0 for an absent key

MAX_PARTS = 128  # maximum length of each of the three lists, so that one entry cannot stall the members
MAX_TRANSACTION_BYTES = 2 * 1024 * 1024  # fits a maximum-size value, and is well below the entry size limit
MAX_ANSWER_BYTES = 2 * 1024 * 1024  # limit on the data that gets return, because the reply is kept for retries
MAX_NUMBER = (1 << 63) - 1  # the largest revision and lease
MIN_TTL_MS = 100  # a shorter lease would need constant keep-alives
MAX_TTL_MS = 365 * 24 * 3_600_000


def encode(conditions: "list[Condition]", then: "list[Operation]", otherwise: "list[Operation]") -> bytes:
    """Encode a transaction.

    Args:
        conditions: 0 to `MAX_PARTS`; if there are none, `then` always applies.
        then: the operations if all conditions hold, 0 to `MAX_PARTS`.
        otherwise: the operations if any condition fails.

    Raises:
        OutOfBounds: a list is too long, a field is out of bounds, or the transaction has more than
            `MAX_TRANSACTION_BYTES`.
    """
    parts = [bytes([TRANSACTION]), _count("conditions", conditions)]
    for kind, key, operand in conditions:
        parts.append(bytes([kind]) + key_field(key))
        if kind == VALUE:
            parts.append(value_field("expected", operand))  # type: ignore[arg-type]
        elif kind == REVISION:
            parts.append(number_field("revision", operand))
    for operations in (then, otherwise):
        parts.append(_count("operations", operations))
        for operation, key, value, lease in operations:
            parts.append(bytes([operation]) + key_field(key))
            if operation in (PUT, PUT_WITH_TTL):
                parts.append(value_field("value", value))  # type: ignore[arg-type]
                parts.append(number_field("lease", lease))
    encoded = b"".join(parts)
    if len(encoded) > MAX_TRANSACTION_BYTES:
        raise OutOfBounds("transaction", f"{len(encoded)} bytes", f"at most {MAX_TRANSACTION_BYTES} bytes")
    return encoded


def decode(data: bytes, allows_ttl: bool = True) -> "tuple[list[Condition], list[Operation], list[Operation]]":
    """Return the conditions and the two lists of operations that the bytes encode.

    Args:
        allows_ttl: whether the feature level has `PUT_WITH_TTL`.

    Raises:
        MalformedCommand: the bytes are not a transaction.
    """
    if len(data) > MAX_TRANSACTION_BYTES:
        raise MalformedCommand(f"it has {len(data)} bytes; it must have at most {MAX_TRANSACTION_BYTES}")
    conditions: list[Condition] = []
    count, at = _take_count(data, 1)
    for _ in range(count):
        kind, at = take_number(data, at, 1, "conditions")
        key, at = take_key(data, at)
        operand: bytes | int | None = None
        if kind == VALUE:
            operand, at = take_value(data, at, "expected")
        elif kind == REVISION:
            operand, at = take_revision(data, at, "revision")
        elif kind != ABSENT and kind != PRESENT:
            raise MalformedCommand(f"there is no condition {kind}")
        conditions.append((kind, key, operand))
    then, at = _take_operations(data, at, allows_ttl)
    otherwise, at = _take_operations(data, at, allows_ttl)
    check_end(data, at)
    return conditions, then, otherwise


def number_field(field: str, number: object) -> bytes:
    """Encode a revision or a lease.

    Raises:
        OutOfBounds: the number is not an integer from 0 to `MAX_NUMBER`.
    """
    if type(number) is not int or not 0 <= number <= MAX_NUMBER:
        raise OutOfBounds(field, repr(number), "an integer from 0 to 2**63 - 1")
    return number.to_bytes(8, "big")


def take_revision(data: bytes, at: int, field: str) -> "tuple[int, int]":
    """Return the revision or lease at a position, and the position after it.

    Raises:
        MalformedCommand: the data ends too early, or the number is too large.
    """
    number, at = take_number(data, at, 8, field)
    if number > MAX_NUMBER:
        raise MalformedCommand(f"the {field} is {number}; it must be at most 2**63 - 1")
    return number, at


def take_ttl(data: bytes, at: int) -> "tuple[int, int]":
    """Return the TTL at a position, and the position after it.

    Raises:
        MalformedCommand: the data ends too early, or the TTL is out of bounds.
    """
    ttl_ms, at = take_number(data, at, 8, "ttl")
    if not MIN_TTL_MS <= ttl_ms <= MAX_TTL_MS:
        raise MalformedCommand(f"the ttl is {ttl_ms} ms; it must be {MIN_TTL_MS} to {MAX_TTL_MS} ms")
    return ttl_ms, at


def _take_operations(data: bytes, at: int, allows_ttl: bool) -> "tuple[list[Operation], int]":
    operations: list[Operation] = []
    count, at = _take_count(data, at)
    for _ in range(count):
        operation, at = take_number(data, at, 1, "operations")
        key, at = take_key(data, at)
        value = None
        lease = 0
        if operation == PUT:
            value, at = take_value(data, at)
            lease, at = take_revision(data, at, "lease")
        elif operation == PUT_WITH_TTL and allows_ttl:
            value, at = take_value(data, at)
            lease, at = take_ttl(data, at)
        elif operation != GET and operation != DELETE:
            raise MalformedCommand(f"a transaction has no operation {operation}")
        operations.append((operation, key, value, lease))
    return operations, at


def _take_count(data: bytes, at: int) -> "tuple[int, int]":
    count, at = take_number(data, at, 1, "counts")
    if count > MAX_PARTS:
        raise MalformedCommand(f"there are {count} parts; there must be at most {MAX_PARTS}")
    return count, at


def _count(field: str, parts: "list[Condition] | list[Operation]") -> bytes:
    if len(parts) > MAX_PARTS:
        raise OutOfBounds(field, str(len(parts)), f"at most {MAX_PARTS}")
    return bytes([len(parts)])
