"""The payloads of `RELEASE` entries.

Unlike commands, these entries do not advance the machine's time. Otherwise an alarm could fire during a switch, and
change the state after its digest was taken.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

import msgpack

from quorate.raft.entries import COMMAND
from quorate.raft.log import Log
from quorate.raft.machines.session_commands import release_command

from ..safety.checksums import REPLIES_BYTES


class Mark(NamedTuple):
    """Asks the leader and the provisional replicas to compute a digest of their state at this entry."""


class Seal(NamedTuple):
    """Publishes the digest of the state at an earlier `Mark`, so that provisional replicas can check theirs.

    Attributes:
        mark_index: the index of that mark.
        state: the checksums of the fields, as a table (see `safety/checksums.py`); empty if the state could not be
            read.
        results: ends with the checksum of the replies that are kept for retries. The table of the results precedes
            it, without which a provisional member of 0.4.0 would fetch the state again after every seal.
        is_fence: whether no command lies between the mark and this entry, as during a switch.
        replayed_by: normally empty. If no replica had a certain state, the cluster adopts one that other code has
            produced by replaying the log, and this is the code of that release.
        base_index: the entry after which that replay began.
    """

    mark_index: int
    state: bytes
    results: bytes
    is_fence: bool = False
    replayed_by: bytes = b""
    base_index: int = 0

    def matches(self, state: bytes, results: bytes) -> bool:
        """Whether a digest has the sealed fields and replies. Earlier results are no part of a state."""
        return state == self.state and results[-REPLIES_BYTES:] == self.results[-REPLIES_BYTES:]


class Switch(NamedTuple):
    """Puts a release in force.

    Attributes:
        code: the hash that names the release; see `names.py`.
        label: the user's name for it, or "".
        python: how the hashes of the queries were made. They can be compared only if this is equal.
        queries: a hash of each query.
        schema: the release's offer (see `Hooks.offer`), which defines what snapshots hold from this entry on.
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
    """Decode the payload that follows a command's first byte; return None if it is malformed."""
    try:
        kind, *fields = msgpack.unpackb(payload)
        return _KINDS[kind](*fields) if tuple(map(type, fields)) == _TYPES[kind] else None
    except ValueError, TypeError, LookupError:
        return None


def backwards(log: Log) -> Iterator[tuple[int, Mark | Seal | Switch | None]]:
    """Yield the index and `RELEASE` entry of each command in the log, newest first; None for any other command."""
    prefix = release_command(b"")
    for index in range(log.last_index, log.base_index, -1):
        entry = log.entry(index)
        if entry.kind == COMMAND:
            yield index, decode(entry.data[1:]) if entry.data.startswith(prefix) else None
