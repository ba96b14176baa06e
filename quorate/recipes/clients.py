"""Checks that a recipe gets the right kind of client; blocking and asyncio clients are easy to mix up."""

from __future__ import annotations

from quorate.client.store.calls import AsyncKeyValueCalls, KeyValueCalls
from quorate.raft.errors import InvalidConfig


def coroutines_of(client: KeyValueCalls) -> AsyncKeyValueCalls:
    """Return the coroutines behind a blocking client; raise `InvalidConfig` for an `AsyncClient`."""
    _check(client, AsyncKeyValueCalls, "one that blocks; for this one use the recipe with Async in its name")
    return client._async


def awaitable(client: AsyncKeyValueCalls) -> AsyncKeyValueCalls:
    """Return the client; raise `InvalidConfig` if it blocks."""
    _check(client, KeyValueCalls, "an AsyncClient; for this one use the recipe without Async in its name")
    return client


def _check(client: object, other: type, wanted: str) -> None:
    if isinstance(client, (str, bytes)):
        raise InvalidConfig("client", client, "a client object; pass the client first, then the name")
    if isinstance(client, other):
        raise InvalidConfig("client", client, wanted)
