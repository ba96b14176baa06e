"""A counter that many clients can update concurrently."""

from __future__ import annotations

from typing import Any

from quorate.actors.arguments import as_bytes
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import CommandRefused, NotANumber, Unavailable
from quorate.client.store.calls import AsyncKeyValueCalls, KeyValueCalls
from quorate.client.store.results import in_doubt_without_result
from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.kv_commands import OutOfBounds
from quorate.raft.machines.kv_updates import OVERFLOW

from .clients import awaitable, coroutines_of


class Counter:
    """An integer stored under a key as decimal digits. A missing key counts as 0.

        visits = Counter(client, "visits")
        visits.add()  # 1

    A key that has a lease or a time to live keeps it.

    Each addition takes effect exactly once, even across leader changes. It is one log entry, see `Client.incr`.
    Beyond 64 bits, concurrent additions conflict and are retried.
    """

    def __init__(self, client: KeyValueCalls, key: bytes | str) -> None:
        self._client = client
        self._counter = AsyncCounter(coroutines_of(client), key)

    def __repr__(self) -> str:
        return repr(self._counter).removeprefix("Async")

    def value(self, timeout: float = 5.0) -> int:
        """Return the current value, by a linearizable read. Raises `NotANumber` if the key holds something else."""
        return self._client.run_here(self._counter.value(timeout))

    def add(self, amount: int = 1, timeout: float = 5.0) -> int:
        """Add an integer, which may be negative, and return the new value.

        Raises:
            NotANumber: the key does not hold an integer. Nothing was changed.
            Unavailable: the cluster did not respond in time, or every attempt conflicted. Nothing was changed.
            OutcomeUnknown: the addition may have taken effect, or still may, at most once.
        """
        return self._client.run_here(self._counter.add(amount, timeout))


class AsyncCounter:
    """A `Counter` for an `AsyncClient`, with the same arguments and errors."""

    def __init__(self, client: AsyncKeyValueCalls, key: bytes | str) -> None:
        self._client = awaitable(client)
        self._key = as_bytes("key", key)

    def __repr__(self) -> str:
        return f"AsyncCounter({self._key!r})"

    async def value(self, timeout: float = 5.0) -> int:
        """Return the current value, by a linearizable read."""
        found = await self._client.get(self._key, timeout)
        return 0 if found is None else self._number(found)

    async def add(self, amount: int = 1, timeout: float = 5.0) -> int:
        """Add an integer, which may be negative, and return the new value."""
        if type(amount) is not int:
            raise InvalidConfig("amount", amount, "a whole number")
        deadline = Deadline(timeout)
        try:
            return await self._client.incr(self._key, amount, timeout=timeout)
        except NotANumber, OutOfBounds:
            pass
        except CommandRefused as error:
            if OVERFLOW not in str(error):
                raise
        return await self._add_beyond_64_bits(amount, deadline)

    async def _add_beyond_64_bits(self, amount: int, deadline: Deadline) -> int:
        """Add with Python's integers, which have no bounds, and more spellings than the store's."""
        key = self._key
        with in_doubt_without_result():
            outcome = await self._client.txn().get(key).commit(deadline.left_s)
        while True:
            item: Any = outcome.results[0]
            value, revision, lease = (b"0", 0, 0) if item is None else (item.value, item.revision, item.lease)
            number = self._number(value) + amount
            change = self._client.txn().if_revision(key, revision).put(key, b"%d" % number, lease=lease)
            with in_doubt_without_result():
                outcome = await change.otherwise().get(key).commit(deadline.left_s)
            if outcome.succeeded:
                return number
            if not deadline.left_s:
                cause = "every attempt to update the key conflicted with another client"
                raise Unavailable(cause, deadline.timeout_s, {}, "increase the timeout")

    def _number(self, value: bytes) -> int:
        try:
            return int(value)
        except ValueError:
            raise NotANumber(self._key, value) from None
