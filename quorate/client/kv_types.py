"""Results of key-value calls: items, pages and leases."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Self

from actors.runtime.loop import run
from raft.errors import InvalidConfig, RaftError

if TYPE_CHECKING:
    from .kv_calls import AsyncKeyValueCalls, KeyValueCalls
    from .lease_keepalive import LeaseKeepalive


@dataclass(frozen=True)
class Item:
    """A key with its value.

    Attributes:
        revision: the revision of its last change.
        lease: the id of its lease, or 0.
    """

    key: bytes
    value: bytes
    revision: int
    lease: int


@dataclass(frozen=True)
class Page:
    """Items in key order, all read at the same revision.

    Attributes:
        revision: the store's revision. A watch from the next revision reports every later change.
        next_key: the first key that did not fit; None on the last page.
    """

    items: list[Item]
    revision: int
    next_key: bytes | None


@dataclass(frozen=True)
class LeaseInfo:
    """The state of a lease.

    Attributes:
        ttl: its time to live, in seconds.
        remaining: the seconds of log time until it expires, unless it is renewed.
        keys: the keys attached to it, sorted.
    """

    id: int
    ttl: float
    remaining: float
    keys: list[bytes]


@dataclass(frozen=True)
class StoreUsage:
    """The size of the store.

    Attributes:
        bytes: what counts against the quota: all keys and values, plus 160 bytes per key and 512 bytes per lease.
        keys: the number of keys.
        leases: the number of leases, including those of keys with a TTL.
        quota: the size in bytes beyond which the store refuses to grow; None if it has no quota.
    """

    bytes: int
    keys: int
    leases: int
    quota: int | None


class BaseLease:
    """The id of a lease, and its time to live in seconds."""

    def __init__(self, id: int, ttl: float, keepalive: LeaseKeepalive | None = None) -> None:
        self.id = id
        self.ttl = ttl
        self._keepalive = keepalive

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.id}, {self.ttl:g} s)"

    @property
    def lost(self) -> bool:
        """Whether a lease that was granted with `keep_alive=True` may have ended. Once true, this stays true."""
        return self._renewer().lost

    def _renewer(self) -> LeaseKeepalive:
        if self._keepalive is None:
            raise InvalidConfig(
                "keep_alive", False, "True in the call to `grant` if you want to use `lost` or `wait_lost`"
            )
        return self._keepalive

    def _warn_if_dropped(self) -> Self:
        if self._keepalive is not None:
            message = f"{self!r} was garbage-collected without revoke(); it is renewed until its client is closed"
            self._keepalive.warn_if_dropped(self, message)
        return self

    async def _exit(self, calls: AsyncKeyValueCalls) -> None:
        if self._keepalive is not None:
            await self._keepalive.stop(5.0)
            return
        with suppress(RaftError):
            await calls.revoke(self)


class Lease(BaseLease):
    """A lease, as returned by `grant`. When it expires, the keys attached to it are deleted.

    A lease lives at least `ttl` seconds from the moment you requested or last renewed it, so read your clock before
    that call. It may live longer: log time never runs faster than real time, and stops while there is no leader.

    Leaving a `with` block revokes the lease. If the cluster does not respond, the lease expires instead.

    Attributes:
        id: identifies the lease in calls and in `Item.lease`.
        ttl: the time to live, in seconds.
    """

    def __init__(self, calls: KeyValueCalls, id: int, ttl: float, keepalive: LeaseKeepalive | None = None) -> None:
        super().__init__(id, ttl, keepalive)
        self._calls = calls

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        run(self._exit(self._calls._async))

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until `lost` becomes true; return False on timeout."""
        return self._calls.run_here(self._renewer().wait_lost(timeout))

    def keep_alive(self, timeout: float = 5.0) -> None:
        """Renew the lease for its full time to live. Raises `LeaseExpired` if it has already expired."""
        self._calls.keep_alive(self.id, timeout)

    def revoke(self, timeout: float = 5.0) -> bool:
        """Revoke the lease and delete its keys. Return whether it still existed."""
        return self._calls.revoke(self, timeout)


class AsyncLease(BaseLease):
    """A `Lease` for asyncio, as returned by `AsyncClient.grant`."""

    def __init__(self, calls: AsyncKeyValueCalls, id: int, ttl: float, keepalive: LeaseKeepalive | None = None) -> None:
        super().__init__(id, ttl, keepalive)
        self._calls = calls

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._exit(self._calls)

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until `lost` becomes true; return False on timeout."""
        return await self._renewer().wait_lost(timeout)

    async def keep_alive(self, timeout: float = 5.0) -> None:
        """Renew the lease for its full time to live. Raises `LeaseExpired` if it has already expired."""
        await self._calls.keep_alive(self.id, timeout)

    async def revoke(self, timeout: float = 5.0) -> bool:
        """Revoke the lease and delete its keys. Return whether it still existed."""
        return await self._calls.revoke(self, timeout)


def stop_renewing(lease: int | BaseLease) -> None:
    """Stop the background renewal of a lease, if it has one."""
    if isinstance(lease, BaseLease) and lease._keepalive is not None:
        lease._keepalive.end()


def lease_id(lease: int | BaseLease) -> int:
    """Return the id of a lease given as an object or an id."""
    return lease.id if isinstance(lease, BaseLease) else lease
