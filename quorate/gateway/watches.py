"""Watches, as server-sent events.

Every change has a revision of its own, also within a transaction, and that revision is the event's id. So
`Last-Event-ID` is all that any gateway needs to resume a stream.

The next changes are fetched only when the previous ones have been written to the socket. A slow reader thus costs one
response from the cluster, and if it falls behind the store's history, its stream ends with `compacted`.
"""

from __future__ import annotations

import math
from collections.abc import AsyncIterator
from typing import Annotated, Any, Literal, NotRequired, TypedDict, cast

from fastapi import APIRouter, Header, Query, Request, Response
from fastapi.responses import StreamingResponse
from fastapi.sse import format_sse_event
from pydantic import Field
from starlette.types import Receive, Scope, Send

from quorate.actors.client.blocking_query import Waiter
from quorate.actors.client.deadline import Deadline
from quorate.client.async_client import AsyncClient
from quorate.client.store.watches import AsyncWatch, Event
from quorate.raft.errors import NoEffect
from quorate.raft.machines.kv_commands import MAX_KEY_BYTES

from .admission import IS_HEAD
from .callers import Caller
from .feeds import Feed, encode
from .models import Int64, Key, Revision
from .problems import Problem, ProblemDetails, documented
from .routing import KeyInPath, StrictRoute, Timeout, path_bytes, query_bytes

MEDIA_TYPE = "text/event-stream"
HEARTBEAT_S = 10.0  # well below the idle timeouts of common proxies
# A resumed watch holds back its status line this long, so that an error such as `compacted` can still set the status.
FIRST_ANSWER_S = 0.25
CHECK_S = 5.0  # how long a heartbeat waits for a sign that the cluster has a quorum
MAX_DURATION_S = 24 * 3600


class WatchChange(Key):
    """The data of a `change` event.

    Bytes that are not valid UTF-8 are in `key_base64`, `base64` or `previous_base64`.
    """

    revision: Revision
    change: Literal["put", "delete"]
    value: NotRequired[Annotated[str | None, Field(description="Null for a deletion.")]]
    base64: NotRequired[str]
    previous: NotRequired[Annotated[str | None, Field(description="Only if requested; null if the key was absent.")]]
    previous_base64: NotRequired[str]
    last: Annotated[
        bool | None,
        Field(
            description="Whether this is the last change that the watch reports from its transaction. "
            "Null for a change that release 0.1 made."
        ),
    ]


class WatchProgress(TypedDict):
    """The data of a `progress` event: all changes up to this revision have been sent."""

    revision: Revision


FromRevision = Annotated[
    Annotated[Int64, Field(ge=1)] | None, Query(description="The first revision to report; by default the next change.")
]
LastEventId = Annotated[
    Revision | None, Header(alias="Last-Event-ID", description="Resume after this event. Overrides `from_revision`.")
]
Previous = Annotated[bool, Query(description="Also report the value that each change replaced.")]
Duration = Annotated[
    float | None,
    Query(ge=0, le=MAX_DURATION_S, allow_inf_nan=False, description="End the stream after this many seconds."),
]


def _event_schema(name: str, data: type) -> dict[str, Any]:
    content = {
        "contentMediaType": "application/json",
        "contentSchema": {"$ref": f"#/components/schemas/{data.__name__}"},
    }
    fields = {"event": {"const": name}, "id": {"type": "string"}, "data": {"type": "string", **content}}
    return {"type": "object", "properties": fields, "required": ["event", "data"]}


_EVENTS = {"change": WatchChange, "progress": WatchProgress, "problem": ProblemDetails}
_STREAM: dict[int | str, dict[str, Any]] = {
    200: {
        "description": "Server-sent events with JSON data. `change` carries a `WatchChange`. `progress` carries a "
        f"`WatchProgress`; it comes first, and after every {HEARTBEAT_S:g} seconds without a change. `problem` carries "
        "`ProblemDetails` and ends the stream.",
        # OpenAPI 3.1 has no notation for streams. Tools read this as the schema of each event.
        "content": {MEDIA_TYPE: {"schema": {"oneOf": [_event_schema(*each) for each in _EVENTS.items()]}}},
    },
    **documented(410),
}

