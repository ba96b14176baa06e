"""Our errors as the HTTP responses of a web service, in any framework. See docs/web.md.

Clients and proxies repeat requests by status alone: `curl --retry` repeats 408, 429, 500, 502, 503 and 504, and others
repeat every 5xx. So an error that must not be repeated gets a 4xx, although it is not the caller's fault. The gateway
answers an unknown outcome with 504 instead, because its callers can number their requests and then should repeat them.
"""

from __future__ import annotations

import json
from http import HTTPStatus

from quorate.actors.errors import NodeStopped, TookEffect, Unavailable
from quorate.actors.log import logger
from quorate.member.errors import MemberNotReady
from quorate.queues.errors import QueueFull
from quorate.raft.errors import NoEffect, NoSpace, NotLeader, Overloaded, ReadFailed, TransferInProgress
from quorate.transport_zmq.errors import ClientClosed
from quorate.typed.errors import NeedsVersion, Refused, WrongArgument

# The same request may succeed soon, or at another replica. Any other `NoEffect` is taken for permanent.
_TRANSIENT = (
    ClientClosed,
    MemberNotReady,
    NeedsVersion,
    NodeStopped,
    NoSpace,
    NotLeader,
    Overloaded,
    QueueFull,
    ReadFailed,
    TransferInProgress,
    Unavailable,
)

# These are about the request. The other messages are for operators, and may name members, addresses and files.
_FOR_THE_CALLER = (Refused, WrongArgument)


def error_response(error: BaseException) -> tuple[bytes, int, dict[str, str]]:
    """Return the body, status and headers of an HTTP response that invites a retry only if that is safe.

        app.register_error_handler(QuorateError, error_response)  # Flask
        app.add_exception_handler(QuorateError, lambda _, error: Response(*error_response(error)))  # FastAPI

    The status is 503 for a transient `NoEffect`, 409 for any other `NoEffect`, and 424 for all other errors. The body
    is a JSON object with `detail`, for people, and `effect`, which is "none", "unknown" or "applied". Only a `Refused`
    or a `WrongArgument` shows its message to the caller; other errors are logged.

    An error describes one call. If a request has already changed something, do not let a later `NoEffect` get here.
    """
    headers = {"Content-Type": "application/json"}
    if isinstance(error, TookEffect):  # first, since a command that failed halfway is a `NoEffect` too
        status, effect = HTTPStatus.FAILED_DEPENDENCY, "applied"
        detail = "the request took effect, but could not be completed; do not repeat it"
    elif isinstance(error, _TRANSIENT):
        status, effect = HTTPStatus.SERVICE_UNAVAILABLE, "none"
        detail = "the service is unavailable, and the request had no effect; try again"
        headers["Retry-After"] = "1"
    elif isinstance(error, NoEffect):
        status, effect = HTTPStatus.CONFLICT, "none"
        detail = "the service cannot carry out the request, which had no effect; its log has the cause"
    else:
        status, effect = HTTPStatus.FAILED_DEPENDENCY, "unknown"
        detail = "the request may have taken effect; check that before you repeat it"

    if isinstance(error, _FOR_THE_CALLER):
        detail = str(error)
    else:
        logger.warning("a web request failed with status {}: {}: {}", status.value, type(error).__name__, error)
    return json.dumps({"detail": detail, "effect": effect}).encode(), status.value, headers
