"""Watches the keys of the locks that a client holds, so that a holder notices at once when its key is deleted.

Members limit the number of watches, so a client spends at most `MAX_WATCHES` on this. Further keys share the existing
watches, which are widened to a common prefix.
"""

from __future__ import annotations

from dataclasses import dataclass
from weakref import WeakValueDictionary

from quorate.actors.errors import Compacted, Unavailable
from quorate.actors.runtime.forks import this_process
from quorate.actors.runtime.loop import Event, Stop
from quorate.raft.errors import OutcomeUnknown, Overloaded, RaftError, TooManyReads

from .protocols import Store
from .scans import common_prefix

MAX_WATCHES = 16
READ_S = 5.0  # the timeout of one read
RETRY_S = 0.5  # the pause after a watch was refused or could not be started


async def is_unchanged(calls: Store, key: bytes, revision: int, timeout: float) -> bool:
    """Return whether a key still exists and was last written at `revision`, by a linearizable read."""
    found = (await calls.range(key, limit=1, timeout=timeout)).items
    return [(item.key, item.revision) for item in found] == [(key, revision)]


@dataclass
class _HeldKey:
    revision: int
    in_doubt: Event  # set when the key has changed, or when the watch may have missed a change
    has_changed: bool = False


class HeldKeys:
    """The watched keys of one client. Use an instance from one thread only."""

    def __init__(self, calls: Store) -> None:
        self._calls = calls
        self._watches: list[_SharedWatch] = []

    @staticmethod
    def of(calls: Store) -> HeldKeys:
        """Return the instance for this client and process."""
        return _instances.setdefault((calls._dispatcher, this_process()), HeldKeys(calls))

    async def wait_for_change(self, key: bytes, revision: int) -> None:
        """Wait until a key that was written at `revision` is deleted or overwritten. Waits through outages."""
        loop = self._calls.loop
        held = _HeldKey(revision, loop.event())
        watch = self._watch_for(key)
        watch.add(key, held)
        try:
            while True:
                await loop.wait(held.in_doubt, None)
                held.in_doubt.clear()
                try:
                    if held.has_changed or not await is_unchanged(self._calls, key, revision, READ_S):
                        return
                except Unavailable:
                    held.in_doubt.set()
        finally:
            if watch.keys.get(key) is held:  # a barrier reuses its key
                del watch.keys[key]
                if not watch.keys:
                    watch.stop()
                    self._watches.remove(watch)

    def _watch_for(self, key: bytes) -> _SharedWatch:
        nearest = max(self._watches, key=lambda watch: (key.startswith(watch.prefix), watch.overlap(key)), default=None)
        if nearest is not None and (key.startswith(nearest.prefix) or len(self._watches) >= MAX_WATCHES):
            return nearest
        self._watches.append(_SharedWatch(self._calls, key))
        return self._watches[-1]


class _SharedWatch:
    """One watch on a prefix that all of `keys` have."""

    def __init__(self, calls: Store, prefix: bytes) -> None:
        self.prefix = prefix
        self.keys: dict[bytes, _HeldKey] = {}
        self._calls = calls
        self.stop: Stop = calls.loop.spawn(self._run)
        self._is_started = False

    def overlap(self, key: bytes) -> int:
        return len(common_prefix([self.prefix, key]))

    def add(self, key: bytes, held: _HeldKey) -> None:
        self.keys[key] = held
        if not key.startswith(self.prefix):
            self.prefix = key[: self.overlap(key)]
            self.stop()
            self.stop = self._calls.loop.spawn(self._run)
            self._is_started = False
        elif self._is_started:
            held.in_doubt.set()

    async def _run(self) -> None:
        while True:
            try:
                await self._follow()
            except Compacted:
                pass
            except Unavailable, OutcomeUnknown, Overloaded, TooManyReads:
                await self._calls.loop.sleep(RETRY_S)
            except RaftError:
                return  # the client is closed

    async def _follow(self) -> None:
        async with await self._calls.watch(prefix=self.prefix) as watch:
            # The watch reports changes from now on; a read of each key covers the time before.
            self._is_started = True
            for each in self.keys.values():
                each.in_doubt.set()
            async for event in watch:
                held = self.keys.get(event.key)
                if held is not None and event.revision > held.revision:
                    held.has_changed = True
                    held.in_doubt.set()


_instances: WeakValueDictionary[tuple[object, object], HeldKeys] = WeakValueDictionary()
