"""The snapshot format of a store that counts revisions.

A snapshot begins with two zero bytes and the format version: 1, or 2 from feature level 5 on, or 3 once the store has
had evictable keys or a budget for them. The format without revisions never begins with two zero bytes (see
`kv_commands.encode_pairs`). The rest consists of:

- from format 2 on, the quota (see `kv_quota`);
- in format 3, the eviction budget and the number of evictions (see `kv_eviction`);
- the id of the newest lease, the number of leases, and each lease's id, TTL and expiry, followed from format 2 on by
  its 1-byte kind;
- the revision of the first change in the history, the number of changes, and each change's key, followed by the byte 0
  for a deletion or the byte 1 and the value;
- from format 2 on, the details of the history (see `kv_history_details`);
- the number of keys, and each key with its value, the revision of its last change and its lease.

Numbers have 8 bytes and are big-endian. The revision of the store is that of the last change in the history.
"""

from . import kv_commands, kv_history_details
from .kv_commands import MAX_KEY_BYTES, MAX_VALUE_BYTES, MalformedCommand
from .kv_history import History
from .kv_leases import EXEMPT, GRANTED, Lease, Leases
from .kv_view import FIRST_SUFFIX, UNCOUNTED
from .snapshot_reader import MalformedSnapshot, Reader

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from .kv_leases import LeaseRows
    from .kv_view import Stored

    # Keys, and their values suffixed with their revisions.
    Run = tuple[list[bytes], list[bytes]]
    # The budget and the number of evictions; None before format 3.
    Eviction = tuple[int, int] | None

MARK = b"\x00\x00\x01"
MARK_2 = b"\x00\x00\x02"
MARK_3 = b"\x00\x00\x03"
_NO_LEASE = bytes(8)


def encode(
    last_lease: int,
    leases: "LeaseRows",
    first: int,
    changes: "list[tuple[bytes, bytes | None]]",
    count: int,
    blocks: "Iterable[Iterable[Stored]]",
    quota_bytes: "int | None" = None,
    details: "Iterable[bytes]" = (),
    eviction: "Eviction" = None,
) -> "Iterator[bytes]":
    """Encode contents incrementally; `count` is the number of items. The format is 1 if `quota_bytes` is None."""
    if quota_bytes is None:
        yield MARK
    elif eviction is None:
        yield MARK_2 + _numbers(quota_bytes)
    else:
        yield MARK_3 + _numbers(quota_bytes, *eviction)
    yield _numbers(last_lease, len(leases))
    for id, ttl_ms, until_ms, kind in leases:
        yield _numbers(id, ttl_ms, until_ms) + (b"" if quota_bytes is None else bytes([kind]))
    yield _numbers(first, len(changes))
    for key, value in changes:
        change = b"\x00" if value is None else b"\x01" + len(value).to_bytes(4, "big") + value
        yield len(key).to_bytes(2, "big") + key + change
    yield from details
    yield _numbers(count)
    yield from _item_pieces(blocks)


def _item_pieces(blocks: "Iterable[Iterable[Stored]]") -> "Iterator[bytes]":
    """Encode the items. A stored value already ends with its revision, so it is written as it is."""
    piece_bytes = kv_commands.PIECE_BYTES
    parts: list[bytes] = []
    size = key_bytes = held_bytes = 0
    key_length = value_length = b""
    for block in blocks:
        for key, held, lease in block:
            if held.endswith(UNCOUNTED):
                held = held[:-8] + FIRST_SUFFIX
            if len(key) != key_bytes:  # neighbours often have the same lengths
                key_bytes = len(key)
                key_length = key_bytes.to_bytes(2, "big")
            if len(held) != held_bytes:
                held_bytes = len(held)
                value_length = (held_bytes - 8).to_bytes(4, "big")
            parts += (key_length, key, value_length, held, lease.to_bytes(8, "big") if lease else _NO_LEASE)
            size += key_bytes + held_bytes - 8
            if size >= piece_bytes:
                yield b"".join(parts)
                parts = []
                size = 0
    if parts:
        yield b"".join(parts)


def decode_runs(chunks: "Iterable[bytes]") -> "tuple[int | None, Eviction, Leases, History, Iterator[Run]]":
    """Decode contents, split anywhere, into the quota (None in format 1), the other sections, and runs of items.

    A run is a list of keys, and a list of values with revision suffixes. The leases are complete after the last run.

    Raises:
        MalformedCommand: the bytes are not a valid snapshot; may also be raised while the runs are read.
    """
    reader = Reader(chunks)
    try:
        quota_bytes, eviction, leases, history = _decode_head(reader)
        return quota_bytes, eviction, leases, history, _runs(reader, _number(reader), leases)
    except MalformedSnapshot as error:
        raise MalformedCommand(str(error)) from None


def _decode_head(reader: Reader) -> "tuple[int | None, Eviction, Leases, History]":
    mark = reader.take(len(MARK))
    if mark not in (MARK, MARK_2, MARK_3):
        raise MalformedCommand("these contents are of a later format")
    quota_bytes = None if mark == MARK else _number(reader)
    eviction = (_number(reader), _number(reader)) if mark == MARK_3 else None
    leases = Leases()
    leases.last = _number(reader)
    for _ in range(_number(reader)):
        id = _number(reader)
        ttl_ms = _number(reader)
        until_ms = _number(reader)
        kind = GRANTED if mark == MARK else reader.take(1)[0]
        if kind > EXEMPT:
            raise MalformedCommand(f"there is no kind of lease {kind}")
        if id in leases:
            raise MalformedCommand(f"lease {id} occurs twice")
        leases.add(id, Lease(ttl_ms, until_ms, kind))
    first = _number(reader)
    changes = [(_key(reader), None if reader.take(1) == b"\x00" else _value(reader)) for _ in range(_number(reader))]
    if mark != MARK:
        return quota_bytes, eviction, leases, kv_history_details.decode(reader, first, changes)
    history = History(first)
    for key, value in changes:
        history.add(key, value)
    return quota_bytes, eviction, leases, history


def _runs(reader: Reader, count: int, leases: Leases) -> "Iterator[Run]":
    for keys, values, leased in kv_commands.decode_runs(reader.rest(), 8, 8):
        count -= len(keys)
        if count < 0:
            break
        if leased.count(_NO_LEASE) != len(leased):
            for key, field in zip(keys, leased):
                if field != _NO_LEASE:
                    lease = int.from_bytes(field, "big")
                    if lease not in leases:
                        raise MalformedCommand(f"there is no lease {lease}")
                    leases.attach(key, lease)
        yield keys, values
    if count:
        raise MalformedCommand("it ends too early" if count > 0 else "bytes follow its end")


def _numbers(*numbers: int) -> bytes:
    return b"".join([number.to_bytes(8, "big") for number in numbers])


def _number(reader: Reader) -> int:
    return int.from_bytes(reader.take(8), "big")


def _key(reader: Reader) -> bytes:
    length = int.from_bytes(reader.take(2), "big")
    if not 1 <= length <= MAX_KEY_BYTES:
        raise MalformedCommand(f"the key has {length} bytes; it must have 1 to {MAX_KEY_BYTES}")
    return reader.take(length)


def _value(reader: Reader) -> bytes:
    length = int.from_bytes(reader.take(4), "big")
    if length > MAX_VALUE_BYTES:
        raise MalformedCommand(f"the value has {length} bytes; it must have 0 to {MAX_VALUE_BYTES}")
    return reader.take(length)
