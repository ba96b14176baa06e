"""Middleware that decides whether to serve a request.

The token is checked before the body is collected or parsed, so that a caller without a valid token costs little.
"""

from __future__ import annotations

import traceback
from collections.abc import Collection
from dataclasses import replace
from functools import lru_cache

from starlette.middleware.cors import CORSMiddleware
from starlette.requests import empty_receive
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from quorate.actors.log import logger
from quorate.actors.shared_limit import SharedLimit
from quorate.raft.errors import NoEffect
from quorate.runtime.http_port.host_names import HostNames, name_in
from quorate.transport_zmq.errors import NotAdmitted

from .capacity import PIECE_BYTES, RESERVE, Memory
from .clients import OTHER_ACCOUNT, ClientPool, PooledClient
from .limits import Limits
from .problems import Problem, overloaded

ADMIT = "admit"
"""Key in a request's state, for a function that charges its connection to a token, or returns False at the limit."""

ABORT = "abort"
"""Key in a request's state, for a function that closes its connection at once."""

IS_OWN_ACCOUNT = "is_own_account"
"""Key in a request's state, for a function that returns whether the caller runs as the gateway's account."""

IS_HEAD = "quorate.is_head"
"""Key that marks the scope of a HEAD request. The routes see such a request as a GET."""

PROBE_PATH = "/livez"
CALL_PATH = "/v1/call/"
STREAM_PATH = "/v1/watch"
VALUE_PATH = "/v1/kv/"  # bodies sent here are values, which are never parsed
# The memory to reserve for parsing each byte of JSON. If a string contains a single emoji, Python stores every one of
# its characters in four bytes.
PARSED_BYTES = 4

_SEND_TOKEN = "no bearer token; send the header Authorization: Bearer TOKEN, with a token from `quorate token create`"
_ONLY_OWN_ACCOUNT = (
    f"{_SEND_TOKEN}. Only the gateway's own account needs none, on Linux; to admit every local user, start the gateway "
    "with a token in QUORATE_TOKEN"
)


