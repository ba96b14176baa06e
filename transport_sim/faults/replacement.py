"""Replaces machines whose disk is corrupt or lost: the member is removed and added again with a new disk.

Replacement is not needed for safety, since a member that cannot read its state does not participate. But such a member
must not rejoin as if nothing had happened (contract M6). To test this, some machines return with an empty disk under
their old id, and the other members must not trust them. Assumption numbers refer to docs/contract.md.
"""

from __future__ import annotations

from quorate.raft.changes import REMOVED, VOTER, Change
from quorate.transport_sim.checks.quorums import suffices
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import WITNESS_DISKS, Host
from quorate.transport_sim.world.places import initial_address
from quorate.transport_sim.world.rng import RandomSource

from .operator import Operator
from .source import FaultSource


class Replacement(FaultSource):
    """Replaces hosts with new ones, one at a time.

    Attributes:
        waiting: the host being replaced, or None.
        joiners: the incarnations of the embedded members that were started with `join=True`.
    """

    def __init__(self, cluster: Cluster, rng: RandomSource, operator: Operator) -> None:
        super().__init__(cluster, rng)
        self.waiting: Host | None = None
        self.joiners: set[int] = set()
        self._checker = cluster.checker
        self._operator = operator
        self._lost = 0  # the incarnation that is being replaced

    def may_begin(self, host: Host) -> bool:
        """Whether a host may lose its disk: the cluster is bootstrapped and can spare it (assumptions 1 and 2)."""
        if self.waiting is not None or self._operator.waits or not host.starts:
            return False
        known = self._checker.configurations()
        others = [other for other in self._hosts if other is not host and not other.disk.is_damaged]
        if Exemption.BOOTSTRAP.covers(not known[0].cluster):
            return False
        return not Exemption.LAST_MAJORITY.covers(not suffices(known, others))

    def begin(self, host: Host, comes_back: bool) -> None:
        """Replace a machine that cannot start. With `comes_back`, it first returns with a new disk and its old id."""
        self.waiting = host
        self._lost = host.disk.incarnation
        self._operator.is_busy = True
        if comes_back:
            if self._rng.happens(0.5) and self._may_bootstrap(host):
                host.lose_disk(joins=False)
            else:
                witness = self._rng.happens(WITNESS_DISKS)
                host.lose_disk(witness=witness if self._is_bound(host) else None)
            host.start()
        self._scheduler.after(self._timeout_us // 2, self._look, host)

    def wipe_regularly(self, injector: FaultSource) -> None:
        """Now and then, restart a voter with an empty disk and `join=True`, so that it replaces itself."""
        host = self._rng.pick(self._hosts)
        may_begin = injector.is_active and self.may_begin(host) and self._is_bound(host)
        votes = may_begin and all(host.id in each.voters for each in self._checker.configurations())
        if votes and self._rng.strikes("self-replacement"):
            self.waiting, self._operator.is_busy = host, True
            host.crash()
            host.lose_disk()
            self.joiners.add(host.disk.incarnation)
            host.start()
            self._remove_if_moved(host, host.disk.incarnation)
        if not injector.is_stopped:
            pause_us = 200_000 if self.waiting is None else 4_000_000  # leaves time for other membership changes
            self._scheduler.after(self._rng.between(0, pause_us), self.wipe_regularly, injector)

    def _remove_if_moved(self, host: Host, joiner: int) -> None:
        """Remove the old member, as the manual asks: a host replaces itself only at the same address."""
        leader = self._cluster.leader()
        if host is not self.waiting or host.disk.incarnation != joiner:
            return
        if leader is not None and not self._operator.waits:
            known = leader.node.configuration
            has_moved = host.address != known.addresses.get(host.id, initial_address(host.id))
            if has_moved and known.incarnations.get(host.id, joiner) != joiner:
                self._operator.ask(leader, [Change(host.id, REMOVED)])
        self._scheduler.after(5 * self._timeout_us, self._remove_if_moved, host, joiner)

    def joined(self, host: Host) -> None:
        """End a self-replacement, if the host is in one, and check that it has succeeded."""
        incarnation = host.disk.incarnation
        if host is self.waiting and incarnation != self._lost and incarnation in self.joiners:
            newest = self._checker.memberships.newest
            if host.id not in newest.voters or newest.incarnations.get(host.id) != incarnation:
                raise InvariantError("M6", f"{host.id} has stopped joining, but the membership is {newest!r}")
            self._end()

    def _is_bound(self, host: Host) -> bool:
        """Whether the host's member id is bound to a disk incarnation.

        If not, its next disk must be of the same kind (assumption 7).
        """
        known = [membership for membership in self._checker.configurations() if host.id in membership.members]
        return not Exemption.UNBOUND_DISK.covers(any(host.id not in membership.incarnations for membership in known))

    def _may_bootstrap(self, host: Host) -> bool:
        """Whether a wiped host may start with `join=False` (assumption 3). `tests/lives` goes beyond that."""
        empty = [other for other in self._hosts if other is host or not (other.joins or other.disk.cluster)]
        are_majority = 2 * len(empty) > len(self._checker.memberships.all[0].voters)
        return not host.joins and not Exemption.HIDDEN_CLUSTER.covers(are_majority)

    def _look(self, host: Host) -> None:
        leader = self._cluster.leader()
        if leader is not None and not self._operator.waits:
            if any(host.id in membership.members for membership in self._checker.configurations()):
                self._operator.ask(leader, [Change(host.id, REMOVED)])
            else:
                self._bring_back(leader, host)
                self._end()
                return
        self._scheduler.after(self._timeout_us // 2, self._look, host)

    def _bring_back(self, leader: Host, host: Host) -> None:
        if host.disk.incarnation == self._lost:
            host.crash()
            host.lose_disk(witness=self._rng.happens(WITNESS_DISKS))
        if host.actor is None:
            host.start()
        address = host.address
        self._operator.ask(leader, [Change(host.id, VOTER, address, host.disk.incarnation, host.is_witness)])

    def _end(self) -> None:
        self.waiting = None
        self._operator.is_busy = False
