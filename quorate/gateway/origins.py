"""Keeps web pages from using the gateway through the browser of someone who can reach it."""

from __future__ import annotations

from collections.abc import Collection
from functools import lru_cache

from starlette.middleware.cors import CORSMiddleware
from starlette.types import ASGIApp, Receive, Scope, Send

from quorate.daemon.host_names import HostNames, name_in

from .problems import Problem


class OriginGuard:
    """ASGI middleware that rejects requests from web pages of other origins, and requests for unknown host names.

    A page on any site can make a browser post a form to the gateway; `Origin` gives that away. A page whose own name
    has been pointed at the gateway (DNS rebinding) has the same origin, but `Host` gives it away.

    Args:
        hosts: the names to accept besides IP addresses and localhost.
        origins: the origins whose pages may use the gateway. They get CORS headers.
    """

    def __init__(self, app: ASGIApp, hosts: Collection[str], origins: Collection[str]) -> None:
        everything = ["*"]
        self._app = app
        self._app_with_cors = CORSMiddleware(
            app,
            allow_origins=list(origins),
            allow_methods=everything,
            allow_headers=everything,
            expose_headers=everything,
        )
        # Others on the same network can answer for private names such as "printer.local".
        self._knows = lru_cache(maxsize=16)(HostNames([*hosts, "localhost"], private=False).knows)
        self._origins = frozenset(origins)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers = dict(scope["headers"])
        host = headers.get(b"host", b"").decode("latin-1")
        app = self._app
        if not self._knows(host):
            detail = f"the gateway does not serve the name {name_in(host)!r}; start it with --allow-host for that name"
            app = Problem(403, "host-not-allowed", detail).response()
        elif b"origin" in headers:
            origin = headers[b"origin"].decode("latin-1")
            if origin in self._origins:
                app = self._app_with_cors
            elif origin != f"{scope['scheme']}://{host}":
                app = _foreign(f"pages from {origin!r}")
        elif headers.get(b"sec-fetch-site") in (b"cross-site", b"same-site"):  # images and scripts have no `Origin`
            app = _foreign("pages of other sites")
        await app(scope, receive, send)


def _foreign(pages: str) -> ASGIApp:
    detail = f"{pages} may not use the gateway; start it with --allow-origin for each origin that may"
    return Problem(403, "origin-not-allowed", detail).response()
