"""A counter that many clients may change at once."""

from __future__ import annotations

from actors.arguments import as_bytes
from actors.client.deadline import Deadline
from actors.errors import Unavailable
from quorate.client.kv_calls import AsyncKeyValueCalls, KeyValueCalls
from quorate.client.kv_types import Item
from raft.errors import InvalidConfig

from .clients import awaitable, coroutines_of
from .errors import NotANumber


class Counter:
    """A whole number, stored under a key as decimal digits; 0 while the key does not exist.

        visits = Counter(client, "visits")
        visits.add()  # 1

    Each addition takes effect exactly once, even if a leader is lost. Clients that add at the same time make each other
    repeat their attempts. For thousands of additions per second, run a state machine of your own instead (see
    `docs/embedded.md`).

    Args:
        client: a `LocalCluster` or a `Client`.
        key: 1 to 1024 bytes.
    """

    def __init__(self, client: KeyValueCalls, key: bytes | str) -> None:
        self._client = client
        self._counter = AsyncCounter(coroutines_of(client), key)

    def __repr__(self) -> str:
        return repr(self._counter).removeprefix("Async")

    def value(self, timeout: float = 5.0) -> int:
        """Return the number at some moment during this call.

        Raises:
            NotANumber: the value of the key is not a whole number.
            OutOfBounds, InvalidConfig, Unavailable, NotKeyValue: as for `get`.
        """
        return self._client.run_here(self._counter.value(timeout))

    def add(self, amount: int = 1, timeout: float = 5.0) -> int:
        """Add to the number, and return the sum.

        Args:
            amount: a whole number, which may be negative.
            timeout: seconds, 0 or more.

        Raises:
            NotANumber: the value of the key is not a whole number; nothing was changed.
            Unavailable: the cluster did not answer in time, or other clients were always quicker; nothing was changed.
            OutcomeUnknown: the addition may have taken effect, or may still do so, once.
            InvalidConfig: `amount` is not a whole number; nothing was changed.
            OutOfBounds, NotKeyValue: as for `put`.
        """
        return self._client.run_here(self._counter.add(amount, timeout))


class AsyncCounter:
    """A `Counter` for asyncio.

        await AsyncCounter(client, "visits").add()

    Args:
        client: an `AsyncClient`.
        key: 1 to 1024 bytes.
    """

    def __init__(self, client: AsyncKeyValueCalls, key: bytes | str) -> None:
        self._client = awaitable(client)
        self._key = as_bytes("key", key)

    def __repr__(self) -> str:
        return f"AsyncCounter({self._key!r})"

    async def value(self, timeout: float = 5.0) -> int:
        """Return the number at some moment during this call. See `Counter.value`."""
        found = await self._client.get(self._key, timeout)
        return 0 if found is None else self._number(found)

    async def add(self, amount: int = 1, timeout: float = 5.0) -> int:
        """Add to the number, and return the sum. See `Counter.add`."""
        if type(amount) is not int:
            raise InvalidConfig("amount", amount, "a whole number")
        deadline = Deadline(timeout)
        found = (await self._client.txn().get(self._key).commit(deadline.left_s)).results[0]
        while True:
            assert found is None or isinstance(found, Item), found
            number = amount + (0 if found is None else self._number(found.value))
            change = self._client.txn().if_revision(self._key, 0 if found is None else found.revision)
            change.put(self._key, b"%d" % number).otherwise().get(self._key)
            outcome = await change.commit(deadline.left_s)
            if outcome.succeeded:
                return number
            found = outcome.results[0]
            if not deadline.left_s:
                raise Unavailable("other clients were always quicker", deadline.timeout_s, {}, "allow more time")

    def _number(self, value: bytes) -> int:
        try:
            return int(value)
        except ValueError:
            raise NotANumber(self._key, value) from None
