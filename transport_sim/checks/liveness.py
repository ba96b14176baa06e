"""Checks that the cluster makes progress during faults (contract P1 to P3).

The checker samples the cluster several times per election timeout. Once it has stalled for a period, the checker looks
back for a majority that was healthy and connected all that time, whatever happened to the other members.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations
from math import ceil, log

from quorate.raft.log import Log
from quorate.raft.messages import Append, Message, NoRoom, SnapshotChunk, TimeoutNow
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.disk import SimDisk
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host

from .conditions import STEPS, Conditions, Group, slowest_write_us
from .promptness import Promptness
from .quorums import is_quorum, voter_sets_of
from .situations import Situations
from .stability import Stability

SAMPLES_PER_TIMEOUT = 4

RETRY_STEPS = 2  # the cost of an election, or of a lost message
MAX_ELECTIONS = 4  # that lengthen the period
UNLIKELY = 1e-7  # the accepted probability that lost messages alone stall a cluster for longer


class Liveness:
    """Checks that a cluster makes progress. The caller must call `look` at virtual time `due_us`.

    Attributes:
        advanced_us: when the cluster last made progress or had nothing to do.
    """

    def __init__(self, conditions: Conditions, situations: Situations) -> None:
        self.due_us = 0
        self.advanced_us = 0
        self.conditions = conditions
        self.stability = Stability(conditions)
        self._promptness = Promptness(conditions)
        self._hosts = conditions.hosts
        self._timeout_us = conditions.timeout_us
        self._situations = situations
        self._counted_us = 0
        self._term = 0  # of the last leader that made progress
        self._committed = 0
        self._applied = 0  # by a leader whose disk is full or hung
        self._reached: dict[str, tuple[object, tuple[int, ...]]] = {}  # by voter: an attempt, and how far it has got
        self._caught_up_us: dict[Host, int] = {}  # by voter: when it last got further
        self._slowest_us: dict[str, int] = {}  # by host: its slowest write during the stall

    def delivered(self, sender: Host, receiver: Host, message: Message) -> None:
        """Note a message that is about to reach a running node."""
        self.conditions.delivered(sender, receiver, message)
        kind = type(message)
        if kind is SnapshotChunk or (kind is Append and receiver.replay and receiver.stopping):
            self._promptness.occupy(receiver)
        elif kind is NoRoom:
            self._promptness.occupy(sender)
        elif kind is TimeoutNow and sender.node.leads(message.term) and sender.node.transfer is None:
            self.stability.allow_handover()  # its transfer has timed out, but it may still be obeyed (contract L2)

    def look(self) -> None:
        """Raise `InvariantError` if the cluster stalls, dawdles, or holds a needless election."""
        now_us = self.conditions.now_us
        self.due_us = now_us + self._timeout_us // SAMPLES_PER_TIMEOUT
        self.conditions.update()
        leader = self._followed()
        self.stability.look(leader)
        self._promptness.look(leader)
        if leader is not None and self._is_progressing(leader):
            self.advanced_us = now_us
            self._term = leader.node.term
            self._slowest_us.clear()
        else:
            self._check_stall(leader, now_us)
        if now_us - self._counted_us > STEPS * self._timeout_us // 2:
            self._counted_us = now_us
            self._count(now_us)

    def _followed(self) -> Host | None:
        """Return a leader that a majority follows and can reach, or None."""
        running = [host for host in self._hosts if host.actor is not None and not host.is_paused]
        leaders = [host for host in running if host.node.leading is not None]
        for leader in sorted(leaders, key=lambda host: -host.node.term):
            followers = [
                host.id
                for host in running
                if host.node.role.leader == leader.id and host.node.term == leader.node.term
                if self.conditions.are_linked(host, leader)
            ]
            if is_quorum(followers, voter_sets_of(leader.node.configuration)):
                return leader
        return None

    # Progress

    def _is_progressing(self, leader: Host) -> bool:
        """Whether a leader has served since the last sample, or has nothing left to do."""
        log = leader.node.log
        committed, self._committed = self._committed, max(self._committed, log.commit_index)
        if not self.conditions.of[leader.id].is_healthy and leader.stopping is None:
            # A leader can commit on its followers' disks, but replies only once its own disk has the entry.
            applied, self._applied = self._applied, max(self._applied, log.applied_index)
            return self._applied > applied or (log.applied_index == log.last_index and not leader.disk.space.is_full)
        return self._committed > committed or log.commit_index == log.last_index

    def _is_catching_up(self, host: Host, leader: Host) -> bool:
        """Whether a voter is closer than before in this term to having the log that precedes the awaited entry."""
        role = leader.node.leading
        assert role is not None
        log = leader.node.log
        needed = max(role.first_index - 1, min(log.commit_index, log.durable_index))
        held = min(_shared(host.disk, log), needed)
        download = host.disk.download
        received = (0, 0) if download is None else (download.snapshot.index, download.size_bytes)
        applied = host.node.log.applied_index if host.node.log.is_slow else 0  # it takes no entries meanwhile (R7)
        reached = (held, *received, min(applied, needed))
        attempt = leader.node.term, self.conditions.of[host.id].changed_us  # a download starts again with each
        last_attempt, before = self._reached.get(host.id, (None, reached))
        if attempt != last_attempt:
            before = reached
        self._reached[host.id] = attempt, max(before, reached)
        return reached > before

    # Stalls

    def _check_stall(self, leader: Host | None, now_us: int) -> None:
        for host in self._hosts:
            if self.conditions.of[host.id].is_healthy:
                self._slowest_us[host.id] = max(self._slowest_us.get(host.id, 0), slowest_write_us(host))
                if leader and leader.node.configuration.votes(host.id) and self._is_catching_up(host, leader):
                    self._caught_up_us[host] = now_us
        since_us = now_us - STEPS * self._timeout_us
        if self.advanced_us > since_us:
            return
        groups = list(self.conditions.able_groups(since_us))
        if Exemption.NO_ABLE_GROUP.covers(not groups):
            return
        caught_up_us = [
            time_us
            for host, time_us in self._caught_up_us.items()
            # A witness stands in only for a voter that stores nothing (M8).
            if self.conditions.is_healthy(host, since_us) or groups[0].members[0].node.configuration.witnesses
        ]
        for group in groups:
            since_us = max(group.since_us, self.advanced_us, *caught_up_us)
            if now_us - since_us > self.allowed_us(group.members, since_us):
                seconds = (now_us - since_us) / 1e6
                raise InvariantError("P1", f"{self._describe(group)}: {self._standstill(leader)}, for {seconds:.1f} s")

    def allowed_us(self, members: Sequence[Host], since_us: int) -> int:
        """Return how long a stall of these members may last, given what has happened since it began."""
        conditions = self.conditions
        rivals = [host for host in self._hosts if conditions.claimed_us(host, members) > since_us]
        involved = [host for host in self._hosts if host in members or host in rivals]
        healthy = [host for host in involved if conditions.of[host.id].is_healthy]
        slowest_us = max(self._slowest_us.get(host.id, 0) for host in healthy)
        elections = max(host.node.term for host in members) - self._term
        retries = min(max(elections, 0), MAX_ELECTIONS) + self._retries(involved, since_us)
        return conditions.period_us(healthy, slowest_us, STEPS + RETRY_STEPS * retries)

    def _retries(self, hosts: Sequence[Host], since_us: int) -> int:
        """Return how many attempts may have failed: one for each lost message, unless that many are too unlikely."""
        links = [link for pair in combinations(hosts, 2) for link in self.conditions.links(*pair)]
        rates = [rate for link in links for sent_us, rate in link.losses if sent_us > since_us - self._timeout_us]
        messages = 6 * (len(hosts) - 1)  # a pre-vote, a vote and an append, each with its response
        in_vain = 1 - (1 - max(rates, default=0.0)) ** messages
        return min(len(rates), ceil(log(UNLIKELY, in_vain))) if 0 < in_vain < 1 else len(rates)

    def _describe(self, group: Group) -> str:
        slowest_us = max(host.disk.delays.slowest_us for host in group.members)
        disks = f" with disks that take up to {slowest_us // 1000} ms" if 4 * slowest_us > self._timeout_us else ""
        return f"{', '.join(sorted(host.id for host in group.members))} should be able to make progress{disks}"

    def _standstill(self, leader: Host | None) -> str:
        if leader is None:
            return "none of them leads"
        log = leader.node.log
        if not self.conditions.of[leader.id].is_healthy:
            room = ", and its disk is full" if leader.disk.space.is_full else ""
            return f"{leader.id} leads, but has applied only {log.applied_index} of {log.last_index} entries{room}"
        return f"{leader.id} leads, but commits nothing after entry {log.commit_index} of {log.last_index}"

    def _count(self, now_us: int) -> None:
        """Count the situations in which a stall or an election would have been caught by now."""
        if self.stability.is_required:
            self._situations.reach("settled-for-long")
        group = next(self.conditions.able_groups(now_us - STEPS * self._timeout_us), None)
        if group is None or now_us - group.since_us < self.conditions.period_us(group.members):
            return
        hub = group.members[0]
        configuration = hub.node.configuration
        ids = [host.id for host in (hub, *self.conditions.neighbours(hub, now_us - STEPS * self._timeout_us))]
        if any(voter not in ids for voter in configuration.voters):
            self._situations.reach("able-beside-trouble")
        if min(host.disk.delays.slowest_us for host in group.members) > self._timeout_us:
            self._situations.reach("able-with-slow-disks")
        if not is_quorum([id for id in ids if id not in configuration.witnesses], voter_sets_of(configuration)):
            self._situations.reach("able-by-witness")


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
