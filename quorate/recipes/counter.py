"""A counter that many clients can update concurrently."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.actors.arguments import as_bytes
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import CommandRefused, NotANumber
from quorate.client.store.calls import AsyncKeyValueCalls, KeyValueCalls
from quorate.client.store.updates import rewrite
from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.kv import DONE, Result
from quorate.raft.machines.kv_commands import PUT, OutOfBounds
from quorate.raft.machines.kv_updates import OVERFLOW

from .clients import awaitable, coroutines_of

if TYPE_CHECKING:
    from quorate.raft.machines.kv_updates import Resolved


class Counter:
    """An integer stored under a key as decimal digits. A missing key counts as 0.

        visits = Counter(client, "visits")
        visits.add()  # 1

    A key that has a lease or a time to live keeps it.

    Each addition takes effect exactly once, even across leader changes. It is one log entry, see `Client.incr`.
    Below feature level 7, or beyond 64 bits, concurrent additions conflict and are retried.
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
        except (NotANumber, OutOfBounds):
            pass
        except CommandRefused as error:
            if OVERFLOW not in str(error):
                raise
        return await self._add_beyond_64_bits(amount, deadline)

    async def _add_beyond_64_bits(self, amount: int, deadline: Deadline) -> int:
        """Add with Python's integers, which have no bounds, and more spellings than the store's."""

        def resolve(value: bytes | None, lease: int) -> Resolved:
            number = amount + (0 if value is None else self._number(value))
            return (PUT, self._key, b"%d" % number, lease), Result(DONE, number)

        result = await rewrite(self._client, self._key, resolve, deadline)
        return int(result.value)

    def _number(self, value: bytes) -> int:
        try:
            return int(value)
        except ValueError:
            raise NotANumber(self._key, value) from None
