"""Follows the health of each host and link, and finds the groups of members that must make progress (contract P1)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import combinations
from typing import NamedTuple

from quorate.raft.membership import Configuration
from quorate.raft.messages import Message, PreVoteRequest, VoteRequest
from quorate.transport_sim.world.delays import BAD_TIMEOUTS
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.link_history import LinkHistory
from quorate.transport_sim.world.network import Network
from quorate.transport_sim.world.scheduler import Scheduler

from .quorums import is_quorum, voter_sets_of

STEPS = 10
"""The length of a period, in multiples of an election timeout plus a write to the slowest disk."""


@dataclass(slots=True)
class HostHistory:
    """What has happened to one host.

    Attributes:
        is_healthy: whether it runs, is not paused, stopping or restoring, and has a disk that works.
        changed_us: when it last started, stopped or paused, or its health or clock changed.
        reconfigured_us: when its configuration last changed.
        retimed_us: when its disk last became much slower or faster.
        haunted_us: when it last heard from a leader of its term that no longer led.
        claimed_us: by sender, when it last heard from a leader or a candidate, or of a higher term.
    """

    state: object = None
    configuration: Configuration | None = None
    is_healthy: bool = False
    changed_us: int = 0
    reconfigured_us: int = 0
    retimed_us: int = 0
    haunted_us: int = 0
    claimed_us: dict[str, int] = field(default_factory=dict)


class Group(NamedTuple):
    """A quorum that has been able to make progress since a time. Its first member is linked with all the others."""

    members: Sequence[Host]
    since_us: int


class Conditions:
    """Judges each host and each link by itself, so that trouble elsewhere excuses nothing."""

    def __init__(self, scheduler: Scheduler, network: Network, hosts: Sequence[Host], timeout_us: int) -> None:
        self.hosts = hosts
        self.timeout_us = timeout_us
        self.of: defaultdict[str, HostHistory] = defaultdict(HostHistory)
        self._scheduler = scheduler
        self._network = network
        self._cut: set[tuple[str, str]] = set()

    @property
    def now_us(self) -> int:
        return self._scheduler.now_us

    def update(self) -> None:
        """Note what has changed since the last call."""
        now_us = self.now_us
        for host in self.hosts:
            if host.starts:
                self._update_host(host, now_us)
        network = self._network
        cut = set(network.cut)
        if network.places is not None and Exemption.ASTRAY.covers(lost := network.places.lost_links()):
            cut |= lost
        for link in (cut ^ self._cut).union(*[hold.links for hold in network.holds]):
            network.history[link].change(now_us)
        self._cut = cut

    def _update_host(self, host: Host, now_us: int) -> None:
        history = self.of[host.id]
        disk = host.disk
        if disk.delays.look(self.timeout_us):
            history.retimed_us = now_us
        if host.node.configuration is not history.configuration:
            history.configuration = host.node.configuration
            history.reconfigured_us = now_us
        is_hung = disk.delays.slowest_us >= BAD_TIMEOUTS * self.timeout_us
        is_restoring = host.node.snapshots.restoring is not None
        is_stopping = host.stopping is not None  # it takes no more commands (contract T5)
        troubles = host.actor is None, host.is_paused, is_stopping, is_restoring, is_hung, disk.space.is_full
        state = troubles, host.changes
        if state != history.state:
            history.state = state
            history.is_healthy = not any(troubles)
            history.changed_us = now_us

    def delivered(self, sender: Host, receiver: Host, message: Message) -> None:
        """Note a message that may keep its running receiver from electing or following another member."""
        term = receiver.node.term
        if message.from_leader or type(message) is VoteRequest:
            is_claim = message.term >= term
        else:
            is_claim = message.term > term and type(message) is not PreVoteRequest
        if is_claim:
            history = self.of[receiver.id]
            history.claimed_us[sender.id] = self._scheduler.now_us
            if message.from_leader and (sender.actor is None or not sender.node.leads(message.term)):
                history.haunted_us = self.now_us

    # Hosts and links

    def is_healthy(self, host: Host, since_us: int) -> bool:
        history = self.of[host.id]
        return history.is_healthy and history.changed_us <= since_us

    def links(self, one: Host, other: Host) -> tuple[LinkHistory, LinkHistory]:
        return self._network.history[one.id, other.id], self._network.history[other.id, one.id]

    def are_linked(self, one: Host, other: Host) -> bool:
        return (one.id, other.id) not in self._cut and (other.id, one.id) not in self._cut

    def neighbours(self, hub: Host, since_us: int) -> list[Host]:
        """Return the other members in a host's configuration that have been healthy and linked with it since a time."""
        return [
            host
            for host in self.hosts
            if host is not hub and self.is_healthy(host, since_us) and _is_member(hub.node.configuration, host)
            if self.are_linked(hub, host) and self._link_changed_us(hub, host) <= since_us
        ]

    def _host_changed_us(self, host: Host) -> int:
        return max(self.of[host.id].changed_us, self.of[host.id].reconfigured_us)

    def _link_changed_us(self, one: Host, other: Host) -> int:
        there, back = self.links(one, other)
        changed_us = max(there.changed_us, back.changed_us)
        astray_us = max(there.astray_us, back.astray_us)
        if Exemption.ASTRAY.covers(astray_us > changed_us):  # any third member may have to pass the address on
            return max(changed_us, min(astray_us, self._any_changed_us()))
        return changed_us

    def _any_changed_us(self) -> int:
        of_links = [link.changed_us for link in self._network.history.values()]
        of_hosts = [self.now_us if host.is_paused else self._host_changed_us(host) for host in self.hosts]
        return max(of_links + of_hosts)

    def period_us(self, hosts: Sequence[Host], slowest_us: int = 0, steps: int = STEPS) -> int:
        """Return the length of a period for these hosts, whose writes may also take `slowest_us`."""
        config = hosts[0].node.config
        timeout_us = max(host.lasts_us(config.election_timeout_ms) for host in hosts)
        quiet_timeouts = 2 * config.quiescent_timeouts + config.lease_promise_ms // config.election_timeout_ms
        return steps * (timeout_us + max(slowest_us, *map(slowest_write_us, hosts))) + quiet_timeouts * timeout_us

    # Groups

    def able_groups(self, since_us: int) -> Iterator[Group]:
        """Yield every group that has been able to make progress since this time, or longer."""
        for hub in self.hosts:
            if not self.is_healthy(hub, since_us) or not _may_lead(hub):
                continue
            voters = [
                host
                for host in self.neighbours(hub, since_us)
                if hub.node.configuration.votes(host.id) and _may_elect(host, hub)
            ]
            for size in range(len(voters), -1, -1):
                for others in combinations(voters, size):
                    members = [hub, *others]
                    if all(form_quorum(host.node.configuration, members) for host in members):
                        group = Group(members, self._able_since_us(members, since_us))
                        if group.since_us <= since_us:
                            yield group

    def _able_since_us(self, members: Sequence[Host], since_us: int) -> int:
        hub = members[0]
        times_us = [self._host_changed_us(host) for host in members]
        times_us += [self._link_changed_us(hub, host) for host in members[1:]]
        claims_us = [self.of[host.id].haunted_us for host in members]
        for rival in self.hosts:
            claimed_us = self.claimed_us(rival, members)
            if rival is not hub and claimed_us:
                claims_us.append(min(claimed_us, self._accountable_since_us(rival, members, since_us)))
        return max(claims_us) if Exemption.CAPTURED.covers(max(claims_us) > max(times_us)) else max(times_us)

    def claimed_us(self, rival: Host, members: Sequence[Host]) -> int:
        """Return when any of these members last heard from a host as a leader or a candidate; 0 if never."""
        return max(self.of[host.id].claimed_us.get(rival.id, 0) for host in members)

    def _accountable_since_us(self, rival: Host, members: Sequence[Host], since_us: int) -> int:
        """Return since when a leader or a candidate has had to serve these members, or else to make way for them."""
        changed_us = self._host_changed_us(rival)
        configuration = rival.node.configuration
        if self.is_healthy(rival, since_us):
            own = self.neighbours(rival, since_us)
            if form_quorum(configuration, [rival, *own]):
                times_us = [max(self.of[host.id].changed_us, self._link_changed_us(rival, host)) for host in own]
                return max([changed_us, *times_us])
        pairs = list(combinations([rival, *members], 2))
        if form_quorum(configuration, members) and all(self.are_linked(*pair) for pair in pairs):
            return max(changed_us, *[self._link_changed_us(*pair) for pair in pairs])
        in_reach = [host for host in self.hosts if self.are_linked(rival, host)]
        if not is_quorum([host.id for host in in_reach], voter_sets_of(configuration)):
            return max(changed_us, *[self._link_changed_us(rival, host) for host in self.hosts])
        return self.now_us  # members that store nothing may keep it in office, out of the reach of a successor


