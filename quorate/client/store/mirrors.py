"""Mirrors: a local copy of the keys under a prefix, and the events that keep it current.

A mirror lists the keys as of one revision, and watches from the next. If the watch falls behind the store's history,
the mirror lists the keys again and reports the differences. All progress is kept in attributes rather than in local
variables, so that a call which times out or is cancelled resumes where it stopped.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from types import MappingProxyType
from typing import Self

from quorate.actors.arguments import as_bytes
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import CommandRefused, Compacted, Unavailable
from quorate.actors.runtime.loop import run
from quorate.raft.errors import OutcomeUnknown
from quorate.raft.machines import kv_history
from quorate.raft.machines.kv import COMPACTED
from quorate.raft.machines.kv_ranges import MAX_LIMIT

from .protocols import Store
from .scans import Pager
from .types import Item, Page
from .watches import AsyncWatch, Event

REQUEST_S = 5.0
"""Timeout of one request while a mirror lists its keys again."""

MIN_RELIST_S = 1.0
"""Time that a call may spend on listing even if its timeout is shorter; otherwise polling would never finish a page."""

MAX_OPEN_ATTEMPTS = 5
"""Number of times that the first listing may fall behind the store's history before opening the mirror fails."""

Budget = Callable[[], float]
"""Returns the timeout of the next request, in seconds."""

Changes = tuple[int, list[tuple[int, bytes, bytes | None]]]
"""The revision to go on from, and the revision, key and value of each change before it."""


class Listing:
    """Reads the keys under a prefix as of a single revision, which is that of the last page.

    The store serves only its current state, so each page may be newer than the one before. The changes in between are
    replayed after every page, so the history has to cover the time of one page, not of the whole listing.

    Attributes:
        keys: the revision and the value of each key.
        revision: the revision at which `keys` is exact, for the pages read so far.
    """

    def __init__(self, calls: Store, prefix: bytes, page_size: int, on_item: Callable[[Item], object] | None) -> None:
        self.keys: dict[bytes, tuple[int, bytes]] = {}
        self.revision = 0
        self._calls = calls
        self._prefix = prefix
        self._page_size = page_size
        self._on_item = on_item
        self._pager = Pager(calls, prefix, page_size=page_size)
        self._page: Page | None = None  # read, but not merged yet
        self._all_changes: AsyncWatch | None = None
        self._closed = False

    async def complete(self, budget: Budget) -> None:
        """Read the remaining pages, unless the listing is closed meanwhile.

        Raises:
            Unavailable, OutcomeUnknown: a request timed out. Call this again to resume.
            Compacted: the changes between two pages are gone. Start a new listing.
        """
        while not self._closed and (self._page is not None or not self._pager.done):
            if self._page is None:
                self._page = await self._pager.read(budget())
            elif not self._page.revision:
                # `range` failed to make an old store count revisions. It can ignore that error, but a mirror cannot.
                await self._calls.txn().commit(budget())
                self._page, self._pager = None, Pager(self._calls, self._prefix, page_size=self._page_size)
            elif 0 < self.revision < self._page.revision:
                await self._replay_changes(self._page.revision, budget())
            else:
                self._merge(self._page)
        self.close()

    def close(self) -> None:
        """Stop reading."""
        self._closed = True
        if self._all_changes is not None:
            self._all_changes.close()

    async def _replay_changes(self, last_revision: int, timeout: float) -> None:
        next_revision, changes = await self._read_changes(timeout)
        self.revision = min(next_revision - 1, last_revision)
        for revision, key, value in changes:
            if revision > self.revision:
                break
            if value is None:
                self.keys.pop(key, None)
            else:
                self.keys[key] = revision, value

    async def _read_changes(self, timeout: float) -> Changes:
        """Read some changes after `revision`. A watch of the prefix would not confirm that there are none."""
        first = self.revision + 1
        if self._all_changes is None:
            try:
                result = await self._calls._query(kv_history.changes(self._prefix, True, first), timeout)
            except CommandRefused:  # by a member of the last release, during an upgrade
                self._all_changes = await self._calls.watch(prefix=b"", from_revision=first, timeout=timeout)
                return first, []
            if result.outcome == COMPACTED:
                raise Compacted(first, result.value)
            changes: Changes = result.value
            if changes[0] == first:  # the pages were another cluster's
                raise Compacted(first, first)
            return changes
        event = await self._all_changes.next(timeout)
        if event is None:
            raise Unavailable("no member sent the changes made while the mirror was listing its keys", timeout, {})
        is_mirrored = event.key.startswith(self._prefix)
        return event.revision + 1, [(event.revision, event.key, event.value)] if is_mirrored else []

    def _merge(self, page: Page) -> None:
        for item in page.items:
            self.keys[item.key] = item.revision, item.value
            if self._on_item is not None:
                self._on_item(item)
        self.revision, self._page = page.revision, None


