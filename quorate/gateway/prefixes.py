"""Listing and deleting the keys with a prefix."""

from __future__ import annotations

from typing import Annotated, cast

from fastapi import APIRouter, Query, Request
from pydantic import BaseModel, Field

from quorate.client.store.as_json import as_item
from quorate.raft.machines.kv_commands import MAX_KEY_BYTES
from quorate.raft.machines.kv_ranges import MAX_LIMIT, after_prefix, delete_between

from .callers import Caller
from .capacity import PIECE_BYTES, read_permit, take_turn
from .models import Item, Revision
from .routing import StrictRoute, Timeout, query_bytes

LISTINGS = 8  # in flight for one caller; as JSON, a page may have 12 MiB

router = APIRouter(route_class=StrictRoute, tags=["keys"])


class KeyPage(BaseModel):
    """Items in key order, all read at the same revision."""

    items: list[Item]
    revision: Revision = Field(
        description="The store's revision at this read. To get all later changes, watch from this revision plus one."
    )
    next_cursor: str | None = Field(description="The `cursor` of the next page; null on the last page.")


class Deletion(BaseModel):
    """The result of deleting a prefix."""

    deleted: int = Field(description="The number of deleted keys.")
    more: bool = Field(description="Whether keys with the prefix remain. Send another request to delete them.")


@router.get("/v1/kv", response_description="One page of keys.")
async def list_keys(
    request: Request,
    client: Caller,
    timeout: Timeout,
    prefix: Annotated[str, Query(max_length=MAX_KEY_BYTES, description="By default, all keys are listed.")] = "",
    limit: Annotated[
        int, Query(ge=1, le=MAX_LIMIT, description="The maximum number of keys. A page also ends once it has 1 MiB.")
    ] = MAX_LIMIT,
    cursor: Annotated[
        str,
        Query(
            pattern="^([0-9a-f]{2})*$",
            max_length=2 * MAX_KEY_BYTES,
            description="The `next_cursor` of the previous page.",
        ),
    ] = "",
    keys_only: Annotated[bool, Query(description="Leave out the values.")] = False,
) -> KeyPage:
    """List the keys with a prefix. Each page is a linearizable read; later pages may reflect later writes."""
    first = query_bytes(request, "prefix")
    async with read_permit(client, LISTINGS, timeout, request.app.state.is_short_of_memory) as left_s:
        page = await client.range(max(first, bytes.fromhex(cursor)), after_prefix(first), limit=limit, timeout=left_s)
        if sum(len(item.key) + len(item.value) for item in page.items) > PIECE_BYTES:
            await take_turn()  # encoding the page may take tens of milliseconds
    return KeyPage(
        items=[cast(Item, as_item(item, keys_only=keys_only)) for item in page.items],
        revision=page.revision,
        next_cursor=None if page.next_key is None else page.next_key.hex(),
    )


@router.delete("/v1/kv", response_description="The keys are deleted.")
async def delete_prefix(
    request: Request,
    client: Caller,
    timeout: Timeout,
    prefix: Annotated[str, Query(min_length=1, max_length=MAX_KEY_BYTES)],
) -> Deletion:
    """Delete the first 1000 keys with a prefix, atomically."""
    first = query_bytes(request, "prefix")
    # `client.delete_prefix` sends a command for each batch, but a request must take effect entirely or not at all.
    count, next_key = (await client._command(delete_between(first, after_prefix(first)), timeout)).value
    return Deletion(deleted=count, more=next_key is not None)
