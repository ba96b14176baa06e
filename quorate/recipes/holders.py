"""The common part of locks, semaphores and elections: something that an object holds while it has its turn."""

from __future__ import annotations

from quorate.client.kv_calls import AsyncKeyValueCalls, KeyValueCalls
from quorate.client.transactions import AsyncTransaction, Transaction

from .clients import awaitable, coroutines_of
from .wait_queue import WaitQueue


class Holder:
    """What needs no waiting, and so is the same for every kind of client.

    Args:
        queue: the place of this object.
    """

    def __init__(self, queue: WaitQueue) -> None:
        self._queue = queue

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._queue.name!r})"

    @property
    def lost(self) -> bool:
        """Whether this object held it, but another client may hold it now. Then stop, and release it."""
        return self._queue.is_lost

    @property
    def token(self) -> int:
        """The fencing token, a number that grows from holder to holder.

        Send it with every request to the protected resource, and let the resource refuse a smaller token than it has
        seen before. Then a holder that stood still for a while, and was replaced, can do no harm.

        Raises:
            NotHeld: this object does not hold it.
        """
        return self._queue.token

    def check(self) -> None:
        """Check that this object still holds it; call this between the steps of long work.

        Raises:
            PlaceLost: another client may hold it.
            NotHeld: this object does not hold it.
        """
        self._queue.check()


class QueueHolder(Holder):
    """The common part of the recipes that block.

    Args:
        client, name, ttl: as for `Lock`.
        room: how many may hold it at once.
    """

    def __init__(self, client: KeyValueCalls, name: bytes | str, ttl: float, room: int) -> None:
        self._client = client
        self._calls = coroutines_of(client)
        super().__init__(WaitQueue(self._calls, name, ttl, room))

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until another client may hold it, for at most `timeout` seconds; return whether that is so.

        Call this in a greenlet of its own, to interrupt the work.

        Raises:
            NotHeld: this object does not hold it.
        """
        return self._client.run_here(self._queue.keepalive.wait_lost(timeout))

    def txn(self) -> Transaction:
        """Return a transaction of the key-value store that succeeds only while this object holds it.

            outcome = lock.txn().put("report", text).commit()
            if not outcome.succeeded:
                ...  # another client holds the lock, or may soon; nothing was changed

        Raises:
            NotHeld: this object does not hold it.
        """
        return self._client.txn().if_revision(self._queue.key, self._queue.token)


class AsyncQueueHolder(Holder):
    """The common part of the recipes for asyncio.

    Args:
        client, name, ttl, room: as for `QueueHolder`, but the client is an `AsyncClient`.
    """

    def __init__(self, client: AsyncKeyValueCalls, name: bytes | str, ttl: float, room: int) -> None:
        self._client = awaitable(client)
        super().__init__(WaitQueue(client, name, ttl, room))

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until another client may hold it, for at most `timeout` seconds. See `QueueHolder.wait_lost`."""
        return await self._queue.keepalive.wait_lost(timeout)

    def txn(self) -> AsyncTransaction:
        """Return a transaction that succeeds only while this object holds it. See `QueueHolder.txn`."""
        return self._client.txn().if_revision(self._queue.key, self._queue.token)
