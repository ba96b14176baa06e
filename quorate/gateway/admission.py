"""Decides whether to serve a request: first by its token, and only then by its body."""

from __future__ import annotations

import traceback

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from actors.log import logger
from raft.errors import NoEffect

from .clients import ClientPool
from .limits import Limits
from .problems import Problem, overloaded

ADMIT = "admit"
"""In a request's state: a function that marks its connection as authenticated, or returns False if there is no room."""

STREAM_PATH = "/v1/watch"
VALUE_PATH = "/v1/kv/"  # bodies sent here are values, which are never parsed

_SEND_TOKEN = "send the header Authorization: Bearer TOKEN, with a token from `quorate token create`"


class Admission:
    """ASGI middleware that authenticates a request, applies the limits, and puts its client in the request's state.

    Args:
        requires_token: whether to reject a request without a token. Otherwise it gets the gateway's own client.
    """

    def __init__(self, app: ASGIApp, clients: ClientPool, limits: Limits, *, requires_token: bool) -> None:
        self._app = app
        self._clients = clients
        self._limits = limits
        self._requires_token = requires_token
        self._streams = 0
        self._body_bytes = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers = dict(scope["headers"])
        is_stream = scope["path"].startswith(STREAM_PATH)
        try:
            pooled = await self._clients.acquire(self._token(headers), for_stream=is_stream)
        except (Problem, NoEffect) as error:
            await Problem.of(error).response()(scope, receive, send)
            return
        except Exception as error:
            _log(error)
            await overloaded("the gateway cannot connect to the cluster; see its log").response()(scope, receive, send)
            return
        scope["state"]["client"] = pooled.client
        self._streams += is_stream
        try:
            if not scope["state"][ADMIT]():
                detail = f"the gateway has {self._limits.connections:,} connections already; close idle ones"
                raise overloaded(detail, Connection="close")
            if is_stream and self._streams > self._limits.streams:
                raise overloaded(f"the gateway has {self._limits.streams:,} streams already; watch a prefix instead")
            await self._serve(scope, headers, receive, send)
        except Problem as problem:
            await problem.response()(scope, receive, send)
        except Exception as error:  # the application has already sent an error response
            _log(error)
        finally:
            self._streams -= is_stream
            self._clients.release(pooled)

    def _token(self, headers: dict[bytes, bytes]) -> bytes | None:
        authorization = headers.get(b"authorization")
        if authorization is None and not self._requires_token:
            return None
        scheme, _, token = (authorization or b"").partition(b" ")
        if scheme.lower() != b"bearer":
            raise Problem(401, "unauthenticated", _SEND_TOKEN)
        return token.strip()

    async def _serve(self, scope: Scope, headers: dict[bytes, bytes], receive: Receive, send: Send) -> None:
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
                self._body_bytes += len(pieces[-1])
                if size > limits.body_bytes:
                    raise self._too_large()
                if size > limits.small_body_bytes and self._body_bytes > limits.all_body_bytes:
                    raise overloaded(f"the gateway holds {limits.all_body_bytes:,} bytes of bodies already; try again")
                if not message["more_body"]:
                    break
            body = b"".join(pieces)
            pieces.clear()
            if body and not scope["path"].startswith(VALUE_PATH):
                self._check_json(body)
            unread: list[Message] = [{"type": "http.request", "body": body, "more_body": False}]

            async def receive_again() -> Message:
                return unread.pop() if unread else await receive()

            await self._app(scope, receive_again, send)
        finally:
            self._body_bytes -= size

    def _check_json(self, body: bytes) -> None:
        if b"\0" in body[:4]:  # Python would parse UTF-16 and UTF-32, in which the limits cannot be checked
            raise Problem(400, "malformed-request", "the body must be JSON in UTF-8")
        excess = self._limits.json_excess(body)
        if excess is not None:
            raise Problem(413, "too-large", excess)

    def _too_large(self) -> Problem:
        return Problem(413, "too-large", f"the body has more than {self._limits.body_bytes:,} bytes; split the request")


def _log(error: Exception) -> None:
    """Log where an unexpected error was raised, but not its message, which could quote a value or a token."""
    frame = traceback.extract_tb(error.__traceback__)[-1]
    logger.error("a request failed with {} at {}:{}", type(error).__name__, frame.filename, frame.lineno)
