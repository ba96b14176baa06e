"""Transactions."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from fastapi import APIRouter
from pydantic import BaseModel, Field

from quorate.client.transactions import AsyncTransaction
from raft.machines.kv_transactions import MAX_PARTS

from .callers import Caller
from .models import Data, Item, Key, LeaseId, Revision, Strict, Ttl, to_bytes
from .problems import documented
from .routing import StrictRoute, Timeout

router = APIRouter(route_class=StrictRoute, tags=["keys"])


class ValueCondition(Strict):
    """The key holds this value."""

    check: Literal["value"]
    key: Key
    value: Data

    def add_to(self, transaction: AsyncTransaction) -> None:
        transaction.if_value(to_bytes(self.key), to_bytes(self.value))


class RevisionCondition(Strict):
    """The key was last changed at this revision; 0 means that it does not exist."""

    check: Literal["revision"]
    key: Key
    revision: Revision

    def add_to(self, transaction: AsyncTransaction) -> None:
        transaction.if_revision(to_bytes(self.key), self.revision)


class PresentCondition(Strict):
    """The key exists."""

    check: Literal["present"]
    key: Key

    def add_to(self, transaction: AsyncTransaction) -> None:
        transaction.if_present(to_bytes(self.key))


class AbsentCondition(Strict):
    """The key does not exist."""

    check: Literal["absent"]
    key: Key

    def add_to(self, transaction: AsyncTransaction) -> None:
        transaction.if_absent(to_bytes(self.key))


class PutResult(BaseModel):
    """The result of a put."""

    op: Literal["put"]
    revision: Revision


class GetResult(BaseModel):
    """The result of a get."""

    op: Literal["get"]
    item: Item | None = Field(description="Null if the key does not exist.")


class DeleteResult(BaseModel):
    """The result of a delete."""

    op: Literal["delete"]
    deleted: bool = Field(description="Whether the key existed.")


class PutOperation(Strict):
    """Store a value under a key."""

    op: Literal["put"]
    key: Key
    value: Data
    ttl: Ttl | None = Field(None, description="Delete the key after this many seconds.")
    lease: LeaseId | None = Field(None, description="Delete the key with this lease. Not with `ttl`.")

    def add_to(self, transaction: AsyncTransaction) -> None:
        transaction.put(to_bytes(self.key), to_bytes(self.value), lease=self.lease or 0, ttl=self.ttl)

    def report(self, result: Any) -> PutResult:
        return PutResult(op=self.op, revision=result)


class GetOperation(Strict):
    """Read a key, seeing the preceding operations."""

    op: Literal["get"]
    key: Key

    def add_to(self, transaction: AsyncTransaction) -> None:
        transaction.get(to_bytes(self.key))

    def report(self, result: Any) -> GetResult:
        return GetResult(op=self.op, item=None if result is None else Item.of(result))


class DeleteOperation(Strict):
    """Delete a key."""

    op: Literal["delete"]
    key: Key

    def add_to(self, transaction: AsyncTransaction) -> None:
        transaction.delete(to_bytes(self.key))

    def report(self, result: Any) -> DeleteResult:
        return DeleteResult(op=self.op, deleted=result)


Condition = Annotated[
    ValueCondition | RevisionCondition | PresentCondition | AbsentCondition, Field(discriminator="check")
]
Operation = Annotated[PutOperation | GetOperation | DeleteOperation, Field(discriminator="op")]
Result = Annotated[PutResult | GetResult | DeleteResult, Field(discriminator="op")]


class Transaction(Strict):
    """If all `conditions` hold, the operations in `then` run; if not, those in `otherwise`. At most 2 MiB in total."""

    conditions: list[Condition] = Field(default_factory=list, max_length=MAX_PARTS)
    then: list[Operation] = Field(default_factory=list, max_length=MAX_PARTS)
    otherwise: list[Operation] = Field(default_factory=list, max_length=MAX_PARTS)


class TransactionOutcome(BaseModel):
    """The result of a transaction."""

    succeeded: bool = Field(description="Whether all conditions held.")
    revision: Revision = Field(description="The store's revision after the transaction.")
    results: list[Result] = Field(description="One for each operation that ran.")


@router.post("/v1/txn", response_description="One of the two branches ran.", responses=documented(404, 415))
async def commit_transaction(client: Caller, timeout: Timeout, body: Transaction) -> TransactionOutcome:
    """Check conditions and apply operations, atomically."""
    transaction = client.txn()
    for condition in body.conditions:
        condition.add_to(transaction)
    for operation in body.then:
        operation.add_to(transaction)
    for operation in body.otherwise:
        operation.add_to(transaction.otherwise())
    outcome = await transaction.commit(timeout)
    ran = body.then if outcome.succeeded else body.otherwise
    results = [operation.report(result) for operation, result in zip(ran, outcome.results, strict=True)]
    return TransactionOutcome(succeeded=outcome.succeeded, revision=outcome.revision, results=results)
