"""The snapshot format of a store that counts revisions.

A snapshot begins with two zero bytes and the format version: 1, or 2 from feature level 5 on, or 3 once the store has
had evictable keys or a budget for them, or 4 once it has had a `TIME` entry. The format without revisions never begins
with two zero bytes (see `kv_commands.encode_pairs`). The rest consists of:

- from format 2 on, the quota (see `kv_quota`);
- in format 3, the eviction budget and the number of evictions (see `kv_eviction`);
- in format 4, the six signed numbers of the clock (see `kv_deadlines`), and a byte that says whether the store has had
  evictable keys or a budget. If so, there follow those two numbers, the bytes of all uses, the number of used sessions
  and each one's key and last use, and the number of groups and each one's name, evictions and losses;
- the id of the newest lease, the number of leases, and each lease's id, TTL and expiry, followed from format 2 on by
  its 1-byte kind, and in format 4 by its signed lead, or -2**63 for none;
- the revision of the first change in the history, the number of changes, and each change's key, followed by the byte 0
  for a deletion or the byte 1 and the value;
- from format 2 on, the details of the history (see `kv_history_details`);
- in format 4, the history of the evictable keys, in the same way;
- the number of keys, and each key with its value, the revision of its last change and its lease.

Numbers have 8 bytes and are big-endian. The revision of the store is the one before the history's next.
"""

import struct

from . import kv_commands, kv_history_details
from .kv_commands import MAX_KEY_BYTES, MAX_VALUE_BYTES, MalformedCommand, key_field
from .kv_history import History
from .kv_leases import EXEMPT, GRANTED, Lease, Leases
from .kv_view import FIRST_SUFFIX, UNCOUNTED
from .snapshot_reader import MalformedSnapshot, Reader

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from .kv_eviction import Records
    from .kv_leases import Clock, Rows
    from .kv_view import Stored

    # Keys, and their values suffixed with their revisions.
    Run = tuple[list[bytes], list[bytes]]
    # The budget, the number of evictions, and in format 4 the records; None if the store has no use for them.
    Eviction = tuple[int, int, Records | None] | None

MARK = b"\x00\x00\x01"
MARK_2 = b"\x00\x00\x02"
MARK_3 = b"\x00\x00\x03"
MARK_4 = b"\x00\x00\x04"
_NO_LEASE = bytes(8)
_NO_LEAD = -(1 << 63)
_BLOCKS_PER_PAUSE = 16


def encode(
    leases: Leases,
    history: History,
    count: int,
    blocks: "Iterable[Iterable[Stored]]",
    quota_bytes: "int | None" = None,
    eviction: "Eviction" = None,
) -> "Iterator[bytes]":
    """Encode the present contents incrementally; `count` is the number of items.

    The format is 1 if `quota_bytes` is None.
    """
    clock = leases.clock
    mark = MARK if quota_bytes is None else MARK_4 if clock else MARK_2 if eviction is None else MARK_3
    sections: list[Iterable[bytes]] = [
        _head_pieces(mark, quota_bytes, clock, eviction),
        [_numbers(leases.last, len(leases))],
        _lease_pieces(mark, leases.items()),
    ]
    for part in history.parts_for(b"", True):
        sections.append(_change_pieces(part.first, part.items()))
        if mark != MARK:
            sections.append(kv_history_details.encode(part, mark == MARK_4))
    return (piece for section in sections + [[_numbers(count)], _item_pieces(blocks)] for piece in section)


def _head_pieces(
    mark: bytes, quota_bytes: "int | None", clock: "Clock | None", eviction: "Eviction"
) -> "Iterator[bytes]":
    yield mark if quota_bytes is None else mark + _numbers(quota_bytes)
    if quota_bytes is None:
        return
    if clock is not None:
        yield struct.pack(">6qB", *(clock + (eviction is not None,)))
    if eviction is None:
        return
    budget_bytes, evictions, records = eviction
    yield _numbers(budget_bytes, evictions)
    if records is not None:
        used_bytes, uses, counters = records
        yield _numbers(used_bytes, len(uses))
        for key in sorted(uses):
            yield key_field(key) + _numbers(uses[key])
        yield _numbers(len(counters))
        for name in sorted(counters):
            yield key_field(name, 0) + _numbers(*counters[name])


def _lease_pieces(mark: bytes, pages: "Iterable[Rows]") -> "Iterator[bytes]":
    for rows in pages:
        yield b"".join([_lease_row(mark, id, lease) for id, lease in rows])


def _lease_row(mark: bytes, id: int, lease: Lease) -> bytes:
    row = struct.pack(">QQQ", id, lease.ttl_ms, lease.until_ms)
    if mark == MARK_4:
        return row + struct.pack(">Bq", lease.kind, _NO_LEAD if lease.lead_ms is None else lease.lead_ms)
    return row if mark == MARK else row + bytes([lease.kind])


def _change_pieces(first: int, changes: "list[tuple[bytes, bytes | None]]") -> "Iterator[bytes]":
    yield _numbers(first, len(changes))
    for key, value in changes:
        change = b"\x00" if value is None else b"\x01" + len(value).to_bytes(4, "big") + value
        yield len(key).to_bytes(2, "big") + key + change


