"""Chooses the client that serves a request."""

from __future__ import annotations

from typing import Annotated

from fastapi import Depends, Request

from quorate.client.async_client import AsyncClient


async def caller(request: Request) -> AsyncClient:
    """Return the client that acts for the sender of a request."""
    client: AsyncClient = request.scope["state"].get("client") or request.app.state.client
    return client


Caller = Annotated[AsyncClient, Depends(caller)]
