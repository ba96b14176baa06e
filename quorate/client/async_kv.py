"""The transactions, batches, leases and watches of an asyncio client."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Self

from raft.machines.kv import Result

from .leases import Granted
from .transactions import Collected, Outcome, Terms, outcome_of
from .watches import Changes, Event

if TYPE_CHECKING:
    from .async_kv_calls import AsyncKeyValueCalls


class AsyncTransaction(Terms):
    """A transaction: operations that take effect together, or not at all. See `Transaction`.

        outcome = await client.txn().if_absent("lock").put("lock", "me").otherwise().get("lock").commit()

    Args:
        commit: applies a command within a timeout, in seconds.
    """

    def __init__(self, commit: Callable[[bytes, float], Awaitable[Result]]) -> None:
        super().__init__()
        self._commit = commit

    async def commit(self, timeout: float = 5.0) -> Outcome:
        """Apply the transaction exactly once, and return its outcome. See `Transaction.commit`."""
        return outcome_of(await self._commit(self.encode(), timeout))


class AsyncBatch(Collected[AsyncTransaction]):
    """Changes that take effect together at the end of an `async with` statement; see `TransactionCalls.batch`.

    If the `async with` statement raises an error, no change is made.
    """

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, exception_type: type[BaseException] | None, *_: object) -> None:
        if exception_type is None and not self._transaction.is_empty:
            self.outcome = await self._transaction.commit(self._timeout)


class AsyncLease(Granted):
    """A lease with the calls of its holder; see `quorate.client.leases.Granted` for how long it lives.

    Args:
        calls: those of the cluster that granted it.
        id: the lease's id.
        ttl: its time to live, in seconds.
    """

    def __init__(self, calls: AsyncKeyValueCalls, id: int, ttl: float) -> None:
        super().__init__(id, ttl)
        self._calls = calls

    async def keep_alive(self, timeout: float = 5.0) -> None:
        """Renew the lease for its whole time to live. See `LeaseCalls.keep_alive`."""
        await self._calls.keep_alive(self.id, timeout)

    async def revoke(self, timeout: float = 5.0) -> bool:
        """End the lease, delete its keys, and return whether it still existed. See `LeaseCalls.revoke`."""
        return await self._calls.revoke(self.id, timeout)


class AsyncWatch(Changes):
    """The changes of one key, or of all keys with a prefix, as an async iterator that ends when the watch is closed.

    See `quorate.client.watches.Watch`. If a waiting task is canceled, no event is lost: the next call returns it.
    """

    async def next(self, timeout: float | None = None) -> Event | None:
        """Wait for the next event, and return it; None if the time is up or the watch is closed. See `Changes.take`."""
        return await self.take(timeout)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        event = None if self._waiter.closed else await self.take(None)
        if event is None:
            raise StopAsyncIteration
        return event

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()
