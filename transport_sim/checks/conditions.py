"""Determines which members should be able to make progress: those that are up, connected and have working disks.

`liveness.py` checks that these members do make progress.
"""

from __future__ import annotations

from collections.abc import Sequence

from raft.membership import Configuration
from transport_sim.world.delays import BAD_TIMEOUTS
from transport_sim.world.host import Host
from transport_sim.world.network import Network

from .quorums import is_quorum, voter_sets_of

MAX_LOST = 0.01
"""The highest message loss rate at which progress is still required."""

MAX_LATE = 0.02
"""The highest message reordering rate at which progress is still required."""


class Conditions:
    """Decides from the state of the network, hosts and disks which members must make progress."""

    def __init__(self, network: Network, hosts: Sequence[Host], timeout_us: int) -> None:
        self._network = network
        self._hosts = hosts
        self._timeout_us = timeout_us
        self._disks_changed = 0
        self._cut: set[tuple[str, str]] = set()

    def state(self) -> tuple[int, int]:
        """Return a fingerprint that changes whenever hosts, links, clocks, disks, requests or the membership do.

        The newest configuration is included because a membership change may take effect long after it was requested,
        when a new voter has caught up.
        """
        changes = self._network.changes
        newest_index = 0
        for host in self._hosts:
            self._disks_changed += host.disk.delays.look(self._timeout_us)
            changes += host.changes
            if host.actor is not None:
                newest_index = max(newest_index, host.node.log.configurations.newest_index)
        return changes + self._disks_changed, newest_index

    def able(self) -> list[Host]:
        """Return a healthy quorum, which must be able to make progress (contract P1), or an empty list."""
        if not self._messages_arrive():
            return []
        fit = [host for host in self._hosts if self._works(host) and self._has_good_disk(host)]
        places = self._network.places
        self._cut = self._network.cut if places is None else self._network.cut | places.lost_links()
        if not self._cut:
            return self._voters(fit)
        for host in fit:
            together = self._connected(host, fit)
            voters = self._voters(together) if together else []
            if voters:
                return voters
        return []

    def _messages_arrive(self) -> bool:
        """Whether the network is healthy and has no stray messages in flight: a late heartbeat can block a vote."""
        network_conditions = self._network.network_conditions
        round_trip_us = 2 * (network_conditions.least_us + 5 * network_conditions.usual_us)
        return (
            network_conditions.drop <= MAX_LOST
            and network_conditions.reorder <= MAX_LATE
            and not self._network.has_strays_beyond(MAX_LATE)
            and 2 * round_trip_us <= self._timeout_us
            and not self._network.late
            and not self._network.is_tapped
            and not self._network.holds
            and not any(host.is_paused for host in self._hosts)
            and not any(host.actor is None and self._network.has_strays_of(host.id) for host in self._hosts)
        )

    def _works(self, host: Host) -> bool:
        """Whether a member is up and could lead; a member that is restoring its state machine cannot (contract N7)."""
        return host.actor is not None and host.node.snapshots.restoring is None

    def _has_good_disk(self, host: Host) -> bool:
        return not host.disk.space.is_full and host.disk.delays.slowest_us < BAD_TIMEOUTS * self._timeout_us

    # Links

    def _linked(self, one: Host, other: Host) -> bool:
        return (one.id, other.id) not in self._cut and (other.id, one.id) not in self._cut

    def _connected(self, centre: Host, fit: Sequence[Host]) -> list[Host]:
        """Return a fully connected group of members that includes this host, or an empty list.

        Every running member outside the group must be connected either to all of its members or to none of them.
        """
        together = [host for host in fit if host is centre or self._linked(host, centre)]
        others = [host for host in self._hosts if host.actor is not None and host not in together]
        for other in others:
            heard = [host for host in together if self._linked(host, other)]
            if len(heard) < len(together):
                # These hosts bridge two groups; the rest may form a quorum without them.
                together = [host for host in together if host not in heard]
        outside = [host for host in self._hosts if host.actor is not None and host not in together]
        for host in together:
            if not all(host is other or self._linked(host, other) for other in together):
                return []
        for other in outside:
            heard = [host for host in together if self._linked(host, other)]
            if heard and len(heard) < len(together):
                return []
        return together

    # Votes

    def _voters(self, hosts: Sequence[Host]) -> list[Host]:
        """Return the voters among `hosts` if they can elect a leader and commit under any leader; otherwise []."""
        if not hosts:
            return []
        furthest = max(hosts, key=_end_of)
        end, newest = _end_of(furthest), furthest.node.configuration
        voters = [host for host in hosts if _counts(newest, host)]
        if not any(_end_of(host) == end and newest.may_lead(host.id) for host in voters):
            return []
        return voters if all(_form_quorum(host.node.configuration, voters) for host in voters) else []


def _end_of(host: Host) -> tuple[int, int]:
    return host.node.log.last_term, host.node.log.last_index


def _counts(configuration: Configuration, host: Host) -> bool:
    is_bound = configuration.incarnations.get(host.id) == host.disk.incarnation
    return configuration.votes(host.id) and (is_bound if configuration.cluster else not host.had_another_disk)


def _form_quorum(configuration: Configuration, hosts: Sequence[Host]) -> bool:
    """Whether these hosts are a majority of each voter set, with at least one full voter in each."""
    ids = [host.id for host in hosts if _counts(configuration, host)]
    full = [id for id in ids if id not in configuration.witnesses]
    voter_sets = voter_sets_of(configuration)
    return is_quorum(ids, voter_sets) and all(any(id in full for id in half) for half in voter_sets)
