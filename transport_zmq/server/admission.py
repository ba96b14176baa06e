"""Admission control: limits per client, per node, and per credential, which is the name of a token or a key."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import NoReturn

from quorate.actors.shared_limit import SharedLimit
from quorate.actors.supervision.node import NodeActor
from quorate.raft.machines.session_commands import OPEN
from quorate.raft.machines.session_table import CROWDED, Reply
from quorate.transport_zmq.errors import PortOverloaded
from quorate.transport_zmq.refusal import TOO_MANY_REQUESTS
from quorate.transport_zmq.statistics import Statistics
from quorate.transport_zmq.wire.limits import ClientLimits

from .client_session import Caller, Pending

RECOUNT_S = 1.0
OPENING_S = 5.0  # how long a session counts before it appears in the table


class SessionShares:
    """Keeps an eighth of the session table from any one credential, counting the sessions opened through this port.

    Idle sessions do not count, because a full table evicts them.
    """

    def __init__(self) -> None:
        # By id: the credential, the log time of the last use, and when this port first saw that use.
        self._sessions: dict[int, tuple[str, int | None, float]] = {}
        self._in_use: Counter[str] = Counter()
        self._recount_s = 0.0

    def refusal(self, credential: str, command: bytes, node: NodeActor, pending: int, now_s: float) -> Reply | None:
        """Count a command that opens a session or, beyond the share, return the reply of a full table.

        Args:
            pending: the number of other requests, each of which may be about to open a session too.
        """
        if command[:1] != bytes([OPEN]) or (limits := node.session_limits) is None:
            return None
        if now_s >= self._recount_s:
            self._recount(node, limits.idle_ms / 1000, now_s)
        share = limits.sessions - limits.sessions // 8
        in_use = min(self._in_use[credential], (node.sessions or 0) + pending)  # some may have been closed since
        if in_use >= share and share < limits.sessions:
            return Reply(CROWDED, share)
        self._sessions[int.from_bytes(command[1:9], "big")] = credential, None, now_s
        self._in_use[credential] += 1
        return None

    def _recount(self, node: NodeActor, idle_s: float, now_s: float) -> None:
        self._recount_s = now_s + RECOUNT_S
        for id, (credential, seen_ms, seen_s) in list(self._sessions.items()):
            used_ms = node.session_used_ms(id)
            if used_ms is None and (seen_ms is not None or now_s > seen_s + OPENING_S):
                del self._sessions[id]
            elif used_ms != seen_ms:
                self._sessions[id] = credential, used_ms, now_s
        self._in_use = Counter(owner for owner, _, seen_s in self._sessions.values() if now_s < seen_s + idle_s)


class AdmissionControl:
    """Counts pending requests, and refuses those beyond the limits.

    Attributes:
        requests, bytes: number and size of the pending requests of all clients.
    """

    def __init__(self, limits: ClientLimits, statistics: Statistics) -> None:
        self.requests = SharedLimit(limits.all_requests)
        self.bytes = SharedLimit(limits.all_request_bytes)
        self._limits = limits
        self._statistics = statistics

    def has_capacity(self, caller: Caller, requests: int, size_bytes: int) -> bool:
        """Return whether a client's batch of `requests`, totalling `size_bytes`, is certain to fit the limits."""
        limits = self._limits
        return (
            len(caller.pending) + requests <= limits.requests
            and self.requests.total + requests <= limits.all_requests
            and caller.pending_bytes + size_bytes <= limits.request_bytes
            and self.bytes.total + size_bytes <= limits.all_request_bytes
        )

    def check(self, caller: Caller, size_bytes: int) -> None:
        """Refuse a request beyond the limits. A request of any size is accepted if no other is pending.

        Raises:
            PortOverloaded: too many requests, or bytes of requests, are pending.
        """
        limits = self._limits
        if len(caller.pending) >= limits.requests:
            self._refuse("requests of this client", len(caller.pending) + 1, limits.requests)
        if not self.requests.has_room(caller.credential, 1):
            self._refuse("requests", self.requests.total + 1, limits.all_requests)
        if caller.pending_bytes and caller.pending_bytes + size_bytes > limits.request_bytes:
            self._refuse("bytes of requests of this client", caller.pending_bytes + size_bytes, limits.request_bytes)
        if self.bytes.total and not self.bytes.has_room(caller.credential, size_bytes):
            self._refuse("bytes of requests", self.bytes.total + size_bytes, limits.all_request_bytes)

    def begin(self, pending: Pending) -> None:
        """Add requests that are about to be sent to the node."""
        caller = pending.caller
        self.requests.add(caller.credential, len(pending.numbers))
        self.bytes.add(caller.credential, pending.size)
        caller.pending.update(dict.fromkeys(pending.numbers, pending))
        caller.pending_bytes += pending.size

    def end(self, pending: Pending, numbers: Sequence[int]) -> None:
        """Remove answered requests. A batch's full size counts against the limits until its last request is removed."""
        caller = pending.caller
        for number in numbers:
            del caller.pending[number]
        self.requests.add(caller.credential, -len(numbers))
        pending.left -= len(numbers)
        if not pending.left:
            self.bytes.add(caller.credential, -pending.size)
            caller.pending_bytes -= pending.size

    def _refuse(self, what: str, in_flight: int, limit: int) -> NoReturn:
        self._statistics.refuse(TOO_MANY_REQUESTS, what, "a client")
        raise PortOverloaded(what, in_flight, limit)
