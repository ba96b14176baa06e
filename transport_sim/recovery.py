"""Checks after all faults are healed: the cluster must recover and meet its guarantees (contract E4, R5, S5)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection
from math import ceil, log
from typing import cast

from quorate.raft.features import SCHEMA_LEVEL
from quorate.raft.members.machine_versions import MACHINE_LEVEL
from quorate.raft.members.poll import MAX_PAUSE
from quorate.raft.members.state_transfer import StateChunk, StateFetch
from quorate.transport_sim.checks.quorums import is_quorum, voter_sets_of
from quorate.transport_sim.workloads.hostile_client import HostileClient
from quorate.transport_sim.workloads.ledger import Ledger
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host

from .cluster import Cluster

HEALING_TIMEOUTS = 20
"""Election timeouts after healing within which a cluster must have a leader (contract E4)."""

MAX_RECOVERY_S = 600
"""Limit for the recovery of a healed cluster in virtual time, even if it makes progress all the time."""

ANSWER_TIMEOUTS = 150
"""Election timeouts without progress after which every membership change must be answered: a new voter may need ten
rounds, each of which may be stuck for ten timeouts."""

STALL_TIMEOUTS = 10
"""Election timeouts that may pass without any progress if few messages are lost."""

UNLIKELY = 1e-9
"""Acceptable probability that a correct cluster makes no progress for longer, only because of lost messages."""


class Recovery:
    """Checks that a cluster recovers once faults are healed; every method raises `InvariantError` if not.

    Hosts in `gone` are permanently lost and need not recover. After `converge`, `settled` lists the hosts that have
    every entry.
    """

    def __init__(self, cluster: Cluster, gone: Collection[str] = ()) -> None:
        self._cluster = cluster
        self._gone = gone
        self._timeout_us = cluster.timeout_us
        self.settled: list[Host] = []

    def elect(self) -> None:
        """Run until a majority follows one leader."""
        scheduler = self._cluster.scheduler
        deadline_us = scheduler.now_us + HEALING_TIMEOUTS * self._timeout_us
        if not scheduler.run_until(deadline_us, self._majority_has_leader):
            self._cluster.checks_in_force().checker.check_electable_member_exists()
            raise InvariantError(
                "E4", f"no leader within {HEALING_TIMEOUTS} election timeouts after all faults were healed"
            )

    def commit(self) -> None:
        """Run until a new command is committed."""
        cluster = self._cluster
        pause_us = self._timeout_us // 10
        rng = cluster.rng.fork("fresh")
        fresh = HostileClient("fresh", cluster.scheduler, rng, cluster.hosts, pause_us, cluster.record)
        # New commands do not count as progress: a cluster that never replies would otherwise run forever.
        backlog = max(host.node.log.last_index for host in cluster.hosts if host.starts)
        self.run_while_alive(lambda: bool(fresh.acknowledged), "a fresh command is not answered", backlog=backlog)
        fresh.stop()

    def begin_tenure(self) -> None:
        """Run until the leader may run its leader-only jobs (contract H6)."""
        cluster = self._cluster

        def has_tenure() -> bool:
            leader = cluster.leader()
            return leader is not None and cluster.tenures.holds(leader)

        self.run_while_alive(has_tenure, "the leader has no tenure", "H6")

    def adopt_schema(self) -> None:
        """Run until every member may get a later class of its typed machine (contract T4)."""
        if self._cluster.setting.application.waits_for_schema:
            self.run_while_alive(
                lambda: all(host.may_upgrade or host.is_witness for host in self._members()),
                "the cluster gains no schema",
                "T4",
                standstill_timeouts=(1 + self._tries(2 * len(self._members()))) * MAX_PAUSE,
            )

    def finish_rollout(self) -> None:
        """Run until every member has its installed release, with the state of the code in force (contract T5)."""

        def awaited() -> list[Host]:
            return [host for host in self._members() if not (host.is_witness or _is_holder(host))]

        if self._cluster.setting.application.waits_for_schema:
            self.run_while_alive(
                lambda: not awaited(),
                lambda: f"the rollout does not end for {', '.join(map(_described, awaited()))}",
                "T5",
                standstill_timeouts=ANSWER_TIMEOUTS,
            )

    def raise_level(self, has_versions: bool = False) -> None:
        """Run until the feature level and machine version are the highest that all members support (contract M10, M15).

        `has_versions` says whether the state machine was upgraded.
        """
        if not (self._cluster.programs.differ or has_versions):
            return
        self.run_while_alive(self._level_is_raised, "the feature level does not rise", "M10")
        if Exemption.BOARD.covers(self._cluster.setting.boards):
            return  # boards never upgrade their state machine version
        # The leader needs all members to respond to the same query, and backs off between queries.
        messages = 2 * len(self._members())
        self.run_while_alive(
            lambda: not self._upgrade_waits_for(),
            lambda: f"the machine's version or schema, which waits for {self._upgrade_waits_for()}, takes no effect",
            "M15",
            standstill_timeouts=(1 + self._tries(messages)) * MAX_PAUSE,
        )

    def _level_is_raised(self) -> bool:
        leader = self._cluster.leader()
        if leader is None or leader.node.log.configurations.newest_index > leader.node.log.commit_index:
            return False
        supported = [self._cluster.host(id).node.config.feature_level for id in leader.node.configuration.members]
        return leader.node.features.level == min(supported)

    def _upgrade_waits_for(self) -> str:
        """Describe the members that the version or the schema of the machine waits for; "" once both are in force."""
        cluster = self._cluster
        leader = cluster.leader()
        if leader is None or leader.node.features.level < MACHINE_LEVEL:
            return "a leader" if leader is None else ""
        configuration = leader.node.configuration
        full = [cluster.host(id) for id in configuration.members if id not in configuration.witnesses]
        is_uniform = len({type(host.machine.inner) for host in full}) == 1
        if is_uniform and any(host.replay and not host.replay.typed.schema.is_settled for host in full):
            if leader.node.features.level < SCHEMA_LEVEL:
                return ""
        elif leader.machine.in_force == min(getattr(host.machine, "version", 0) for host in full):
            return ""
        late = [
            host for host in full if host.actor is None or host.node.log.applied_index < leader.node.log.commit_index
        ]
        return f"{', '.join(map(_described, late or full))}; {leader.id} leads at entry {leader.node.log.commit_index}"

    def answer(self) -> None:
        """Run until every membership change and leadership transfer has a reply; fail if one never does.

        A new voter may have a long log to catch up on, so the wait lasts as long as there is progress.
        """
        cluster = self._cluster
        scheduler, audit = cluster.scheduler, cluster.checks_in_force().audit
        latest_us = scheduler.now_us + MAX_RECOVERY_S * 1_000_000
        reached: list[tuple[int, ...]] = []
        while not scheduler.run_until(scheduler.now_us + ANSWER_TIMEOUTS * self._timeout_us, audit.owes_nothing):
            before, reached = reached, [_reached(host) for host in cluster.hosts]
            if reached == before or scheduler.now_us > latest_us:
                audit.check_answered()
                return

    def expire_leases(self) -> None:
        """Run until all leases have expired: with no clients, the leader itself must advance log time."""

        def have_expired() -> bool:
            leader = self._cluster.leader()
            return leader is not None and leader.machine.store.due_ms() is None

        self.run_while_alive(have_expired, "a lease that nobody renews does not expire", "C6")

    def converge(self) -> None:
        """Run until all members have applied the same log and have the same feature level.

        Message loss stops halfway through the time limit: otherwise leaders might lose their quorum so often that a
        snapshot of many small chunks never completes.
        """
        self._cluster.scheduler.after(MAX_RECOVERY_S * 1_000_000 // 2, self._stop_dropping_messages)
        self._reunite_moved_members()
        self.run_while_alive(self._converged, "the logs differ")
        self.settled = self._members()  # before a pending membership change adds others

    def _reunite_moved_members(self) -> None:
        """Restart members that cannot discover each other (assumption 4) with current addresses, as the manual says."""
        cluster = self._cluster
        scheduler, places = cluster.scheduler, cluster.network.places
        if places is None or scheduler.run_until(scheduler.now_us + 3 * self._timeout_us, self._converged):
            return
        lost = [cluster.host(id) for id in sorted({id for id, _ in places.lost_links()})]
        if not Exemption.ASTRAY.covers(lost):
            return
        places.announce_addresses(lost)
        for host in lost:
            host.crash()
            host.start()

    def _stop_dropping_messages(self) -> None:
        conditions = self._cluster.network.network_conditions
        if Exemption.ENDLESS_LOSS.covers(conditions.drop):
            conditions.drop = 0.0

    def check_outcomes(self, clients: Collection[Ledger], at_most_once: Collection[bytes] = ()) -> None:
        """Check that every acknowledged command was applied exactly once, and that no refused command was applied.

        Commands in `at_most_once` may have been proposed repeatedly, but must not be applied twice.
        """
        for host in self.settled:
            if not host.is_witness:
                _check_outcomes(host, clients, at_most_once)

    def _tries(self, messages: int) -> int:
        """Return how many attempts make a success almost certain, if each attempt needs `messages` deliveries."""
        in_vain = 1 - (1 - self._cluster.network.network_conditions.drop) ** messages
        return ceil(log(UNLIKELY, in_vain)) if 0 < in_vain < 1 else 0

    def run_while_alive(
        self,
        done: Callable[[], bool],
        complaint: str | Callable[[], str],
        promise: str = "R5",
        backlog: int | None = None,
        standstill_timeouts: int = STALL_TIMEOUTS,
    ) -> None:
        """Run until `done()`, as long as the cluster makes progress.

        Args:
            complaint, promise: the message and contract id to fail with.
            backlog: the highest log index that still counts as progress; None for no limit.
            standstill_timeouts: election timeouts allowed without progress, if few messages are lost.
        """
        cluster = self._cluster
        scheduler = cluster.scheduler
        # A lost request or answer is sent again after an election timeout.
        standstill_timeouts = max(standstill_timeouts, self._tries(2))
        latest_us = scheduler.now_us + MAX_RECOVERY_S * 1_000_000
        reached: list[tuple[int, ...]] = []
        while not scheduler.run_until(scheduler.now_us + standstill_timeouts * self._timeout_us, done):
            before, reached = reached, [(*_reached(host, backlog), _stored_states(host)) for host in cluster.hosts]
            text = complaint if isinstance(complaint, str) else complaint()
            if reached == before:
                raise InvariantError(
                    promise, f"{text}, and no node made progress within {standstill_timeouts} election timeouts"
                )
            if scheduler.now_us > latest_us:
                raise InvariantError(promise, f"{text} within {MAX_RECOVERY_S} s")

    def _majority_has_leader(self) -> bool:
        """Whether a majority follows one leader in its term; a leader from before the healing may have no followers."""
        leader = self._cluster.leader()
        if leader is None:
            return False
        followers = [
            host.id
            for host in self._cluster.hosts
            if host.actor is not None and host.node.term == leader.node.term and host.node.role.leader == leader.id
        ]
        return is_quorum(followers, voter_sets_of(leader.node.configuration))

    def _converged(self) -> bool:
        first = self._cluster.leader()
        checker = self._cluster.checks_in_force().checker
        if first is None or checker.memberships.newest.outgoing:
            return False
        last_index = first.node.log.last_index
        chain = checker.chain_of(first)
        return all(
            host.node.log.readable_index == last_index
            and checker.chain_of(host) == chain
            and host.node.features.level == first.node.features.level
            for host in self._members()
        )

    def _members(self) -> list[Host]:
        members = self._cluster.checks_in_force().checker.memberships.newest.members
        return [self._cluster.host(id) for id in members if id not in self._gone]


def _is_holder(host: Host) -> bool:
    is_settled = host.actor is not None and host.has_machine and host.previous is None
    return is_settled and host.replay is not None and host.replay.typed.release.trust.is_authoritative


def _described(host: Host) -> str:
    state = "down" if host.actor is None else f"at entry {host.node.log.applied_index}"
    return f"{host.id} ({type(host.machine.inner).__name__}, {state})"


def _reached(host: Host, backlog: int | None = None) -> tuple[int, ...]:
    """Return progress counters that change whenever a node advances, up to the log index `backlog`."""
    if not host.starts:
        return 0, 0, 0
    node = host.node
    download = node.snapshots.download
    downloaded = download.size_bytes if download is not None else 0
    restoring = node.snapshots.restoring
    durable, applied = node.log.durable_index, node.log.applied_index
    if backlog is not None:
        durable, applied = min(durable, backlog), min(applied, backlog)
    return durable, applied if restoring is None else restoring.taken_bytes, downloaded


def _stored_states(host: Host) -> int:
    """Return how many states a member has fetched for a switch of code."""
    fetch = cast("StateFetch | None", host.node.extensions.get(StateChunk)) if host.starts else None
    return fetch.stored if fetch is not None and Exemption.INSTALLING.covers(fetch.stored) else 0


def _check_outcomes(host: Host, clients: Collection[Ledger], at_most_once: Collection[bytes]) -> None:
    times = Counter(host.machine.commands)
    for command in at_most_once:
        if times[command] > 1:
            raise InvariantError("C1", f"{command!r} was applied {times[command]} times on {host.id}")
    for client in clients:
        for command, position in client.acknowledged:
            if times[command] != 1:
                raise InvariantError(
                    "S5", f"the acknowledged command {command!r} was applied {times[command]} times on {host.id}"
                )
            if not isinstance(position, int) or host.machine.commands[position - 1] != command:
                raise InvariantError("S5", f"{command!r} got {position!r}, the result of another command")
        for command in client.refused:
            if times[command]:
                raise InvariantError("C2", f"{command!r} was reported as refused, but {host.id} applied it")
