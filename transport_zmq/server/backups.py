"""Online backups: copies of the state machine that clients fetch piece by piece.

`BACKUP` is answered with the member id, and the index, term, log time and configuration of the copy's last entry. Each
`PIECE` is answered with a pair: the next bytes, and the fingerprint of the whole copy (None until the last piece). The
client requests a piece only after storing the previous one, so neither side holds more than one piece.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import gevent

from quorate.actors.runtime.alarm import Alarm
from quorate.actors.text import text_of
from quorate.raft.driver.requests import Backup
from quorate.raft.errors import ReadFailed
from quorate.raft.storage.fingerprint import EMPTY, extended
from quorate.transport_zmq.errors import NotAnswerable, PortOverloaded

from .client_session import ConnectionId

PIECE_BYTES = 1024 * 1024  # minimum piece size, except for the last piece; pieces stay below twice this
TURN_S = 0.002  # building a piece yields to the event loop after this long
MAX_BACKUPS = 4  # concurrent backups; each one pins state that has since been overwritten
IDLE_S = 10.0  # a copy idle for this long may be evicted for another
EXPIRY_S = 120.0  # a copy idle for this long is dropped: its client is gone or has a stalled disk

Reply = Callable[[Exception | None, Any], object]


class _Copy:
    """The part of a backup that the client has not fetched yet. Empty until the node has taken the backup."""

    def __init__(self) -> None:
        self.content: Iterator[bytes] | None = None
        self.fingerprint = EMPTY
        self.used_s = time.monotonic()


class Backups:
    """The backups in progress, at most one per connection."""

    def __init__(self, member: str) -> None:
        self._member = member
        self._copies: dict[ConnectionId, _Copy] = {}
        self._alarm = Alarm(EXPIRY_S, self._sweep)

    def __len__(self) -> int:
        return len(self._copies)

    def begin(self, connection: ConnectionId, reply: Reply) -> Backup:
        """Reserve a backup slot, dropping the connection's earlier backup; return the request for the node.

        Raises:
            PortOverloaded: other clients are taking too many backups.
        """
        from quorate.actors.supervision.prompt_backup import prompt_backup  # most members never need it

        self._copies.pop(connection, None)
        if len(self._copies) >= MAX_BACKUPS:
            idlest = min(self._copies, key=lambda each: self._copies[each].used_s)
            if time.monotonic() - self._copies[idlest].used_s < IDLE_S:
                raise PortOverloaded("backups", MAX_BACKUPS + 1, MAX_BACKUPS)
            del self._copies[idlest]
        copy = self._copies[connection] = _Copy()
        self._alarm.set()

        def described(error: Exception | None, result: Any) -> None:
            if error is not None:
                self._drop(connection, copy)
                reply(error, None)
                return
            snapshot, chunks = result
            copy.content = _divided(chunks)
            numbers = snapshot.index, snapshot.term, snapshot.stamp_ms
            reply(None, (self._member, *numbers, snapshot.configuration.encode()))

        return prompt_backup(described)

    def read(self, connection: ConnectionId, reply: Reply) -> None:
        """Send a client the next chunk of its backup."""
        copy = self._copies.get(connection)
        content = None if copy is None else copy.content
        if copy is None or content is None:
            reply(ReadFailed(f"{self._member} has no such backup, or is still serving an earlier request for it"), None)
            return
        copy.content = None  # until this piece is built
        gevent.spawn(self._make, connection, copy, content, reply)

    def clear(self) -> None:
        self._alarm.cancel()
        self._copies.clear()

    def _sweep(self) -> None:
        """Drop the backups of clients that have disconnected."""
        oldest_s = time.monotonic() - EXPIRY_S
        self._copies = {connection: copy for connection, copy in self._copies.items() if copy.used_s > oldest_s}
        if self._copies:
            self._alarm.set()

    def _make(self, connection: ConnectionId, copy: _Copy, content: Iterator[bytes], reply: Reply) -> None:
        parts: list[bytes] = []
        size = 0
        until_s = time.monotonic() + TURN_S
        end = None
        try:
            while size < PIECE_BYTES:
                part = next(content, None)
                if part is None:
                    end = 0
                    break
                parts.append(part)
                size += len(part)
                if time.monotonic() > until_s:
                    gevent.sleep(0)
                    until_s = time.monotonic() + TURN_S
        except ReadFailed as failure:  # the node has stopped, or its state was replaced during the capture
            self._drop(connection, copy)
            reply(failure, None)
            return
        except Exception as error:  # a state machine may raise anything
            self._drop(connection, copy)
            reply(NotAnswerable(f"{type(error).__name__}: {text_of(error)}"), None)
            return
        data = b"".join(parts)
        copy.fingerprint = extended(copy.fingerprint, data)
        copy.used_s = time.monotonic()
        if end is None:
            copy.content = content
        else:
            end = copy.fingerprint
            self._drop(connection, copy)
        reply(None, (data, end))

    def _drop(self, connection: ConnectionId, copy: _Copy) -> None:
        if self._copies.get(connection) is copy:
            del self._copies[connection]


def _divided(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the chunks, split into parts of at most `PIECE_BYTES`."""
    for chunk in chunks:
        if len(chunk) <= PIECE_BYTES:
            yield chunk
        else:
            whole = memoryview(chunk)
            for at in range(0, len(whole), PIECE_BYTES):
                yield bytes(whole[at : at + PIECE_BYTES])
