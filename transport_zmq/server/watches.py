"""Requests that wait at the client port until the state machine changes."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress

from pykka import ActorDeadError

from quorate.actors.errors import NotWatchable
from quorate.actors.shared_limit import SharedLimit
from quorate.actors.supervision.node import NodeActor
from quorate.raft.driver.blocking_queries import StopWaiting, WaitFor
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.protocols import StateMachine
from quorate.transport_zmq.errors import PortOverloaded
from quorate.transport_zmq.refusal import TOO_MANY_REQUESTS
from quorate.transport_zmq.statistics import Statistics
from quorate.transport_zmq.wire.limits import ClientLimits

from .client_session import Caller, Pending


class Watches:
    """The pending watches, with limits on their number."""

    def __init__(self, limits: ClientLimits, statistics: Statistics) -> None:
        self._limits = limits
        self._statistics = statistics
        self._waiting: dict[Pending, tuple[NodeActor, WaitFor]] = {}
        self._counts: Counter[Caller] = Counter()
        self._of_members = 0
        self._of_clients = SharedLimit(limits.all_watches)

    def __len__(self) -> int:
        return len(self._waiting)

    def __contains__(self, pending: Pending | None) -> bool:
        return pending in self._waiting

    def check(self, caller: Caller, machine: StateMachine | None) -> None:
        """Check that a client may start one more watch.

        Args:
            machine: the state machine to watch; None for the store beside it, or for a witness, which refuses itself.

        Raises:
            NotWatchable: the state machine does not support waiting.
            PortOverloaded: there are too many watches.
        """
        if machine is not None and Capabilities(machine).watcher is None:
            raise NotWatchable(type(machine).__name__)
        limits = self._limits
        if caller.is_member:
            bounds = [("watches of embedded members", self._of_members + 1, limits.member_watches)]
        else:
            bounds = [("watches of this client", self._counts[caller] + 1, limits.watches)]
            if not self._of_clients.has_room(caller.credential, 1):
                bounds.append(("watches", self._of_clients.total + 1, limits.all_watches))
        for what, waiting, limit in bounds:
            if waiting > limit:
                self._statistics.refuse(TOO_MANY_REQUESTS, what, "a client")
                raise PortOverloaded(what, waiting, limit)

    def begin(self, pending: Pending, actor: NodeActor, wait: WaitFor) -> None:
        self._waiting[pending] = (actor, wait)
        self._count(pending.caller, 1)

    def forget(self, pending: Pending) -> None:
        if self._waiting.pop(pending, None) is not None:
            self._count(pending.caller, -1)

    def _count(self, caller: Caller, change: int) -> None:
        self._counts[caller] += change
        if not self._counts[caller]:
            del self._counts[caller]
        if caller.is_member:
            self._of_members += change
        else:
            self._of_clients.add(caller.credential, change)

    def stop(self, pending: Pending) -> None:
        """Cancel a watch at the node."""
        actor, wait = self._waiting[pending]
        with suppress(ActorDeadError):  # a stopped node has no watches
            actor.actor_ref.tell(StopWaiting(wait, lambda error, result: None))

    def all(self) -> list[Pending]:
        return list(self._waiting)

    def clear(self) -> None:
        for pending in self.all():
            self.forget(pending)
