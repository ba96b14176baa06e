"""A recipe's timeout limits two things: waiting for other clients, and waiting for the cluster's responses."""

from __future__ import annotations

from quorate.actors.client.deadline import Deadline

TRY_S = 5.0  # how long the requests of a call with a timeout of 0 may take
MIN_REQUESTS_S = 0.5  # how long the requests of any other call may take at least


def deadlines(timeout: float | None, min_requests_s: float = 0.0) -> tuple[Deadline | None, Deadline | None]:
    """Return the deadline for other clients, and the deadline for requests; None means no limit.

    A caller who will not wait for others still needs a few round trips to find out whether there are any.
    """
    if timeout is None:
        return None, None
    return Deadline(timeout), Deadline(max(timeout, MIN_REQUESTS_S if timeout else TRY_S, min_requests_s))