class BaseMirror:
    """The logic of `Mirror` and `AsyncMirror`. `on_item` receives each listed item, because events lack leases."""

    def __init__(
        self,
        calls: Store,
        prefix: bytes | str,
        page_size: int = MAX_LIMIT,
        on_item: Callable[[Item], object] | None = None,
    ) -> None:
        self._calls = calls
        self._prefix = as_bytes("prefix", prefix)
        self._page_size = page_size
        self._on_item = on_item
        self._values: dict[bytes, bytes] = {}
        self._revisions: dict[bytes, int] = {}
        self._revision = 0
        self._differences: deque[Event] = deque()  # applied to the copy, but not returned yet
        self._source: Listing | AsyncWatch = self._new_listing()
        self._closed = False

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._prefix!r}, {len(self._values)} keys at revision {self._revision})"

    @property
    def data(self) -> Mapping[bytes, bytes]:
        """A live, read-only view of the keys and their values, exactly as they were in the store at `revision`.

        It advances only while events are being read. If another thread reads them, iterate over `data.copy()`.
        """
        return MappingProxyType(self._values)

    @property
    def revision(self) -> int:
        """The revision of the store that `data` reflects."""
        return self._revision

    @property
    def synced(self) -> bool:
        """Whether the events returned so far add up to `data`.

        It becomes true with the last event of the initial listing, or at once if there are no keys. It is false again
        from the moment the mirror has to list the keys again until it has returned the last difference.
        """
        return not self._differences and not isinstance(self._source, Listing)

    def get(self, key: bytes | str) -> bytes | None:
        """Return the value of a key in `data`, or None. The key includes the prefix. No request is sent."""
        return self._values.get(as_bytes("key", key))

    def close(self) -> None:
        """Close the mirror, which ends any iteration over it. `data` stays readable. Calling it again does nothing."""
        self._closed = True
        self._source.close()

    async def _open(self, budget: Budget) -> Self:
        try:
            for _ in range(MAX_OPEN_ATTEMPTS - 1):
                with suppress(Compacted):
                    return await self._list(budget)
            return await self._list(budget)
        except BaseException:
            self.close()
            raise

    async def _take(self, timeout: float | None) -> Event | None:
        deadline = None if timeout is None else Deadline(timeout)
        while not self._closed:
            if self._differences:
                return self._differences.popleft()
            if isinstance(self._source, Listing):
                await self._relist(None if deadline is None else Deadline(max(deadline.left_s, MIN_RELIST_S)))
                if deadline is not None and not deadline.left_s and not self._differences:
                    break
                continue
            try:
                event = await self._source.next(None if deadline is None else deadline.left_s)
            except Compacted:
                self._switch_to(self._new_listing())
                continue
            if event is None:
                break
            self._revision = event.revision
            if event.value is not None or event.key in self._values:  # or it had expired before the listing
                return self._apply(event, event.last)
        return None

    async def _relist(self, deadline: Deadline | None) -> None:
        with suppress(Compacted, Unavailable, OutcomeUnknown):
            await self._list(lambda: REQUEST_S if deadline is None else min(REQUEST_S, deadline.left_s))

    async def _list(self, budget: Budget) -> Self:
        """Complete the listing, replace the copy with it, and start watching."""
        listing = self._source
        assert isinstance(listing, Listing)
        try:
            await listing.complete(budget)
        except Compacted:
            self._switch_to(self._new_listing())
            raise
        if not self._closed:
            watch = await self._calls.watch(prefix=self._prefix, from_revision=listing.revision + 1, timeout=budget())
            self._adopt(listing)
            self._switch_to(watch)
        return self

    def _adopt(self, listing: Listing) -> None:
        events = [
            Event(revision, key, value)
            for key, (revision, value) in listing.keys.items()
            if (self._revisions.get(key), self._values.get(key)) != (revision, value)  # a new cluster counts again
        ]
        events.sort(key=lambda event: (event.revision, event.key))
        events += [Event(listing.revision, key, None) for key in sorted(self._values.keys() - listing.keys.keys())]
        self._differences.extend(self._apply(event, event is events[-1]) for event in events)
        self._revision = listing.revision

    def _apply(self, event: Event, last: bool | None) -> Event:
        """Apply an event to the copy, and return it with the value that it replaced."""
        previous = self._values.get(event.key)
        if event.value is None:
            self._values.pop(event.key, None)
            self._revisions.pop(event.key, None)
        else:
            self._values[event.key] = event.value
            self._revisions[event.key] = event.revision
        return Event(event.revision, event.key, event.value, previous, last)

    def _new_listing(self) -> Listing:
        return Listing(self._calls, self._prefix, self._page_size, self._on_item)

    def _switch_to(self, source: Listing | AsyncWatch) -> None:
        previous, self._source = self._source, source
        previous.close()
        if self._closed:  # `close` was called while the new source was being set up
            source.close()


class Mirror(BaseMirror):
    """A local copy of the keys under a prefix, and an iterator over its changes. Create one with `mirror`.

    It yields an `Event` for each existing key, oldest first, and then for each change. If changes were compacted before
    the mirror read them, it lists the keys again and yields only the differences; a deletion found that way has the
    revision of the listing. While the cluster is unavailable, it waits.

    An event's `previous` is the value that the mirror held before. A listing counts as one atomic step for `last`.

    Only one caller may wait for events at a time; any caller may call `get` and `close`.
    """

    def next(self, timeout: float | None = None) -> Event | None:
        """Return the next event; None on timeout or once the mirror is closed.

        While the mirror lists the keys again, a timeout below one second may be extended to one second.

        Raises:
            Overloaded, TooManyReads: every member has too many watches. The next call tries again.
            AnotherCluster: the cluster was replaced by one restored from a backup. Create a new client.
        """
        return run(self._take(timeout))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        event = self.next()
        if event is None:
            raise StopIteration
        return event

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncMirror(BaseMirror):
    """A `Mirror` for asyncio. Cancelling a waiting task loses no event: the next call returns it."""

    async def next(self, timeout: float | None = None) -> Event | None:
        """Return the next event; None on timeout or once the mirror is closed. See `Mirror.next`."""
        return await self._take(timeout)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        event = await self._take(None)
        if event is None:
            raise StopAsyncIteration
        return event

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()
