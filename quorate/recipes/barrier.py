"""A barrier, at which a fixed number of clients wait for each other."""

from __future__ import annotations

import secrets

from quorate.actors.arguments import as_bytes
from quorate.actors.client.deadline import Deadline
from quorate.actors.runtime.forks import this_process
from quorate.client.store.calls import AsyncKeyValueCalls, KeyValueCalls
from quorate.client.store.lease_keepalive import LeaseKeepalive
from quorate.client.store.results import in_doubt_without_result
from quorate.client.store.types import Item
from quorate.raft.errors import InvalidConfig

from .clients import awaitable, coroutines_of
from .errors import AlreadyHeld, NotHeld, PlaceLost
from .prefix_cache import PrefixCache, seconds_of
from .timeouts import deadlines
from .wait_queue import STEM, TTL_S

MAX_PARTIES = 1000


class Barrier:
    """A reusable double barrier: `enter` returns when all parties have entered, and `leave` when all have left.

        barrier = Barrier(client, "round", 3)
        barrier.enter()  # waits for the other two
        compute()
        barrier.leave()  # waits until the other two are done

    Each object is one party, so each thread needs its own. In a forked child it is a new party.

    Args:
        client: a `Member`, a `Client` or a `LocalCluster`.
        name: 1 to 1000 bytes. The barrier's keys start with the name and a slash.
        parties: 1 to 1000; all parties must pass the same number.
        ttl: the seconds after which a crashed party counts as having left, at least 0.1.
    """

    def __init__(self, client: KeyValueCalls, name: bytes | str, parties: int, *, ttl: float = TTL_S) -> None:
        self._client = client
        self._barrier = AsyncBarrier(coroutines_of(client), name, parties, ttl=ttl)

    def __repr__(self) -> str:
        return repr(self._barrier).removeprefix("Async")

    @property
    def lost(self) -> bool:
        """Whether this party has entered, but the others may count it as having left, like a lock that is `lost`."""
        return self._barrier.lost

    def enter(self, timeout: float | None = None) -> bool:
        """Enter and wait for all parties. On timeout, leave again and return False.

        Raises:
            AlreadyHeld: this party has already entered.
            PlaceLost: its key was deleted or its lease expired while it waited, so it has left.
            Unavailable, OutcomeUnknown: the cluster did not respond in time. The party leaves within its ttl.
        """
        return self._client.run_here(self._barrier.enter(timeout))

    def leave(self, timeout: float | None = None) -> bool:
        """Leave the barrier, then wait until every party that entered has left.

        Return False on timeout; this party has still left.

        Raises:
            NotHeld: this party has not entered.
            Unavailable, OutcomeUnknown: the cluster did not respond in time. The party leaves within its ttl.
        """
        return self._client.run_here(self._barrier.leave(timeout))


class AsyncBarrier:
    """A `Barrier` for an `AsyncClient`, with the same arguments and errors."""

    # Each party has a leased key, and starts watching the other keys before it writes its own. It therefore observes
    # the revision at which all parties were present, even if some have left since.

    def __init__(self, client: AsyncKeyValueCalls, name: bytes | str, parties: int, *, ttl: float = TTL_S) -> None:
        if type(parties) is not int or not 1 <= parties <= MAX_PARTIES:
            raise InvalidConfig("parties", parties, f"1 to {MAX_PARTIES}")
        self._client = awaitable(client)
        self._name = as_bytes("name", name)
        self._prefix = self._name + b"/"
        self._parties = parties
        self._ttl = ttl
        self._become_party()

    def _become_party(self) -> None:
        self._process = this_process()
        # Always the same key: if a failed `enter` has left it behind, this party must not count twice.
        self._key = self._prefix + STEM + secrets.token_hex(7).encode()
        self._keepalive: LeaseKeepalive | None = None
        self._taken = False  # whether this party is entering or has entered

    def __repr__(self) -> str:
        return f"AsyncBarrier({self._name!r}, {self._parties})"

    @property
    def lost(self) -> bool:
        """Whether this party has entered, but the others may count it as having left."""
        keepalive = self._keepalive
        return keepalive is not None and keepalive.lost and self._keepalive is keepalive  # leaving also ends the lease

    async def enter(self, timeout: float | None = None) -> bool:
        """Enter and wait for all parties. On timeout, leave again and return False."""
        if self._process is not this_process():
            self._become_party()
        if self._taken:
            raise AlreadyHeld(self._name)
        waiting, requests = deadlines(timeout)
        self._taken = True
        entered = False
        try:
            with in_doubt_without_result():
                keepalive = self._keepalive = await LeaseKeepalive.begin(self._client, self._ttl, seconds_of(requests))
                entered = await self._arrive(keepalive, waiting, requests)
            if not entered:
                await self._end(seconds_of(requests))
                return False
        finally:
            if not entered:
                self._taken = False
                await self._end(0.0)
        keepalive.watch_key()
        keepalive.warn_if_dropped(
            self, f"{self._name!r} was garbage-collected after enter(); it blocks the others until its client is closed"
        )
        return True

    async def leave(self, timeout: float | None = None) -> bool:
        """Leave the barrier, then wait until every party that entered has left. Return False on timeout."""
        if self._keepalive is None or self._process is not this_process():
            raise NotHeld(self._name)
        waiting, requests = deadlines(timeout)
        keepalive, self._keepalive = self._keepalive, None
        try:
            left = (await self._client.txn().delete(self._key).commit(seconds_of(requests))).revision
        finally:
            self._taken = False
            await keepalive.stop(seconds_of(requests))
        async with await PrefixCache(self._client, self._prefix, _is_party, STEM).open(requests) as cache:
            # A party re-enters only after all parties have left, so its new key has a higher revision than this
            # departure.
            while any(revision < left for revision in cache.revisions.values()):
                if not await cache.next(waiting):
                    return False
        return True

    async def _arrive(self, keepalive: LeaseKeepalive, waiting: Deadline | None, requests: Deadline | None) -> bool:
        """Write this party's key and wait for all others; return False on timeout."""
        async with await PrefixCache(self._client, self._prefix, _is_party, STEM).open(requests) as cache:
            arriving = self._client.txn().put(self._key, b"", lease=keepalive.lease)
            revision = (await arriving.commit(seconds_of(requests))).revision
            keepalive.require_key(self._key, revision)
            has_seen_own_key = False
            with keepalive.on_loss(cache.close):
                while not await self._have_all_arrived(cache, requests):
                    has_changed = await cache.next(waiting if has_seen_own_key else requests)
                    is_present = cache.revisions.get(self._key) == revision
                    if keepalive.lost or (has_seen_own_key and not is_present):
                        raise PlaceLost(self._name)
                    if not has_changed:
                        return False
                    has_seen_own_key = is_present
        return True

    async def _have_all_arrived(self, cache: PrefixCache, deadline: Deadline | None) -> bool:
        if len(cache.revisions) >= self._parties:
            await cache.confirm(deadline)
        return len(cache.revisions) >= self._parties

    async def _end(self, timeout: float) -> None:
        keepalive, self._keepalive = self._keepalive, None
        if keepalive is not None:
            await keepalive.stop(timeout)


def _is_party(item: Item) -> bool:
    return item.lease != 0
