"""Transactions and batches: conditional operations that are applied atomically, in one log entry."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Self

from quorate.actors.arguments import as_bytes
from quorate.actors.errors import LeaseExpired
from quorate.actors.runtime.loop import run
from quorate.raft.machines import kv_transactions
from quorate.raft.machines.kv import NO_LEASE, Result
from quorate.raft.machines.kv_commands import DELETE, GET, PUT, PUT_WITH_TTL, OutOfBounds
from quorate.raft.machines.kv_transactions import ABSENT, PRESENT, REVISION, VALUE

from .results import ttl_in_ms
from .types import BaseLease, Item, lease_id


@dataclass(frozen=True)
class Outcome:
    """The result of a transaction.

    Attributes:
        succeeded: whether all conditions held. If not, the operations after `otherwise` ran.
        revision: the store's revision after the transaction, which is the revision of its last write, if any.
        results: one for each operation that ran: the revision for a put, an `Item` or None for a get, and whether the
            key existed for a delete.
    """

    succeeded: bool
    revision: int
    results: list[int | bool | Item | None]


class BaseTransaction:
    """Builds a transaction.

    Methods return `self`, for chaining. If there are no conditions, the operations always run.
    """

    def __init__(self, send: Callable[[bytes, float], Coroutine[Any, Any, Result]]) -> None:
        self._send = send
        self._conditions: list[kv_transactions.Condition] = []
        self._then: list[kv_transactions.Operation] = []
        self._otherwise: list[kv_transactions.Operation] = []
        self._operations = self._then

    @property
    def is_empty(self) -> bool:
        """Whether there are no operations."""
        return not self._then and not self._otherwise

    def if_value(self, key: bytes | str, value: bytes | str) -> Self:
        """Add a condition: the key must hold this value."""
        return self._if(VALUE, key, as_bytes("expected", value))

    def if_absent(self, key: bytes | str) -> Self:
        """Add a condition: the key must not exist."""
        return self._if(ABSENT, key)

    def if_present(self, key: bytes | str) -> Self:
        """Add a condition: the key must exist."""
        return self._if(PRESENT, key)

    def if_revision(self, key: bytes | str, revision: int) -> Self:
        """Add a condition: the key was last changed at this revision. 0 means that it must not exist."""
        return self._if(REVISION, key, revision)

    def put(
        self, key: bytes | str, value: bytes | str, *, lease: int | BaseLease = 0, ttl: float | None = None
    ) -> Self:
        """Store a value under a key, optionally attached to a lease or with a time to live, as in `Client.put`."""
        if ttl is not None and lease:
            raise OutOfBounds("ttl", "given with a lease", "omitted, because the lease already has a TTL")
        operation, number = (PUT, lease_id(lease)) if ttl is None else (PUT_WITH_TTL, ttl_in_ms(ttl))
        self._operations.append((operation, as_bytes("key", key), as_bytes("value", value), number))
        return self

    def get(self, key: bytes | str) -> Self:
        """Read a key, seeing the preceding operations. Its `Item`, or None, appears in the results."""
        self._operations.append((GET, as_bytes("key", key), None, 0))
        return self

    def delete(self, key: bytes | str) -> Self:
        """Delete a key."""
        self._operations.append((DELETE, as_bytes("key", key), None, 0))
        return self

    def otherwise(self) -> Self:
        """Start the else branch: the operations that follow run if any condition fails."""
        self._operations = self._otherwise
        return self

    def encode(self) -> bytes:
        """Return the transaction as a command.

        Raises:
            OutOfBounds: there are more than 128 conditions, or more than 128 operations before or after `otherwise`;
                the transaction exceeds 2 MiB; or a key, value or revision is invalid.
        """
        return kv_transactions.encode(self._conditions, self._then, self._otherwise)

    async def _commit(self, timeout: float) -> Outcome:
        succeeded, revision, results = await self._results(timeout)
        return Outcome(succeeded, revision, [_public(result) for result in results])

    async def _results(self, timeout: float) -> tuple[bool, int, list[Any]]:
        """Commit the transaction, and return the value of its result as `KeyValue.apply` describes it."""
        result = await self._send(self.encode(), timeout)
        if result.outcome == NO_LEASE:
            raise LeaseExpired(result.value)
        value: tuple[bool, int, list[Any]] = result.value
        return value

    def _if(self, kind: int, key: bytes | str, operand: Any = None) -> Self:
        self._conditions.append((kind, as_bytes("key", key), operand))
        return self


def _public(result: Any) -> Any:
    """Convert the result of an operation to its form in `Outcome.results`."""
    if type(result) is tuple:
        return Item(*result)
    return result[0] if type(result) is list else result


class Transaction(BaseTransaction):
    """Conditional operations that are applied atomically. Create one with `txn`.

        outcome = client.txn().if_absent("lock").put("lock", "me").otherwise().get("lock").commit()
        if not outcome.succeeded:
            print("the lock belongs to", outcome.results[0].value)

    The `if_…` methods add conditions. `put`, `get` and `delete` add operations that run if all conditions hold or,
    after `otherwise`, if any fails. Nothing is sent before `commit`.
    """

    def commit(self, timeout: float = 5.0) -> Outcome:
        """Apply the transaction exactly once and return its outcome.

        Raises:
            Unavailable: no leader accepted the transaction in time. It had no effect.
            OutcomeUnknown: the transaction was not confirmed in time. It may still take effect, at most once.
            OutOfBounds: the transaction is invalid or exceeds the limits of `encode`. Nothing was sent.
            LeaseExpired: a lease has expired or never existed. Nothing was changed.
            StoreFull: the store would grow beyond its quota. Nothing was changed.
            CommandRefused: the gets would return more than 2 MiB. Nothing was changed.
        """
        return run(self._commit(timeout))


class AsyncTransaction(BaseTransaction):
    """A `Transaction` for asyncio. Create one with `AsyncClient.txn`."""

    async def commit(self, timeout: float = 5.0) -> Outcome:
        """Apply the transaction exactly once and return its outcome. Raises the errors of `Transaction.commit`."""
        return await self._commit(timeout)


class BaseBatch[T: "BaseTransaction"]:
    """Writes that are collected and then committed together.

    Attributes:
        outcome: the result of the commit; None before it, or if the batch was empty.
    """

    def __init__(self, transaction: T, timeout: float) -> None:
        self.outcome: Outcome | None = None
        self._transaction = transaction
        self._timeout = timeout

    def put(
        self, key: bytes | str, value: bytes | str, *, lease: int | BaseLease = 0, ttl: float | None = None
    ) -> None:
        """Store a value under a key, as in `Client.put`; raise `OutOfBounds` if an argument is invalid."""
        self._transaction.put(key, value, lease=lease, ttl=ttl)

    def delete(self, key: bytes | str) -> None:
        """Delete a key; raise `OutOfBounds` if it is invalid."""
        self._transaction.delete(key)


class Batch(BaseBatch[Transaction]):
    """Writes that are committed atomically at the end of a `with` block, unless it raises. Create one with `batch`."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, exception_type: type[BaseException] | None, *_: object) -> None:
        if exception_type is None and not self._transaction.is_empty:
            self.outcome = self._transaction.commit(self._timeout)


class AsyncBatch(BaseBatch[AsyncTransaction]):
    """A `Batch` for `async with`. Create one with `AsyncClient.batch`."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, exception_type: type[BaseException] | None, *_: object) -> None:
        if exception_type is None and not self._transaction.is_empty:
            self.outcome = await self._transaction.commit(self._timeout)
