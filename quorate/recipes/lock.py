"""Locks and semaphores: clients wait for them in a queue."""

from __future__ import annotations

from typing import Self

from actors.arguments import as_bytes
from quorate.client.kv_calls import AsyncKeyValueCalls, KeyValueCalls
from raft.errors import InvalidConfig

from .errors import PlaceLost
from .holders import AsyncQueueHolder, QueueHolder
from .wait_queue import TTL_S

MAX_PERMITS = 1000


class _Held(QueueHolder):
    """The common part of `Lock` and `Semaphore`. Not reentrant; each object is one holder."""

    def __init__(self, client: KeyValueCalls, name: bytes | str, ttl: float, owner: bytes | str, room: int) -> None:
        super().__init__(client, name, ttl, room)
        self._owner = as_bytes("owner", owner)

    def acquire(self, timeout: float | None = None) -> bool:
        """Wait until this object holds it.

        Args:
            timeout: seconds to wait, 0 or more. None waits without a limit, even while the cluster is unavailable.

        Returns:
            True if it is held; False if the time was up first. Then nothing is left of the attempt.

        Raises:
            AlreadyHeld: this object already holds it, or waits for it.
            Unavailable, OutcomeUnknown: the cluster did not answer in time. It is not held; at worst it is blocked
                until the ttl has passed.
            Overloaded, TooManyReads: too many clients wait at every member; this one gave up at once.
            OutOfBounds: the name or the ttl is out of bounds; nothing was done.
            InvalidConfig, TooManyLeases, NotKeyValue: nothing was done.
        """
        return self._client.run_here(self._queue.wait(self._owner, timeout))

    def release(self, timeout: float = 5.0) -> None:
        """Release it. If the cluster does not answer in time, it becomes free when its ttl has passed.

        Args:
            timeout: seconds, 0 or more.

        Raises:
            NotHeld: this object does not hold it.
        """
        self._client.run_here(self._queue.leave(timeout))

    @property
    def held(self) -> bool:
        """Whether this object certainly holds it."""
        return self._queue.is_held

    def __enter__(self) -> Self:
        self.acquire()
        return self

    def __exit__(self, exception_type: type[BaseException] | None, *exception: object) -> None:
        lost = self.lost
        self.release()
        if lost and exception_type is None:
            raise PlaceLost(self._queue.name)


class Lock(_Held):
    """A lock that one client holds at a time, in the order in which they asked for it.

        with Lock(client, "printer") as lock:
            printer.print(page, fence=lock.token)

    While the lock is held, a thread in the background renews its lease, whatever the program does. A `LocalCluster`
    stands still with its program unless it is in the background: a block that does not let gevent run must end there
    within two thirds of the ttl.

    If the lease is not renewed in time, the lock is `lost`: another client may hold it, too. Leaving the `with`
    statement then raises `PlaceLost`. A process that stood still may notice this late. If two holders at once would do
    harm, let the protected resource check the `token`.

    Args:
        client: a `LocalCluster` or a `Client`.
        name: the name of the lock, 1 to 1000 bytes; its keys begin with the name and a slash.
        ttl: seconds after which others get the lock if its holder dies, 0.1 or more.
        owner: the value of the holder's key, for others to read.
    """

    def __init__(
        self, client: KeyValueCalls, name: bytes | str, *, ttl: float = TTL_S, owner: bytes | str = b""
    ) -> None:
        super().__init__(client, name, ttl, owner, 1)


class Semaphore(_Held):
    """A lock with several permits: some clients hold it at a time. Everything else is as for `Lock`.

        with Semaphore(client, "downloads", 3):
            download()

    Args:
        client, name, ttl, owner: as for `Lock`.
        permits: how many clients may hold it at once, 1 to 1000; every client must give the same number.

    Raises:
        InvalidConfig: `permits` is out of bounds.
    """

    def __init__(
        self, client: KeyValueCalls, name: bytes | str, permits: int, *, ttl: float = TTL_S, owner: bytes | str = b""
    ) -> None:
        super().__init__(client, name, ttl, owner, _checked(permits))


class _AsyncHeld(AsyncQueueHolder):
    """The common part of `AsyncLock` and `AsyncSemaphore`."""

    def __init__(
        self, client: AsyncKeyValueCalls, name: bytes | str, ttl: float, owner: bytes | str, room: int
    ) -> None:
        super().__init__(client, name, ttl, room)
        self._owner = as_bytes("owner", owner)

    async def acquire(self, timeout: float | None = None) -> bool:
        """Wait until this object holds it; return False if the time was up first. See `Lock.acquire`."""
        return await self._queue.wait(self._owner, timeout)

    async def release(self, timeout: float = 5.0) -> None:
        """Release it. See `Lock.release`."""
        await self._queue.leave(timeout)

    @property
    def held(self) -> bool:
        """Whether this object certainly holds it."""
        return self._queue.is_held

    async def __aenter__(self) -> Self:
        await self.acquire()
        return self

    async def __aexit__(self, exception_type: type[BaseException] | None, *exception: object) -> None:
        lost = self.lost
        await self.release()
        if lost and exception_type is None:
            raise PlaceLost(self._queue.name)


class AsyncLock(_AsyncHeld):
    """A `Lock` for asyncio.

        async with AsyncLock(client, "printer") as lock:
            await printer.print(page, fence=lock.token)

    Args:
        client: an `AsyncClient`.
        name, ttl, owner: as for `Lock`. Both kinds of programs can share a lock.
    """

    def __init__(
        self, client: AsyncKeyValueCalls, name: bytes | str, *, ttl: float = TTL_S, owner: bytes | str = b""
    ) -> None:
        super().__init__(client, name, ttl, owner, 1)


class AsyncSemaphore(_AsyncHeld):
    """A `Semaphore` for asyncio.

    Args:
        client: an `AsyncClient`.
        name, permits, ttl, owner: as for `Semaphore`.

    Raises:
        InvalidConfig: `permits` is out of bounds.
    """

    def __init__(
        self,
        client: AsyncKeyValueCalls,
        name: bytes | str,
        permits: int,
        *,
        ttl: float = TTL_S,
        owner: bytes | str = b"",
    ) -> None:
        super().__init__(client, name, ttl, owner, _checked(permits))


def _checked(permits: int) -> int:
    if type(permits) is not int or not 1 <= permits <= MAX_PERMITS:
        raise InvalidConfig("permits", permits, f"1 to {MAX_PERMITS}")
    return permits
