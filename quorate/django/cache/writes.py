"""The cache's writes, on encoded keys and values. The blocking and the asynchronous methods share these coroutines."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from quorate.raft.machines.kv_commands import MAX_VALUE_BYTES
from quorate.raft.machines.kv_transactions import MAX_PARTS

from .entries import EXPIRED

if TYPE_CHECKING:
    from quorate.client.store.calls import AsyncKeyValueCalls

MAX_BATCH_BYTES = MAX_VALUE_BYTES // 2  # of values: a member's log entries hold little more than the largest one

Changes = Mapping[bytes, bytes | None]  # None deletes the key

logger = logging.getLogger("quorate.django")


def fits(data: bytes) -> bool:
    """Whether the store accepts a value of this size. If not, log a warning, without the key, which may be a secret."""
    if len(data) <= MAX_VALUE_BYTES:
        return True
    logger.warning(
        "a value of %d bytes was not cached, because the limit is %d; compress it, or cache it in parts",
        len(data),
        MAX_VALUE_BYTES,
    )
    return False


async def apply(calls: AsyncKeyValueCalls, changes: Changes, ttl: float | None, timeout: float) -> None:
    """Store and delete keys, in as few log entries as possible."""
    for batch in _batches(changes):
        transaction = calls.txn()
        for key, data in batch.items():
            if data is None or ttl == EXPIRED:
                transaction.delete(key)
            else:
                transaction.put(key, data, ttl=ttl)
        await transaction.commit(timeout)


async def add(calls: AsyncKeyValueCalls, key: bytes, data: bytes | None, ttl: float | None, timeout: float) -> bool:
    """Store a value unless the key exists or the value is None, and return whether it was stored."""
    if data is None:
        return False
    transaction = calls.txn().if_absent(key)
    if ttl != EXPIRED:
        transaction.put(key, data, ttl=ttl)
    outcome = await transaction.commit(timeout)
    return outcome.succeeded


async def touch(calls: AsyncKeyValueCalls, key: bytes, ttl: float | None, timeout: float) -> bool:
    """Change a key's TTL, and return whether the key existed."""
    if ttl == EXPIRED:
        return await delete(calls, key, timeout)
    return await calls.expire(key, ttl, timeout=timeout)


async def delete(calls: AsyncKeyValueCalls, key: bytes, timeout: float) -> bool:
    """Delete a key, and return whether it existed."""
    outcome = await calls.txn().delete(key).commit(timeout)  # a plain `delete` would send the old value back
    return outcome.results == [True]


def _batches(changes: Changes) -> Iterator[Changes]:
    batch: dict[bytes, bytes | None] = {}
    batch_bytes = 0
    for key, data in changes.items():
        size_bytes = len(data or b"")
        if batch and (len(batch) == MAX_PARTS or batch_bytes + size_bytes > MAX_BATCH_BYTES):
            yield batch
            batch = {}
            batch_bytes = 0
        batch[key] = data
        batch_bytes += size_bytes
    if batch:
        yield batch
