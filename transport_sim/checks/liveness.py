"""Checks that the cluster makes progress during faults (contract P1, P2).

As long as no machine, link or disk changes state, a healthy quorum must make progress, whatever is wrong with the other
members. The checker samples the cluster several times per election timeout.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate.raft.config import Config
from quorate.raft.log import Log
from quorate.raft.membership import Configuration
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.delays import BAD_TIMEOUTS
from quorate.transport_sim.world.disk import SimDisk
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.network import Network
from quorate.transport_sim.world.scheduler import Scheduler

from .invariants import Checker
from .quorums import is_quorum, voter_sets_of
from .situations import Situations

STEPS = 10
"""Time limit for progress, in multiples of an election timeout plus a write to the slowest disk."""

SAMPLES_PER_TIMEOUT = 4  # samples per election timeout

MAX_LOST = 0.01
"""The highest message loss rate at which progress is still required."""

MAX_LATE = 0.02
"""The highest message reordering rate at which progress is still required."""


class Liveness:
    """Checks that a cluster makes progress. The caller must call `look` at virtual time `due_us`."""

    def __init__(
        self,
        scheduler: Scheduler,
        network: Network,
        hosts: Sequence[Host],
        checker: Checker,
        config: Config,
        situations: Situations,
    ) -> None:
        timeout_us = config.election_timeout_ms * 1000
        self.due_us = 0
        self._scheduler = scheduler
        self._hosts = hosts
        self._checker = checker
        self._config = config
        self._situations = situations
        self._timeout_us = timeout_us
        self._conditions = Conditions(network, hosts, timeout_us)
        self._pause_us = timeout_us // SAMPLES_PER_TIMEOUT
        self._state = (-1, 0)
        self._able: list[Host] = []
        self._since_us = 0  # when the conditions last changed
        self._advanced_us = 0  # when the cluster last made progress or had nothing to do
        self._committed = 0
        self._applied = 0  # applied index of a leader outside the healthy quorum
        self._elections = 0
        self._leader: Host | None = None
        self._periods = 0  # grace periods since the conditions last changed, at most 2
        self._reached: dict[str, tuple[int, int, int, int]] = {}

    def look(self) -> None:
        """Raise `InvariantError` if the cluster has stalled, or keeps holding elections."""
        now_us = self._scheduler.now_us
        self.due_us = now_us + self._pause_us
        state = self._conditions.state()
        able = self._conditions.able()
        if state != self._state or able != self._able:
            self._state = state
            self._able = able
            self._begin(now_us)
            return
        if not able:
            return
        grace_us = self._grace_us()
        self._check_elections(self._periods > 0)
        if self._periods < 2 and now_us - self._since_us > (self._periods + 1) * grace_us:
            self._periods += 1
            self._count()
        if self._is_progressing():
            self._advanced_us = now_us
        elif now_us - self._advanced_us > grace_us:
            raise InvariantError(
                "P1", f"{self._describe_conditions()}: {self._standstill()}, for {self._seconds(self._advanced_us)}"
            )

    def _begin(self, now_us: int) -> None:
        self._since_us = self._advanced_us = now_us
        self._periods = 0
        self._committed = len(self._checker.committed)
        self._elections = self._checker.elections
        self._leader = self._leading()
        self._reached.clear()

    def _grace_us(self) -> int:
        config = self._config
        timeout_us = max(host.lasts_us(config.election_timeout_ms) for host in self._able)
        slowest_us = max(host.disk.delays.slowest_us for host in self._able)
        quiet_us = (2 * config.quiescent_timeouts + config.lease_promise_ms // config.election_timeout_ms) * timeout_us
        return STEPS * (timeout_us + slowest_us) + quiet_us

    def _leading(self) -> Host | None:
        """Return the leader that the healthy members follow in their highest term, or None."""
        term = max([host.node.term for host in self._able], default=0)
        followed = [host.node.role.leader for host in self._able if host.node.term == term]
        for host in self._hosts:
            if host.actor is not None and host.id in followed and host.node.leads(term):
                return host
        return None

    def _count(self) -> None:
        """Update the coverage counters for the observation period that just ended."""
        if self._periods > 1:
            self._situations.reach("settled-for-long")
            return
        configuration = self._able[0].node.configuration
        ids = [host.id for host in self._able]
        if any(voter not in ids for voter in configuration.voters):
            self._situations.reach("able-beside-trouble")
        if min([host.disk.delays.slowest_us for host in self._able]) > self._timeout_us:
            self._situations.reach("able-with-slow-disks")
        if not is_quorum([id for id in ids if id not in configuration.witnesses], voter_sets_of(configuration)):
            self._situations.reach("able-by-witness")

    # P1: progress

    def _is_progressing(self) -> bool:
        """Whether there was progress since the last sample, or nothing is left to do."""
        committed, self._committed = self._committed, len(self._checker.committed)
        leader = self._leading()
        if leader is None:
            return self._committed > committed
        log = leader.node.log
        if leader not in self._able:
            # A leader can commit on its followers' disks, but replies only once its own disk has the entry.
            applied, self._applied = self._applied, max(self._applied, log.applied_index)
            is_done = log.applied_index == log.last_index and not leader.disk.space.is_full
            return is_done or self._applied > applied
        if self._committed > committed or log.commit_index == log.last_index:
            return True
        further = [self._is_catching_up(host, leader) for host in self._able]
        return any(further)

    def _is_catching_up(self, host: Host, leader: Host) -> bool:
        """Whether a member is closer to catching up than ever before in this term.

        Only snapshot data and entries up to the term's first entry count as catching up, because new entries may keep
        arriving forever.
        """
        role = leader.node.leading
        assert role is not None
        held = min(_shared(host.disk, leader.node.log), role.first_index)
        download = host.disk.download
        received = (0, 0) if download is None else (download.snapshot.index, download.size_bytes)
        reached = (leader.node.term, held, *received)
        before = self._reached.get(host.id, (0, 0, 0, 0))
        self._reached[host.id] = max(before, reached)
        return reached > before

    # P2: stable leadership

    def _check_elections(self, is_settled: bool) -> None:
        elections, self._elections = self._elections, self._checker.elections
        leader = self._leading()
        before, self._leader = self._leader, leader or self._leader
        if self._elections == elections or not is_settled:
            return
        if before and leader and self._elections == elections + 1:
            priority = leader.node.configuration.priority
            if priority(leader.id) > priority(before.id):
                return
        who = "a leader" if leader is None else f"{leader.id}, in term {leader.node.term},"
        ago = self._seconds(self._since_us)
        raise InvariantError(
            "P2", f"{self._describe_conditions()}: {who} was elected, although nothing has changed for {ago}"
        )

    # Error messages

    def _describe_conditions(self) -> str:
        slowest_us = max(host.disk.delays.slowest_us for host in self._able)
        disks = f" with disks that take up to {slowest_us // 1000} ms" if slowest_us > self._pause_us else ""
        return f"{', '.join(host.id for host in self._able)} should be able to make progress{disks}"

    def _standstill(self) -> str:
        leader = self._leading()
        if leader is None:
            return "none of them leads"
        log = leader.node.log
        if leader not in self._able:
            room = ", and its disk is full" if leader.disk.space.is_full else ""
            return f"{leader.id} leads, but has applied only {log.applied_index} of {log.last_index} entries{room}"
        return f"{leader.id} leads, but commits nothing after entry {log.commit_index} of {log.last_index}"

    def _seconds(self, since_us: int) -> str:
        return f"{(self._scheduler.now_us - since_us) / 1_000_000:.1f} s"


def _shared(disk: SimDisk, log: Log) -> int:
    """Return the last index at which a disk matches a leader's log. Equal terms imply equal prefixes (contract S3)."""
    low = max(disk.base[0], log.base_index)
    high = min(disk.end[1], log.last_index)
    if high < low:
        return disk.base[0]  # the member needs a snapshot
    while low < high:
        middle = (low + high + 1) // 2
        low, high = (middle, high) if disk.term_at(middle) == log.term_at(middle) else (low, middle - 1)
    return low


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
