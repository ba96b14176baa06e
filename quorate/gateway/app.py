"""Assembles the gateway's ASGI application."""

from __future__ import annotations

from fastapi import FastAPI

from quorate.client.async_client import AsyncClient

from . import calls, health, keys, leases, locks, openapi, prefixes, problems, sessions, transactions, updates, watches


def create_app(client: AsyncClient | None, *, timeout: float = 5.0, requires_token: bool = False) -> FastAPI:
    """Return the application, which must run on the client's event loop.

    Args:
        client: serves all requests, with `machine=AnyMachine`; None if `Admission` chooses a client for each.
        timeout: how long each call to the cluster may take, in seconds.
        requires_token: whether the OpenAPI document says that every request needs a token.
    """
    app = FastAPI(
        openapi_url=None,  # also disables FastAPI's documentation pages, which load scripts from a CDN
        redirect_slashes=False,  # a trailing slash is part of a key
        exception_handlers=problems.HANDLERS,
        responses=problems.documented(*problems.COMMON_STATUSES),
        generate_unique_id_function=openapi.operation_id,
        telemetry={"tracing": False, "metrics": False, "logs": False},
    )
    app.state.client = client
    app.state.timeout = timeout
    app.state.is_short_of_memory = False
    app.state.descriptions = calls.Descriptions()
    app.state.requires_token = requires_token
    # Routes are tried in this order, so the busiest come first.
    for module in (keys, calls, updates, prefixes, transactions, leases, locks, watches, sessions, health, openapi):
        app.include_router(module.router)
    return app
