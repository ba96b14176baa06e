"""The key-value calls that take several requests, or depend on the cluster's feature level. See `calls` for docs."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, TypeVar

from quorate.actors.arguments import as_bytes
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import CommandRefused, LeaseExpired, TookEffect
from quorate.client.dispatch import DispatchedWaiter
from quorate.raft.errors import NoEffect, OutcomeUnknown, ProposalRefused
from quorate.raft.machines import kv_commands, kv_history, kv_leases, kv_quota, kv_ranges, kv_transactions
from quorate.raft.machines.kv import NO_LEASE
from quorate.raft.machines.kv_commands import CACHE_LEVEL, COUNTING_LEVEL, DELETE_RANGE, SET_QUOTA, OutOfBounds

from .protocols import Store
from .results import in_doubt_without_result, is_unsupported
from .types import BaseLease, Item, LeaseInfo, Page, StoreUsage, lease_id
from .watches import BaseWatch, RestoreDetector

LEVEL_PAUSE_S = 0.25  # between attempts to set the quota while the feature level is too low

_NO_OP = kv_transactions.encode([], [], [])

W = TypeVar("W", bound=BaseWatch)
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
    delete_batch = _delete_batch
    total = 0
    while start is not None:
        try:
            with in_doubt_without_result():
                count, start = await delete_batch(calls, start, end, timeout)
        except NoEffect as error:
            if isinstance(error, CommandRefused) and is_unsupported(error, DELETE_RANGE):
                delete_batch = _read_and_delete_batch
                continue
            if not total:
                raise
            raise OutcomeUnknown(f"{total} keys were deleted, and then the next batch failed ({error})") from error
        total += count
    return total


async def _delete_batch(calls: Store, start: bytes, end: bytes | None, timeout: float) -> tuple[int, bytes | None]:
    count, next_key = (await calls._command(kv_ranges.delete_between(start, end), timeout)).value
    return count, next_key


async def _read_and_delete_batch(
    calls: Store, start: bytes, end: bytes | None, timeout: float
) -> tuple[int, bytes | None]:
    deadline = Deadline(timeout)
    page = await calls.range(start, end, limit=kv_transactions.MAX_PARTS, timeout=timeout)
    deletion = calls.txn()
    for item in page.items:
        deletion.delete(item.key)
    return (await deletion.commit(deadline.left_s)).results.count(True), page.next_key


async def watch(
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
    deadline = Deadline(timeout)
    with suppress(CommandRefused):  # by a release without eviction
        result = await calls._query(kv_commands.FULL_USAGE, timeout)
        return StoreUsage(*result.value)
    return StoreUsage(*await _new_query(calls, kv_commands.usage(), "report its usage", deadline.left_s))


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
    listed, resume = await _new_query(calls, query, "list leases", timeout)
    return [LeaseInfo(id, ttl_ms / 1000, left_ms / 1000, list(keys)) for id, ttl_ms, left_ms, keys in listed], resume


async def _new_query(calls: Store, query: bytes, purpose: str, timeout: float) -> Any:
    """Return the answer to a query that members of release 0.1 do not have."""
    try:
        return (await calls._query(query, timeout)).value
    except CommandRefused as error:
        if is_unsupported(error, query[0]):
            raise CommandRefused(f"a member that runs version 0.1 cannot {purpose}; upgrade all members") from None
        raise


async def set_quota(calls: Store, quota: int | None, timeout: float) -> None:
    """Set the quota."""
    too_low = (
        f"a quota needs feature level {COUNTING_LEVEL}; run version 0.2 or later on all members, without "
        "--feature-level"
    )
    await _set_limit(calls, kv_quota.set_quota(quota), too_low, timeout)


async def set_eviction_budget(calls: Store, budget: int | None, timeout: float) -> None:
    """Set the budget of the evictable keys."""
    too_low = f"eviction needs feature level {CACHE_LEVEL}; upgrade all members, and run none with --feature-level"
    await _set_limit(calls, kv_quota.set_budget(budget), too_low, timeout)


async def _set_limit(calls: Store, command: bytes, too_low: str, timeout: float) -> None:
    """Repeat a command while the feature level is too low, as it is for a moment after a start or an upgrade."""
    deadline = Deadline(timeout)
    while True:
        try:
            await calls._command(command, deadline.left_s)
            return
        except CommandRefused as error:
            if not is_unsupported(error, SET_QUOTA) and kv_quota.BAD_FLAG not in str(error):
                raise
        await calls.loop.sleep(min(LEVEL_PAUSE_S, deadline.left_s))
        if deadline.left_s < 3 * LEVEL_PAUSE_S:  # leave the last attempt time to finish
            raise CommandRefused(too_low)
