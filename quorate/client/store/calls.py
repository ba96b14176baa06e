"""The data calls of every client: the key-value store, and commands and queries for any state machine.

`AsyncKeyValueCalls` implements them. `KeyValueCalls` is the blocking wrapper around those coroutines, and has the full
docs.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, TypeVar, overload

from quorate.actors.arguments import as_bytes
from quorate.actors.client.blocking_query import Waiter
from quorate.actors.client.deadline import Deadline
from quorate.actors.client.stale_read import StaleRead
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import Loop, run
from quorate.client.dispatch import DispatchedWaiter, Dispatcher
from quorate.client.links import Links
from quorate.raft.driver.requests import LEASE, LINEARIZABLE, STALE
from quorate.raft.errors import InvalidCommand, InvalidConfig
from quorate.raft.machines import kv_commands, kv_leases, kv_ranges
from quorate.raft.machines.kv import DONE, Result
from quorate.raft.machines.session_commands import StoreBytes

from . import operations
from .leases import AsyncLease, Lease
from .mirrors import AsyncMirror, Mirror
from .results import checked, granted, ttl_in_ms
from .scans import AsyncScan, Pager, Scan
from .transactions import AsyncBatch, AsyncTransaction, Batch, Transaction
from .types import BaseLease, Item, LeaseInfo, Page, StoreUsage, lease_id
from .watches import AsyncWatch, Watch

if TYPE_CHECKING:
    from .lease_keepalive import LeaseKeepalive

T = TypeVar("T")

_CONSISTENT = (LINEARIZABLE, LEASE)
_EMPTY_RANGE = kv_ranges.between(b"", b"", 1)  # a query that returns only the store's revision


class KeyValueCalls:
    """The blocking calls that `Client`, `Member` and `LocalCluster` share."""

    def __init__(self, dispatcher: Dispatcher[Links]) -> None:
        self._async = AsyncKeyValueCalls(dispatcher, GEVENT)

    # Single keys

    def put(
        self,
        key: bytes | str,
        value: bytes | str,
        *,
        timeout: float = 5.0,
        lease: int | Lease = 0,
        ttl: float | None = None,
    ) -> None:
        """Store a value under a key.

        Args:
            key: 1 to 1024 bytes.
            value: up to 1 MiB.
            timeout: in seconds.
            lease: attach the key to this lease, so that it is deleted when the lease ends. A `put` without a lease
                detaches the key from its previous lease.
            ttl: delete the key after this many seconds, 0.1 to 31,536,000 (a year). The key gets a lease of its own,
                which ends when the key is overwritten or deleted.

        Raises:
            Unavailable: no leader accepted the write in time. It had no effect.
            OutcomeUnknown: the write was not confirmed in time. It may still take effect, at most once.
            OutOfBounds: the key, value or ttl is invalid, or both `lease` and `ttl` were given. Nothing was sent.
            LeaseExpired: the lease has expired or never existed. Nothing was stored.
            StoreFull: the store would grow beyond its quota. Nothing was stored.
        """
        run(self._async.put(key, value, timeout=timeout, lease=lease, ttl=ttl))

    def put_item(
        self,
        key: bytes | str,
        value: bytes | str,
        *,
        timeout: float = 5.0,
        lease: int | Lease = 0,
        ttl: float | None = None,
    ) -> Item:
        """Like `put`, but return the stored item, with the revision of this write and the key's lease."""
        return run(self._async.put_item(key, value, timeout=timeout, lease=lease, ttl=ttl))

    def get(self, key: bytes | str, timeout: float = 5.0, *, consistency: str = LINEARIZABLE) -> bytes | None:
        """Return the value of a key, or None if it does not exist.

        The read is linearizable: it reflects every write acknowledged before the call. `read` explains `consistency`.

        Raises:
            Unavailable: no member served the read in time.
        """
        return run(self._async.get(key, timeout, consistency=consistency))

    def get_stale(
        self, key: bytes | str, timeout: float = 5.0, *, node: str | int | None = None
    ) -> StaleRead[bytes | None]:
        """Return one member's local value of a key, and how stale it may be.

            stale = client.get_stale("greeting")
            print(stale.value, stale.staleness_s)

        This works without a quorum, but may miss writes acknowledged long ago. `node` and the errors are as for `read`.
        """
        return run(self._async.get_stale(key, timeout, node=node))

    def delete(self, key: bytes | str, timeout: float = 5.0) -> bool:
        """Delete a key and return whether it existed. Fails in the same ways as `put`."""
        return run(self._async.delete(key, timeout))

    def delete_prefix(self, prefix: bytes | str, timeout: float = 5.0, *, allow_empty: bool = False) -> int:
        """Delete all keys that start with `prefix`, and return how many there were.

        Up to 1000 keys are deleted atomically. More are deleted in key order, in batches of 1000, so a call that fails
        may have deleted some of them; it is safe to repeat.

        Args:
            timeout: for each batch, in seconds.
            allow_empty: accept an empty prefix, which deletes every key in the store.

        Raises:
            OutOfBounds: the prefix is invalid, or empty without `allow_empty`. Nothing was sent.
            Unavailable: no leader accepted the first batch in time. Nothing was deleted.
            OutcomeUnknown: some of the keys may have been deleted.
        """
        return run(self._async.delete_prefix(prefix, timeout, allow_empty=allow_empty))

    def cas(
        self,
        key: bytes | str,
        expected: bytes | str | None,
        value: bytes | str,
        timeout: float = 5.0,
        *,
        keep_lease: bool = False,
    ) -> bool:
        """Compare and set: store `value` only if the key holds `expected`, and return whether it did.

            if client.cas("owner", None, "me"):
                print("there was no owner before")

        If `expected` is None, the key must not exist. Like `put`, this detaches the key from its lease or TTL, unless
        `keep_lease` is set. Fails in the same ways as `put`.
        """
        return run(self._async.cas(key, expected, value, timeout, keep_lease=keep_lease))

    @overload
    def incr(self, key: bytes | str, amount: int = 1, *, ttl: float | None = None, timeout: float = 5.0) -> int: ...

    @overload
    def incr(
        self,
        key: bytes | str,
        amount: int = 1,
        *,
        ttl: float | None = None,
        create: bool = True,
        maximum: int | None = None,
        timeout: float = 5.0,
    ) -> int | None: ...

    def incr(
        self,
        key: bytes | str,
        amount: int = 1,
        *,
        ttl: float | None = None,
        create: bool = True,
        maximum: int | None = None,
        timeout: float = 5.0,
    ) -> int | None:
        """Add to the integer under a key, atomically and exactly once, and return the sum.

            if client.incr("logins/ann", ttl=60) > 5:
                print("too many in a minute")

        The value is a signed 64-bit integer in decimal digits. A missing key counts as 0. Fails like `put`.

        Args:
            amount: may be negative.
            ttl: applies only if this call creates the key. An existing key keeps its TTL or lease.
            create: if False, leave a missing key alone, and return None.
            maximum: if the sum would be larger, change nothing, and return None.

        Raises:
            NotANumber: the key holds something else. Nothing was changed.
            CommandRefused: the sum would overflow. Nothing was changed.
        """
        return run(self._async.incr(key, amount, ttl=ttl, create=create, maximum=maximum, timeout=timeout))

    def expire(self, key: bytes | str, ttl: float | None, *, timeout: float = 5.0) -> bool:
        """Have a key deleted `ttl` seconds from now, or never if that is None. Return whether the key exists.

        This is a `put` of the key's current value: it leaves its lease, gets a new revision, and watches see it.
        """
        return run(self._async.expire(key, ttl, timeout=timeout))

    # Many keys

    def txn(self) -> Transaction:
        """Return an empty transaction. Nothing is sent before you call its `commit`.

        Example:
            client.txn().if_value("state", "ready").put("state", "busy").commit()
        """
        return Transaction(self._async._command)

    def batch(self, timeout: float = 5.0) -> Batch:
        """Return a batch of writes, which are committed atomically at the end of its `with` block.

            with client.batch() as batch:
                batch.put("a", "1")
                batch.delete("b")

        If the block raises, nothing is written. A batch holds at most 128 writes and 2 MiB. Leaving the block raises
        the same errors as `Transaction.commit`.
        """
        return Batch(self.txn(), timeout)

    def range(
        self,
        start: bytes | str = b"",
        end: bytes | str | None = None,
        *,
        limit: int = kv_ranges.MAX_LIMIT,
        timeout: float = 5.0,
        consistency: str = LINEARIZABLE,
    ) -> Page:
        """Return a page of the keys from `start` (inclusive) to `end` (exclusive; unbounded by default).

        A page has at most `limit` items, 1 to 1000, and ends early once it reaches 1 MiB. The next page starts at
        `page.next_key`; `scan` reads all pages. `consistency` and the errors are as for `get`.
        """
        return run(self._async.range(start, end, limit=limit, timeout=timeout, consistency=consistency))

    def prefix(
        self,
        prefix: bytes | str,
        *,
        limit: int = kv_ranges.MAX_LIMIT,
        timeout: float = 5.0,
        consistency: str = LINEARIZABLE,
    ) -> Page:
        """Return the first page of the keys that start with `prefix`; `scan` reads all pages.

        Limits and errors are as for `range`. The next page is `range(page.next_key, after_prefix(prefix))`, with
        `after_prefix` from `raft.machines.kv_ranges`.
        """
        return run(self._async.prefix(prefix, limit=limit, timeout=timeout, consistency=consistency))

    def usage(self, timeout: float = 5.0) -> StoreUsage:
        """Return the size of the store and its quota.

        Raises:
            Unavailable: no member served the read in time.
        """
        return run(self._async.usage(timeout))

    def scan(
        self,
        prefix: bytes | str | None = None,
        *,
        start: bytes | str | None = None,
        end: bytes | str | None = None,
        page_size: int = kv_ranges.MAX_LIMIT,
        timeout: float = 5.0,
        consistency: str = LINEARIZABLE,
    ) -> Scan:
        """Return an iterator over all keys with a prefix, or from `start` (inclusive) to `end` (exclusive).

            for item in client.scan("jobs/"):
                print(item.key, item.value)

        The first page is read now and the others as needed, so a scan is not a snapshot: later pages may reflect later
        writes. `mirror` provides a snapshot. `timeout` applies to each page. `consistency` and the errors are as for
        `get`.
        """
        return run(Scan(Pager(self._async, prefix, start, end, page_size, consistency), timeout)._fill())

    # Leases and watches

    def grant(self, ttl: float, timeout: float = 5.0, *, keep_alive: bool = False) -> Lease:
        """Create a lease that expires after `ttl` seconds, 0.1 to 31,536,000 (a year), unless it is renewed.

            with client.grant(10, keep_alive=True) as lease:
                client.put("workers/1", "ready", lease=lease)
                while not lease.lost:
                    work()

        With `keep_alive=True`, the lease is renewed in the background until it is revoked or `lost`, or the client is
        closed. Otherwise call its `keep_alive` yourself, for instance after each third of the ttl.

        Fails in the same ways as `put`, and with `TooManyLeases` if 100,000 granted leases exist.
        """
        if keep_alive:
            keepalive = self.run_here(self._async._keepalive_for(ttl, timeout))
            return Lease(self, keepalive.lease.id, keepalive.lease.ttl, keepalive)._warn_if_dropped()
        lease = run(self._async.grant(ttl, timeout))
        return Lease(self, lease.id, lease.ttl)

    def keep_alive(self, lease: int | Lease, timeout: float = 5.0) -> None:
        """Renew a lease for its full time to live. Raises `LeaseExpired` if it has expired or never existed."""
        run(self._async.keep_alive(lease, timeout))

    def revoke(self, lease: int | Lease, timeout: float = 5.0) -> bool:
        """Revoke a lease and delete its keys. Return whether it still existed."""
        return run(self._async.revoke(lease, timeout))

    def lease_info(self, lease: int | Lease, timeout: float = 5.0) -> LeaseInfo:
        """Return a lease's remaining time and its keys.

        Log time advances only with the log, so this call first commits an entry that changes nothing. A reader cannot,
        so it gets an upper bound.

        Raises:
            LeaseExpired: the lease has expired or never existed.
            Unavailable: the cluster did not respond in time.
        """
        return run(self._async.lease_info(lease, timeout))

    def leases(self, timeout: float = 5.0) -> list[LeaseInfo]:
        """Return all leases, including those of keys with a TTL, sorted by id. Fails in the same ways as `lease_info`.

        A long list is read in pages, each within `timeout`, and is then not a snapshot of one moment.
        """
        return run(self._async.leases(timeout))

    def watch(
        self,
        key: bytes | str | None = None,
        *,
        prefix: bytes | str | None = None,
        from_revision: int | None = None,
        timeout: float = 5.0,
        previous: bool = False,
    ) -> Watch:
        """Return an iterator over the changes to one key, or to all keys with a prefix.

            with client.watch(prefix="jobs/") as watch:
                for event in watch:
                    print(event.revision, event.key, event.value)

        Iteration blocks indefinitely; `Watch.next` takes a timeout.

        Args:
            key: the key to watch. Give either this or `prefix`.
            prefix: watch all keys that start with this; it may be empty.
            from_revision: replay changes from this revision on, 1 or more. By default the watch starts now.
            timeout: limits setting up the watch, not the watch itself.
            previous: fill in `Event.previous`.

        Raises:
            OutOfBounds: both or neither of `key` and `prefix` were given, or an argument is invalid.
            Unavailable, OutcomeUnknown: the cluster did not respond in time.
        """
        return run(operations.watch(self._async, Watch, key, prefix, from_revision, timeout, previous))

    def mirror(self, prefix: bytes | str, *, page_size: int = kv_ranges.MAX_LIMIT, timeout: float = 5.0) -> Mirror:
        """Return a local copy of the keys with a prefix, which yields those keys and then every change to them.

            with client.mirror("config/") as mirror:
                for event in mirror:
                    if mirror.synced:
                        reconfigure(mirror.data)

        The copy is complete when this call returns. Unlike a watch, the mirror then recovers from compaction by itself.

        Args:
            prefix: may be empty, to mirror all keys.
            page_size: the number of keys to read per request, 1 to 1000.
            timeout: limits each request of the initial listing, not the mirror itself.

        Raises:
            Unavailable, OutcomeUnknown: the cluster did not respond in time.
            Compacted: in five attempts, the store changed by more than its history between two pages.
        """
        return run(Mirror(self._async, prefix, page_size)._open(lambda: timeout))

    # Any state machine

    def propose(self, command: bytes, timeout: float = 5.0, *, session: bool = True) -> Any:
        """Apply a command on every member and return the state machine's result.

            client = Client("db1:7201", machine=JobQueue)
            waiting = client.propose(b"add wash")

        Args:
            command: passed to the state machine's `apply`.
            timeout: in seconds.
            session: retry while the outcome is unknown, and apply the command exactly once. Without a session the
                command is sent once, and a `LocalCluster` returns the machine's own result object instead of a copy.

        Raises:
            Unavailable: no leader accepted the command in time. It had no effect.
            OutcomeUnknown: the command was not confirmed in time or, without a session, the leader or the connection
                was lost. It may still take effect, at most once. `SessionExpired` is a subclass.
            ResultNotKept: the command was applied, but its result cannot be encoded.
            InvalidCommand: the command is not bytes.
            EntryTooLarge: the command exceeds `Config.max_entry_bytes`, less 25 bytes for the session.
            Unauthorized: the client's key does not permit writes.
            WrongMachine: the cluster runs a different state machine than the client expects.
        """
        return run(self._async.propose(command, timeout, session=session))

    def read(
        self, query: Any, timeout: float = 5.0, *, consistency: str = LINEARIZABLE, node: str | int | None = None
    ) -> Any:
        """Return the state machine's answer to a query, without writing to the log.

        The answer reflects every command acknowledged before the call, whichever member serves it. A failed read is
        retried, on other members too, until the timeout.

        Args:
            query: passed to the state machine's `read`. Over the network, `raft.machines.result_codec` encodes it.
            timeout: in seconds.
            consistency: "linearizable" confirms leadership with a quorum (ReadIndex). "lease" skips that round trip
                while the leader holds a lease. It needs `Config.lease_promise_ms`, and is safe only while clock drift
                stays within `Config.max_clock_drift_ppm`.
            node: the member that must serve the read, by id or by index. By default, any member.

        Raises:
            Unavailable: no member served the read in time.
            UnknownNode: `node` matches no member or endpoint.
            NotAnswerable: the state machine raised an exception. A `LocalCluster` raises that exception itself.
            NotReadable: the state machine of a `LocalCluster` has no `read`.
            UnsupportedResult: the query cannot be encoded.
            WrongMachine: the cluster runs a different state machine than the client expects.
        """
        return run(self._async.read(query, timeout, consistency=consistency, node=node))

    def read_stale(self, query: Any, timeout: float = 5.0, *, node: str | int | None = None) -> StaleRead[Any]:
        """Return one member's local answer to a query, and how stale it may be.

        This works without a quorum, but may miss commands acknowledged long ago. Arguments and errors as for `read`.
        """
        return run(self._async.read_stale(query, timeout, node=node))

    def waiter(self, timeout: float = 5.0) -> Waiter:
        """Return a waiter, which sends blocking queries. The state machine must implement `WatchableMachine`.

        Raises:
            Unavailable: no member was reached in time.
            NotWatchable: the state machine of a `LocalCluster` has no `watcher`.
            WrongMachine: the cluster runs a different state machine than the client expects.
        """
        return run(self._async.waiter(timeout))

    # For recipes

    def run_here(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a recipe's coroutine in the thread that serves the caller's requests, saving a hop for each request."""
        try:
            here = self._async._dispatcher.here()
        except BaseException:
            coroutine.close()  # avoids the warning "never awaited"
            raise
        # A client's own thread guards each request, and would take one nested in this call for a signal handler's.
        return run(here.run(coroutine) if here.is_thread_safe else coroutine)

    def in_background(self) -> Callable[[], KeyValueCalls] | None:
        """Return a factory for the background thread's client; None if this client is not thread-safe."""
        return (lambda: self) if self._async._dispatcher.is_thread_safe else None


class AsyncKeyValueCalls:
    """The coroutines behind `KeyValueCalls`, with the same arguments and errors.

    Attributes:
        loop: the event loop on which they wait.
    """

    def __init__(self, dispatcher: Dispatcher[Links], loop: Loop) -> None:
        self._dispatcher = dispatcher
        self.loop = loop

    # Single keys

    async def put(
        self,
        key: bytes | str,
        value: bytes | str,
        *,
        timeout: float = 5.0,
        lease: int | BaseLease = 0,
        ttl: float | None = None,
    ) -> None:
        """Store a value under a key, optionally attached to a lease or with a time to live."""
        command = kv_commands.put(as_bytes("key", key), as_bytes("value", value))
        if ttl is None and not lease:
            await self._command(command, timeout)
        else:
            await self.put_item(key, value, timeout=timeout, lease=lease, ttl=ttl)

    async def put_item(
        self,
        key: bytes | str,
        value: bytes | str,
        *,
        timeout: float = 5.0,
        lease: int | BaseLease = 0,
        ttl: float | None = None,
    ) -> Item:
        """Like `put`, but return the stored item, with the revision of this write and the key's lease."""
        return await operations.put_item(self, as_bytes("key", key), as_bytes("value", value), lease, ttl, timeout)

    async def get(self, key: bytes | str, timeout: float = 5.0, *, consistency: str = LINEARIZABLE) -> bytes | None:
        """Return the value of a key, or None if it does not exist. The read is linearizable."""
        if consistency not in _CONSISTENT:
            raise _invalid_consistency(consistency, "; see get_stale")
        value: bytes | None = (await self._query(kv_commands.get(as_bytes("key", key)), timeout, consistency)).value
        return value

    async def get_stale(
        self, key: bytes | str, timeout: float = 5.0, *, node: str | int | None = None
    ) -> StaleRead[bytes | None]:
        """Return one member's local value of a key, and how stale it may be."""
        query = kv_commands.get(as_bytes("key", key))
        stale = await self._dispatcher.read(StoreBytes(query), timeout, STALE, node)
        return StaleRead(stale.value.value, stale.staleness_s)

    async def delete(self, key: bytes | str, timeout: float = 5.0) -> bool:
        """Delete a key and return whether it existed."""
        return (await self._command(kv_commands.delete(as_bytes("key", key)), timeout)).value is not None

    async def delete_prefix(self, prefix: bytes | str, timeout: float = 5.0, *, allow_empty: bool = False) -> int:
        """Delete all keys that start with `prefix`, and return how many there were."""
        return await operations.delete_prefix(self, as_bytes("prefix", prefix), allow_empty, timeout)

    async def cas(
        self,
        key: bytes | str,
        expected: bytes | str | None,
        value: bytes | str,
        timeout: float = 5.0,
        *,
        keep_lease: bool = False,
    ) -> bool:
        """Compare and set: store `value` only if the key holds `expected`, and return whether it did."""
        expected = None if expected is None else as_bytes("expected", expected)
        key, value = as_bytes("key", key), as_bytes("value", value)
        command = kv_commands.cas(key, expected, value)
        if keep_lease and expected is not None:
            return await operations.cas_keeping_lease(self, key, expected, value, timeout)
        return (await self._command(command, timeout)).outcome == DONE

    @overload
    async def incr(
        self, key: bytes | str, amount: int = 1, *, ttl: float | None = None, timeout: float = 5.0
    ) -> int: ...

    @overload
    async def incr(
        self,
        key: bytes | str,
        amount: int = 1,
        *,
        ttl: float | None = None,
        create: bool = True,
        maximum: int | None = None,
        timeout: float = 5.0,
    ) -> int | None: ...

    async def incr(
        self,
        key: bytes | str,
        amount: int = 1,
        *,
        ttl: float | None = None,
        create: bool = True,
        maximum: int | None = None,
        timeout: float = 5.0,
    ) -> int | None:
        """Add to the integer under a key, atomically and exactly once, and return the sum."""
        from . import updates  # few programs need it

        return await updates.incr(self, as_bytes("key", key), amount, ttl, create, maximum, timeout)

    async def expire(self, key: bytes | str, ttl: float | None, *, timeout: float = 5.0) -> bool:
        """Have a key deleted `ttl` seconds from now, or never if that is None. Return whether the key exists."""
        from . import updates  # few programs need it

        return await updates.expire(self, as_bytes("key", key), ttl, timeout)

    # Many keys

    def txn(self) -> AsyncTransaction:
        """Return an empty transaction. Nothing is sent before you await its `commit`."""
        return AsyncTransaction(self._command)

    def batch(self, timeout: float = 5.0) -> AsyncBatch:
        """Return a batch of writes, which are committed atomically at the end of its `async with` block."""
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
        """Return a page of the keys from `start` (inclusive) to `end` (exclusive; unbounded by default)."""
        deadline = Deadline(timeout)
        page = first = await self._page(start, end, limit, timeout, consistency)
        while not page.items and page.next_key is not None:  # the member has skipped thousands of expired keys
            page = await self._page(page.next_key, end, limit, deadline.left_s, consistency)
        return Page(page.items, first.revision, page.next_key)  # a watch must cover the skipped keys too

    async def _page(
        self, start: bytes | str, end: bytes | str | None, limit: int, timeout: float, consistency: str
    ) -> Page:
        query = kv_ranges.between(as_bytes("key", start), None if end is None else as_bytes("key", end), limit)
        if consistency not in _CONSISTENT:
            raise _invalid_consistency(consistency)
        return await operations.read_page(self, query, timeout, consistency)

    async def prefix(
        self,
        prefix: bytes | str,
        *,
        limit: int = kv_ranges.MAX_LIMIT,
        timeout: float = 5.0,
        consistency: str = LINEARIZABLE,
    ) -> Page:
        """Return a page of the keys that start with `prefix`."""
        start = as_bytes("prefix", prefix)
        return await self.range(
            start, kv_ranges.after_prefix(start), limit=limit, timeout=timeout, consistency=consistency
        )

    async def usage(self, timeout: float = 5.0) -> StoreUsage:
        """Return the size of the store and its quota."""
        return await operations.usage(self, timeout)

    async def scan(
        self,
        prefix: bytes | str | None = None,
        *,
        start: bytes | str | None = None,
        end: bytes | str | None = None,
        page_size: int = kv_ranges.MAX_LIMIT,
        timeout: float = 5.0,
        consistency: str = LINEARIZABLE,
    ) -> AsyncScan:
        """Return an async iterator over all keys with a prefix, or from `start` (inclusive) to `end` (exclusive).

        Example:
            async for item in await client.scan("jobs/"):
                print(item.key, item.value)
        """
        return await AsyncScan(Pager(self, prefix, start, end, page_size, consistency), timeout)._fill()

    # Leases and watches

    async def grant(self, ttl: float, timeout: float = 5.0, *, keep_alive: bool = False) -> AsyncLease:
        """Create a lease that expires after `ttl` seconds unless it is renewed; `keep_alive=True` renews it for you."""
        if keep_alive:
            keepalive = await self._keepalive_for(ttl, timeout)
            return AsyncLease(self, keepalive.lease.id, keepalive.lease.ttl, keepalive)._warn_if_dropped()
        ttl_ms = ttl_in_ms(ttl)
        id = granted(await self._command(kv_leases.grant(ttl_ms), timeout))
        return AsyncLease(self, id, ttl_ms / 1000)

    async def keep_alive(self, lease: int | BaseLease, timeout: float = 5.0) -> None:
        """Renew a lease for its full time to live. Raises `LeaseExpired` if it has expired or never existed."""
        await operations.renew(self, lease_id(lease), timeout)

    async def revoke(self, lease: int | BaseLease, timeout: float = 5.0) -> bool:
        """Revoke a lease and delete its keys. Return whether it still existed."""
        if isinstance(lease, BaseLease):
            lease._stop_renewing()
        existed: bool = (await self._command(kv_leases.revoke(lease_id(lease)), timeout)).value
        return existed

    async def lease_info(self, lease: int | BaseLease, timeout: float = 5.0) -> LeaseInfo:
        """Return a lease's remaining time and its keys. Raises `LeaseExpired` if it has expired or never existed."""
        return await operations.lease_info(self, lease_id(lease), timeout)

    async def leases(self, timeout: float = 5.0) -> list[LeaseInfo]:
        """Return all leases, including those of keys with a TTL, sorted by id."""
        return await operations.leases(self, timeout)

    async def watch(
        self,
        key: bytes | str | None = None,
        *,
        prefix: bytes | str | None = None,
        from_revision: int | None = None,
        timeout: float = 5.0,
        previous: bool = False,
    ) -> AsyncWatch:
        """Return an async iterator over the changes to one key, or to all keys with a prefix.

            async with await client.watch(prefix="jobs/") as watch:
                async for event in watch:
                    print(event.revision, event.key, event.value)

        The timeout limits setting up the watch, not the watch itself.
        """
        return await operations.watch(self, AsyncWatch, key, prefix, from_revision, timeout, previous)

    async def mirror(
        self, prefix: bytes | str, *, page_size: int = kv_ranges.MAX_LIMIT, timeout: float = 5.0
    ) -> AsyncMirror:
        """Return a local copy of the keys with a prefix, which yields those keys and then every change to them.

        Example:
            async with await client.mirror("config/") as mirror:
                async for event in mirror:
                    print(event.key, event.value)
        """
        return await AsyncMirror(self, prefix, page_size)._open(lambda: timeout)

    # Any state machine

    async def propose(self, command: bytes, timeout: float = 5.0, *, session: bool = True) -> Any:
        """Apply a command on every member and return the state machine's result."""
        if type(command) is not bytes:
            self._check_open()
            raise InvalidCommand(command)
        return await self._dispatcher.propose(command, timeout, session)

    async def read(
        self, query: Any, timeout: float = 5.0, *, consistency: str = LINEARIZABLE, node: str | int | None = None
    ) -> Any:
        """Return the state machine's answer to a query, without writing to the log. The read is linearizable."""
        if consistency not in _CONSISTENT:
            raise _invalid_consistency(consistency, "; see read_stale")
        return await self._dispatcher.read(query, timeout, consistency, node)

    async def read_stale(self, query: Any, timeout: float = 5.0, *, node: str | int | None = None) -> StaleRead[Any]:
        """Return one member's local answer to a query, and how stale it may be."""
        stale: StaleRead[Any] = await self._dispatcher.read(query, timeout, STALE, node)
        return stale

    async def waiter(self, timeout: float = 5.0) -> Waiter:
        """Return a waiter, which sends blocking queries. The state machine must implement `WatchableMachine`."""
        first = await self._dispatcher.call(lambda core, deadline: core.machine_waiter(deadline), timeout, is_read=True)
        return DispatchedWaiter(self._dispatcher, first)

    # For recipes

    def in_background(self) -> Callable[[], KeyValueCalls] | None:
        """Return a factory for the background thread's client; None if this client is not thread-safe."""
        return KeyValueCalls(self._dispatcher).in_background()

    # Internals

    async def _command(self, command: bytes, timeout: float) -> Result:
        return checked(await self._dispatcher.propose(StoreBytes(command), timeout))

    async def _query(self, query: bytes, timeout: float, consistency: str = LINEARIZABLE) -> Result:
        return checked(await self._dispatcher.read(StoreBytes(query), timeout, consistency))

    async def _keepalive_for(self, ttl: float, timeout: float) -> LeaseKeepalive:
        from .lease_keepalive import LeaseKeepalive  # imports gevent

        return await LeaseKeepalive.begin(self, ttl, timeout)

    def _check_open(self) -> None:
        self._dispatcher.here().core.check_open()

    async def _revision(self, timeout: float) -> int:
        revision: int = (await self._query(_EMPTY_RANGE, timeout)).value[0]
        return revision


def _invalid_consistency(consistency: str, hint: str = "") -> InvalidConfig:
    return InvalidConfig("consistency", consistency, f'"{LINEARIZABLE}" or "{LEASE}"{hint}')
