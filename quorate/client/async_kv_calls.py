"""The calls of an asyncio client for the key-value store."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from actors.arguments import as_bytes
from actors.client.blocking_query import Waiter
from actors.client.deadline import Deadline
from actors.client.stale_read import StaleRead
from actors.runtime.loop import Loop
from raft.driver.requests import LINEARIZABLE
from raft.machines import kv_commands, kv_leases, kv_ranges, kv_transactions
from raft.machines.kv import DONE, Result

from .async_kv import AsyncBatch, AsyncLease, AsyncTransaction, AsyncWatch
from .kv_access import checked
from .leases import Granted, check_kept, check_no_lease, grant_of, granted, lease_id
from .ranges import Page, page_of
from .watches import NO_KEYS, Reach, wanted_of

if TYPE_CHECKING:
    from .kv_calls import KeyValueCalls


class AsyncKeyValueCalls(ABC):
    """The calls of `KeyValueCalls`, as coroutines.

    Attributes:
        loop: the event loop on which they wait.
    """

    loop: Loop

    def in_background(self) -> Callable[[], KeyValueCalls] | None:
        """See `KeyValueAccess.in_background`."""
        return None

    # Single keys

    async def put(
        self,
        key: bytes | str,
        value: bytes | str,
        timeout: float = 5.0,
        *,
        lease: int | Granted = 0,
        ttl: float | None = None,
    ) -> None:
        """Store a value under a key, attached to a lease or with a time to live if given. See `KeyValueCalls.put`."""
        command = kv_commands.put(as_bytes("key", key), as_bytes("value", value))
        if ttl is None and not lease:
            await self._command(command, timeout)
            return
        deadline = Deadline(timeout)
        if ttl is not None:
            check_no_lease(lease)
            lease = await self.grant(ttl, deadline.left_s)
        await self.txn().put(key, value, lease=lease).commit(deadline.left_s)

    async def get(self, key: bytes | str, timeout: float = 5.0, *, consistency: str = LINEARIZABLE) -> bytes | None:
        """Return the value of a key, or None if there is no such key. See `KeyValueCalls.get`."""
        value: bytes | None = (await self._query(kv_commands.get(as_bytes("key", key)), timeout, consistency)).value
        return value

    async def get_stale(
        self, key: bytes | str, timeout: float = 5.0, *, node: str | int | None = None
    ) -> StaleRead[bytes | None]:
        """Return the value of a key on one node, and how old it may be. See `KeyValueCalls.get_stale`."""
        query = kv_commands.get(as_bytes("key", key))
        self._check_key_value()
        stale = await self.read_stale(query, timeout, node=node)
        return StaleRead(stale.value.value, stale.staleness_s)

    async def delete(self, key: bytes | str, timeout: float = 5.0) -> bool:
        """Delete a key, and return whether it existed. See `KeyValueCalls.delete`."""
        return (await self._command(kv_commands.delete(as_bytes("key", key)), timeout)).value is not None

    async def cas(
        self, key: bytes | str, expected: bytes | str | None, value: bytes | str, timeout: float = 5.0
    ) -> bool:
        """Store a value only if the key holds the expected one; return whether it did. See `KeyValueCalls.cas`."""
        expected = None if expected is None else as_bytes("expected", expected)
        command = kv_commands.cas(as_bytes("key", key), expected, as_bytes("value", value))
        return (await self._command(command, timeout)).outcome == DONE

    # Many keys

    def txn(self) -> AsyncTransaction:
        """Return an empty transaction, to which you add conditions and operations. See `TransactionCalls.txn`."""
        return AsyncTransaction(self._command)

    def batch(self, timeout: float = 5.0) -> AsyncBatch:
        """Return a batch: the changes in its `async with` statement take effect together at the end, or not at all.

            async with client.batch() as batch:
                batch.put("a", "1")
                batch.delete("b")

        See `TransactionCalls.batch`.
        """
        return AsyncBatch(self.txn(), timeout)

    async def range(
        self,
        start: bytes | str = b"",
        end: bytes | str | None = None,
        *,
        limit: int = kv_ranges.MAX_LIMIT,
        timeout: float = 5.0,
        consistency: str = LINEARIZABLE,
    ) -> Page:
        """Return the keys from `start` up to, but not including, `end`, with their values. See `RangeCalls.range`."""
        last = None if end is None else as_bytes("key", end)
        return page_of(await self._query(kv_ranges.between(as_bytes("key", start), last, limit), timeout, consistency))

    async def prefix(
        self,
        prefix: bytes | str,
        *,
        limit: int = kv_ranges.MAX_LIMIT,
        timeout: float = 5.0,
        consistency: str = LINEARIZABLE,
    ) -> Page:
        """Return the keys that begin with `prefix`, with their values. See `RangeCalls.prefix`."""
        begin = as_bytes("key", prefix)
        query = kv_ranges.between(begin, kv_ranges.after_prefix(begin), limit)
        return page_of(await self._query(query, timeout, consistency))

    # Leases and watches

    async def grant(self, ttl: float, timeout: float = 5.0) -> AsyncLease:
        """Create a lease. Keys that are stored with it are deleted when it ends. See `LeaseCalls.grant`."""
        return AsyncLease(self, *granted(await self._command(grant_of(ttl), timeout)))

    async def keep_alive(self, lease: int | Granted, timeout: float = 5.0) -> None:
        """Renew a lease for its whole time to live. See `LeaseCalls.keep_alive`."""
        check_kept(await self._command(kv_leases.keep_alive(lease_id(lease)), timeout))

    async def revoke(self, lease: int | Granted, timeout: float = 5.0) -> bool:
        """End a lease, delete its keys, and return whether it still existed. See `LeaseCalls.revoke`."""
        was_there: bool = (await self._command(kv_leases.revoke(lease_id(lease)), timeout)).value
        return was_there

    async def watch(
        self,
        key: bytes | str | None = None,
        *,
        prefix: bytes | str | None = None,
        from_revision: int | None = None,
        timeout: float = 5.0,
    ) -> AsyncWatch:
        """Return an async iterator over the changes of one key, or of all keys with a prefix.

            async with await client.watch(prefix="jobs/") as watch:
                async for event in watch:
                    print(event.revision, event.key, event.value)

        See `WatchCalls.watch`.
        """
        wanted, is_prefix = wanted_of(key, prefix, from_revision)
        deadline = Deadline(timeout)
        newest = await self._newest(deadline.left_s)
        if not newest:  # the store counts no revisions yet; any transaction makes it begin
            _, newest, _ = (await self._command(kv_transactions.encode([], [], []), deadline.left_s)).value
        begin = newest + 1 if from_revision is None else from_revision
        reach = Reach(begin, newest, self._newest)
        return AsyncWatch(await self.waiter(deadline.left_s), self._check_key_value, wanted, is_prefix, begin, reach)

    async def _newest(self, timeout: float) -> int:
        """Return the revision of the store; 0 if it counts no revisions yet."""
        revision: int = (await self._query(NO_KEYS, timeout)).value[0]
        return revision

    async def _command(self, command: bytes, timeout: float) -> Result:
        self._check_key_value()
        return checked(await self.propose(command, timeout))

    async def _query(self, query: bytes, timeout: float, consistency: str = LINEARIZABLE) -> Result:
        self._check_key_value()
        return checked(await self.read(query, timeout, consistency=consistency))

    # Subclasses define these

    @abstractmethod
    async def propose(self, command: bytes, timeout: float = 5.0) -> Any:
        """Apply a command exactly once, and return the store's result."""

    @abstractmethod
    async def read(self, query: Any, timeout: float = 5.0, *, consistency: str = LINEARIZABLE) -> Any:
        """Return the store's answer to a query."""

    @abstractmethod
    async def read_stale(self, query: Any, timeout: float = 5.0, *, node: str | int | None = None) -> StaleRead[Any]:
        """Return the answer of one node's store to a query, and how old it may be."""

    @abstractmethod
    async def waiter(self, timeout: float = 5.0) -> Waiter:
        """Return an object that waits for changes of the store."""

    @abstractmethod
    def _check_key_value(self) -> None: ...
