"""The commands and queries of a typed machine.

One route serves them all, because the machine may be upgraded while the gateway runs. The OpenAPI document replaces
that route with one typed operation for each call.
"""

from __future__ import annotations

import asyncio
import json
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Annotated, Any, Literal, NoReturn
from urllib.parse import quote

from fastapi import APIRouter, Query, Request, Response

from quorate.client.async_client import AsyncClient
from quorate.client.numbered import NumberedClient
from quorate.errors import NeedsVersion, NoEffect, Refused, UnknownCommand, WrongArgument, WrongMachine
from quorate.raft.driver.requests import LINEARIZABLE, STALE
from quorate.typed.description import ascii_name
from quorate.typed.json_calls import DescribedMachine, describe, error_name

from . import numbering
from .callers import Caller
from .problems import Problem, documented, invalid
from .routing import StrictRoute, Timeout, check_content_type

PATH = "/v1/call/{name}"
MAX_AGE_S = 1.0  # how long a cached description is used; a call that does not match it refreshes it sooner
INLINE_BYTES = 4096  # a larger body is translated on a thread, because it could block the event loop

_JSON = "application/json"
_TRANSLATOR = ThreadPoolExecutor(1)  # one body at a time, because a parsed body takes many times its size in memory

router = APIRouter(route_class=StrictRoute, tags=["calls"])


class Descriptions:
    """Caches the description of the cluster's machine: its calls and their types, as the members report them."""

    def __init__(self) -> None:
        # Keyed by `is_stale`. A description from a stale read may be of an earlier version of the machine, so it is
        # cached separately, and used only for stale queries.
        self._cached: dict[bool, tuple[DescribedMachine, float]] = {}

    def recent(self, is_stale: bool) -> DescribedMachine | None:
        """Return the cached description, unless it is too old."""
        machine, fetched_s = self._cached.get(is_stale, (None, 0.0))
        return machine if time.monotonic() - fetched_s < MAX_AGE_S else None

    async def fetch(self, client: AsyncClient, timeout: float, is_stale: bool = False) -> DescribedMachine:
        """Ask the cluster for the description, and cache it."""
        started_s = time.monotonic()
        machine = await describe(client, timeout, is_stale)
        self._cached[is_stale] = machine, started_s
        return machine


@router.post(
    PATH,
    response_description="The result.",
    responses=documented(404, 415),
    openapi_extra={"requestBody": {"content": {_JSON: {"schema": {"type": "object"}}}}},
)
async def call(
    request: Request,
    client: Caller,
    timeout: Timeout,
    name: str,
    consistency: Annotated[
        Literal["linearizable", "lease", "stale"] | None,
        Query(description="A stale query works without a quorum, but may miss recent writes."),
    ] = None,
) -> Response:
    """Call a command or query of the cluster's state machine.

    The OpenAPI document has this generic operation only if the gateway could not reach the cluster. Fetch the document
    again later to get one typed operation for each command and query.
    """
    arguments, is_stale = await request.body(), consistency == STALE
    if arguments:
        check_content_type(request)
    descriptions: Descriptions = request.app.state.descriptions
    try:
        machine = descriptions.recent(is_stale)
        encoded = None if machine is None else await _encoded_or_none(machine, name, arguments)
        if machine is None or encoded is None:  # the machine may have been upgraded a moment ago
            machine = await descriptions.fetch(client, timeout, is_stale)
            encoded = await _encoded(machine, name, arguments)
        if consistency and machine.calls[name]["is_command"]:
            raise invalid(f"{name} is a command, and consistency applies only to queries; remove that parameter")
        try:
            result = await machine.send(client, name, encoded, timeout, consistency or LINEARIZABLE)
        except UnknownCommand, NeedsVersion:
            # The gateway fills in default values, and a rollback may just have removed such an argument. So encode the
            # call again from a fresh description, and resend it if it differs. A numbered request may send only once.
            machine = await descriptions.fetch(client, timeout, is_stale)
            if isinstance(client, NumberedClient) or (again := await _encoded(machine, name, arguments)) == encoded:
                raise
            result = await machine.send(client, name, again, timeout, consistency or LINEARIZABLE)
    except WrongMachine as error:
        raise Problem(404, "unknown-command", str(error)) from None
    except UnknownCommand as error:
        raise invalid(str(error)) if error.argument else error from None
    except Refused as error:
        raise Problem(409, "refused", str(error), refusal=error_name(error)) from None
    return Response(json.dumps(result) + "\n", media_type=_JSON)


async def _encoded(machine: DescribedMachine, name: str, body: bytes) -> bytes:
    def translate() -> bytes:
        try:
            return machine.request(name, _arguments(body))
        except (Problem, NoEffect) as error:
            error.__context__ = None  # the tracebacks would keep the parsed body in memory
            raise error.with_traceback(None) from None

    return translate() if len(body) <= INLINE_BYTES else await asyncio.wrap_future(_TRANSLATOR.submit(translate))


def _arguments(body: bytes) -> Any:
    try:
        return json.loads(body or b"{}", parse_constant=_reject_constant)
    except (ValueError, RecursionError) as error:
        raise Problem(400, "malformed-request", f"the body is not valid JSON: {error}") from None


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} must be in quotes")


async def _encoded_or_none(machine: DescribedMachine, name: str, arguments: bytes) -> bytes | None:
    try:
        return await _encoded(machine, name, arguments)
    except UnknownCommand, WrongArgument:
        return None


async def with_calls(
    document: dict[str, Any], descriptions: Descriptions, client: AsyncClient, timeout: float
) -> dict[str, Any]:
    """Return a copy of the OpenAPI document that has an operation for each of the machine's commands and queries."""
    paths = dict(document["paths"])
    generic = paths.pop(PATH)["post"]
    try:
        machine = await descriptions.fetch(client, timeout)
    except WrongMachine:
        return {**document, "paths": paths}
    except NoEffect:
        return document  # the cluster is down, so only the generic operation is known
    owner = f"{ascii_name(machine.name)}."  # so that a record named Item does not clash with the gateway's `Item`
    prefix = f"#/components/schemas/{owner}"
    for name in machine.calls:
        paths[PATH.format(name=quote(name))] = {"post": _operation(generic, machine, name, prefix)}
    records = {owner + name: schema for name, schema in machine.types.record_schemas(prefix).items()}
    components = {**document["components"], "schemas": document["components"]["schemas"] | records}
    about = f"Version {machine.version} of the state machine {machine.name}.\n\n{machine.doc}".strip()
    tags = [*document.get("tags", ()), {"name": generic["tags"][0], "description": about}]
    return {**document, "paths": paths, "components": components, "tags": tags}


def _operation(generic: dict[str, Any], machine: DescribedMachine, name: str, prefix: str) -> dict[str, Any]:
    declared = machine.calls[name]
    is_command = declared["is_command"]
    arguments = machine.types.fields_schema(declared["arguments"], prefix)
    result = {_JSON: {"schema": machine.types.schema(declared["result"], prefix)}}
    unused = ("name", "consistency") if is_command else ("name", *numbering.HEADERS)
    return {
        **generic,
        "operationId": f"call_{name}",
        "summary": f"{'Command' if is_command else 'Query'} {name}",
        "description": declared["doc"],
        "parameters": [each for each in generic["parameters"] if each["name"] not in unused],
        "requestBody": {"required": bool(arguments["required"]), "content": {_JSON: {"schema": arguments}}},
        "responses": {**generic["responses"], "200": {**generic["responses"]["200"], "content": result}},
    }
