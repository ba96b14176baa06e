"""The base classes of locks, semaphores and elections, whose holders are the first entries in a `WaitQueue`."""

from __future__ import annotations

from quorate.client.store.calls import AsyncKeyValueCalls, KeyValueCalls
from quorate.client.store.transactions import AsyncTransaction, Transaction

from .clients import awaitable, coroutines_of
from .wait_queue import WaitQueue


class Holder:
    """The non-blocking methods, which are the same for every kind of client."""

    def __init__(self, queue: WaitQueue) -> None:
        self._queue = queue

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._queue.name!r})"

    @property
    def lost(self) -> bool:
        """Whether the holder's key is gone or its lease may have expired. If true, stop work and release."""
        return self._queue.is_lost

    @property
    def token(self) -> int:
        """The fencing token, which increases with each new holder. Raises `NotHeld` unless this object is the holder.

        Send it with every request to the protected resource, and have the resource reject tokens lower than the highest
        it has seen. A holder that stalled and was replaced can then do no harm.
        """
        return self._queue.token

    def check(self) -> None:
        """Raise `PlaceLost` if `lost`, or `NotHeld` if not acquired. Call this between the steps of a long job."""
        self._queue.check()


class QueueHolder(Holder):
    """The base of the blocking recipes; `permits` clients can be holders at once."""

    def __init__(self, client: KeyValueCalls, name: bytes | str, ttl: float, permits: int) -> None:
        self._client = client
        self._calls = coroutines_of(client)
        super().__init__(WaitQueue(self._calls, name, ttl, permits))

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until `lost` becomes true; return False on timeout. Raises `NotHeld` if not acquired.

        Call this in a separate greenlet to interrupt your work when the lease is lost.
        """
        return self._client.run_here(self._queue.keepalive.wait_lost(timeout))

    def txn(self) -> Transaction:
        """Return a transaction that succeeds only while this object is the holder. Raises `NotHeld` if not acquired.

        Example:
            outcome = lock.txn().put("report", text).commit()
            if not outcome.succeeded:
                ...  # the lock was lost; nothing was changed
        """
        return self._client.txn().if_revision(self._queue.key, self._queue.token)


class AsyncQueueHolder(Holder):
    """The base of the asyncio recipes."""

    def __init__(self, client: AsyncKeyValueCalls, name: bytes | str, ttl: float, permits: int) -> None:
        self._client = awaitable(client)
        super().__init__(WaitQueue(client, name, ttl, permits))

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until `lost` becomes true; return False on timeout."""
        return await self._queue.keepalive.wait_lost(timeout)

    def txn(self) -> AsyncTransaction:
        """Return a transaction that succeeds only while this object is the holder."""
        return self._client.txn().if_revision(self._queue.key, self._queue.token)
