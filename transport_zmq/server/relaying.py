"""What a client port needs to pass a client's requests on to the leader, and to serve those passed on to it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from quorate.actors.tracing.context import CURRENT, TraceContext, TracedCall
from quorate.transport_zmq.refusal import MALFORMED, Refusal
from quorate.transport_zmq.security.allow_list import Grant
from quorate.transport_zmq.security.tokens import TokenGrant
from quorate.transport_zmq.wire.client_codec import ON_BEHALF, Request

Forward = Callable[[Any], None]
"""Sends a message to the leader. The result of a proposal comes back encoded."""

Relay = Callable[[str, str], Forward | None]
"""Takes a client as `describe` names it, and the leader that it cannot reach or "". Returns None to redirect it."""

_MAX_NAME_LENGTH = 256  # the allow-list does not limit names, but the protocol limits strings
_GRANTS = {"key": Grant, "token": TokenGrant}


def take_preface(requests: list[Request], kind: int) -> str:
    """Remove a frame's first request if it is of this kind, and return its argument; otherwise return ""."""
    return str(requests.pop(0).argument) if requests and requests[0].kind == kind else ""


def describe(grant: Grant | None) -> str:
    """Return the argument of `ON_BEHALF` for a client; empty for one without a key or token."""
    if grant is None:
        return ""
    kind = "token" if type(grant) is TokenGrant else "key"
    return f"{kind} {','.join(sorted(grant.roles))} {grant.name[:_MAX_NAME_LENGTH]}"


def take_grant(requests: list[Request]) -> Grant | None:
    """Remove `ON_BEHALF` from a member's frame, and return the client's permissions; None if the frame has none.

    Raises:
        Refusal: the description is malformed.
    """
    description = take_preface(requests, ON_BEHALF)
    if not description:
        return None
    try:
        kind, roles, name = description.split(" ", 2)
        return _GRANTS[kind](name, frozenset(roles.split(",")))
    except ValueError, KeyError:
        raise Refusal(MALFORMED, "expected the kind, the roles and the name of a client") from None


def pass_on(forward: Forward, message: Any, context: TraceContext | None) -> None:
    """Send a message to the leader, as part of the client's trace."""
    previous = CURRENT.set(TracedCall(context))
    try:
        forward(message)
    finally:
        CURRENT.reset(previous)
