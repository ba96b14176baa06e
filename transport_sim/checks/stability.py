"""Checks that a leader stays in office unless it, or its majority, has had trouble (contract P2)."""

from __future__ import annotations

from quorate.raft.events.observer import LeadershipLost, TransferBegun
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host

from .conditions import STEPS, Conditions, form_quorum


class Stability:
    """Follows one leader at a time, and demands a reason when it loses its office."""

    def __init__(self, conditions: Conditions) -> None:
        self._conditions = conditions
        self._leader: Host | None = None
        self._term = 0
        self._elected_us = 0
        self._has_rival = False  # whether some host has a higher term
        self._is_excused = True  # whether there is a reason for the next election
        self._unsettled_us = 0  # the last election that had a reason
        self._handover_us = 0

    @property
    def is_required(self) -> bool:
        """Whether the leader would break the promise if it lost its office now."""
        leader = self._leader
        return leader is not None and self._is_settled(leader) and not (self._is_excused or self._has_reason(leader))

    def look(self, newest: Host | None) -> None:
        """Check the last leader. `newest` is the one that a majority follows now."""
        if self._leader is not None:
            self._check(self._leader)
        if newest is not None and self._leader is None:
            self._leader = newest
            self._term = newest.node.term
            self._elected_us = self._conditions.now_us
            if self._is_excused:
                self._unsettled_us = self._elected_us
            self._has_rival = False
            self._is_excused = False

    def _check(self, leader: Host) -> None:
        conditions = self._conditions
        rivals = [host for host in conditions.hosts if host.starts and host.node.term > self._term]
        if rivals and not self._has_rival:
            # Judge a higher term when it arises: a member that is cut off deposes the leader much later (E6).
            self._has_rival = True
            self._is_excused = self._has_reason(leader) or any(self._has_old_pre_votes(host, leader) for host in rivals)
        if leader.actor is not None and leader.node.leads(self._term):
            return
        self._leader = None
        self._is_excused = self._is_excused or self._has_reason(leader)
        if not self._is_excused and self._is_settled(leader):
            raise InvariantError(
                "P2",
                f"{leader.id} has lost the leadership of term {self._term}, although nothing has changed for it or "
                f"its majority for {self._half_period_us(leader) / 1e6:.1f} s",
            )

    def _half_period_us(self, *hosts: Host) -> int:
        return self._conditions.period_us(hosts, steps=STEPS // 2)

    def _is_settled(self, leader: Host) -> bool:
        now_us = self._conditions.now_us
        return now_us - self._unsettled_us > self._half_period_us(leader, *self._conditions.neighbours(leader, now_us))

    def _has_old_pre_votes(self, rival: Host, leader: Host) -> bool:
        """Whether a host may have raised its term with pre-votes from before the election, or before its own pause."""
        conditions = self._conditions
        since_us = conditions.now_us - conditions.timeout_us
        if Exemption.TROUBLED_LEADER.covers(self._elected_us > since_us):
            return True
        links = [link for host in conditions.hosts for link in conditions.links(host, rival)]
        has_followed = conditions.claimed_us(leader, [rival]) > self._elected_us
        is_new = not has_followed and conditions.now_us - self._elected_us < self._half_period_us(rival)
        is_delayed = rival.paused_until_us > since_us or (is_new and any(link.lossy_us > since_us for link in links))
        return Exemption.TROUBLED_LEADER.covers(rival.node.vote == rival.id and is_delayed)

    def _has_reason(self, leader: Host) -> bool:
        since_us = self._conditions.now_us - self._half_period_us(leader)
        hands_over = Exemption.HANDOVER.covers(self._handover_us > since_us)
        return hands_over or Exemption.TROUBLED_LEADER.covers(self._is_troubled(leader, since_us))

    def _is_troubled(self, leader: Host, since_us: int) -> bool:
        conditions = self._conditions
        if not conditions.is_healthy(leader, since_us) or conditions.of[leader.id].reconfigured_us > since_us:
            return True
        followers = conditions.neighbours(leader, since_us)
        heard = [host for host in followers if all(link.lossy_us < since_us for link in conditions.links(leader, host))]
        return not form_quorum(leader.node.configuration, [leader, *heard]) or self._has_slower_disk(leader, since_us)

    def _has_slower_disk(self, leader: Host, since_us: int) -> bool:
        """Whether the leader's disk may have stalled while another was quicker (D4)."""
        conditions = self._conditions
        slowest_us = leader.disk.delays.slowest_us
        if slowest_us < leader.lasts_us(leader.node.config.election_timeout_ms) * 9 // 10:
            return False
        quickest_us = min(host.disk.speed.least_us for host in conditions.hosts)
        return slowest_us > quickest_us * 11 // 10 or conditions.of[leader.id].retimed_us > since_us

    # Handovers

    def allow_handover(self) -> None:
        self._handover_us = self._conditions.now_us

    def observe(self, host: Host, event: TransferBegun | LeadershipLost) -> None:
        if isinstance(event, TransferBegun):
            has_reason = _must_hand_over(host) or self._is_preferred(event.target, host)
        else:
            has_reason = event.reason == "its state is replaced"  # contract M16, T5
        if has_reason or host.id not in host.node.configuration.voters:
            self.allow_handover()

    def _is_preferred(self, id: str, leader: Host) -> bool:
        """Whether a member has a higher priority, and has not shown that it is too slow to take over (E12)."""
        conditions = self._conditions
        priority = leader.node.configuration.priority
        if priority(id) <= priority(leader.id):
            return False
        target = next(host for host in conditions.hosts if host.id == id)
        since_us = conditions.now_us - self._half_period_us(leader, target)
        is_slow = min(target.disk.speed.least_us, target.disk.delays.slowest_us) > conditions.timeout_us
        is_steady = conditions.of[id].retimed_us < since_us and conditions.is_healthy(target, since_us)
        return not (
            is_slow and is_steady and all(link.lossy_us < since_us for link in conditions.links(leader, target))
        )


def _must_hand_over(leader: Host) -> bool:
    """Whether a transfer was requested, or is due to a full disk (D2), other code (T5) or a long snapshot (N9)."""
    node = leader.node
    if leader.actor is None or node.transfer is None or node.transfer.ticket or node.disk_space.is_full:
        return True
    if leader.replay is not None:
        return not leader.replay.typed.release.trust.is_authoritative
    snapshots = leader.actor.behaviour.snapshots
    return snapshots is not None and not snapshots.is_short()