def _item_pieces(blocks: "Iterable[Iterable[Stored]]") -> "Iterator[bytes]":
    """Encode the items. A stored value already ends with its revision, so it is written as it is.

    The blocks of deleted keys are empty, but take time. Empty pieces then let the caller pause.
    """
    piece_bytes = kv_commands.PIECE_BYTES
    parts: list[bytes] = []
    size = key_bytes = held_bytes = 0
    key_length = value_length = b""
    for number, block in enumerate(blocks, 1):
        if number % _BLOCKS_PER_PAUSE == 0:
            yield b""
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
    if mark not in (MARK, MARK_2, MARK_3, MARK_4):
        raise MalformedCommand("these contents are of a later format")
    quota_bytes = None if mark == MARK else _number(reader)
    leases = Leases()
    eviction: Eviction = (_number(reader), _number(reader), None) if mark == MARK_3 else None
    if mark == MARK_4:
        from .kv_deadlines import TimedLeases  # it imports the queues

        leases = TimedLeases(struct.unpack(">6q", reader.take(48)))
        if reader.take(1) != b"\x00":
            eviction = _number(reader), _number(reader), _decode_records(reader)
    _decode_leases(reader, mark, leases)
    history = _decode_history(reader, mark)
    if mark == MARK_4:
        history.evictable = _decode_history(reader, mark)
    return quota_bytes, eviction, leases, history


def _decode_records(reader: Reader) -> "Records":
    used_bytes = _number(reader)
    uses = {_key(reader): _number(reader) for _ in range(_number(reader))}
    counters: dict[bytes, tuple[int, int]] = {}
    for _ in range(_number(reader)):
        name = _key(reader, 0)
        if name in counters:
            raise MalformedCommand("a group occurs twice")
        counters[name] = _number(reader), _number(reader)
    return used_bytes, uses, counters


def _decode_leases(reader: Reader, mark: bytes, leases: Leases) -> None:
    leases.last = _number(reader)
    leads: dict[int, int | None] = {_NO_LEAD: None}  # so that equal numbers share their memory
    for _ in range(_number(reader)):
        id, ttl_ms, until_ms = struct.unpack(">QQQ", reader.take(24))
        kind = GRANTED if mark == MARK else reader.take(1)[0]
        lead_ms = struct.unpack(">q", reader.take(8))[0] if mark == MARK_4 else 0
        if kind > EXEMPT:
            raise MalformedCommand(f"there is no kind of lease {kind}")
        if id in leases:
            raise MalformedCommand(f"lease {id} occurs twice")
        if id > leases.last:
            raise MalformedCommand(f"lease {id} is newer than the newest")
        leases.add(id, Lease(ttl_ms, until_ms, kind, leads.setdefault(lead_ms, lead_ms)))


def _decode_history(reader: Reader, mark: bytes) -> History:
    first = _number(reader)
    changes = [(_key(reader), None if reader.take(1) == b"\x00" else _value(reader)) for _ in range(_number(reader))]
    if mark != MARK:
        return kv_history_details.decode(reader, first, changes, mark == MARK_4)
    history = History(first)
    for key, value in changes:
        history.add(key, value)
    return history


def _runs(reader: Reader, count: int, leases: Leases) -> "Iterator[Run]":
    # Keys get their leases one chunk later. Otherwise two tables of equal size would both be resized in one step.
    unattached: tuple[list[bytes], list[bytes]] = [], []
    for keys, values, leased in kv_commands.decode_runs(reader.rest(), 8, 8):
        count -= len(keys)
        if count < 0:
            break
        _attach(leases, *unattached)
        unattached = keys, leased
        yield keys, values
    _attach(leases, *unattached)
    if count:
        raise MalformedCommand("it ends too early" if count > 0 else "bytes follow its end")


def _attach(leases: Leases, keys: "list[bytes]", fields: "list[bytes]") -> None:
    if fields.count(_NO_LEASE) == len(fields):
        return
    for key, field in zip(keys, fields):
        if field != _NO_LEASE:
            lease = int.from_bytes(field, "big")
            if lease not in leases:
                raise MalformedCommand(f"there is no lease {lease}")
            leases.attach(key, lease)


def _numbers(*numbers: int) -> bytes:
    return b"".join([number.to_bytes(8, "big") for number in numbers])


def _number(reader: Reader) -> int:
    return int.from_bytes(reader.take(8), "big")


def _key(reader: Reader, shortest: int = 1) -> bytes:
    length = int.from_bytes(reader.take(2), "big")
    if not shortest <= length <= MAX_KEY_BYTES:
        raise MalformedCommand(f"the key has {length} bytes; it must have {shortest} to {MAX_KEY_BYTES}")
    return reader.take(length)


def _value(reader: Reader) -> bytes:
    length = int.from_bytes(reader.take(4), "big")
    if length > MAX_VALUE_BYTES:
        raise MalformedCommand(f"the value has {length} bytes; it must have 0 to {MAX_VALUE_BYTES}")
    return reader.take(length)
