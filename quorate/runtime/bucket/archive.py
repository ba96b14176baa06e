"""The head and the backups under one prefix of a bucket."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from operator import attrgetter

from .head import FOLDER, Copy, DamagedHead, Head
from .port import Bucket, BucketError, Conflict

HEAD = "head.json"
MAX_CONFLICTS = 5  # in a row, after which a change is left to the caller's next attempt

HOUR_MS = 3_600_000
KEPT = ((1, 10), (HOUR_MS, 48), (24 * HOUR_MS, 30))
"""Periods in milliseconds, and for how many of the most recent ones that have backups the last backup is kept."""


class MissingBackup(BucketError):
    """There is no object for a backup."""


class Archive:
    """Each method raises a `BucketError`."""

    def __init__(self, bucket: Bucket) -> None:
        self._bucket = bucket

    async def check(self, nonce: int) -> None:
        """Try each kind of request that a cluster relies on, and leave nothing behind."""
        name = f"checks/{nonce:016x}"
        bucket = self._bucket
        await bucket.sizes(name)
        await bucket.delete(name)  # first, or each attempt without that permission would leave an object
        first = await bucket.put(name, b"first")
        await bucket.put(name, b"second", first)
        await bucket.get(name)
        is_ignored = await self._is_written(name, None) or await self._is_written(name, first)
        await bucket.delete(name)
        if is_ignored:
            raise BucketError("the store ignores the conditions of writes; use one that has If-Match and If-None-Match")

    async def read_head(self) -> Head | None:
        """Return the head; None if the prefix is unused."""
        head, _ = await self._read()
        return head

    async def change_head(self, change: Callable[[Head | None], Head | None]) -> Head | None:
        """Replace the head with what a function makes of it, unless that is None; return the head as it is then.

        The function may be called again, and then perhaps with its own result.
        """
        for _ in range(MAX_CONFLICTS):
            head, version = await self._read()
            changed = change(head)
            if changed is None:
                return head
            changed = replace(changed, serial=1 if head is None else head.serial + 1)
            try:
                await self._bucket.put(HEAD, changed.encode(), version)
            except Conflict:
                continue
            return changed
        raise Conflict(f"its object {HEAD} keeps changing")

    async def backups(self, root: int | None = None) -> list[Copy]:
        """Return the backups of one line of clusters, or of all; the oldest first."""
        sizes = await self._bucket.sizes(FOLDER if root is None else f"{FOLDER}{root:016x}/")
        copies = filter(None, (Copy.named(name, size_bytes) for name, size_bytes in sizes.items()))
        return sorted(copies, key=attrgetter("taken_ms", "index"))

    async def upload(self, copy: Copy, file: bytes) -> None:
        await self._bucket.put(copy.name, file)

    async def download(self, copy: Copy) -> bytes:
        stored = await self._bucket.get(copy.name)
        if stored is None:
            raise MissingBackup(f"its backup {copy.name} is missing")
        return stored.data

    async def thin(self, named: Copy) -> None:
        """Delete the surplus among the backups that precede one which the head has named, in the same line."""
        earlier = [copy for copy in await self.backups(named.root) if copy.index < named.index]
        for copy in surplus(earlier):
            await self._bucket.delete(copy.name)

    async def _read(self) -> tuple[Head | None, str | None]:
        stored = await self._bucket.get(HEAD)
        if stored is None and await self.backups():
            stored = await self._bucket.get(HEAD)  # a cluster may have claimed the prefix since
            if stored is None:
                raise DamagedHead(f"it has backups, but its object {HEAD} is missing")
        return (None, None) if stored is None else (Head.decode(stored.data), stored.version)

    async def _is_written(self, name: str, version: str | None) -> bool:
        try:
            await self._bucket.put(name, b"third", version)
        except Conflict:
            return False
        return True


def surplus(copies: Iterable[Copy]) -> list[Copy]:
    """Return the backups that `KEPT` does not keep.

    Periods without a backup do not count, so neither an idle month nor a wrong clock costs the history.
    """
    copies = sorted(copies, key=attrgetter("index", "taken_ms"))
    kept: set[Copy] = set()
    for period_ms, count in KEPT:
        last_of_period = {copy.taken_ms // period_ms: copy for copy in copies}
        kept.update(sorted(last_of_period.values(), key=attrgetter("index", "taken_ms"))[-count:])
    return [copy for copy in copies if copy not in kept]