def slowest_write_us(host: Host) -> int:
    """Return how long a host's writes take, or took recently: a member allows others as much time for their votes."""
    return max(host.disk.delays.slowest_us, host.lasts_us(host.node.eligibility.slowest_write_ms))


def form_quorum(configuration: Configuration, hosts: Sequence[Host]) -> bool:
    """Whether these hosts are a majority of each voter set, with at least one full voter in each."""
    ids = [host.id for host in hosts if _is_member(configuration, host)]
    full = [id for id in ids if id not in configuration.witnesses]
    voter_sets = voter_sets_of(configuration)
    return is_quorum(ids, voter_sets) and all(any(id in full for id in half) for half in voter_sets)


def _is_member(configuration: Configuration, host: Host) -> bool:
    if configuration.cluster:
        return configuration.incarnations.get(host.id) == host.disk.incarnation
    return host.id in configuration.members and not host.had_another_disk


def _may_lead(host: Host) -> bool:
    configuration = host.node.configuration
    awaits_cluster = host.node.eligibility.must_not_bootstrap  # contract M12
    return configuration.may_lead(host.id) and _is_member(configuration, host) and not awaits_cluster


def _may_elect(voter: Host, candidate: Host) -> bool:
    awaits_cluster = voter.node.eligibility.must_not_bootstrap and not candidate.node.log.last_index  # contract M12
    return _end_of(voter) <= _end_of(candidate) and not awaits_cluster


def _end_of(host: Host) -> tuple[int, int]:
    return host.node.log.last_term, host.node.log.last_index
