"""Numbered requests, which make a write safe to retry.

A caller that gets no response cannot know whether its write took effect. So it may send a session id and a sequence
number as headers, and the cluster applies each number only once, however often and at whichever gateway it arrives.

The gateway remembers nothing. A repeat proposes the same command with the same numbers, the cluster returns the result
that it has stored, and the route builds the same response from it. Every route that writes must therefore propose one
command, and derive its response from that command's result alone.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from typing import Any

from fastapi import Request, Response

from quorate.actors.client.shared_session import SessionFull
from quorate.actors.errors import ResultNotKept, SessionExpired
from quorate.client.async_client import AsyncClient
from quorate.client.numbered import SESSION_PATTERN, NumberedClient, SessionId
from quorate.raft.errors import QuorateError
from quorate.raft.machines.session_commands import MAX_NUMBER
from quorate.typed.json_calls import WRONG_TYPE

from .callers import caller
from .problems import EFFECT_IS_KNOWN, Problem, documented, invalid

SESSION = "Quorate-Session"
SEQUENCE = "Quorate-Sequence"
ACKNOWLEDGED = "Quorate-Acknowledged"
HEADERS = SESSION, SEQUENCE, ACKNOWLEDGED

_NAMES = {name.lower().encode(): name for name in HEADERS}
_NUMBER = {"type": "integer", "format": "int64", "maximum": MAX_NUMBER}
_PARAMETERS = [
    {"name": name, "in": "header", "required": False, "description": description, "schema": schema}
    for name, description, schema in (
        (
            SESSION,
            f"The id of a session. With it and `{SEQUENCE}`, the request is safe to repeat at any gateway.",
            {"type": "string", "pattern": SESSION_PATTERN},
        ),
        (
            SEQUENCE,
            "The number of this request in the session. A repeat has the same number, and no other request does.",
            _NUMBER | {"minimum": 1},
        ),
        (
            ACKNOWLEDGED,
            "You have received all responses up to this number, so the cluster may discard them. "
            f"It must be below `{SEQUENCE}`.",
            _NUMBER | {"minimum": 0},
        ),
    )
]
# Although the outcome is unknown, these statuses are 4xx and not 5xx: the cluster is healthy, and an HTTP client that
# automatically retries a 5xx would only get the same error again.
_RESPONSES = {
    str(status): documented(status)[status] | {"description": f"{cause} An earlier attempt may have taken effect."}
    for status, cause in (
        (410, "The session has ended, or the cluster has discarded the response."),
        (429, f"The session is full; repeat the request with a higher `{ACKNOWLEDGED}`."),
    )
}


async def serve(request: Request, route: Callable[[Request], Awaitable[Response]]) -> Response:
    """Call a route. If the request is numbered, `caller` gives the route a client whose command carries the numbers."""
    scope = request.scope
    given = [(_NAMES[name], value.decode("latin-1")) for name, value in scope["headers"] if name in _NAMES]
    if not given or _ignores_numbers(scope["method"], scope["path"]):
        return await route(request)
    if _acquires_lock(scope["method"], scope["path"]):
        scope[EFFECT_IS_KNOWN] = True
        raise _cannot_be_numbered(
            "a request to acquire a lock cannot be numbered, but is safe to repeat with the same lease"
        )
    client = scope["state"]["client"] = _numbered_client(await caller(request), given)
    try:
        return await route(request)
    except SessionFull as error:
        remedy = f"repeat the request with a higher {ACKNOWLEDGED}, once the earlier requests have their responses"
        raise Problem(429, "session-full", f"{error}; {remedy}", effect="unknown") from None
    except SessionExpired as error:
        raise Problem(410, "session-expired", str(error), effect="unknown") from None
    except Exception as error:
        if client.has_result and _is_misfit(error):
            detail = f"this {SEQUENCE} was already used for a different request; give each request its own number"
            raise Problem(422, "sequence-reused", detail, effect="unknown") from error
        raise
    finally:
        scope[EFFECT_IS_KNOWN] = client.has_result


def document(method: str, path: str, operation: dict[str, Any]) -> None:
    """Add the headers and their errors to an operation of the OpenAPI document, if it takes them."""
    if not _ignores_numbers(method.upper(), path) and not _acquires_lock(method.upper(), path):
        operation["parameters"] = [*operation.get("parameters", ()), *_PARAMETERS]
        operation["responses"] |= _RESPONSES


def session_id(text: str) -> SessionId:
    """Parse a session id. The error does not quote it, because a mistyped id reveals most of the real, secret one."""
    id = SessionId.parse(text)
    if id is None:
        raise invalid("the session id is mistyped; use the id from POST /v1/sessions, unchanged")
    return id


def _ignores_numbers(method: str, path: str) -> bool:
    """Whether a route ignores the headers, because it is safe to repeat anyway.

    Some reads commit an empty command. If they honored the headers, that command would use up the caller's number.
    """
    return method in ("GET", "HEAD") or path.startswith("/v1/sessions")


def _acquires_lock(method: str, path: str) -> bool:
    return method == "POST" and path.startswith("/v1/locks/")


def _is_misfit(error: Exception) -> bool:
    """Whether an error means that the stored result has the wrong type for this route.

    The cluster stores results but not commands, so this is the only sign that a number was used for another request.
    """
    if isinstance(error, ResultNotKept):
        return WRONG_TYPE in str(error)
    return not isinstance(error, Problem | QuorateError)


def _numbered_client(client: AsyncClient, given: list[tuple[str, str]]) -> NumberedClient:
    headers = dict(given)
    if len(headers) < len(given):
        raise invalid(f"{SESSION}, {SEQUENCE} and {ACKNOWLEDGED} may each be given only once")
    if SESSION not in headers or SEQUENCE not in headers:
        raise invalid(f"a numbered request needs both {SESSION} and {SEQUENCE}")
    sequence = _number(SEQUENCE, headers[SEQUENCE], 1, MAX_NUMBER)
    acknowledged = _number(ACKNOWLEDGED, headers[ACKNOWLEDGED], 0, sequence - 1) if ACKNOWLEDGED in headers else None
    return NumberedClient(client, session_id(headers[SESSION]), sequence, acknowledged)


def _number(name: str, text: str, lowest: int, highest: int) -> int:
    if not re.fullmatch("[0-9]{1,19}", text) or not lowest <= int(text) <= highest:
        raise invalid(f"{name} must be an integer from {lowest} to {highest}")
    return int(text)


def _cannot_be_numbered(cause: str) -> Problem:
    return Problem(422, "cannot-be-numbered", f"{cause}; send it without {SESSION} and {SEQUENCE}")
