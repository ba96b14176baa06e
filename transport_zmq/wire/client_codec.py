"""The wire format of client requests and node answers.

A frame is a header and a body:

    magic    4 bytes   b"QUOR"
    version  1 byte    of everything after it
    kind     1 byte    `REQUESTS` from a client, `ANSWERS` from a node
    cluster  8 bytes   id of the cluster, 0 while the sender does not know it

The body is a sequence of small msgpack arrays, ended by a nil, for the same reasons as in `codec.py`. A request is
(kind, number, timeout in ms, argument), an answer is (request number, code, value); `client_answers.py` has the codes.
Nothing is nested: a structured argument or value is encoded to bytes by `raft.machines.result_codec`.

A client that knows its cluster id sends it. Addresses are reused, and a session's command must not reach another
cluster that has a session with the same id.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from itertools import islice
from typing import Any, NamedTuple

import msgpack

from quorate.transport_zmq.refusal import (
    FRAME_KIND,
    MALFORMED,
    MESSAGE_KIND,
    NOT_OURS,
    TOO_LARGE,
    TOO_MANY,
    TRUNCATED,
    VERSION,
    Refusal,
)

from .frame import MAGIC
from .rows import END, FULL_ITEMS, KEPT_BYTES, long_rows, may_nest

WIRE_VERSION = 1  # a new kind of request needs no new version: a node that does not know it rejects it

# The kind of a frame. `frame.PEER` is 1.
REQUESTS = 2
ANSWERS = 3

_HEAD = struct.Struct(">4sBBQ")
HEAD_BYTES = _HEAD.size

# The kinds of requests in wire version 1. A number is never reused.
HELLO = 1  # asks for the node's identity and limits; argument: nil
PROPOSE = 2  # argument: the command as stored in the log, see `raft.machines.session_commands`
READ = 3  # linearizable; argument: the query, by `raft.machines.result_codec`
READ_LEASE = 4
READ_STALE = 5
STATUS = 6  # argument: nil
CHANGE = 7  # argument: the changes, by `client_answers.encode_changes`
TRANSFER = 8  # argument: the next leader, or nil
WATCH = 9  # answered when something has changed, or with nil after a while; argument: as for READ
UNWATCH = 10  # argument: the number of the WATCH to cancel; neither request is answered
LEAVE = 11  # argument: the session to close; not answered
LOG_LEVEL = 12  # answered with the daemon's log level; argument: the new level, or nil to keep it
DUMP = 13  # answered with the daemon's debug dump, as JSON; argument: nil
CONTEXT = 14  # argument: the span of the next request in the frame, see `actors.tracing.context`; not answered
BACKUP = 15  # takes a copy of the state and returns its description, see `server/backups.py`; argument: nil
PIECE = 16  # the next piece of the copy that this connection has taken; argument: nil
MANAGE = 17  # for this member alone, see `server/management.py`; argument: a msgpack map
FORWARD = 18  # lets a follower pass the frame's writes on; argument: the leader that the client cannot reach
ON_BEHALF = 19  # from a member that passes writes on; argument: their client, see `server/relaying.py`

PREFACES = (FORWARD, ON_BEHALF)  # each counts only as the first request of a frame, and is then not answered

_NOTHING = type(None)
_ARGUMENTS: dict[int, tuple[type, ...]] = {
    HELLO: (_NOTHING,),
    PROPOSE: (bytes,),
    READ: (bytes,),
    READ_LEASE: (bytes,),
    READ_STALE: (bytes,),
    STATUS: (_NOTHING,),
    CHANGE: (bytes,),
    TRANSFER: (str, _NOTHING),
    WATCH: (bytes,),
    UNWATCH: (int,),
    LEAVE: (int,),
    LOG_LEVEL: (str, _NOTHING),
    DUMP: (_NOTHING,),
    CONTEXT: (bytes,),
    BACKUP: (_NOTHING,),
    PIECE: (_NOTHING,),
    MANAGE: (bytes,),
    FORWARD: (str,),
    ON_BEHALF: (str,),
}

MAX_NUMBER = (1 << 63) - 1
MAX_GRACE_MS = 24 * 3600 * 1000
MAX_TEXT_BYTES = 4096  # for member ids and error messages
_VALUES = (_NOTHING, int, str, bytes)


class Request(NamedTuple):
    """A client request.

    Attributes:
        kind: the request type, one of this module's constants. A received request may have an unknown kind from a later
            release.
        number: identifies the answer; unique among the pending requests of a connection.
        grace_ms: the client's timeout, from 1 ms to a day.
        argument: the request's payload, whose format depends on the kind.
    """

    kind: int
    number: int
    grace_ms: int
    argument: bytes | str | int | None

    @property
    def is_known(self) -> bool:
        """Whether this release knows the request's kind."""
        return self.kind in _ARGUMENTS


class Answer(NamedTuple):
    """A node's answer to a request.

    Attributes:
        number: the request's number; 0 for an answer to the connection as a whole.
        code: the status code.
        value: the response's payload, whose format depends on the code and the request.
    """

    number: int
    code: int
    value: bytes | str | int | None


new_row: Any = tuple.__new__
"""Creates a `Request` or an `Answer` from a plain tuple of its fields, twice as fast as the constructor."""


