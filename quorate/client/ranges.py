"""Calls that read many keys of the key-value store at once."""

from __future__ import annotations

from dataclasses import dataclass

from actors.arguments import as_bytes
from raft.driver.requests import LEASE, LINEARIZABLE
from raft.errors import InvalidConfig
from raft.machines import kv_ranges
from raft.machines.kv import Result

from .kv_access import KeyValueAccess


@dataclass(frozen=True)
class Item:
    """A key with its value.

    Attributes:
        key: the key.
        value: its value.
        revision: the revision of its last change; 0 while the store counts no revisions (see `WatchCalls.watch`).
        lease: the id of its lease; 0 if it has none.
    """

    key: bytes
    value: bytes
    revision: int
    lease: int


@dataclass(frozen=True)
class Page:
    """Keys in order with their values, all from the same moment.

    Attributes:
        items: the keys with their values.
        revision: the revision of the store at that moment; 0 if it counts no revisions yet (see `WatchCalls.watch`).
        next_key: the first key that did not fit into the page; None if there are no more.
    """

    items: list[Item]
    revision: int
    next_key: bytes | None


class RangeCalls(KeyValueAccess):
    """The calls that read ranges of keys."""

    def range(
        self,
        start: bytes | str = b"",
        end: bytes | str | None = None,
        *,
        limit: int = kv_ranges.MAX_LIMIT,
        timeout: float = 5.0,
        consistency: str = LINEARIZABLE,
    ) -> Page:
        """Return the keys from `start` up to, but not including, `end`, in order and with their values.

        A page has at most `limit` keys, and fewer if they reach 1 MiB together. To read on, start at its `next_key`:

            start = b""
            while start is not None:
                page = cluster.range(start)
                print(page.items)
                start = page.next_key

        Args:
            start: the first key, 0 to 1024 bytes; empty for the first key of the store.
            end: the first key that is not wanted; None for all keys up to the last.
            limit: the largest number of keys to return, 1 to 1000.
            timeout: seconds, 0 or more.
            consistency: as for `get`.

        Raises:
            OutOfBounds: an argument is out of its bounds, or neither bytes nor str; nothing was sent.
            InvalidConfig, Unavailable, NotKeyValue, ClusterClosed, ClientClosed: as for `get`.
        """
        last = None if end is None else as_bytes("key", end)
        return self._page(kv_ranges.between(as_bytes("key", start), last, limit), timeout, consistency)

    def prefix(
        self,
        prefix: bytes | str,
        *,
        limit: int = kv_ranges.MAX_LIMIT,
        timeout: float = 5.0,
        consistency: str = LINEARIZABLE,
    ) -> Page:
        """Return the keys that begin with `prefix`, in order and with their values.

        The other arguments, the limits of a page and the errors are those of `range`. To read on, call
        `range(page.next_key, after_prefix(prefix))`; see `kv_ranges.after_prefix`.
        """
        begin = as_bytes("key", prefix)
        return self._page(kv_ranges.between(begin, kv_ranges.after_prefix(begin), limit), timeout, consistency)

    def _page(self, query: bytes, timeout: float, consistency: str) -> Page:
        if consistency not in (LINEARIZABLE, LEASE):
            raise InvalidConfig("consistency", consistency, f'"{LINEARIZABLE}" or "{LEASE}"')
        return page_of(self._query(query, timeout, consistency))


def page_of(result: Result) -> Page:
    """Return the page in a result of the store."""
    revision, items, next_key = result.value
    return Page([Item(*item) for item in items], revision, next_key)
