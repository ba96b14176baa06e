"""The key-value calls that take several requests. See `calls` for docs."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from quorate.actors.arguments import as_bytes
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import LeaseExpired, TookEffect
from quorate.client.dispatch import DispatchedWaiter
from quorate.raft.errors import NoEffect, OutcomeUnknown, ProposalRefused
from quorate.raft.machines import kv_commands, kv_history, kv_leases, kv_ranges, kv_transactions
from quorate.raft.machines.kv import NO_LEASE
from quorate.raft.machines.kv_commands import OutOfBounds

from .protocols import Store
from .results import in_doubt_without_result
from .types import BaseLease, Item, LeaseInfo, Page, StoreUsage, lease_id
from .watches import BaseWatch, RestoreDetector

_NO_OP = kv_transactions.encode([], [], [])

_LeasePage = tuple[list[LeaseInfo], tuple[int, bytes] | None]


async def read_page(calls: Store, query: bytes, timeout: float, consistency: str) -> Page:
    """Answer a range query with a page whose revisions are safe to watch from and to compare."""
    deadline = Deadline(timeout)
    revision, items, next_key = (await calls._query(query, timeout, consistency)).value
    if not revision:
        # A store from release 0.1 counts revisions only after its first transaction. If it cannot commit one, the read
        # still succeeds, and a watch from that page raises `Compacted`.
        with suppress(ProposalRefused, OutcomeUnknown, TookEffect):
            await calls._command(_NO_OP, deadline.left_s / 2)
            revision, items, next_key = (await calls._query(query, deadline.left_s, consistency)).value
    return Page([Item(*item) for item in items], revision, next_key)


async def put_item(
    calls: Store, key: bytes, value: bytes, lease: int | BaseLease, ttl: float | None, timeout: float
) -> Item:
    """Store a value, and return it with its revision and lease."""
    _, revision, (result,) = await calls.txn().put(key, value, lease=lease, ttl=ttl)._results(timeout)
    return Item(key, value, revision, lease_id(lease) if ttl is None else result[1])


async def cas_keeping_lease(calls: Store, key: bytes, expected: bytes, value: bytes, timeout: float) -> bool:
    """Replace the expected value, and leave the key on its lease."""
    deadline = Deadline(timeout)
    item: Any = next(iter((await calls.range(key, limit=1, timeout=timeout)).items), None)
    while item is not None and (item.key, item.value) == (key, expected):
        # A key changes its lease only with a put, and ends with its lease, so the revision vouches for the lease.
        change = calls.txn().if_revision(key, item.revision).put(key, value, lease=item.lease)
        with in_doubt_without_result():
            outcome = await change.otherwise().get(key).commit(deadline.left_s)
        if outcome.succeeded:
            return True
        item = outcome.results[0]
    return False


async def delete_prefix(calls: Store, prefix: bytes, allow_empty: bool, timeout: float) -> int:
    """Delete the keys with a prefix, batch by batch, and return their number."""
    if not prefix and not allow_empty:
        raise OutOfBounds("prefix", "empty", "at least 1 byte; to delete every key, pass allow_empty=True")
    start: bytes | None = prefix
    end = kv_ranges.after_prefix(prefix)
    total = 0
    while start is not None:
        try:
            with in_doubt_without_result():
                count, start = (await calls._command(kv_ranges.delete_between(start, end), timeout)).value
        except NoEffect as error:
            if not total:
                raise
            raise OutcomeUnknown(f"{total} keys were deleted, and then the next batch failed ({error})") from error
        total += count
    return total


async def watch[W: BaseWatch](
    calls: Store,
    kind: type[W],
    key: bytes | str | None,
    prefix: bytes | str | None,
    start: int | None,
    timeout: float,
    previous: bool = False,
) -> W:
    """Open a watch at `start`, or else after the store's current revision."""
    if (key is None) == (prefix is None):
        raise OutOfBounds(
            "key",
            "given with a prefix" if key is not None else "missing",
            "given if there is no prefix, and omitted if there is one",
        )
    is_prefix = key is None
    watched = as_bytes("prefix", prefix) if is_prefix else as_bytes("key", key)
    kv_history.changes(watched, is_prefix, 1 if start is None else start)  # validates before anything is sent
    deadline = Deadline(timeout)
    current = await calls._revision(deadline.left_s)
    if not current:  # the store is not counting revisions yet; any transaction starts the count
        _, current, _ = (await calls._command(_NO_OP, deadline.left_s)).value
    start = current + 1 if start is None else start
    detector = RestoreDetector(start, current, calls._revision)
    first = await calls._dispatcher.call(lambda core, left: core.store_waiter(left), deadline.left_s, is_read=True)
    waiter = DispatchedWaiter(calls._dispatcher, first)
    return kind(waiter, calls._check_open, watched, is_prefix, start, detector, previous)


async def usage(calls: Store, timeout: float) -> StoreUsage:
    """Return the size of the store and its quota."""
    result = await calls._query(kv_commands.FULL_USAGE, timeout)
    return StoreUsage(*result.value)


async def renew(calls: Store, lease: int, timeout: float) -> float:
    """Renew a lease and return its TTL in seconds, or raise `LeaseExpired`."""
    result = await calls._command(kv_leases.keep_alive(lease), timeout)
    if result.outcome == NO_LEASE:
        raise LeaseExpired(result.value)
    return float(result.value[1] / 1000)


async def lease_info(calls: Store, lease: int, timeout: float) -> LeaseInfo:
    """Return the state of one lease, or raise `LeaseExpired`."""
    found = await leases(calls, timeout, lease, lease)
    if not found:
        raise LeaseExpired(lease)
    return found[0]


async def leases(
    calls: Store, timeout: float, first: int = 0, last: int = kv_transactions.MAX_NUMBER
) -> list[LeaseInfo]:
    """Return the leases with ids from `first` to `last`."""
    found: dict[int, LeaseInfo] = {}
    page, resume = await lease_page(calls, timeout, first, last)
    while True:
        for lease in page:
            if lease.id in found:
                found[lease.id].keys.extend(lease.keys)
            else:
                found[lease.id] = lease
        if resume is None:
            return list(found.values())
        page, resume = await _read_leases(calls, kv_leases.listing(resume[0], last, resume[1]), timeout)


async def lease_page(calls: Store, timeout: float, first: int, last: int) -> _LeasePage:
    """Return the first page of `leases`, and the lease and key at which the next page starts, if there is one."""
    query = kv_leases.listing(first, last)
    deadline = Deadline(timeout)
    # On an idle cluster, log time is that of the last entry. If no entry can be committed, the times are upper bounds.
    if not calls._dispatcher.here().core.links.is_read_only:
        with suppress(ProposalRefused, OutcomeUnknown, TookEffect):
            await calls._command(_NO_OP, timeout / 2)
    return await _read_leases(calls, query, deadline.left_s)


async def _read_leases(calls: Store, query: bytes, timeout: float) -> _LeasePage:
    listed, resume = (await calls._query(query, timeout)).value
    return [LeaseInfo(id, ttl_ms / 1000, left_ms / 1000, list(keys)) for id, ttl_ms, left_ms, keys in listed], resume
