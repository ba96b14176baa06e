"""A local copy of a recipe's keys, kept up to date by a mirror."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import Self

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Unavailable
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.client.store.mirrors import AsyncMirror
from quorate.client.store.scans import Pager, common_prefix
from quorate.client.store.types import Item
from quorate.client.store.watches import Event

CALL_S = 5.0  # the timeout of a single call when the caller waits without a limit

_NAME = re.compile(rb"[0-9a-f]{16}")  # the suffix of every recipe's keys


class PrefixCache:
    """Reads a recipe's keys once, then applies every change in order.

    Users may store their own keys under the same prefix; `is_own` tells them apart by their lease. Watch events carry
    no lease, so a new key with a matching name is included until `confirm` has checked it. Only the names that begin
    with `stem` are read.
    """

    def __init__(
        self, calls: AsyncKeyValueCalls, prefix: bytes, is_own: Callable[[Item], bool], stem: bytes = b""
    ) -> None:
        self.revisions: dict[bytes, int] = {}
        self.values: dict[bytes, bytes] = {}
        self._calls = calls
        self._prefix = prefix
        self._is_own = is_own
        self._unconfirmed: set[bytes] = set()
        self._listed: dict[tuple[bytes, int], bool] = {}  # by key and revision: whether the item is the recipe's
        self._mirror = AsyncMirror(calls, prefix + stem, on_item=self._classify)

    async def open(self, deadline: Deadline | None) -> Self:
        """Read all keys and start watching them. Without a deadline, each request may take `CALL_S`."""
        await self._mirror._open(partial(seconds_of, deadline))
        if not self._mirror.synced:
            await self.next(deadline)
        return self

    async def next(self, deadline: Deadline | None) -> bool:
        """Wait for the next change and apply it; return False if none came in time.

        If the mirror had to list the keys again, all differences are applied at once, because the states in between
        never existed in the store.
        """
        while (event := await self._mirror.next(None if deadline is None else deadline.left_s)) is not None:
            self._apply(event)
            if self._mirror.synced:
                self._listed.clear()
                return True
        return False

    async def confirm(self, deadline: Deadline | None) -> None:
        """Drop the keys that do not belong to the recipe. A key that was already deleted is assumed to belong to it.

        Without a deadline this waits indefinitely, even while the cluster is unavailable.
        """
        while self._unconfirmed:
            prefix = common_prefix(self._unconfirmed) or self._prefix
            try:
                items, _ = await items_under(self._calls, prefix, partial(seconds_of, deadline))
            except Unavailable:
                if deadline is not None:
                    raise
                continue
            for item in items:
                if item.key in self._unconfirmed and not self._is_own(item):
                    self._forget(item.key)
            self._unconfirmed.clear()

    def close(self) -> None:
        self._mirror.close()

    def _classify(self, item: Item) -> None:
        self._listed[item.key, item.revision] = self._is_own(item)

    def _apply(self, event: Event) -> None:
        is_own = self._listed.get((event.key, event.revision))
        self._forget(event.key)
        if event.value is not None and self._fits(event.key) and is_own is not False:
            self.revisions[event.key] = event.revision
            self.values[event.key] = event.value
            if is_own is None:
                self._unconfirmed.add(event.key)

    def _fits(self, key: bytes) -> bool:
        return _NAME.fullmatch(key, len(self._prefix)) is not None

    def _forget(self, key: bytes) -> None:
        self.revisions.pop(key, None)
        self.values.pop(key, None)
        self._unconfirmed.discard(key)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        self.close()


async def items_under(calls: AsyncKeyValueCalls, prefix: bytes, timeout: Callable[[], float]) -> tuple[list[Item], int]:
    """Return all keys with a prefix, and a revision; a watch from the next revision on reports every later change."""
    pager = Pager(calls, prefix)
    items: list[Item] = []
    while not pager.done:
        items += (await pager.read(timeout())).items
    return items, pager.revision


def seconds_of(deadline: Deadline | None) -> float:
    """Return the timeout of a single call, in seconds."""
    return CALL_S if deadline is None else deadline.left_s
