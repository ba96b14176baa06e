"""How a storage reaches the cluster. Frameworks choose the kind of storage, so each accepts both kinds of member."""

from __future__ import annotations

import os

from limits.errors import ConfigurationError

from quorate.client import environment
from quorate.client.client import Client
from quorate.client.connections.remote import AnyMachine
from quorate.client.dispatch.asyncio_loop import AsyncioLoop
from quorate.client.store.calls import AsyncKeyValueCalls, KeyValueCalls
from quorate.member.any_loop import AwaitingDispatcher, awaitable_calls
from quorate.member.async_member import AsyncMember
from quorate.member.dispatch import MemberDispatcher
from quorate.member.fail_fast import FailFastCalls
from quorate.member.member import Member

AnyClient = KeyValueCalls | AsyncKeyValueCalls
Token = str | os.PathLike[str]


def client_for(uri: str | None, client: AnyClient | None, token: Token | None) -> AnyClient:
    """Return the given client, or else a new one for the endpoints in the URI or in the environment."""
    endpoints = (uri or "").split("://", 1)[-1].removesuffix("/")
    if any(character in endpoints for character in "@/?#"):
        # The URI is not quoted, because it may hold a password.
        raise ConfigurationError("the URI takes only endpoints, as in quorate://db1:7201; pass `token` as an option")
    if client is not None:
        if endpoints or token is not None:
            raise ConfigurationError("the option `client` replaces `token` and the endpoints in the URI; remove those")
        return client
    if not endpoints and not environment.names_endpoints():
        raise ConfigurationError(
            "no cluster was given; pass your member as the option `client`, "
            f"or put endpoints in the URI or in {environment.ENDPOINTS}"
        )
    return Client(endpoints or None, machine=AnyMachine, token=token)


def blocking_calls(client: AnyClient) -> AsyncKeyValueCalls:
    """Return a client's calls as coroutines that block instead of suspending."""
    if isinstance(client, AsyncMember):
        # The member runs on its own thread, so it answers even while the caller blocks the event loop.
        return FailFastCalls(KeyValueCalls(MemberDispatcher(client._lifecycle))._async)
    if isinstance(client, Member):
        return FailFastCalls(client._async)
    assert isinstance(client, KeyValueCalls)
    return client._async


async def asyncio_calls(client: AnyClient) -> AsyncKeyValueCalls:
    """Return a client's calls as coroutines for the running loop."""
    if isinstance(client, AsyncMember):
        return FailFastCalls(client)
    if isinstance(client, Member):
        return FailFastCalls(await awaitable_calls(client))
    if isinstance(client, AsyncKeyValueCalls):
        return client
    core = client._async._dispatcher.shared().core
    return AsyncKeyValueCalls(AwaitingDispatcher(core), AsyncioLoop())
