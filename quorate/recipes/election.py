"""Elections among programs: the first client in the queue leads."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from dataclasses import dataclass
from functools import partial

from actors.arguments import as_bytes
from actors.client.deadline import Deadline
from quorate.client.kv_calls import AsyncKeyValueCalls, KeyValueCalls

from .holders import AsyncQueueHolder, QueueHolder
from .prefix_cache import PrefixCache, items_under
from .wait_queue import TTL_S, is_place


@dataclass(frozen=True)
class Leader:
    """The elected leader.

    Attributes:
        value: the value that it gave to `campaign`.
        token: its fencing token; each later leader has a greater one.
    """

    value: bytes
    token: int


class Election(QueueHolder):
    """An election, for a candidate and for everybody who wants to know the leader.

        election = Election(client, "scheduler")
        election.campaign("db1:9000")  # returns when this candidate leads
        while not election.lost:
            schedule(fence=election.token)

    A leadership has a ttl, can be `lost` and has a `token`, just like a `Lock`.

    Args:
        client: a `LocalCluster` or a `Client`.
        name: the name of the election, 1 to 1000 bytes; its keys begin with the name and a slash.
        ttl: seconds after which another candidate leads if the leader dies, 0.1 or more.
    """

    def __init__(self, client: KeyValueCalls, name: bytes | str, *, ttl: float = TTL_S) -> None:
        super().__init__(client, name, ttl, 1)

    # For candidates

    def campaign(self, value: bytes | str = b"", timeout: float | None = None) -> bool:
        """Wait until this candidate leads.

        Args:
            value: tells others about this candidate; its address, for example.
            timeout: seconds to wait, 0 or more. None waits without a limit, even while the cluster is unavailable.

        Returns:
            True if it leads; False if the time was up first. Then it has withdrawn.

        Raises:
            AlreadyHeld: this object already leads, or is a candidate.
            Unavailable, OutcomeUnknown, OutOfBounds, InvalidConfig, TooManyLeases, NotKeyValue: as for `Lock.acquire`.
        """
        return self._client.run_here(self._queue.wait(as_bytes("value", value), timeout))

    def resign(self, timeout: float = 5.0) -> None:
        """Give up the leadership. If the cluster does not answer in time, another candidate leads after the ttl.

        Raises:
            NotHeld: this candidate does not lead.
        """
        self._client.run_here(self._queue.leave(timeout))

    @property
    def leads(self) -> bool:
        """Whether this candidate certainly leads."""
        return self._queue.is_held

    # For everybody

    def leader(self, timeout: float = 5.0) -> Leader | None:
        """Return the leader, or None.

        Args:
            timeout: seconds, 0 or more.

        Raises:
            InvalidConfig, Unavailable, NotKeyValue: as for `range`.
        """
        return self._client.run_here(_leader(self._calls, self._queue.prefix, timeout))

    def observe(self, timeout: float | None = None) -> Iterator[Leader | None]:
        """Yield the present leader, then each new one; None while there is no leader.

            for leader in election.observe():
                print(leader.value if leader else "no leader")

        No leader is left out, unless the caller pauses for longer than the store keeps its history.

        Args:
            timeout: end after so many seconds without a change; never when None.

        Raises:
            InvalidConfig, Unavailable, NotKeyValue: as for `watch`.
        """
        leaders = _leaders(self._calls, self._queue.prefix, timeout)
        try:
            while (found := self._client.run_here(_next(leaders))) is not None:
                yield found[0]
        finally:
            self._client.run_here(leaders.aclose())


class AsyncElection(AsyncQueueHolder):
    """An `Election` for asyncio.

        election = AsyncElection(client, "scheduler")
        await election.campaign("db1:9000")  # returns when this candidate leads

    Args:
        client: an `AsyncClient`.
        name, ttl: as for `Election`.
    """

    def __init__(self, client: AsyncKeyValueCalls, name: bytes | str, *, ttl: float = TTL_S) -> None:
        super().__init__(client, name, ttl, 1)

    async def campaign(self, value: bytes | str = b"", timeout: float | None = None) -> bool:
        """Wait until this candidate leads; return False if the time was up first. See `Election.campaign`."""
        return await self._queue.wait(as_bytes("value", value), timeout)

    async def resign(self, timeout: float = 5.0) -> None:
        """Give up the leadership. See `Election.resign`."""
        await self._queue.leave(timeout)

    @property
    def leads(self) -> bool:
        """Whether this candidate certainly leads."""
        return self._queue.is_held

    async def leader(self, timeout: float = 5.0) -> Leader | None:
        """Return the leader, or None. See `Election.leader`."""
        return await _leader(self._client, self._queue.prefix, timeout)

    def observe(self, timeout: float | None = None) -> AsyncIterator[Leader | None]:
        """Yield the present leader, then each new one; None while there is no leader. See `Election.observe`.

        async for leader in election.observe():
            print(leader.value if leader else "no leader")
        """
        return _leaders(self._client, self._queue.prefix, timeout)


async def _leader(calls: AsyncKeyValueCalls, prefix: bytes, timeout: float) -> Leader | None:
    items, _ = await items_under(calls, prefix, Deadline(timeout))
    places = [item for item in items if is_place(prefix, item)]
    first = min(places, key=lambda item: item.revision, default=None)
    return None if first is None else Leader(first.value, first.revision)


async def _leaders(
    calls: AsyncKeyValueCalls, prefix: bytes, timeout: float | None
) -> AsyncGenerator[Leader | None, None]:
    deadline = None if timeout is None else Deadline(timeout)
    told: Leader | str | None = "nothing"
    async with await PrefixCache(calls, prefix, partial(is_place, prefix)).open(deadline) as cache:
        while True:
            leader = _first(cache)
            if leader != told:
                await cache.confirm(deadline)
                leader = _first(cache)
            if leader != told:
                told = leader
                yield leader
                deadline = None if timeout is None else Deadline(timeout)
            if not await cache.next(deadline):
                return


def _first(cache: PrefixCache) -> Leader | None:
    first = min(cache.revisions, key=cache.revisions.__getitem__, default=None)
    return None if first is None else Leader(cache.values[first], cache.revisions[first])


async def _next(leaders: AsyncGenerator[Leader | None, None]) -> tuple[Leader | None] | None:
    """Return the next leader in a tuple, or None at the end."""
    async for leader in leaders:
        return (leader,)
    return None
