"""Encodes messages as the same rows that daemons send (`transport_zmq/wire/codec.py`), without a msgpack library.

A row is a msgpack array with the message's kind and its fields, except the sender. Nothing is nested: the entries of an
`Append` follow as separate rows, and a `SnapshotChunk` inlines the fields of its snapshot. A nil ends the rows.

This module validates the encoding; the core's `Message.problem` validates the values.
"""

from raft import const
from raft.entries import Entry
from raft.errors import FatalError
from raft.membership import Configuration
from raft.messages import MESSAGES, Append, SnapshotChunk
from raft.snapshot import Snapshot

from .requests import Request, Response

END = b"\xc0"  # nil
MAX_ROWS = 64  # per body, so that a small body cannot exhaust a board's memory with objects

# The core's messages use the same kind numbers as in the daemons' frames. Leave a gap for future kinds.
_REQUEST = const(126)
_RESPONSE = const(127)

_APPEND_BYTES = const(39)  # maximum size of an append's first row

_NONE = const(0xC0)
_FALSE = const(0xC2)
_TRUE = const(0xC3)
_BYTES = const(0xC4)  # with 1, 2 or 4 bytes of length
_NUMBER = const(0xCC)  # with 1, 2, 4 or 8 bytes
_TEXT = const(0xD9)  # with 1, 2 or 4 bytes of length
_ROW = const(0x90)  # up to 15 fields


class Malformed(Exception):
    """The bytes are not a valid encoding. The exception has no message, because strings cost memory on boards."""


def _add_number(row: bytearray, code: int, value: int) -> None:
    """Append an integer in as few bytes as possible, tagged `code` for 1 byte, `code + 1` for 2, and so on."""
    if not 0 <= value < 1 << 64:
        raise Malformed  # a number has more than 64 bits
    width = 1
    while value >> 8 * width:
        width *= 2
        code += 1
    row.append(code)
    row.extend(value.to_bytes(width, "big"))


def _row(*values) -> bytes:
    row = bytearray((_ROW + len(values),))
    for value in values:
        if value is None:
            row.append(_NONE)
        elif type(value) is bool:
            row.append(_TRUE if value else _FALSE)
        elif type(value) is bytes:
            _add_number(row, _BYTES, len(value))
            row.extend(value)
        elif type(value) is str:
            text = value.encode()
            _add_number(row, _TEXT, len(text))
            row.extend(text)
        elif 0 <= value < 128:
            row.append(value)
        else:
            _add_number(row, _NUMBER, value)
    return bytes(row)


def pack(message, size: int, limit_bytes: int) -> "list[tuple[bytes, int]]":
    """Encode a message as a list of (bytes, number of rows); the parts may be concatenated into one body.

    An `Append` is split into several appends with consecutive entries. A `SnapshotChunk` is truncated, and the leader
    resumes after the last byte received.

    Args:
        message: a core message, a `Request` or a `Response`.
        size: the maximum size of a part, where the protocol allows it.
        limit_bytes: the maximum size used instead for a chunk whose metadata takes up most of `size`.

    Raises:
        Malformed: a number is out of range.
    """
    kind = type(message)
    if kind is Append:
        return _appends(message, size)
    if kind is SnapshotChunk:
        return [(_chunk(message, size, limit_bytes), 1)]
    number = _REQUEST if kind is Request else _RESPONSE if kind is Response else 1 + MESSAGES.index(kind)
    return [(_row(number, *[getattr(message, field) for field in kind.FIELDS[1:]]), 1)]


def _appends(message: Append, size: int) -> "list[tuple[bytes, int]]":
    parts = []
    prev_index, prev_term = message.prev_index, message.prev_term
    index, term = prev_index, prev_term
    rows: "list[bytes]" = []
    room = size - _APPEND_BYTES
    for entry in message.entries:
        row = _row(entry.index, entry.term, entry.kind, entry.data, entry.stamp_ms)
        if rows and (len(row) > room or len(rows) == MAX_ROWS - 1):
            parts.append(_append(message, prev_index, prev_term, rows))
            prev_index, prev_term = index, term
            rows = []
            room = size - _APPEND_BYTES
        rows.append(row)
        room -= len(row)
        index, term = entry.index, entry.term
    parts.append(_append(message, prev_index, prev_term, rows))
    return parts


def _append(message: Append, prev_index: int, prev_term: int, rows: "list[bytes]") -> "tuple[bytes, int]":
    first = _row(1 + MESSAGES.index(Append), message.term, prev_index, prev_term, message.commit, len(rows))
    return first + b"".join(rows), 1 + len(rows)


