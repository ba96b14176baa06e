"""Checks a call for a caller that lacks the machine's class.

The caller sends the call as a query, and gets back the request that a Python caller would have sent. Only that request
enters the log, so a retry or a replay runs no check again. The query names the arguments that the caller has given,
because the others hold their defaults, which are never checked:

    check cents,note
    01 withdraw(cents,note,currency)…
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from ..answers import WRONG_ARGUMENT
from ..encoding import REQUEST_2, Misfit, Unacceptable
from ..packing import array_header, pack, pack_refusal, unpack_request
from ..requests import Rejected

if TYPE_CHECKING:
    from ..specification import Specification

CHECK = b"check "
"""How the query begins. A call begins with a version number."""

MAX_CHECKED_VALUES = 1 << 16  # as small models, they occupy a member for less than half an election timeout


def check_query(given: Iterable[str], request: bytes) -> bytes:
    """Return the query that asks a member to check a request."""
    return CHECK + ",".join(given).encode() + b"\n" + request


def request_in(query: bytes) -> bytes:
    """Return the unchecked request in such a query."""
    return query.partition(b"\n")[2]


def answer_check(own: Specification, view: Specification, version: int, query: bytes) -> bytes:
    """Answer the query. `view` is the part of the class `own` that is in force.

    The answer is a list of the checked request or a refusal. Members of release 0.4 answer with a bare refusal.
    """
    return array_header(1) + _checked(own, view, version, query)


def _checked(own: Specification, view: Specification, version: int, query: bytes) -> bytes:
    given, _, request = query.removeprefix(CHECK).partition(b"\n")
    head, _, body = request.partition(b")")
    known = view.queries if view.commands.name(request) is None else view.commands
    try:
        plain = unpack_request(body, MAX_CHECKED_VALUES)
    except Unacceptable as problem:
        return pack_refusal(WRONG_ARGUMENT, problem.describe("the call"))
    except (TypeError, ValueError):
        plain = []  # `parse` rejects it
    try:
        shape, values = known.parse(request, version, REQUEST_2)
    except Rejected as rejected:
        return rejected.answer
    checks = own.calls[shape.declared.name].checks
    for at, place in enumerate(shape.places):
        parameter = shape.declared.parameters[place]
        if place in checks and parameter.name.encode() in given.split(b",", len(values)):
            try:
                value = checks[place].validate(checks[place].construct(values[place]))
                plain[at] = parameter.kind.encode(value, REQUEST_2)
            except Misfit as misfit:
                return pack_refusal(WRONG_ARGUMENT, misfit.describe(parameter.name).encode(errors="replace").decode())
    return pack(head + b")" + pack(plain))
