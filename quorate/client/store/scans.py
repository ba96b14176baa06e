"""Scans: all keys of a range, read one page at a time."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from typing import Self

from quorate.actors.arguments import as_bytes
from quorate.actors.runtime.loop import run
from quorate.raft.driver.requests import LINEARIZABLE
from quorate.raft.machines.kv_commands import OutOfBounds
from quorate.raft.machines.kv_ranges import MAX_LIMIT, after_prefix

from .protocols import Store
from .types import Item, Page


class Pager:
    """Reads the consecutive pages of a prefix or range. A read that fails or is cancelled can be repeated.

    Attributes:
        revision: the revision of the first page; 0 until it has been read.
    """

    def __init__(
        self,
        calls: Store,
        prefix: bytes | str | None,
        start: bytes | str | None = None,
        end: bytes | str | None = None,
        page_size: int = MAX_LIMIT,
        consistency: str = LINEARIZABLE,
    ) -> None:
        if type(page_size) is not int or not 1 <= page_size <= MAX_LIMIT:
            raise OutOfBounds("page_size", repr(page_size), f"an integer from 1 to {MAX_LIMIT}")
        if prefix is not None:
            if start is not None or end is not None:
                raise OutOfBounds("prefix", "given with start or end", "omitted when scanning a range")
            start = as_bytes("prefix", prefix)
            end = after_prefix(start)
        self.revision = 0
        self._calls = calls
        self._start: bytes | str | None = b"" if start is None else start
        self._end = end
        self._page_size = page_size
        self._consistency = consistency
        self._is_first = True

    @property
    def done(self) -> bool:
        """Whether the last page has been read."""
        return self._start is None

    async def read(self, timeout: float) -> Page:
        """Return the next page. Must not be called once `done`."""
        assert self._start is not None
        page = await self._calls._page(self._start, self._end, self._page_size, timeout, self._consistency)
        if self._is_first:
            self.revision, self._is_first = page.revision, False
        self._start = page.next_key
        return page


class BaseScan:
    """The logic of `Scan` and `AsyncScan`."""

    def __init__(self, pager: Pager, timeout: float) -> None:
        self._pager = pager
        self._timeout = timeout
        self._items: deque[Item] = deque()

    @property
    def revision(self) -> int:
        """The revision of the first page. A watch from `revision + 1` reports every change that the scan lacks."""
        return self._pager.revision

    async def _fill(self) -> Self:
        while not self._items and not self._pager.done:
            self._items.extend((await self._pager.read(self._timeout)).items)
        return self


class Scan(BaseScan):
    """An iterator over the `Item`s of a prefix or range, in key order. Create one with `scan`.

    If reading a page raises an error, iterating again resumes at that page.
    """

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Item:
        if not self._items and not run(self._fill())._items:
            raise StopIteration
        return self._items.popleft()


class AsyncScan(BaseScan):
    """A `Scan` for asyncio. Cancelling a waiting task loses no item."""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Item:
        if not self._items and not (await self._fill())._items:
            raise StopAsyncIteration
        return self._items.popleft()


def common_prefix(keys: Collection[bytes]) -> bytes:
    """Return the longest prefix of all these keys."""
    first, last = min(keys), max(keys)  # all others lie between them
    for at, byte in enumerate(first):
        if byte != last[at]:
            return first[:at]
    return first