def _chunk(message: SnapshotChunk, size: int, limit_bytes: int) -> bytes:
    snapshot = message.snapshot
    described = (snapshot.index, snapshot.term, snapshot.stamp_ms, snapshot.configuration.encode())
    before = (1 + MESSAGES.index(SnapshotChunk), message.term) + described + (message.fingerprint, message.offset)
    data = message.data
    others = len(_row(*before)) + 6  # 6 bytes for the data length and the last-chunk flag
    room = size - others
    if room < size // 2:
        room = limit_bytes - others
    if len(data) <= room:
        return _row(*before, data, message.last)
    return _row(*before, data[: max(room, 1)], False)


def unpack(body: bytes, at: int, sender: str, signature: "tuple[int, int]") -> "list[object]":
    """Decode the messages in an untrusted body, starting at offset `at`.

    Each message is stamped with `sender` and its `signature`: the incarnation and the cluster id, 0 for none. Invalid
    input raises only `Malformed`, unless memory runs out.
    """
    incarnation, cluster = signature
    messages = []
    left = MAX_ROWS
    try:
        while body[at] != _NONE:
            fields, at = _fields(body, at)
            kind = _kind(fields.pop(0))
            others = len(Snapshot.FIELDS) - 1 if kind is SnapshotChunk else 0
            if len(fields) != len(kind.FIELDS) - 1 + others:
                raise Malformed  # wrong number of fields
            left -= 1
            if kind is Append:
                fields[-1], at = _entries(body, at, fields[-1], left)
                left -= len(fields[-1])
            elif kind is SnapshotChunk:
                if type(fields[4]) is not bytes:
                    raise Malformed  # a configuration must be bytes
                fields[1:5] = [Snapshot(fields[1], fields[2], fields[3], Configuration.decode(fields[4]))]
            elif kind is Request and [type(field) for field in fields] != [int, bytes, int]:
                raise Malformed  # `Message.problem` does not validate this kind
            if left < 0:
                raise Malformed  # too many messages
            message = kind(sender, *fields)
            if incarnation:
                message.incarnation = incarnation
            if cluster:
                message.cluster = cluster
            messages.append(message)
    except IndexError:
        raise Malformed  # the terminator is missing
    except (FatalError, ValueError):
        raise Malformed  # a configuration or a string could not be decoded
    if at + 1 != len(body):
        raise Malformed  # data after the terminator
    return messages


def _kind(number: object):
    if type(number) is int:
        if 1 <= number <= len(MESSAGES):
            return MESSAGES[number - 1]
        if number == _REQUEST:
            return Request
        if number == _RESPONSE:
            return Response
    raise Malformed  # unknown kind of message


def _entries(body: bytes, at: int, count: object, left: int) -> "tuple[tuple[Entry, ...], int]":
    if type(count) is not int or count > left:
        raise Malformed  # too many entries
    entries = []
    for _ in range(count):
        fields, at = _fields(body, at)
        if len(fields) != 5:
            raise Malformed  # an entry must have 5 fields
        entries.append(Entry(*fields))
    return tuple(entries), at


def _fields(body: bytes, at: int):
    """Return the fields of the row at an offset, and the offset of the next row.

    A truncated row yields an offset past the body, so `unpack` fails to find the terminator.
    """
    length = body[at] - _ROW
    if not 1 <= length <= 15:
        raise Malformed  # a message must be a row
    at += 1
    fields: "list[int | str | bytes | None]" = []
    for _ in range(length):
        code = body[at]
        at += 1
        if code < 128:
            fields.append(code)
        elif code == _NONE:
            fields.append(None)
        elif code in (_FALSE, _TRUE):
            fields.append(code == _TRUE)
        elif _BYTES <= code <= _BYTES + 2 or _TEXT <= code <= _TEXT + 2:
            is_text = code >= _TEXT
            size, at = _number(body, at, code - (_TEXT if is_text else _BYTES))
            if size > len(body):  # may be too large for a slice index on a board
                raise Malformed
            data = body[at : at + size]
            fields.append(data.decode() if is_text else data)
            at += size
        elif _NUMBER <= code <= _NUMBER + 3:
            number, at = _number(body, at, code - _NUMBER)
            fields.append(number)
        else:
            raise Malformed  # a field must be a number, bytes, a boolean or nil
    return fields, at


def _number(body: bytes, at: int, width: int) -> "tuple[int, int]":
    end = at + (1 << width)
    return int.from_bytes(body[at:end], "big"), end