class RowPacker:
    """Encodes the rows of a body.

    Attributes:
        pack: encodes a `Request`, an `Answer`, or a plain tuple with the same fields.
    """

    def __init__(self) -> None:
        self.pack: Callable[[tuple[Any, ...]], bytes] = msgpack.Packer(autoreset=True).pack


def frame_of(kind: int, cluster: int, pieces: list[bytes]) -> bytes:
    """Return a frame whose body consists of these encoded rows."""
    return b"".join((_HEAD.pack(MAGIC, WIRE_VERSION, kind, cluster), *pieces, END))


def split(frame: bytes, kind: int) -> tuple[int, memoryview]:
    """Return the cluster id and the body of an untrusted frame, which must be of this `kind`.

    Raises:
        Refusal: the frame is not acceptable. No other error is ever raised, whatever the bytes.
    """
    if frame[:4] != MAGIC:
        raise Refusal(NOT_OURS)
    if len(frame) < HEAD_BYTES:
        raise Refusal(TRUNCATED, "in the header")
    _, version, found, cluster = _HEAD.unpack_from(frame)
    if version != WIRE_VERSION:
        raise Refusal(VERSION, f"{version}; this release reads {WIRE_VERSION}")
    if found != kind:
        raise Refusal(FRAME_KIND, f"{found}; this port reads only {kind}")
    return cluster, memoryview(frame)[HEAD_BYTES:]


class RowReader:
    """Decodes untrusted bodies.

    Args:
        limit_bytes: maximum size of a body.
        limit_rows: maximum number of requests or answers in it.
    """

    def __init__(self, limit_bytes: int, limit_rows: int = FULL_ITEMS) -> None:
        self._limit_bytes = limit_bytes
        self._limit_rows = limit_rows
        self._unpacker = self._fresh()

    def requests(self, body: memoryview) -> list[Request]:
        """Return all requests of a body.

        Raises:
            Refusal: any part of the body is malformed. No other error is ever raised, whatever the bytes.
        """
        requests: list[Request] = []
        for row in self._rows(body):
            if type(row) is not tuple or len(row) != 4:
                raise Refusal(MALFORMED, "a request must be an array of four items")
            kind, number, grace_ms, argument = row
            if type(kind) is not int:
                raise Refusal(MESSAGE_KIND, "it must be a number")
            if type(number) is not int or not 1 <= number <= MAX_NUMBER:
                raise Refusal(MALFORMED, f"the request id must be an integer from 1 to {MAX_NUMBER}")
            if type(grace_ms) is not int or not 1 <= grace_ms <= MAX_GRACE_MS:
                raise Refusal(MALFORMED, f"the request timeout must be an integer from 1 to {MAX_GRACE_MS}")
            if kind not in _ARGUMENTS:
                row = (kind, number, grace_ms, None)  # from a later release; the receiver rejects it
            elif type(argument) not in _ARGUMENTS[kind]:
                wrong = type(argument).__name__
                raise Refusal(MALFORMED, f"a request of kind {kind} must not have a {wrong} as its argument")
            requests.append(new_row(Request, row))
        return requests

    def answers(self, body: memoryview) -> list[Answer]:
        """Return all answers of a body; raises the same errors as `requests`."""
        answers: list[Answer] = []
        for row in self._rows(body):
            if type(row) is not tuple or len(row) != 3:
                raise Refusal(MALFORMED, "an answer must be an array of three items")
            number, code, value = row
            if type(number) is not int or not 0 <= number <= MAX_NUMBER or type(code) is not int:
                raise Refusal(MALFORMED, "an answer's request id and code must be integers in the valid range")
            if type(value) not in _VALUES:
                raise Refusal(MALFORMED, f"the value of an answer must not be a {type(value).__name__}")
            answers.append(new_row(Answer, row))
        return answers

    def _rows(self, body: memoryview) -> list[Any]:
        if len(body) > self._limit_bytes:
            raise Refusal(TOO_LARGE, f"{len(body)} bytes, at most {self._limit_bytes}")
        by_field = may_nest(body)
        unpacker = self._unpacker
        if len(body) > KEPT_BYTES:
            unpacker = self._fresh(0) if by_field else self._fresh()
        end = unpacker.tell() + len(body)
        try:
            unpacker.feed(body)
            next_row = long_rows(body, unpacker).__next__ if by_field else unpacker.unpack
            # Stop at the nil: a partial array after it would be completed by the next body.
            rows = list(islice(iter(next_row, None), self._limit_rows + 1))
            if len(rows) > self._limit_rows:
                raise Refusal(TOO_MANY, f"more than {self._limit_rows}")
            if unpacker.tell() != end:
                raise Refusal(MALFORMED, "unexpected trailing data")
        except Refusal:
            self._unpacker = self._fresh()
            raise
        except msgpack.OutOfData:
            self._unpacker = self._fresh()
            raise Refusal(TRUNCATED, "the end is missing") from None
        except (ValueError, TypeError, msgpack.exceptions.UnpackException) as error:
            self._unpacker = self._fresh()
            raise Refusal(MALFORMED, type(error).__name__) from None
        return rows

    def _fresh(self, longest_array: int = len(Request._fields)) -> msgpack.Unpacker:
        return msgpack.Unpacker(
            max_buffer_size=self._limit_bytes + KEPT_BYTES,
            read_size=4096,
            use_list=False,
            max_array_len=longest_array,
            max_map_len=0,
            max_ext_len=0,
            max_str_len=MAX_TEXT_BYTES,
            max_bin_len=self._limit_bytes,
        )
