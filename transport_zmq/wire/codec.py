"""The msgpack encoding of Raft messages.

A body is a sequence of small arrays, ended by a nil. A message is one array: the number of its kind, then its fields in
the order of `FIELDS`, without the sender, which is in the header of the frame. An `Append` holds an entry count instead
of its entries, and each entry follows as a separate array. A `SnapshotChunk` inlines the fields of its snapshot.

Nothing is nested, so a hostile body cannot make the reader allocate much more than was sent: msgpack reserves memory
for an array on reading its header, at every nesting level. The nil reveals a body that was truncated between two
messages.

An append that goes to several peers is encoded once.

This module checks only the number of fields. `Message.problem`, in the core, validates their values before the message
has any effect.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from operator import attrgetter
from typing import Any

import msgpack

from quorate.raft.entries import Entry
from quorate.raft.errors import MalformedConfiguration
from quorate.raft.members.checksum_comparison import ChecksumReport
from quorate.raft.members.machine_versions import MachineNote
from quorate.raft.members.read_leases import LeaseGrant, LeaseRelease, LeaseRequest
from quorate.raft.members.releases import ReleaseNote
from quorate.raft.members.schema_changes import SchemaNote
from quorate.raft.members.state_comparison import DigestReport
from quorate.raft.members.state_transfer import StateChunk, StateRequest
from quorate.raft.members.timekeeper import ClockNote
from quorate.raft.membership import Configuration
from quorate.raft.messages import (
    Append,
    AppendAccepted,
    AppendRejected,
    Heartbeat,
    HeartbeatEcho,
    HigherTerm,
    Message,
    NoRoom,
    NotMember,
    PreVoteReply,
    PreVoteRequest,
    ReadReply,
    ReadRequest,
    SnapshotChunk,
    SnapshotReceived,
    TimeoutNow,
    VoteReply,
    VoteRequest,
    WrongIncarnation,
)
from quorate.raft.snapshot import Snapshot
from quorate.transport_zmq.refusal import MALFORMED, MESSAGE_KIND, TOO_LARGE, TOO_MANY, TRUNCATED, Refusal

from .frame import Header
from .limits import Limits
from .rows import KEPT_BYTES, MAX_ARRAY_LENGTH, long_rows, may_nest

# The message numbers of all wire versions. A number is never reused, and a new one is sent only from a new feature
# level on, because a release that does not know a number drops the whole frame.
KINDS: dict[int, type[Any]] = {
    1: PreVoteRequest,
    2: PreVoteReply,
    3: VoteRequest,
    4: VoteReply,
    5: Append,
    6: AppendAccepted,
    7: AppendRejected,
    8: Heartbeat,
    9: HeartbeatEcho,
    10: SnapshotChunk,
    11: SnapshotReceived,
    12: HigherTerm,
    13: ReadRequest,
    14: ReadReply,
    15: TimeoutNow,
    16: WrongIncarnation,
    17: NoRoom,
    18: NotMember,  # since version 2
    19: MachineNote,  # since version 4
    20: DigestReport,  # since version 4
    21: SchemaNote,  # since version 5
    22: ChecksumReport,  # since version 5
    23: ReleaseNote,  # since version 6
    24: StateRequest,  # since version 6
    25: StateChunk,  # since version 6
    26: ClockNote,  # since feature level 8, like the next three
    27: LeaseRequest,
    28: LeaseGrant,
    29: LeaseRelease,
}


Fields = Callable[[Any], tuple[Any, ...]]


def _fields_of(kind: type[Any]) -> Fields:
    fields = kind.FIELDS[1:]
    assert kind.FIELDS[0] == "sender", f"{kind.__name__} does not begin with its sender"
    getter = attrgetter(*fields)
    return getter if len(fields) > 1 else lambda message: (getter(message),)


_NUMBERS = {kind: number for number, kind in KINDS.items()}
_FIELDS = {kind: _fields_of(kind) for kind in KINDS.values()}
_LENGTHS = {number: len(kind.FIELDS) for number, kind in KINDS.items()}
_LENGTHS[_NUMBERS[SnapshotChunk]] += len(Snapshot.FIELDS) - 1


class MessagePacker:
    """Encodes the messages of one batch.

    Followers with the same log get the same `Append` object, so its bytes are cached until the batch ends.
    """

    def __init__(self) -> None:
        self._packer = msgpack.Packer(autoreset=True)
        self._pack = self._packer.pack
        self._appends: dict[int, tuple[bytes, int]] = {}  # by `id`, which is unique while the message lives

    def forget(self) -> None:
        """Clear the cache at the end of a batch, after which the messages may be freed and their ids reused."""
        self._appends.clear()

    def pack(self, message: Message) -> tuple[bytes, int]:
        """Return the message as a part of a body, and the number of messages and entries in it.

        The caller must keep an `Append` alive until the next `forget`.
        """
        kind = type(message)
        fields = _FIELDS[kind](message)
        if kind is Append:
            packed = self._appends.get(id(message))
            if packed is None:
                *before, entries = fields
                head = self._pack((_NUMBERS[Append], *before, len(entries)))
                # One call for all entries: without its header, an array is just the sequence of its elements.
                rows = self._pack([(e.index, e.term, e.kind, e.data, e.stamp_ms) for e in entries])
                begin = len(self._packer.pack_array_header(len(entries)))
                packed = b"".join((head, memoryview(rows)[begin:])), 1 + len(entries)
                self._appends[id(message)] = packed
            return packed
        if kind is SnapshotChunk:
            term, snapshot, *rest = fields
            described = (snapshot.index, snapshot.term, snapshot.stamp_ms, snapshot.configuration.encode())
            fields = (term, *described, *rest)
        return self._pack((_NUMBERS[kind], *fields)), 1


class MessageUnpacker:
    """Decodes messages from untrusted bytes."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._unpacker = self._fresh()

    def unpack(self, body: bytes | memoryview, header: Header) -> list[Message]:
        """Return all messages in a body. The header supplies their sender.

        Raises:
            Refusal: any part of the body is malformed. No other error is ever raised, whatever the bytes.
        """
        if len(body) > self._limits.frame_bytes:
            raise Refusal(TOO_LARGE, f"{len(body)} bytes, at most {self._limits.frame_bytes}")
        body = memoryview(body)
        by_field = may_nest(body)
        unpacker = self._unpacker
        if len(body) > KEPT_BYTES:
            unpacker = self._fresh(0 if by_field else MAX_ARRAY_LENGTH)
        end = unpacker.tell() + len(body)
        try:
            unpacker.feed(body)
            messages = self._messages(long_rows(body, unpacker) if by_field else unpacker, header)
            if unpacker.tell() != end:
                raise Refusal(MALFORMED, "unexpected trailing data")
        except Refusal:
            self._unpacker = self._fresh()
            raise
        except (ValueError, TypeError, msgpack.exceptions.UnpackException, MalformedConfiguration) as error:
            self._unpacker = self._fresh()
            raise Refusal(MALFORMED, type(error).__name__) from None
        return messages

    def _messages(self, unpacker: Iterable[Any], header: Header) -> list[Message]:
        sender, incarnation, cluster = header.sender, header.incarnation, header.cluster
        items = iter(unpacker)
        room = self._limits.frame_items
        messages: list[Message] = []
        for item in items:
            if item is None:
                return messages
            room -= 1
            if type(item) is not tuple or not item:
                raise Refusal(MALFORMED, "a message must be an array")
            number = item[0]
            kind = KINDS.get(number) if type(number) is int else None
            if kind is None:
                raise Refusal(MESSAGE_KIND, repr(number) if type(number) is int else "it must be a number")
            if len(item) != _LENGTHS[number]:
                raise Refusal(MALFORMED, f"a {kind.__name__} must not have {len(item) - 1} fields")
            message: Message
            if kind is Append:
                _, term, prev_index, prev_term, commit, count = item
                room -= _count(count, room)
                message = Append(sender, term, prev_index, prev_term, commit, _entries(items, count))
            elif kind is SnapshotChunk:
                _, term, index, snapshot_term, stamp_ms, configuration, *rest = item
                snapshot = _snapshot(index, snapshot_term, stamp_ms, configuration)
                message = SnapshotChunk(sender, term, snapshot, *rest)
            else:
                message = kind(sender, *item[1:])
            if room < 0:
                raise Refusal(TOO_MANY, f"more than {self._limits.frame_items}")
            if incarnation:
                message.incarnation = incarnation
            if cluster:
                message.cluster = cluster
            messages.append(message)
        raise Refusal(TRUNCATED, "the end is missing")

    def _fresh(self, longest_array: int = MAX_ARRAY_LENGTH) -> msgpack.Unpacker:
        limit = self._limits.frame_bytes
        return msgpack.Unpacker(
            max_buffer_size=limit + KEPT_BYTES,
            read_size=4096,
            use_list=False,
            max_array_len=longest_array,
            max_map_len=0,
            max_ext_len=0,
            max_str_len=0,
            max_bin_len=limit,
        )


def _count(value: object, room: int) -> int:
    if type(value) is not int or value < 0:
        raise Refusal(MALFORMED, "the number of entries must be 0 or more")
    if value > room:
        raise Refusal(TOO_MANY, f"an append of {value} entries")
    return value


def _entries(items: Iterator[Any], count: int) -> tuple[Entry, ...]:
    """Return the next `count` entries. If the body is truncated, the caller detects the missing terminator."""
    return tuple(
        [Entry(index, term, kind, data, stamp_ms) for index, term, kind, data, stamp_ms in islice(items, count)]
    )


def _snapshot(index: Any, term: Any, stamp_ms: Any, configuration: object) -> Snapshot:
    if type(configuration) is not bytes:
        raise Refusal(MALFORMED, "a configuration must be bytes")
    return Snapshot(index, term, stamp_ms, Configuration.decode(configuration))