class Admission:
    """ASGI middleware that authenticates a request, applies the limits, and puts its client in the request's state.

    Args:
        requires_token: whether to reject a request without a token. Otherwise it gets the gateway's own client.
        has_credentials: whether that client was given a token or a key, to lend to every caller. If not, it has at most
            its account's secret, which is not for other accounts.
    """

    def __init__(
        self, app: ASGIApp, clients: ClientPool, limits: Limits, *, requires_token: bool, has_credentials: bool
    ) -> None:
        self._app = app
        self._clients = clients
        self._limits = limits
        self._requires_token = requires_token
        self._has_credentials = has_credentials
        self._store_limits = replace(limits, json_values=limits.store_json_values)
        self._streams = SharedLimit(limits.streams, RESERVE)
        self._memory = Memory(limits.all_body_bytes, limits.resident_bytes)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers = dict(scope["headers"])
        is_stream = scope["path"].startswith(STREAM_PATH)
        try:
            token = self._token(scope, headers)
            pooled = await self._acquire(token, is_stream)
        except (Problem, NoEffect) as error:
            await Problem.of(error).response()(scope, receive, send)
            return
        except Exception as error:
            _log(error)
            await overloaded("the gateway cannot connect to the cluster; see its log").response()(scope, receive, send)
            return
        scope["state"]["client"] = pooled.client
        if is_stream:
            self._streams.add(token, 1)
        try:
            if not scope["state"][ADMIT](token):
                detail = f"the gateway is at its limit of {self._limits.connections:,} connections; close idle ones"
                raise overloaded(detail, Connection="close")
            if is_stream and not self._streams.has_room(token, 0):
                raise overloaded(
                    f"the gateway is at its limit of {self._limits.streams:,} streams; "
                    "close some, or watch one prefix instead of many keys"
                )
            await self._serve(scope, token, headers, receive, send)
        except Problem as problem:
            await problem.response()(scope, receive, send)
        except Exception as error:  # the application has already sent an error response
            _log(error)
        finally:
            if is_stream:
                self._streams.add(token, -1)
            self._clients.release(pooled)

    async def _acquire(self, token: bytes | None, is_stream: bool) -> PooledClient:
        try:
            return await self._clients.acquire(token, for_stream=is_stream)
        except NotAdmitted:
            if token == OTHER_ACCOUNT:
                raise Problem(401, "unauthenticated", _ONLY_OWN_ACCOUNT) from None
            raise

    def _token(self, scope: Scope, headers: dict[bytes, bytes]) -> bytes | None:
        authorization = headers.get(b"authorization")
        if authorization is None and not self._requires_token:
            return None if self._has_credentials or scope["state"][IS_OWN_ACCOUNT]() else OTHER_ACCOUNT
        scheme, _, token = (authorization or b"").partition(b" ")
        if scheme.lower() != b"bearer":
            raise Problem(401, "unauthenticated", _SEND_TOKEN)
        return token.strip()

    async def _serve(
        self, scope: Scope, token: bytes | None, headers: dict[bytes, bytes], receive: Receive, send: Send
    ) -> None:
        """Receive the whole body, and only then call the application, so that a rejected request has no effect."""
        limits = self._limits
        if float(headers.get(b"content-length", 0)) > limits.body_bytes:  # `int` fails on 5,000 leading zeros
            raise self._too_large()
        pieces: list[bytes] = []
        size = 0
        try:
            while True:
                message = await receive()
                if message["type"] == "http.disconnect":
                    return
                pieces.append(message["body"])
                size += len(pieces[-1])
                self._memory.add(token, len(pieces[-1]))
                if size > limits.body_bytes:
                    raise self._too_large()
                if size > limits.small_body_bytes and not self._memory.has_room(token, 0):
                    raise self._full()
                if not message["more_body"]:
                    break
            body = b"".join(pieces)
            pieces.clear()
            if body and not scope["path"].startswith(VALUE_PATH):
                if size > limits.small_body_bytes:
                    if not self._memory.has_room(token, parsed := PARSED_BYTES * size):
                        raise self._full()
                    self._memory.add(token, parsed)
                    size += parsed
                self._check_json(body, limits if scope["path"].startswith(CALL_PATH) else self._store_limits)
            unread: list[Message] = [{"type": "http.request", "body": body, "more_body": False}]

            async def receive_again() -> Message:
                return unread.pop() if unread else await receive()

            if scope["method"] == "HEAD":  # uvicorn drops the body
                await self._app({**scope, "method": "GET", IS_HEAD: True}, receive_again, send)
            elif scope["method"] in ("PUT", "DELETE"):  # their responses are small
                await self._app(scope, receive_again, send)
            else:
                await self._app(scope, receive_again, self._counting(scope, token, send))
        finally:
            self._memory.add(token, -size)

    def _counting(self, scope: Scope, token: bytes | None, send: Send) -> Send:
        """Wrap `send`, so that a large response counts against the memory limit until the caller has read it.

        If the response to a GET does not fit, the caller gets 503 instead, which is safe because a read changes
        nothing. Any other request may have taken effect by now, so its response is always sent.
        """
        is_refused = False

        async def counting(message: Message) -> None:
            nonlocal is_refused
            if "headers" in message and scope["method"] == "GET":
                size = int(dict(message["headers"]).get(b"content-length", 0))
                is_refused = size > PIECE_BYTES and not self._memory.has_room(token, size)
                if is_refused:
                    await self._full().response()(scope, empty_receive, send)
            if is_refused:
                return
            if len(message.get("body", b"")) > PIECE_BYTES:
                await self._memory.send(token, message, send, scope["state"][ABORT])
            else:
                await send(message)

        return counting

    def _full(self) -> Problem:
        return overloaded(
            f"the gateway is short of memory, with {self._memory.total:,} bytes of requests and responses in flight; "
            "try again later"
        )

    def _check_json(self, body: bytes, limits: Limits) -> None:
        if b"\0" in body[:4]:  # Python would parse UTF-16 and UTF-32, in which the limits cannot be checked
            raise Problem(400, "malformed-request", "the body must be JSON in UTF-8")
        excess = limits.json_excess(body)
        if excess is not None:
            raise Problem(413, "too-large", excess)

    def _too_large(self) -> Problem:
        return Problem(413, "too-large", f"the body has more than {self._limits.body_bytes:,} bytes; split the request")


def _log(error: Exception) -> None:
    """Log where an unexpected error was raised, but not its message, which could quote a value or a token."""
    frame = traceback.extract_tb(error.__traceback__)[-1]
    logger.error("a request failed with {} at {}:{}", type(error).__name__, frame.filename, frame.lineno)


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
        # Do not trust private names such as "printer.local": anyone on the same network can point them at the gateway.
        self._knows = lru_cache(maxsize=16)(HostNames([*hosts, "localhost"], private=False).knows)
        self._origins = frozenset(origins)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers = dict(scope["headers"])
        host = headers.get(b"host", b"").decode("latin-1")
        app = self._app
        # The probe skips all checks: it reveals nothing, and load balancers send it with host names of their own.
        if scope["path"] == PROBE_PATH:
            app = PlainTextResponse("ok\n", headers={"Cache-Control": "no-store"})
        elif not self._knows(host):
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
