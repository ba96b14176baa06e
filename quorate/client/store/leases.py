"""The leases that `grant` returns."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Self

from quorate.actors.runtime.loop import run
from quorate.raft.errors import InvalidConfig, RaftError

from .protocols import BlockingStore, Store
from .types import BaseLease

if TYPE_CHECKING:
    from .lease_keepalive import LeaseKeepalive


class _GrantedLease(BaseLease):
    def __init__(self, id: int, ttl: float, keepalive: LeaseKeepalive | None) -> None:
        super().__init__(id, ttl)
        self._keepalive = keepalive

    @property
    def lost(self) -> bool:
        """Whether a lease that was granted with `keep_alive=True` may have ended. Once true, this stays true."""
        return self._renewer().lost

    def _stop_renewing(self) -> None:
        if self._keepalive is not None:
            self._keepalive.end()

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

    async def _exit(self, calls: Store) -> None:
        if self._keepalive is not None:
            await self._keepalive.stop(5.0)
            return
        with suppress(RaftError):
            await calls.revoke(self)


class Lease(_GrantedLease):
    """A lease, as returned by `grant`. When it expires, the keys attached to it are deleted.

    A lease lives at least `ttl` seconds from the moment you requested or last renewed it, so read your clock before
    that call. It may live longer: log time never runs faster than real time, and stops while there is no leader.

    Leaving a `with` block revokes the lease. If the cluster does not respond, the lease expires instead.

    Attributes:
        id: identifies the lease in calls and in `Item.lease`.
        ttl: the time to live, in seconds.
    """

    def __init__(self, calls: BlockingStore, id: int, ttl: float, keepalive: LeaseKeepalive | None = None) -> None:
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


class AsyncLease(_GrantedLease):
    """A `Lease` for asyncio, as returned by `AsyncClient.grant`."""

    def __init__(self, calls: Store, id: int, ttl: float, keepalive: LeaseKeepalive | None = None) -> None:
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
