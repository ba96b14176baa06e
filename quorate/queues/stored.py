"""A work queue as the store holds it.

These keys, under `quorate/queues/NAME/`, are a stored format:

    values/ID               a job's value, in the encoding of typed machines; written once
    slots/NUMBER            one for each job, numbered below the limit; empty, or its key, priority and trace context
    jobs/ready/ID           the `Record` of a job that waits for a worker
    jobs/held/DUE/ID        that of a job that is delayed, or taken if DUE is 0
    jobs/held/DUE/ID/lease  expires with the delay or with the worker's lease; without it, the job is ready
    dead/ID                 the record of a dead letter
    reserve                 padding, which the first put adds and nothing reads

A job has exactly one record, which moves between these keys. Its id begins with the store's revision at its put, so it
sorts after those of all earlier puts. DUE is wall-clock time, which only orders the jobs: a TTL ends a delay.

The store makes most of these writes itself; see `raft.machines.kv_queues`.
"""

from __future__ import annotations

import json
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from random import SystemRandom
from typing import NamedTuple

from quorate.actors.runtime.loop import VIRTUAL_CLOCK
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.client.store.results import in_doubt_without_result
from quorate.client.store.types import Item
from quorate.raft.errors import InvalidConfig, UsageError
from quorate.raft.machines.kv_commands import QUEUE_ROOT
from quorate.raft.machines.kv_queue_commands import MAX_WALL_MS
from quorate.raft.machines.kv_queue_index import LEASE as LEASE

ROOT = QUEUE_ROOT
MAX_NAME = 200

random = SystemRandom()  # unaffected by forks and by `random.seed`


@dataclass(frozen=True)
class Record:
    """The state of a job, stored as a JSON array. Readers ignore further elements."""

    id: str
    slot: int
    put_ms: int
    attempts: int = 0
    worker: str = ""
    error: str = ""

    @classmethod
    def of(cls, item: Item) -> Record:
        with suppress(ValueError, TypeError, KeyError):
            record = cls(*json.loads(item.value)[:6])
            if list(map(type, vars(record).values())) == [str, int, int, int, str, str]:
                return record
        raise stray_key_error(item.key)

    @property
    def put_at(self) -> datetime:
        return datetime.fromtimestamp(self.put_ms / 1000, UTC)


class Exchanged(NamedTuple):
    """The result of an `Exchange`, as `raft.machines.kv_queues` describes it. `has_ready` may err towards True."""

    accepted: bytes
    claimed: Sequence[tuple[bytes, bytes, int, int, int, bytes]]
    buried: Sequence[bytes]
    stray_key: bytes | None
    has_ready: bool


class StoredJobs:
    """The keys of one queue, for the calls that read or delete them directly."""

    def __init__(self, calls: AsyncKeyValueCalls, name: object) -> None:
        if not (isinstance(name, str) and 0 < len(name) <= MAX_NAME and name.isprintable() and "/" not in name):
            raise InvalidConfig("name", name, f"a string of 1 to {MAX_NAME} printable characters, without a slash")
        self.calls = calls
        self.name = name
        self._prefix = ROOT + name.encode() + b"/"

    def key(self, path: str) -> bytes:
        return self._prefix + path.encode()

    def held_key(self, id: str, due_ms: int = 0) -> bytes:
        return self.key(f"jobs/held/{due_ms:014d}/{id}")

    async def records(self, timeout: float) -> dict[str, list[Record]]:
        """Return the records of the jobs that are "ready", "delayed" and "running"."""
        items = {item.key: item for item in await self._items("jobs/", timeout)}
        found: dict[str, list[Record]] = {"ready": [], "delayed": [], "running": []}
        for key, item in items.items():
            if not key.endswith(LEASE):
                record = Record.of(item)
                held_as = "running" if record.worker else "delayed"
                found[held_as if key + LEASE in items else "ready"].append(record)
        return found

    async def dead(self, timeout: float) -> list[Record]:
        return [Record.of(item) for item in await self._items("dead/", timeout)]

    async def value(self, id: str, timeout: float) -> bytes:
        """Return a job's encoded value; empty if the job is gone."""
        return await self.calls.get(self.key(f"values/{id}"), timeout) or b""

    async def find_dead(self, id: str | None, timeout: float) -> list[tuple[Item, Record]]:
        """Return one dead letter, or all of them."""
        if id is not None and not isinstance(id, str):
            raise InvalidConfig("id", id, "the id of a dead letter, or None for all")
        found = [(item, Record.of(item)) for item in await self._items(f"dead/{id or ''}", timeout)]
        return [(item, record) for item, record in found if id in (None, record.id)]

    async def discard_dead(self, id: str | None, timeout: float) -> int:
        """Delete one dead letter, or all of them, with their values and slots; return how many."""
        count = 0
        for item, record in await self.find_dead(id, timeout):
            change = self.calls.txn().if_revision(item.key, item.revision).delete(item.key)
            change.delete(self.key(f"values/{record.id}")).delete(self.key(f"slots/{record.slot:08x}"))
            with in_doubt_without_result():
                count += (await change.commit(timeout)).succeeded
        return count

    async def _items(self, path: str, timeout: float) -> list[Item]:
        return [item async for item in await self.calls.scan(self.key(path), timeout=timeout)]


def stray_key_error(key: bytes) -> UsageError:
    """Return the error for a key that should hold a record."""
    return UsageError(f"the key {key!r} is under a queue's prefix, but holds no job; delete it")


def wall_ms() -> int:
    """Return the wall clock, within the range that the store accepts."""
    now_ms = int(1000 * (VIRTUAL_CLOCK.get() or time.time)())
    return min(max(now_ms, 0), MAX_WALL_MS)
