"""Checks the rest of a run after power loss dropped a committed entry, as the `interval` policy allows (contract D6).

History has forked, so the usual checks, which compare every member with one committed log, no longer apply. But no
member may diverge silently: each must either reach the leader's state or stop with `CommittedEntryConflict`.
"""

from __future__ import annotations

from quorate.raft.errors import CommittedEntryConflict
from quorate.transport_sim.checks.quorums import is_quorum, voter_sets_of
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host

from .cluster import Cluster
from .recovery import HEALING_TIMEOUTS, Recovery


class Aftermath:
    """Checks how a cluster behaves after `CommittedLost`. From then on, its hosts accept no more requests.

    A member that stops with a conflict is restarted once (`restarted`). If its snapshot contains a lost entry, the
    member stops again and must be replaced (`stranded`).
    """

    def __init__(self, cluster: Cluster) -> None:
        self.restarted: set[str] = set()
        self.stranded: set[str] = set()
        self._cluster = cluster
        cluster.forget_history(self._stopped)

    def check(self) -> None:
        """Run the healed cluster until it is stable. Divergence or a missing leader raises `InvariantError`."""
        cluster = self._cluster
        for host in cluster.hosts:
            if host.actor is None and host.starts:
                self._restart(host)
        complaint = "after the loss of a committed entry, the members neither agree nor stop"
        Recovery(cluster).run_while_alive(self._has_settled, complaint, "D6", standstill_timeouts=HEALING_TIMEOUTS)

    def _stopped(self, id: str, error: Exception) -> None:
        if not isinstance(error, CommittedEntryConflict):
            self._cluster.report_failure(id, error)
        self._check_has_lost_entry(self._cluster.host(id))
        self._cluster.faults["conflict"] += 1
        if id in self.restarted:
            self.stranded.add(id)
        else:
            self.restarted.add(id)
            self._cluster.scheduler.next(lambda: self._restart(self._cluster.host(id)))

    def _check_has_lost_entry(self, host: Host) -> None:
        """Check that a member that stopped with a conflict really has a committed entry that its leader lacks."""
        index = host.node.log.commit_index
        for other in self._cluster.hosts:
            leads = other.starts and other.node.leads(host.node.term)
            if leads and other.node.log.term_at(index) == host.node.log.term_at(index):
                raise InvariantError(
                    "D6",
                    f"{host.id} stops on a log conflict, "
                    f"although leader {other.id} has all the entries that {host.id} has committed",
                )

    def _restart(self, host: Host) -> None:
        host.disk.crash(loses_power=False)
        host.start()

    def _has_settled(self) -> bool:
        leader = self._cluster.leader()
        if leader is not None:
            return self._is_followed(leader)
        return not any(self._could_lead(host) for host in self._cluster.hosts if host.actor is not None)

    def _is_followed(self, leader: Host) -> bool:
        """Whether every running member has applied exactly the commands in the given leader's log."""
        last_index, commands = leader.node.log.last_index, leader.machine.commands
        return all(
            host.node.log.readable_index == last_index and (host.is_witness or host.machine.commands == commands)
            for host in self._members(leader)
        )

    def _could_lead(self, host: Host) -> bool:
        """Whether a voter could win an election among the running voters."""
        configuration = host.node.configuration
        voters = [other.id for other in self._members(host) if other.disk.end <= host.disk.end]
        may_campaign = host.node.eligibility.may_campaign
        return may_campaign and is_quorum(voters, voter_sets_of(configuration))

    def _members(self, host: Host) -> list[Host]:
        """Return the running hosts in `host`'s configuration."""
        configuration = host.node.configuration
        running = [other for other in self._cluster.hosts if other.actor is not None]
        return [other for other in running if configuration.has(other.id, other.disk.incarnation)]
