"""Derives a cluster's leader from the events of all nodes, so that clients need not poll."""

from __future__ import annotations

from quorate.actors.client.requester import LeaderTracker
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import Tasks
from quorate.raft.events.observer import ESSENTIAL, ConfigurationChanged, RoleChanged
from quorate.raft.membership import Configuration
from quorate.raft.quorum import WON, tally


class Leadership(LeaderTracker):
    """An `Observer` that tracks the leader across all nodes of a cluster. Clients wait for changes on `loop`."""

    level = ESSENTIAL

    def __init__(self, loop: Tasks = GEVENT) -> None:
        super().__init__(loop)
        self._roles: dict[str, RoleChanged] = {}
        self._configurations: dict[str, Configuration] = {}  # each node's current configuration

    def begin(self, node: str, configuration: Configuration) -> None:
        """Record the configuration that a node loaded from storage at startup."""
        self._configurations[node] = configuration

    def observe(self, event: object) -> None:
        if isinstance(event, RoleChanged):
            self._roles[event.node] = event
            self._wake()
        elif isinstance(event, ConfigurationChanged):
            self._configurations[event.node] = event.configuration
            self._wake()

    def forget(self, node: str) -> None:
        """Record that a node has gone down."""
        self._roles.pop(node, None)
        self._configurations.pop(node, None)
        self._wake()

    def leader(self) -> str | None:
        """Return the leader that a majority of the voters agree on, or None.

        The voters are those in the leader's configuration. A joint configuration needs a majority of both voter sets.
        """
        for claim in self._roles.values():
            if claim.role == "leader":
                agree = {
                    role.node: True
                    for role in self._roles.values()
                    if (role.term, role.leader) == (claim.term, claim.node)
                }
                if tally(agree, self._configurations[claim.node].voter_sets) == WON:
                    return claim.node
        return None
