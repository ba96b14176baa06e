"""Errors as problem details (RFC 9457).

The field `effect` says whether a failed request changed anything, and each status implies one effect:

    4xx, 503   none      it is safe to send the request again
    502, 504   unknown   proxies use the same two codes when they lose a response
    500        applied   the command was applied, but there is no result

Callers must still read `effect` rather than the status, because a proxy may answer 503 for a request that it has
already passed on.

A numbered request (see `numbering`) may be a repeat of an attempt that took effect. So its effect is "none" only if the
cluster's stored result says so. Otherwise a 4xx has the effect "unknown", and a 503 becomes a 504.
"""

from __future__ import annotations

import json
import traceback
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import Any, Literal

from fastapi import Request, Response
from fastapi.exceptions import RequestValidationError
from pydantic import BaseModel, Field
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect
from starlette.routing import Match
from starlette.types import Receive, Scope, Send

from quorate import errors
from quorate.raft.errors import PortableError
from quorate.typed.errors import FailedHalfway

MEDIA_TYPE = "application/problem+json"
TYPE_PREFIX = "urn:quorate:problem:"
MAX_DETAIL_CHARS = 2000  # a detail may quote the request
MAX_REPORTED_FIELDS = 5

EFFECT_IS_KNOWN = "quorate.effect_is_known"
"""Key in the scope of a numbered request. True if its error is also the outcome of any earlier attempt."""

Effect = Literal["none", "unknown", "applied"]

# The status and problem type of each error. The most specific class applies.
TABLE: dict[type[Exception], tuple[int, str]] = {
    errors.NoEffect: (503, "unavailable"),
    errors.Overloaded: (503, "overloaded"),
    errors.TooManyReads: (503, "overloaded"),
    errors.ClientClosed: (503, "unavailable"),
    errors.NotAdmitted: (401, "unauthenticated"),
    errors.InvalidToken: (401, "unauthenticated"),
    errors.Unauthorized: (403, "forbidden"),
    errors.LeaseExpired: (404, "lease-not-found"),
    errors.UnknownCommand: (404, "unknown-command"),
    errors.Refused: (409, "refused"),
    errors.CommandRefused: (409, "refused"),
    errors.CommandFailed: (409, "command-failed"),
    errors.NotAnswerable: (409, "query-failed"),
    errors.NotANumber: (409, "not-a-number"),
    errors.StoreFull: (409, "store-full"),
    errors.TooManyLeases: (409, "too-many-leases"),
    errors.Compacted: (410, "compacted"),
    errors.EntryTooLarge: (413, "too-large"),
    errors.UsageError: (422, "invalid-request"),
    errors.OutcomeUnknown: (504, "outcome-unknown"),
    errors.SessionExpired: (504, "session-expired"),
    errors.TookEffect: (500, "result-unavailable"),
    FailedHalfway: (500, "command-failed"),
}

_EFFECTS: dict[int, Effect] = {500: "applied", 502: "unknown", 504: "unknown"}
_HEADERS = {401: {"WWW-Authenticate": "Bearer"}, 503: {"Retry-After": "1"}}
_METHODS = ("DELETE", "GET", "HEAD", "POST", "PUT")

_MEANINGS = {
    400: "The request cannot be parsed.",
    401: "The token is missing or was rejected.",
    403: "The caller may not send this request.",
    404: "The key, lease or lock does not exist.",
    408: "The request did not arrive in time.",
    409: "The cluster refused the request in its current state.",
    410: "The requested changes are no longer kept.",
    412: "The condition in `If-Match` or `If-None-Match` does not hold.",
    413: "The request is too large.",
    415: "The body is not declared as JSON.",
    422: "A parameter or the body is invalid.",
    423: "The lock has another holder.",
    431: "The URL and headers are too large.",
    500: "The command was applied, but there is no result. Do not repeat it.",
    502: "The gateway failed. The request may have taken effect.",
    503: "The cluster or the gateway is unavailable or overloaded. Retry only if `effect` is `none`.",
    504: "The cluster did not confirm the request. It may have taken effect, or may still do so.",
}
COMMON_STATUSES = (400, 401, 403, 408, 409, 413, 422, 431, 500, 502, 503, 504)  # of every route


class ProblemDetails(BaseModel):
    """An error, as defined by RFC 9457."""

    type: str = Field(description="Identifies the kind of error.", examples=[f"{TYPE_PREFIX}key-not-found"])
    title: str
    status: int
    detail: str = Field(description="The cause and the remedy, for people to read.")
    effect: Effect = Field(description="Whether the request changed anything.")


