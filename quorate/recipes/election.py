"""Leader election among clients: the first in the queue is the leader."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from dataclasses import dataclass
from functools import partial

from quorate.actors.arguments import as_bytes
from quorate.actors.client.deadline import Deadline
from quorate.client.store.calls import AsyncKeyValueCalls, KeyValueCalls

from .callers import this_task, this_thread
from .holders import AsyncQueueHolder, QueueHolder
from .prefix_cache import PrefixCache, seconds_of
from .timeouts import deadlines
from .wait_queue import STEM, TTL_S, StoredQueue, is_place


@dataclass(frozen=True)
class Leader:
    """The winner of an `Election`.

    Attributes:
        value: the value that the leader passed to `campaign`.
        token: its fencing token; every later leader has a higher token.
    """

    value: bytes
    token: int


class Election(QueueHolder):
    """A leader election among clients, for candidates and observers.

        election = Election(client, "scheduler")
        election.campaign("db1:9000")  # returns once this candidate is the leader
        while not election.lost:
            schedule(fence=election.token)

    Like a `Lock`, leadership has a ttl and a fencing `token`, and can be `lost`.

    Args:
        client: a `Member`, a `Client` or a `LocalCluster`.
        name: 1 to 1000 bytes. The election's keys start with the name and a slash.
        ttl: the seconds after which a crashed leader is replaced, at least 0.1.
    """

    def __init__(self, client: KeyValueCalls, name: bytes | str, *, ttl: float = TTL_S) -> None:
        super().__init__(client, name, ttl, 1)

    # For candidates

    def campaign(self, value: bytes | str = b"", timeout: float | None = None) -> bool:
        """Wait until this candidate is elected. On timeout, withdraw and return False.

        Observers see `value`, which might be the candidate's address. The timeout and errors are as for `Lock.acquire`.
        """
        return self._client.run_here(self._queue.wait(as_bytes("value", value), timeout, this_thread()))

    def resign(self, timeout: float = 5.0) -> None:
        """Give up leadership, or raise `NotHeld`.

        If the cluster does not respond in time, leadership ends when the ttl expires.
        """
        self._client.run_here(self._queue.leave(timeout))

    @property
    def leads(self) -> bool:
        """Whether this candidate is certain to be the leader."""
        return self._queue.is_held

    # For candidates and observers

    def leader(self, timeout: float = 5.0) -> Leader | None:
        """Return the current leader, or None. Raises `Unavailable` if the cluster does not respond in time."""
        return self._client.run_here(_leader(self._calls, self._queue.prefix, timeout))

    def observe(self, timeout: float | None = None) -> Iterator[Leader | None]:
        """Yield the current leader, then each new one; None while there is no leader.

            for leader in election.observe():
                print(leader.value if leader else "no leader")

        No leader is skipped, unless the caller falls behind the store's history. With a `timeout`, iteration ends after
        that many seconds without a change.
        """
        leaders = _leaders(self._calls, self._queue.prefix, timeout)
        try:
            while (found := self._client.run_here(_next(leaders))) is not None:
                yield found[0]
        finally:
            self._client.run_here(leaders.aclose())


class AsyncElection(AsyncQueueHolder):
    """An `Election` for an `AsyncClient`, with the same arguments and errors."""

    def __init__(self, client: AsyncKeyValueCalls, name: bytes | str, *, ttl: float = TTL_S) -> None:
        super().__init__(client, name, ttl, 1)

    async def campaign(self, value: bytes | str = b"", timeout: float | None = None) -> bool:
        """Wait until this candidate is elected. On timeout, withdraw and return False."""
        return await self._queue.wait(as_bytes("value", value), timeout, this_task())

    async def resign(self, timeout: float = 5.0) -> None:
        """Give up leadership, or raise `NotHeld`."""
        await self._queue.leave(timeout)

    @property
    def leads(self) -> bool:
        """Whether this candidate is certain to be the leader."""
        return self._queue.is_held

    async def leader(self, timeout: float = 5.0) -> Leader | None:
        """Return the current leader, or None."""
        return await _leader(self._client, self._queue.prefix, timeout)

    def observe(self, timeout: float | None = None) -> AsyncIterator[Leader | None]:
        """Return an async iterator over the current leader and each new one; None while there is no leader."""
        return _leaders(self._client, self._queue.prefix, timeout)


async def _leader(calls: AsyncKeyValueCalls, prefix: bytes, timeout: float) -> Leader | None:
    entries, _ = await StoredQueue(calls, prefix).read(partial(seconds_of, Deadline(timeout)))
    return Leader(entries[0].value, entries[0].revision) if entries else None


async def _leaders(calls: AsyncKeyValueCalls, prefix: bytes, timeout: float | None) -> AsyncGenerator[Leader | None]:
    waiting, requests = deadlines(timeout)
    reported: Leader | str | None = "nothing"
    async with await PrefixCache(calls, prefix, partial(is_place, prefix), STEM).open(requests) as cache:
        while True:
            leader = _first(cache)
            if leader != reported:
                await cache.confirm(requests)
                leader = _first(cache)
            if leader != reported:
                reported = leader
                yield leader
                waiting, requests = deadlines(timeout)
            if not await cache.next(waiting):
                return


def _first(cache: PrefixCache) -> Leader | None:
    first = min(cache.revisions, key=cache.revisions.__getitem__, default=None)
    return None if first is None else Leader(cache.values[first], cache.revisions[first])


async def _next(leaders: AsyncGenerator[Leader | None]) -> tuple[Leader | None] | None:
    """Return the next leader wrapped in a tuple, or None when the iterator is exhausted."""
    async for leader in leaders:
        return (leader,)
    return None