router = APIRouter(route_class=StrictRoute, tags=["watches"], default_response_class=Response, responses=_STREAM)


@router.get("/v1/watch/{key:rest}")
async def watch_key(
    request: Request,
    client: Caller,
    timeout: Timeout,
    key: KeyInPath,
    from_revision: FromRevision = None,
    previous: Previous = False,
    duration: Duration = None,
    last_event_id: LastEventId = None,
) -> Response:
    """Stream the changes to a key, in order and each once."""
    start = from_revision if last_event_id is None else last_event_id + 1
    return await _open(request, client, timeout, path_bytes(request), None, start, previous, duration)


@router.get("/v1/watch")
async def watch_prefix(
    request: Request,
    client: Caller,
    timeout: Timeout,
    prefix: Annotated[str, Query(max_length=MAX_KEY_BYTES, description="By default, all keys are watched.")] = "",
    from_revision: FromRevision = None,
    previous: Previous = False,
    duration: Duration = None,
    last_event_id: LastEventId = None,
) -> Response:
    """Stream the changes to the keys with a prefix, in order and each once."""
    start = from_revision if last_event_id is None else last_event_id + 1
    return await _open(request, client, timeout, None, query_bytes(request, "prefix"), start, previous, duration)


async def _open(
    request: Request,
    client: AsyncClient,
    timeout: float,
    key: bytes | None,
    prefix: bytes | None,
    start: int | None,
    previous: bool,
    duration: float | None,
) -> Response:
    watch = await client.watch(key, prefix=prefix, from_revision=start, previous=previous, timeout=timeout)
    watch._waiter = cast(Waiter, Feed(client, watch._waiter))
    try:
        # Wait briefly for the first answer, so that an error becomes an HTTP status. An `EventSource` gives up only on
        # an error status: if the stream merely ended, it would reconnect forever.
        first = None if start is None else await watch.next(FIRST_ANSWER_S)
    except BaseException:
        watch.close()
        raise
    return _EventStream(watch, _events(client, watch, first, 0 if IS_HEAD in request.scope else duration))


class _EventStream(StreamingResponse):
    """Closes its watch however the response ends, even if the first event is never requested."""

    def __init__(self, watch: AsyncWatch, events: AsyncIterator[bytes]) -> None:
        headers = {"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff", "X-Accel-Buffering": "no"}
        super().__init__(events, headers=headers, media_type=MEDIA_TYPE)
        self._watch = watch

    async def stream_response(self, send: Send) -> None:
        await send({"type": "http.response.start", "status": self.status_code, "headers": self.raw_headers})
        async for events in self.body_iterator:
            await send({"type": "http.response.body", "body": events, "more_body": True})
            del events  # Starlette would keep them until the next ones arrive
        await send({"type": "http.response.body", "body": b""})

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            await super().__call__(scope, receive, send)
        finally:
            self._watch.close()


async def _events(
    client: AsyncClient, watch: AsyncWatch, event: Event | None, duration: float | None
) -> AsyncIterator[bytes]:
    end = None if duration is None else Deadline(duration)
    # Send an id at once. Otherwise a reader that is disconnected before its first change would have no `Last-Event-ID`,
    # and would miss the changes that happen until it reconnects.
    yield _progress(watch.revision if event is None else event.revision)
    if event is not None:
        yield cast(bytes, event.value)
    try:
        while left_s := math.inf if end is None else end.left_s:
            del event  # a waiting stream must not keep what it has sent
            event = await watch.next(min(HEARTBEAT_S, left_s))
            yield await _heartbeat(client, watch) if event is None else cast(bytes, event.value)
    except NoEffect as error:
        yield format_sse_event(event="problem", data_str=Problem.of(error).json())


async def _heartbeat(client: AsyncClient, watch: AsyncWatch) -> bytes:
    """Return what an idle stream sends: a `progress` event if the cluster answers, or else a comment.

    Readers ignore the comment, but it keeps the connection open during an outage.
    """
    try:
        await client._revision(CHECK_S)
    except NoEffect:  # if the cause is permanent, the watch raises it too
        return b": the cluster is unavailable\n\n"
    return _progress(watch.revision)


def _progress(next_revision: int) -> bytes:
    return encode("progress", {"revision": next_revision - 1})