class Problem(PortableError):
    """An error response. Routes raise it; middleware sends its `response()`.

    Args:
        status: the HTTP status, which also determines the field `effect`.
        name: the last part of the problem type, such as "key-not-found".
        members: further fields of the JSON object, which RFC 9457 calls extension members.
    """

    def __init__(
        self, status: int, name: str, detail: str, headers: Mapping[str, str] | None = None, **members: Any
    ) -> None:
        super().__init__(detail)
        self.status = status
        self.name = name
        self.headers = headers or {}
        self.members = members

    @classmethod
    def of(cls, error: Exception) -> Problem:
        """Return the problem that reports an exception."""
        if isinstance(error, Problem):
            return error
        for kind in type(error).__mro__:
            if kind in TABLE:
                return cls(*TABLE[kind], str(error))
        # The text of an unexpected exception may quote a value or a token.
        return cls(502, "internal-error", f"the gateway failed with {type(error).__name__}; see its log")

    def json(self) -> str:
        """Return the problem details as one line of ASCII."""
        details = {
            "type": TYPE_PREFIX + self.name,
            "title": self.name.replace("-", " ").capitalize(),
            "status": self.status,
            "detail": str(self)[:MAX_DETAIL_CHARS].encode(errors="backslashreplace").decode(),
            "effect": _EFFECTS.get(self.status, "none"),
        }
        return json.dumps(details | self.members)

    def response(self) -> Response:
        """Return the response, which is also an ASGI application."""
        headers = {
            "Cache-Control": "no-store",
            "X-Content-Type-Options": "nosniff",
            **_HEADERS.get(self.status, {}),
            **self.headers,
        }
        return _ProblemResponse(self, headers)

    def for_request(self, scope: Mapping[str, Any]) -> Problem:
        """Return the problem to report for this request.

        If the request is numbered, an earlier attempt may have taken effect, so "no effect" becomes "unknown".
        """
        is_numbered = scope.get("method") not in ("GET", "HEAD") and b"quorate-session" in dict(scope["headers"])
        if not is_numbered or scope.get(EFFECT_IS_KNOWN):
            return self
        if self.status == 503:
            detail = (
                "an earlier attempt may have taken effect, so repeat the request with the same session and sequence "
                f"number; this attempt failed: {self}"
            )
            return Problem(504, "outcome-unknown", detail, _HEADERS[503] | dict(self.headers))
        if self.status < 500:
            return Problem(self.status, self.name, str(self), self.headers, **self.members | {"effect": "unknown"})
        return self


class _ProblemResponse(Response):
    """A response that adapts its problem to the request at the moment it is sent.

    Every error passes through here, from routes and from middleware alike, so none can miss `Problem.for_request`.
    """

    def __init__(self, problem: Problem, headers: Mapping[str, str]) -> None:
        super().__init__(problem.json() + "\n", problem.status, headers, MEDIA_TYPE)
        self._problem = problem

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        response = self._problem.for_request(scope).response()
        wants_events = b"text/event-stream" in dict(scope["headers"]).get(b"accept", b"")
        if response.status_code == 503 and wants_events and scope["path"].startswith("/v1/watch"):
            # An `EventSource` gives up for good on an error status, but reconnects when a stream ends.
            event = f"retry: 1000\nevent: problem\ndata: {self._problem.json()}\n\n"
            response = Response(event, 200, {"Cache-Control": "no-store", **self._problem.headers}, "text/event-stream")
        await Response.__call__(response, scope, receive, send)


def invalid(detail: str) -> Problem:
    """Return the problem for an invalid parameter or body."""
    return Problem(422, "invalid-request", detail)


def key_not_found() -> Problem:
    """Return the problem for a missing key."""
    return Problem(404, "key-not-found", "the key does not exist")


def overloaded(detail: str, **headers: str) -> Problem:
    """Return the problem for a request that the gateway has no capacity for at the moment."""
    return Problem(503, "overloaded", detail, headers)


def documented(*statuses: int) -> dict[int | str, dict[str, Any]]:
    """Return the OpenAPI responses for problems with these status codes."""
    content = {MEDIA_TYPE: {"schema": {"$ref": f"#/components/schemas/{ProblemDetails.__name__}"}}}
    return {
        status: {"description": _MEANINGS.get(status, HTTPStatus(status).phrase), "content": content}
        for status in statuses
    }


async def _on_error(request: Request, error: Exception) -> Response:
    return Problem.of(error).response()


async def _on_disconnect(request: Request, error: ClientDisconnect) -> Response:
    return Problem(400, "malformed-request", "the connection was closed before the body was complete").response()


async def _on_invalid_request(request: Request, error: RequestValidationError) -> Response:
    # The frames form a reference cycle, which would keep the body in memory until the next garbage collection.
    traceback.clear_frames(error.__traceback__)
    found: Sequence[Mapping[str, Any]] = error.errors()
    if found[0]["type"] == "json_invalid":
        detail = f"the body is not valid JSON: {found[0]['ctx']['error']} at character {found[0]['loc'][1]}"
        return Problem(400, "malformed-request", detail).response()
    fields = [f"{'.'.join(map(str, each['loc']))}: {each['msg']}" for each in found[:MAX_REPORTED_FIELDS]]
    return invalid("; ".join(fields)).response()


async def _on_http_error(request: Request, error: HTTPException) -> Response:
    status = error.status_code
    if status == 404:
        return Problem(404, "route-not-found", "there is no such route; /openapi.json lists them all").response()
    if status == 405:
        # The router's own `Allow` names only the first route that has this path.
        allowed = ", ".join(method for method in _METHODS if _has_route(request, method))
        return Problem(405, "method-not-allowed", f"this route accepts only {allowed}", {"Allow": allowed}).response()
    name = {400: "malformed-request", 413: "too-large"}.get(status, HTTPStatus(status).phrase.lower().replace(" ", "-"))
    return Problem(status, name, error.detail, error.headers).response()


def _has_route(request: Request, method: str) -> bool:
    scope = {"type": "http", "method": method, "path": request.scope["path"], "headers": []}
    return any(route.matches(scope)[0] is Match.FULL for route in request.app.routes)


HANDLERS: dict[Any, Any] = {
    Problem: _on_error,
    errors.NoEffect: _on_error,
    errors.OutcomeUnknown: _on_error,
    errors.TookEffect: _on_error,
    Exception: _on_error,  # Starlette raises the exception again afterwards, so that the server logs it
    ClientDisconnect: _on_disconnect,
    RequestValidationError: _on_invalid_request,
    HTTPException: _on_http_error,
}
