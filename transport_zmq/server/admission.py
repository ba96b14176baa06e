"""Admission control: limits on pending requests, per client and per node."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NoReturn

from transport_zmq.errors import PortOverloaded
from transport_zmq.refusal import TOO_MANY_REQUESTS
from transport_zmq.statistics import Statistics
from transport_zmq.wire.limits import ClientLimits

from .client_session import Caller, Pending


class AdmissionControl:
    """Counts pending requests, and refuses those beyond the limits.

    Attributes:
        requests, bytes: number and size of the pending requests of all clients.
    """

    def __init__(self, limits: ClientLimits, statistics: Statistics) -> None:
        self.requests = 0
        self.bytes = 0
        self._limits = limits
        self._statistics = statistics

    def has_capacity(self, caller: Caller, requests: int, size_bytes: int) -> bool:
        """Return whether a client's batch of `requests`, totalling `size_bytes`, is certain to fit the limits."""
        limits = self._limits
        return (
            len(caller.pending) + requests <= limits.requests
            and self.requests + requests <= limits.all_requests
            and caller.pending_bytes + size_bytes <= limits.request_bytes
            and self.bytes + size_bytes <= limits.all_request_bytes
        )

    def check(self, caller: Caller, size_bytes: int) -> None:
        """Refuse a request beyond the limits. A request of any size is accepted if no other is pending.

        Raises:
            PortOverloaded: too many requests, or bytes of requests, are pending.
        """
        limits = self._limits
        if len(caller.pending) >= limits.requests:
            self._refuse("requests of this client", len(caller.pending) + 1, limits.requests)
        if self.requests >= limits.all_requests:
            self._refuse("requests", self.requests + 1, limits.all_requests)
        if caller.pending_bytes and caller.pending_bytes + size_bytes > limits.request_bytes:
            self._refuse("bytes of requests of this client", caller.pending_bytes + size_bytes, limits.request_bytes)
        if self.bytes and self.bytes + size_bytes > limits.all_request_bytes:
            self._refuse("bytes of requests", self.bytes + size_bytes, limits.all_request_bytes)

    def begin(self, pending: Pending) -> None:
        """Add requests that are about to be sent to the node."""
        self.requests += len(pending.numbers)
        self.bytes += pending.size
        caller = pending.caller
        caller.pending.update(dict.fromkeys(pending.numbers, pending))
        caller.pending_bytes += pending.size

    def end(self, pending: Pending, numbers: Sequence[int]) -> None:
        """Remove answered requests. A batch's full size counts against the limits until its last request is removed."""
        caller = pending.caller
        for number in numbers:
            del caller.pending[number]
        self.requests -= len(numbers)
        pending.left -= len(numbers)
        if not pending.left:
            self.bytes -= pending.size
            caller.pending_bytes -= pending.size

    def _refuse(self, what: str, in_flight: int, limit: int) -> NoReturn:
        self._statistics.refuse(TOO_MANY_REQUESTS, what, "a client")
        raise PortOverloaded(what, in_flight, limit)
