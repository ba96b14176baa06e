"""Routes for locks. They use the queue of `quorate.recipes.wait_queue`, as a Python `Lock` of the same name does.

A lock is a queue of keys, whose first entry holds it. A caller's entry is named after its lease. The gateway therefore
needs no state of its own: a request that is repeated, at any gateway, finds the entry that the first attempt wrote.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Annotated, NotRequired, cast

from fastapi import APIRouter, Path, Query, Request, Response
from pydantic import Field

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Compacted, Unavailable
from quorate.client.async_client import AsyncClient
from quorate.client.store.as_json import as_key
from quorate.client.store.held_keys import is_unchanged
from quorate.client.store.types import Item
from quorate.raft.errors import NoEffect, OutcomeUnknown, Overloaded, TooManyReads
from quorate.recipes.wait_queue import FALLBACK_POLL_S, StoredQueue, is_place, place_of

from .callers import Caller
from .models import Key, LeaseId, Revision, Strict
from .problems import Problem, documented
from .routing import StrictRoute, Timeout, path_bytes

PATH = "/v1/locks/{name:rest}"
MAX_NAME_BYTES = 1000
MAX_OWNER_CHARS = 1024  # kept small, because every waiter reads the whole queue
MAX_WAIT_S = 3600
CHECK_S = 5.0  # how often a waiter checks that it is still in the queue

NameInPath = Annotated[
    str, Path(min_length=1, max_length=MAX_NAME_BYTES, description=f"1 to {MAX_NAME_BYTES} bytes, percent-encoded.")
]

router = APIRouter(route_class=StrictRoute, tags=["locks"])


class LockRequest(Strict):
    """A request to acquire a lock."""

    lease: LeaseId = Field(description="The lease that will hold the lock. Keep renewing it, even while you wait.")
    wait: float | None = Field(
        None,
        ge=0,
        le=MAX_WAIT_S,
        allow_inf_nan=False,
        description="How many seconds to wait for other holders. By default, the request does not wait.",
    )
    owner: str | None = Field(None, max_length=MAX_OWNER_CHARS, description="Describes the holder, for others to read.")


class LockHolder(Key):
    """The holder of a lock. It holds the lock for as long as the key `key` exists with the revision `token`."""

    token: Annotated[Revision, Field(description="The fencing token, which increases with each new holder.")]
    lease: LeaseId
    owner: NotRequired[str]
    owner_base64: NotRequired[str]


@router.post(PATH, response_description="The lease holds the lock.", responses=documented(404, 415, 423))
async def acquire_lock(
    request: Request, client: Caller, timeout: Timeout, name: NameInPath, body: LockRequest
) -> LockHolder:
    """Acquire a lock for a lease. Waiters are served in order of arrival.

    If `wait` runs out or the caller disconnects, the lease leaves the queue. If you get no response, or an error whose
    `effect` is `unknown`, the lease may still be queued or hold the lock. In that case repeat the request, release the
    lock, or revoke the lease.
    """
    prefix = _prefix(request)
    waiting = Deadline(body.wait or 0)
    key, owner = place_of(prefix, body.lease), (body.owner or "").encode()
    joining = client.txn().if_absent(key).put(key, owner, lease=body.lease).otherwise().get(key)
    (result,) = (await joining.commit(timeout)).results
    entry = result if isinstance(result, Item) else Item(key, owner, result or 0, body.lease)
    if not is_place(prefix, entry):
        raise Problem(
            409, "refused", "an unrelated key is stored where this lease would queue for the lock; use another lease"
        )
    disconnected = asyncio.create_task(_disconnect(request))
    try:
        await _Waiter(client, timeout, prefix, entry, waiting, disconnected).wait()
    except NoEffect as error:
        raise OutcomeUnknown(f"the lease joined the lock's queue, and may hold the lock ({error})") from error
    finally:
        disconnected.cancel()
    return _holder(entry)


@router.get(PATH, response_description="The holder.", responses=documented(404))
async def get_lock(request: Request, client: Caller, timeout: Timeout, name: NameInPath) -> LockHolder:
    """Return the holder of a lock."""
    queue, _ = await StoredQueue(client, _prefix(request)).read(lambda: timeout)
    if not queue:
        raise Problem(404, "lock-not-held", "nobody holds the lock")
    return _holder(queue[0])


@router.delete(
    PATH,
    status_code=204,
    response_class=Response,
    response_description="The lease no longer holds the lock or waits for it.",
    responses=documented(404),
)
async def release_lock(
    request: Request,
    client: Caller,
    timeout: Timeout,
    name: NameInPath,
    lease: Annotated[LeaseId, Query()],
    token: Annotated[
        Revision | None,
        Query(description="Release only this acquisition, so that a delayed request cannot release a later one."),
    ] = None,
) -> None:
    """Release a lock, or stop waiting for it. The lease stays alive."""
    key = place_of(_prefix(request), lease)
    release = client.txn() if token is None else client.txn().if_revision(key, token)
    if (await release.delete(key).commit(timeout)).results != [True]:
        raise Problem(404, "lock-not-held", "the lease does not hold the lock: it was released, or the lease has ended")


class _Waiter:
    """Waits until a queue entry is the first and so holds the lock. Removes the entry if the caller gives up."""

    def __init__(
        self,
        client: AsyncClient,
        timeout: float,
        prefix: bytes,
        entry: Item,
        waiting: Deadline,
        disconnected: asyncio.Task[None],
    ) -> None:
        self._client = client
        self._timeout = timeout
        self._queue = StoredQueue(client, prefix)
        self._entry = entry
        self._waiting = waiting
        self._disconnected = disconnected

    async def wait(self) -> None:
        """Return once the entry holds the lock. Raises a `Problem` only if the entry is no longer in the queue."""
        entry = self._entry
        while True:
            queue, revision = await self._queue.read(lambda: self._timeout)
            ahead = [other for other in queue if other.revision < entry.revision]
            # The pages of a long queue are not one snapshot, so the entry is checked after all of them.
            if not await self._is_queued(entry):
                detail = (
                    "the lease is no longer in the lock's queue: it has ended, or another request removed it; "
                    "acquire the lock again, with a new lease if this one has ended"
                )
                raise Problem(409, "left-queue", detail)
            if not ahead:
                return
            if self._is_wanted:
                await self._wait_behind(ahead[-1], revision)
            elif await self._leave_behind(ahead[-1]):
                raise Problem(423, "lock-held", "the lock has another holder; try again, or set a longer wait")

    async def _leave_behind(self, predecessor: Item) -> bool:
        """Remove the entry, but only while its predecessor is still queued. Return whether it was removed.

        The caller may have repeated its request at another gateway, and been granted the lock there. Deleting the entry
        then would admit a second holder. A predecessor that is still queued proves that this has not happened.
        """
        entry = self._entry
        leaving = self._client.txn().if_revision(entry.key, entry.revision)
        leaving.if_revision(predecessor.key, predecessor.revision).delete(entry.key)
        return (await leaving.commit(self._timeout)).succeeded

    async def _wait_behind(self, predecessor: Item, revision: int) -> None:
        """Return when the predecessor or this entry has changed, or the caller no longer waits."""
        watching = asyncio.create_task(self._watch(predecessor, revision))
        try:
            while True:
                pause_s = min(CHECK_S, self._waiting.left_s)
                await asyncio.wait([watching, self._disconnected], timeout=pause_s, return_when=asyncio.FIRST_COMPLETED)
                if watching.done():
                    return watching.result()
                if not self._is_wanted or await self._has_left(self._entry):
                    return None
        finally:
            watching.cancel()

    async def _watch(self, predecessor: Item, revision: int) -> None:
        while True:
            try:
                with suppress(Compacted):
                    await self._queue.wait_for_changes([predecessor.key], revision, None)
                return
            except Overloaded, TooManyReads, Unavailable:  # no member accepts another watch
                await asyncio.sleep(FALLBACK_POLL_S)
                if await self._has_left(predecessor):
                    return

    async def _has_left(self, entry: Item) -> bool:
        with suppress(Unavailable):  # an outage need not end a long wait
            return not await self._is_queued(entry)
        return False

    async def _is_queued(self, entry: Item) -> bool:
        return await is_unchanged(self._client, entry.key, entry.revision, self._timeout)

    @property
    def _is_wanted(self) -> bool:
        return self._waiting.left_s > 0 and not self._disconnected.done()


def _holder(entry: Item) -> LockHolder:
    fields = {**as_key(entry.key), "token": entry.revision, "lease": entry.lease, **as_key(entry.value, "owner")}
    return cast(LockHolder, fields)


def _prefix(request: Request) -> bytes:
    return path_bytes(request, MAX_NAME_BYTES) + b"/"


async def _disconnect(request: Request) -> None:
    while (await request.receive())["type"] != "http.disconnect":
        pass
