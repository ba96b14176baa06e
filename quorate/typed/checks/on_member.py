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
from ..encoding import REQUEST_2, Misfit
from ..packing import array_header, pack, pack_refusal, unpack_request
from ..requests import Rejected

if TYPE_CHECKING:
    from ..specification import Specification

CHECK = b"check "
"""How the query begins. A call begins with a version number."""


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
    names, _, request = query.removeprefix(CHECK).partition(b"\n")
    known = view.queries if view.commands.name(request) is None else view.commands
    try:
        shape, values = known.parse(request, version, REQUEST_2)
    except Rejected as rejected:
        return rejected.answer
    given = names.split(b",", len(values))
    head, _, body = request.partition(b")")
    plain = unpack_request(body, known.max_values)
    checks = own.calls[shape.declared.name].checks
    for at, place in enumerate(shape.places):
        parameter = shape.declared.parameters[place]
        if place not in checks or parameter.name.encode() not in given:
            continue
        try:
            constructed = checks[place].construct(values[place])
            validated = checks[place].validate(constructed)
            plain[at] = parameter.kind.encode(validated, REQUEST_2)
        except Misfit as misfit:
            problem = misfit.describe(parameter.name)
            return pack_refusal(WRONG_ARGUMENT, problem.encode(errors="replace").decode())  # no lone surrogates
    return pack(head + b")" + pack(plain))
