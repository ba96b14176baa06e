"""Checks that the cluster makes progress during faults (contract P1, P2).

As long as no machine, link or disk changes state, a healthy quorum must make progress, whatever is wrong with the other
members. The checker samples the cluster several times per election timeout.
"""

from __future__ import annotations

from collections.abc import Sequence

from raft.config import Config
from raft.log import Log
from transport_sim.world.checker_state import InvariantError
from transport_sim.world.disk import SimDisk
from transport_sim.world.host import Host
from transport_sim.world.network import Network
from transport_sim.world.scheduler import Scheduler

from .conditions import Conditions
from .invariants import Checker
from .quorums import is_quorum, voter_sets_of
from .situations import Situations

STEPS = 10
"""Time limit for progress, in multiples of an election timeout plus a write to the slowest disk."""

SAMPLES_PER_TIMEOUT = 4  # samples per election timeout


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
