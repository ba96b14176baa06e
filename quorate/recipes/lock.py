"""Locks and semaphores, granted in the order in which clients ask for them."""

from __future__ import annotations

from typing import Self

from quorate.actors.arguments import as_bytes
from quorate.client.store.calls import AsyncKeyValueCalls, KeyValueCalls
from quorate.raft.errors import InvalidConfig

from .callers import this_task, this_thread
from .errors import PlaceLost
from .holders import AsyncQueueHolder, QueueHolder
from .wait_queue import TTL_S

MAX_PERMITS = 1000


class _Held(QueueHolder):
    """The common part of `Lock` and `Semaphore`. Not reentrant; each object is one holder."""

    def __init__(self, client: KeyValueCalls, name: bytes | str, ttl: float, owner: bytes | str, permits: int) -> None:
        super().__init__(client, name, ttl, permits)
        self._owner = as_bytes("owner", owner)

    def acquire(self, timeout: float | None = None) -> bool:
        """Wait to become the holder. On timeout, leave the queue and return False.

        Without a timeout this waits indefinitely, even while the cluster is unavailable, which it logs once. With a
        timeout of 0 it does not wait for other holders, and gives the cluster 5 seconds to respond.

        Raises:
            AlreadyHeld: this thread has already acquired this object. Other threads wait until it is released.
            Unavailable, OutcomeUnknown: the cluster did not respond in time. This object is not the holder, but may
                block others until its ttl has passed.
            Overloaded, TooManyReads: every member has too many waiting clients.
            OutOfBounds: the name or the ttl is invalid.
        """
        return self._client.run_here(self._queue.wait(self._owner, timeout, this_thread()))

    def release(self, timeout: float = 5.0) -> None:
        """Release, or raise `NotHeld`.

        If the cluster does not respond in time, the release happens when the ttl expires.
        """
        self._client.run_here(self._queue.leave(timeout))

    @property
    def held(self) -> bool:
        """Whether this object is certain to be a holder."""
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
    """A fair distributed lock. It is not reentrant. Threads and greenlets may share a `Lock` object.

        with Lock(client, "printer") as lock:
            printer.print(page, fence=lock.token)

    A background thread renews the lock's lease, whatever your code is doing. The exception is a `LocalCluster` without
    `background=True`, which is paused while you block: there, let gevent run at least every two thirds of the ttl.

    If the lease is not renewed in time, or someone deletes the lock's key, the lock is `lost` and another client may
    acquire it. Leaving the `with` block then raises `PlaceLost`. A stalled process may notice this late, so if two
    holders at once would do harm, have the protected resource check the fencing `token`.

    Args:
        client: a `Member`, a `Client` or a `LocalCluster`.
        name: 1 to 1000 bytes. The lock's keys start with the name and a slash.
        ttl: the seconds after which a crashed holder loses the lock, at least 0.1.
        owner: stored as the value of the holder's key, for others to read.
    """

    def __init__(
        self, client: KeyValueCalls, name: bytes | str, *, ttl: float = TTL_S, owner: bytes | str = b""
    ) -> None:
        super().__init__(client, name, ttl, owner, 1)


class Semaphore(_Held):
    """Like a `Lock`, but with up to `permits` holders at once.

        with Semaphore(client, "downloads", 3):
            download()

    `permits` is 1 to 1000, and all clients must pass the same number. Each object holds at most one permit, so threads
    that share an object take turns.
    """

    def __init__(
        self, client: KeyValueCalls, name: bytes | str, permits: int, *, ttl: float = TTL_S, owner: bytes | str = b""
    ) -> None:
        super().__init__(client, name, ttl, owner, _checked(permits))


class _AsyncHeld(AsyncQueueHolder):
    """The common part of `AsyncLock` and `AsyncSemaphore`."""

    def __init__(
        self, client: AsyncKeyValueCalls, name: bytes | str, ttl: float, owner: bytes | str, permits: int
    ) -> None:
        super().__init__(client, name, ttl, permits)
        self._owner = as_bytes("owner", owner)

    async def acquire(self, timeout: float | None = None) -> bool:
        """Wait to become the holder. On timeout, leave the queue and return False."""
        return await self._queue.wait(self._owner, timeout, this_task())

    async def release(self, timeout: float = 5.0) -> None:
        """Release, or raise `NotHeld`."""
        await self._queue.leave(timeout)

    @property
    def held(self) -> bool:
        """Whether this object is certain to be a holder."""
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
    """A `Lock` for an `AsyncClient`, with the same arguments and errors.

        async with AsyncLock(client, "printer") as lock:
            await printer.print(page, fence=lock.token)

    A `Lock` and an `AsyncLock` with the same name exclude each other. Tasks may share an `AsyncLock` object.
    """

    def __init__(
        self, client: AsyncKeyValueCalls, name: bytes | str, *, ttl: float = TTL_S, owner: bytes | str = b""
    ) -> None:
        super().__init__(client, name, ttl, owner, 1)


class AsyncSemaphore(_AsyncHeld):
    """A `Semaphore` for an `AsyncClient`, with the same arguments and errors."""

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
