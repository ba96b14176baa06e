"""The changes that `quorate watch` passes to a command, which may outlast the store's history."""

from __future__ import annotations

import select
from collections import OrderedDict
from collections.abc import Generator, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Compacted, Unavailable
from quorate.client.store.mirrors import Mirror
from quorate.client.store.watches import Event, Watch
from quorate.raft.errors import OutcomeUnknown, RaftError

if TYPE_CHECKING:
    from quorate.client.client import Client

MAX_BACKLOG_BYTES = 64 * 1024 * 1024  # beyond this, changes wait in the store's history
EVENT_BYTES = 400  # roughly the memory of an empty event
READ_S = 0.02  # the time spent on the watch between two looks at the command


class Backlog:
    """Iterates over changes, and reads ahead while a command runs. With `latest`, it keeps one change for each key."""

    def __init__(self, changes: Iterator[Event], latest: bool) -> None:
        self._changes = changes
        self._latest = latest
        self._events: OrderedDict[tuple[bytes, int], Event] = OrderedDict()
        self._bytes = 0

    def __iter__(self) -> Iterator[Event]:
        for event in self._changes:
            yield event
            while self._events:
                _, queued = self._events.popitem(last=False)
                self._bytes -= _size(queued)
                yield queued

    def select(self, *arguments: Any) -> Any:
        """Read ahead for a moment, then call `select.select`."""
        if isinstance(self._changes, Watch | Mirror):  # the other sources need no history
            moment = Deadline(READ_S)
            with suppress(RaftError):  # let the command finish; a lasting error recurs after the backlog
                while moment.left_s and self._bytes < MAX_BACKLOG_BYTES and (event := self._changes.next(READ_S)):
                    slot = event.key, 0 if self._latest else event.revision
                    self._bytes += _size(event) - _size(self._events.get(slot))
                    self._events[slot] = event
        return select.select(*arguments)


def _size(event: Event | None) -> int:
    return 0 if event is None else EVENT_BYTES + len(event.key) + len(event.value or b"") + len(event.previous or b"")


def latest_values(client: Client, key: bytes, timeout: float) -> Generator[Event]:
    """Yield a key's current value, and again whenever it has changed since. A missing key counts as deleted."""
    seen = None
    while True:
        try:
            page = client.range(key, limit=1, timeout=timeout)
            found = [Event(item.revision, key, item.value, last=True) for item in page.items if item.key == key]
            if found != seen:
                seen = found
                yield found[0] if found else Event(page.revision, key, None, last=True)
            with client.watch(key, from_revision=page.revision + 1, timeout=timeout) as watch:
                watch.next()
        except Compacted, Unavailable, OutcomeUnknown:
            if seen is None:
                raise
