"""An attack on leases: a new leader is elected early, without the old leader's knowledge.

Leader stickiness and check-quorum hide most lease bugs, because the old leader steps down before another can be
elected. So the attack first disconnects one voter from the leader until that voter is ready to campaign. It then
isolates the leader, delays the messages in flight to the leader, and restarts all other voters so that they forget who
leads. The old lease is now protected only by the voters' lease promises (contract L2), including those made before the
restart (E10).

In a second variant, the leader is asked to transfer leadership and is isolated once it has sent `TimeoutNow`. No
promise prevents that election, so the leader must give up its lease first.
"""

from __future__ import annotations

from collections.abc import Callable

from quorate.raft.quorum import majority
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.host import Host

from .source import FaultSource

LOOK_US = 2_000  # polling interval
READS = 100  # lease reads at the old leader per attack


class LeaseAttack(FaultSource):
    """Periodically tries to provoke a stale lease read by electing a new leader without the old one's knowledge.

    Args:
        read: sends a lease read to a host.
        propose: starts proposing commands to a host, and returns a function that stops the proposals.
        pause: pauses or resumes all proposals, because a voter that lacks entries cannot be elected.
        hold: suspends or resumes all other faults.
    """

    def __init__(
        self,
        cluster: Cluster,
        read: Callable[[Host], None],
        propose: Callable[[Host], Callable[[], None]],
        pause: Callable[[bool], None],
        hold: Callable[[bool], None],
    ) -> None:
        super().__init__(cluster, cluster.rng.fork("usurper"))
        self._read = read
        self._propose = propose
        self._pause = pause
        self._hold = hold
        self._again()

    def _again(self) -> None:
        self._scheduler.after(self._timeout_us * self._rng.between(1, 4), self._prepare)

    def _prepare(self) -> None:
        if self.is_stopped:
            return
        if not self._rng.strikes("usurper"):
            self._again()
            return
        self._pause(True)
        self._hold(True)
        self._scheduler.after(self._timeout_us, self._isolate)

    def _isolate(self) -> None:
        """Choose the member that will become the new leader, and the variant of the lease attack."""
        if self.is_stopped:
            return
        leader = self._cluster.leader()
        voters = leader.node.configuration.voters if leader is not None else ()
        others = [host for host in self._hosts if host.id in voters and host is not leader and not host.is_witness]
        if leader is None or not others:
            self._end(None)
            return
        usurper = self._rng.pick(others)
        if self._rng.happens(0.3):
            leader.transfer(usurper.id, lambda error, result: None)
            self._await_order(leader, usurper, self._scheduler.now_us + self._timeout_us)
            return
        self._network.cut = {(leader.id, usurper.id), (usurper.id, leader.id)}
        least_us, max_us = self._lease_expiry_times(leader, usurper)
        if self._rng.happens(0.5):
            least_us //= 2  # so early that only a restarted voter that forgot its promise would vote
        aim_us = self._rng.between(least_us, max_us)
        grace_us = 3 * self._timeout_us
        self._scheduler.after(2 * self._timeout_us, self._await_campaign, leader, usurper, aim_us, grace_us)

    def _await_campaign(self, leader: Host, usurper: Host, aim_us: int, grace_us: int) -> None:
        """Time the attack so that the challenger campaigns just as the restarted voters' lease promises expire.

        `aim_us` is the desired delay from attack to campaign; `grace_us` limits the wait for such a moment.
        """
        role = usurper.node.role
        left_us = 0 if role.deadline is None else usurper.lasts_us(role.deadline - usurper.now_ms)
        misses_by_us = aim_us - (left_us - self._timeout_us // 4)
        if grace_us <= 0 or (role.name == "pre-candidate" and 0 <= misses_by_us < self._timeout_us // 20):
            self._network.late[leader.id] = self._timeout_us * 3 // 4
            self._scheduler.after(self._timeout_us // 4, self._strike, leader, usurper)
        else:
            self._scheduler.after(LOOK_US, self._await_campaign, leader, usurper, aim_us, grace_us - LOOK_US)

    def _lease_expiry_times(self, leader: Host, usurper: Host) -> tuple[int, int]:
        """Return how long it takes for enough lease promises to expire, and how long the leader may rely on them.

        The second duration is always a little longer than the first, because messages may be delayed.
        """
        promise_ms = leader.node.config.lease_promise_ms
        voters = leader.node.configuration.voters
        lasting = sorted(
            host.lasts_us(promise_ms) for host in self._hosts if host.id in voters and host not in (leader, usurper)
        )
        enough_us = lasting[max(majority(len(voters)) - 2, 0)] if lasting else 0
        return enough_us, max(leader.lasts_us(promise_ms), enough_us + self._timeout_us // 8)

    def _strike(self, leader: Host, usurper: Host) -> None:
        """Cut off the old leader and restart the other voters."""
        if self.is_stopped or leader.actor is None or leader.node.leading is None:
            self._end(leader)
            return
        others = [host for host in self._hosts if host is not leader]
        self._network.cut = {(leader.id, host.id) for host in others} | {(usurper.id, leader.id)}
        for host in others:
            if host is not usurper and host.actor is not None:
                host.crash()
                host.start()
        self._read_at(leader, usurper)

    def _await_order(self, leader: Host, usurper: Host, latest_us: int) -> None:
        """Isolate the leader once it has sent `TimeoutNow` to its successor (contract L3)."""
        leading = leader.node.leading
        if self.is_stopped or leader.actor is None or leading is None or self._scheduler.now_us > latest_us:
            self._end(leader)
        elif leading.transfers.sent_timeout_now:
            self._network.cut = {(host.id, leader.id) for host in self._hosts if host is not leader}
            self._read_at(leader, usurper)
        else:
            self._scheduler.after(LOOK_US // 10, self._await_order, leader, usurper, latest_us)

    def _read_at(self, leader: Host, usurper: Host) -> None:
        """Send lease reads to the old leader while the new leader receives writes."""
        self._pause(False)
        end = self._propose(usurper)
        for moment in range(READS):
            self._scheduler.after(moment * 2 * self._timeout_us // READS, self._read, leader)
        self._scheduler.after(2 * self._timeout_us, end)
        self._scheduler.after(2 * self._timeout_us, self._end, leader)

    def _end(self, leader: Host | None) -> None:
        if leader is not None:
            self._network.in_time(leader.id)
        self._pause(False)
        self._hold(False)
        if not self.is_stopped:
            self._network.heal()
            self._again()
