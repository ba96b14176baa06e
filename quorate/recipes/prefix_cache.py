"""A local copy of a recipe's keys, kept up to date by a watch."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Self

from actors.client.deadline import Deadline
from actors.errors import Compacted, Unavailable
from quorate.client.kv_calls import AsyncKeyValueCalls
from quorate.client.kv_types import Item
from raft.machines.kv_ranges import after_prefix

CALL_S = 5.0  # the timeout of a single call when the caller waits without a limit

_NAME = re.compile(rb"[0-9a-f]{16}")  # the suffix of every recipe's keys


class PrefixCache:
    """Reads a recipe's keys once, then applies every change in order.

    Users may store their own keys under the same prefix; `is_own` tells them apart by their lease. Watch events carry
    no lease, so a new key with a matching name is included until `confirm` has checked it.
    """

    def __init__(self, calls: AsyncKeyValueCalls, prefix: bytes, is_own: Callable[[Item], bool]) -> None:
        self.revisions: dict[bytes, int] = {}
        self.values: dict[bytes, bytes] = {}
        self._calls = calls
        self._prefix = prefix
        self._is_own = is_own
        self._unconfirmed: set[bytes] = set()

    async def open(self, deadline: Deadline | None) -> Self:
        """Read all keys and start watching them. Without a deadline, each request may take `CALL_S`."""
        items, revision = await items_under(self._calls, self._prefix, deadline)
        own = [item for item in items if self._fits(item.key) and self._is_own(item)]
        self.revisions = {item.key: item.revision for item in own}
        self.values = {item.key: item.value for item in own}
        self._unconfirmed.clear()
        self._watch = await self._calls.watch(
            prefix=self._prefix, from_revision=revision + 1, timeout=seconds_of(deadline)
        )
        return self

    async def next(self, deadline: Deadline | None) -> bool:
        """Wait for the next change and apply it; return False if none came in time.

        If the cluster has already compacted the next change, all keys are read again. That may take
        longer than the deadline.
        """
        try:
            event = await self._watch.next(None if deadline is None else deadline.left_s)
        except Compacted:
            self.close()
            await self.open(None)
            return True
        if event is None:
            return False
        if event.value is None:
            self._forget(event.key)
        elif self._fits(event.key):
            self.revisions[event.key] = event.revision
            self.values[event.key] = event.value
            self._unconfirmed.add(event.key)
        return True

    async def confirm(self, deadline: Deadline | None) -> None:
        """Drop the keys that do not belong to the recipe. A key that was already deleted is assumed to belong to it.

        Without a deadline this waits indefinitely, even while the cluster is unavailable.
        """
        while self._unconfirmed:
            try:
                items, _ = await items_under(self._calls, self._prefix, deadline)
            except Unavailable:
                if deadline is not None:
                    raise
                continue
            for item in items:
                if item.key in self._unconfirmed and not self._is_own(item):
                    self._forget(item.key)
            self._unconfirmed.clear()

    def close(self) -> None:
        self._watch.close()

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


async def items_under(calls: AsyncKeyValueCalls, prefix: bytes, deadline: Deadline | None) -> tuple[list[Item], int]:
    """Return all keys with a prefix, and a revision; a watch from the next revision on reports every later change."""
    page = await calls.prefix(prefix, timeout=seconds_of(deadline))
    items, revision = page.items, page.revision
    while page.next_key is not None:
        page = await calls.range(page.next_key, after_prefix(prefix), timeout=seconds_of(deadline))
        items += page.items
    return items, revision


def seconds_of(deadline: Deadline | None) -> float:
    """Return the timeout of a single call, in seconds."""
    return CALL_S if deadline is None else deadline.left_s
