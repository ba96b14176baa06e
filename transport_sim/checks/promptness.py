"""Checks that replication over an undisturbed link waits for no timer, and stops when it is done (contract P3).

Retransmission hides many bugs, which then only cost time. They show as silence while a follower lacks entries.
"""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

from quorate.raft.progress import SNAPSHOT
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import TURN_DELAY_US, Host

from .conditions import Conditions

CALM_TIMEOUTS = 3  # after a disturbance, until every retransmission that it has caused is over
REACTION_US = 4 * TURN_DELAY_US  # two batches at each end


class Sample(NamedTuple):
    """The (last index, commit index) of a leader and of a follower that has nothing to write, and since when."""

    offered: tuple[int, int]
    held: tuple[int, int]
    since_us: int


class Promptness:
    """Compares the traffic on each of a leader's links with what the follower lacks."""

    def __init__(self, conditions: Conditions) -> None:
        self._conditions = conditions
        self._term = 0
        self._looked_us = 0
        self._marks: dict[str, int] = {}  # by follower: the leader's last index after the last disturbance
        self._occupied_us: defaultdict[str, int] = defaultdict(int)
        self._samples: dict[str, Sample] = {}

    def occupy(self, follower: Host) -> None:
        """Note that a follower has a reason to take no entries now."""
        self._occupied_us[follower.id] = self._conditions.now_us

    def look(self, leader: Host | None) -> None:
        conditions = self._conditions
        now_us = conditions.now_us
        samples, self._samples = self._samples, {}
        if leader is None:
            return
        is_steady = leader.node.term == self._term and conditions.is_healthy(leader, self._looked_us)
        followers = conditions.neighbours(leader, self._looked_us) if is_steady else []
        offered = leader.node.log.last_index, leader.node.log.commit_index
        for host in conditions.hosts:
            if host not in followers:
                self.occupy(host)
            elif not Exemption.DISTURBED_LINK.covers(self._is_disturbed(leader, host)):
                log = host.node.log
                if log.writes.done == log.writes.issued:
                    sample = Sample(offered, (log.last_index, log.commit_index), now_us)
                    before = samples.get(host.id, sample)
                    self._check(leader, host, before, sample)
                    self._samples[host.id] = before if before[:2] == sample[:2] else sample
        self._term = leader.node.term
        self._looked_us = now_us

    def _is_disturbed(self, leader: Host, host: Host) -> bool:
        """Whether a retransmission may be due: a disturbance is recent, and no later entry is acknowledged."""
        conditions = self._conditions
        node = leader.node
        assert node.leading is not None
        progress = node.leading.progress[host.id]
        takes_snapshot = progress.state == SNAPSHOT or host.node.snapshots.installing is not None
        if takes_snapshot or host.node.term != node.term or host.node.log.is_slow:
            self.occupy(host)
        there, back = conditions.links(leader, host)
        disturbed_us = max(there.disturbed_us, back.disturbed_us, self._occupied_us[host.id])
        if disturbed_us >= self._looked_us:
            self._marks[host.id] = node.log.last_index
            return True
        calm_us = (CALM_TIMEOUTS + 2 * node.config.quiescent_timeouts) * conditions.timeout_us
        return progress.match_index <= self._marks[host.id] and conditions.now_us - disturbed_us < calm_us

    def _check(self, leader: Host, host: Host, before: Sample, sample: Sample) -> None:
        if before.held != sample.held:
            return
        replicated_us = max(link.replicated_us for link in self._conditions.links(leader, host))
        if before.held == before.offered == sample.offered:
            if replicated_us > before.since_us + CALM_TIMEOUTS * self._conditions.timeout_us:
                raise InvariantError("P3", f"{leader.id} keeps replicating to {host.id}, which has everything")
            return
        if Exemption.IRREGULAR_FOLLOWER.covers(host.is_witness):
            return  # it gets entries only on demand (M8)
        last, commit = before.offered
        if not leader.node.configuration.votes(host.id) and leader.node.log.term_at(commit) != leader.node.term:
            last = commit  # a learner gets no more until the first commit of the term (E4)
        silent_us = sample.since_us - max(before.since_us, replicated_us)
        delay_us = leader.lasts_us(leader.node.config.commit_delay_ms)
        lacks = zip(("entry", "the commit of entry"), before.held, (last, commit), (0, delay_us), strict=True)
        for what, held, offered, allowed_us in lacks:
            if held < offered and silent_us > allowed_us + REACTION_US:
                raise InvariantError(
                    "P3",
                    f"{host.id} lacks {what} {offered}, but has exchanged no append with its leader {leader.id} for "
                    f"{silent_us // 1000} ms, although no message was lost",
                )
