"""Transactions of the key-value store: several changes under conditions, all or nothing, in one log entry."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Generic, Self, TypeVar

from actors.arguments import as_bytes
from actors.errors import LeaseExpired
from raft.machines import kv_transactions
from raft.machines.kv import NO_LEASE, Result
from raft.machines.kv_commands import DELETE, GET, PUT
from raft.machines.kv_transactions import ABSENT, PRESENT, REVISION, VALUE

from .kv_access import KeyValueAccess
from .leases import Granted, lease_id
from .ranges import Item

T = TypeVar("T", bound="Terms")

Commit = Callable[[bytes, float], Result]  # applies a command within a timeout, in seconds


@dataclass(frozen=True)
class Outcome:
    """The result of a transaction.

    Attributes:
        succeeded: whether all conditions held. If not, the operations after `otherwise` were done.
        revision: the revision of the store afterwards. If the transaction changed anything, this is the revision of its
            last change.
        results: one result for each operation that was done: the revision for a put, an `Item` or None for a get, and
            for a delete whether the key existed.
    """

    succeeded: bool
    revision: int
    results: list[int | bool | Item | None]


class Terms:
    """Conditions, the operations to do if all of them hold, and the operations to do otherwise.

    Each method returns the object itself, so that calls can be chained. Without conditions the operations are always
    done.
    """

    def __init__(self) -> None:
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
        """Add a condition: the last change of the key must have this revision; 0 means that the key must not exist."""
        return self._if(REVISION, key, revision)

    def put(self, key: bytes | str, value: bytes | str, *, lease: int | Granted = 0) -> Self:
        """Store a value under a key, attached to a lease if one is given."""
        self._operations.append((PUT, as_bytes("key", key), as_bytes("value", value), lease_id(lease)))
        return self

    def get(self, key: bytes | str) -> Self:
        """Read a key, after the operations before this one; the `Item` or None goes to the results."""
        self._operations.append((GET, as_bytes("key", key), None, 0))
        return self

    def delete(self, key: bytes | str) -> Self:
        """Delete a key."""
        self._operations.append((DELETE, as_bytes("key", key), None, 0))
        return self

    def otherwise(self) -> Self:
        """Begin the operations that are done if a condition does not hold."""
        self._operations = self._otherwise
        return self

    def encode(self) -> bytes:
        """Return the transaction as a command.

        Raises:
            OutOfBounds: there are more than 128 conditions, or more than 128 operations before or after `otherwise`;
                all together exceed 2 MiB; or a key, value or revision is invalid.
        """
        return kv_transactions.encode(self._conditions, self._then, self._otherwise)

    def _if(self, kind: int, key: bytes | str, operand: Any = None) -> Self:
        self._conditions.append((kind, as_bytes("key", key), operand))
        return self


class Transaction(Terms):
    """A transaction: operations that take effect together, or not at all.

        outcome = client.txn().if_absent("lock").put("lock", "me").otherwise().get("lock").commit()
        if not outcome.succeeded:
            print("the lock belongs to", outcome.results[0].value)

    `if_…` adds a condition. `put`, `get` and `delete` add an operation, which is done if all conditions hold; after
    `otherwise`, they add operations that are done if one does not. Nothing is sent before `commit`.

    Args:
        commit: applies a command within a timeout.
    """

    def __init__(self, commit: Commit) -> None:
        super().__init__()
        self._commit = commit

    def commit(self, timeout: float = 5.0) -> Outcome:
        """Apply the transaction exactly once, and return its outcome.

        Args:
            timeout: seconds, 0 or more.

        Raises:
            OutOfBounds: the transaction is too large, or contains something invalid (see `encode`); nothing was sent.
            LeaseExpired: a lease has ended, or never existed; nothing was done.
            CommandRefused: its gets would return more than 2 MiB; nothing was done.
            InvalidConfig, Unavailable, OutcomeUnknown, NotKeyValue, ClusterClosed, ClientClosed: as for `put` of the
                client.
        """
        return outcome_of(self._commit(self.encode(), timeout))


class Collected(Generic[T]):
    """Changes that are collected first, and then made together.

    Args:
        transaction: an empty transaction.
        timeout: seconds that the commit may take.

    Attributes:
        outcome: the outcome of the commit; None before it, and if there were no changes.
    """

    def __init__(self, transaction: T, timeout: float) -> None:
        self.outcome: Outcome | None = None
        self._transaction = transaction
        self._timeout = timeout

    def put(self, key: bytes | str, value: bytes | str, *, lease: int | Granted = 0) -> None:
        """Store a value under a key, attached to a lease if one is given; raise `OutOfBounds` if a value is invalid."""
        self._transaction.put(key, value, lease=lease)

    def delete(self, key: bytes | str) -> None:
        """Delete a key; raise `OutOfBounds` if it is invalid."""
        self._transaction.delete(key)


class Batch(Collected[Transaction]):
    """Changes that take effect together at the end of a `with` statement; see `TransactionCalls.batch`.

    If the `with` statement raises an error, no change is made.
    """

    def __enter__(self) -> Self:
        return self

    def __exit__(self, exception_type: type[BaseException] | None, *_: object) -> None:
        if exception_type is None and not self._transaction.is_empty:
            self.outcome = self._transaction.commit(self._timeout)


class TransactionCalls(KeyValueAccess):
    """The calls that make several changes at once."""

    def txn(self) -> Transaction:
        """Return an empty transaction, to which you add conditions and operations.

            client.txn().if_value("state", "ready").put("state", "busy").commit()

        Nothing is sent before `commit`. See `Transaction`.
        """
        return Transaction(self._command)

    def batch(self, timeout: float = 5.0) -> Batch:
        """Return a batch: the changes in its `with` statement take effect together at the end, or not at all.

            with client.batch() as batch:
                batch.put("a", "1")
                batch.delete("b")

        If the statement raises an error, no change is made. A batch holds at most 128 changes and 2 MiB. The end of the
        statement raises the same errors as `Transaction.commit`.

        Args:
            timeout: seconds that the commit may take, 0 or more.
        """
        return Batch(self.txn(), timeout)


def outcome_of(result: Result) -> Outcome:
    """Return the outcome of a transaction from the store's result.

    Raises:
        LeaseExpired: a lease has ended, or never existed; nothing was done.
    """
    if result.outcome == NO_LEASE:
        raise LeaseExpired(result.value)
    succeeded, revision, results = result.value
    return Outcome(succeeded, revision, [Item(*one) if type(one) is tuple else one for one in results])
