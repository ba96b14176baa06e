"""The payloads of `RELEASE` entries. They do not advance the machine's time, so no alarm fires behind a fence."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

import msgpack

from quorate.raft.entries import COMMAND
from quorate.raft.log import Log
from quorate.raft.machines.session_commands import release_command


class Mark(NamedTuple):
    """Provisional replicas and the leader compute a digest of their state."""


class Seal(NamedTuple):
    """Says what the state was at a `Mark`.

    Attributes:
        state: the table of its fields; empty if it could not be read.
        results: the table of its results, and the checksum of the replies that are kept for retries.
        is_fence: whether no command lies between the mark and this entry.
        replayed_by: empty if the code in force produced the state. Otherwise the code whose replay is adopted.
        base_index: the entry after which that replay began.
    """

    mark_index: int
    state: bytes
    results: bytes
    is_fence: bool = False
    replayed_by: bytes = b""
    base_index: int = 0


class Switch(NamedTuple):
    """Puts a release in force.

    Attributes:
        code: its fingerprint.
        label: the user's name for it, or "".
        python: the kind of bytecode from which the fingerprints were made.
        queries: the fingerprint of each query.
        schema: gives the state its shape.
    """

    code: bytes
    label: str
    python: str
    queries: dict[str, bytes]
    schema: bytes


_KINDS: tuple[Any, ...] = (Mark, Seal, Switch)
_TYPES = ((), (int, bytes, bytes, bool, bytes, int), (bytes, str, str, dict, bytes))


def encode(entry: Mark | Seal | Switch) -> bytes:
    """Return the command for the log."""
    return release_command(msgpack.packb([_KINDS.index(type(entry)), *entry]))


def decode(payload: bytes) -> Mark | Seal | Switch | None:
    """Return what follows a command's first byte; None if it is malformed."""
    try:
        kind, *fields = msgpack.unpackb(payload)
        return _KINDS[kind](*fields) if tuple(map(type, fields)) == _TYPES[kind] else None
    except (ValueError, TypeError, LookupError):
        return None


def backwards(log: Log) -> Iterator[tuple[int, Mark | Seal | Switch | None]]:
    """Yield the index and content of each command, from the last one on; None stands for any other kind."""
    prefix = release_command(b"")
    for index in range(log.last_index, log.base_index, -1):
        entry = log.entry(index)
        if entry.kind == COMMAND:
            yield index, decode(entry.data[1:]) if entry.data.startswith(prefix) else None
