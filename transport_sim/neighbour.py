"""A second cluster with the same member names as the first; some messages reach the wrong cluster.

This happens when addresses are mixed up, or when a cluster is bootstrapped again while old members still run. Such
messages must not affect a node that knows its cluster id (contract M9). The checkers ignore them, so any effect shows
up as a violation.

The second cluster is either unrelated, or derived from the first mid-run by `raft.members.recovery`: recovered from one
member's disk, or restored from a backup. The new cluster must continue from that state without affecting the first. The
checker takes that state from what it observed in the first cluster, not from disks or snapshots. Finally an older
backup is restored too, which must not reissue any number that either cluster has issued (M14).
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from actors.storage.bootstrap import EPOCH_S, floor_at, skipped_by
from actors.storage.policy import ALWAYS
from raft.changes import VOTER, Change
from raft.driver.requests import Backup
from raft.members.recovery import found_new_cluster_and_lose_what_others_held, found_new_cluster_with_a_backup
from raft.membership import Configuration
from raft.ready import Restored
from transport_sim.checks.committed import InheritedState
from transport_sim.workloads.hostile_client import HostileClient
from transport_sim.workloads.old_sessions import OldSessions
from transport_sim.world.application import Application
from transport_sim.world.checker_state import InvariantError
from transport_sim.world.delays import DiskSpeed
from transport_sim.world.host import MODEL, SnapshotError
from transport_sim.world.membership import Membership
from transport_sim.world.network import NetworkConditions
from transport_sim.world.programs import LATEST

from .cluster import Cluster, Setting
from .recovery import Recovery

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft.messages import Message
    from raft.snapshot import Snapshot
    from transport_sim.world.host import Host
    from transport_sim.world.rng import RandomSource

BOOTSTRAPPED, RECOVERED, RESTORED = "founded", "recovered", "restored"
SHARES = {BOOTSTRAPPED: 0.05, RECOVERED: 0.05, RESTORED: 0.05}
"""Share of the runs with a second cluster, by its origin."""

MEMBERS = 3
STRAY_SHARE = 0.05  # share of messages that also reach the other cluster
PAUSE_US = 200_000  # typical time between commands
RESTART_US = 1_500_000  # typical time between leader crashes in the second cluster, which raise its term
OWN = (b"beside-", b"old-", b"fresh-")  # command prefixes of the second cluster's clients
AGAIN_US = 300_000  # retry interval

MAX_ID = (1 << 53) - 1

SKIPPED = 1_000
"""Indexes and numbers that a restored cluster skips here. Few, because the checker keeps a list of all indexes."""

WALL_CLOCK_S = EPOCH_S + 200_000_000  # the Unix time at which every run begins


def draw_neighbour(first: Cluster, rng: RandomSource, seconds: float) -> Neighbour | None:
    """Draw a second cluster to run beside the main one, or None; `seconds` is the duration of the faults."""
    unit = rng.fork("neighbour").unit()
    for origin, share in SHARES.items():
        if unit < share:
            return Neighbour(first, rng.fork("beside "), origin, seconds)
        unit -= share
    return None


class Neighbour:
    """Runs a second cluster beside the main one, to test their isolation; `origin` is a key of `SHARES`.

    Attributes:
        cluster: the second cluster, or None until it exists.
        strayed: the number of messages delivered to the wrong cluster.
    """

    def __init__(self, first: Cluster, rng: RandomSource, origin: str, seconds: float) -> None:
        self.strayed = 0
        self.cluster: Cluster | None = None
        self._first = first
        self._rng = rng
        self._origin = origin
        self._seconds = seconds
        self._ids = list(first.setting.configuration.voters[:MEMBERS])
        self._stray_rng = rng.fork(" astray")
        self._scheduler = first.scheduler
        self._stopped = False
        self._oldest_backup: bytes | None = None
        if origin == BOOTSTRAPPED:
            self._stand_beside(Cluster(rng, calm(first, self._ids), first.scheduler))

    def _stand_beside(self, second: Cluster) -> None:
        self.cluster = second
        rng = self._rng.fork(" client")
        self._client = HostileClient("beside", self._scheduler, rng, second.hosts, PAUSE_US, second.record)
        self._first.overheard = lambda receiver, message: self._stray(second, receiver, message)
        second.overheard = lambda receiver, message: self._stray(self._first, receiver, message)

    def start(self) -> None:
        """Start the second cluster, or schedule its creation from the first cluster."""
        if self.cluster is not None:
            self.cluster.start()
            self._crash_later()
            return
        begin = self._recover if self._origin == RECOVERED else self._back_up
        share = 0.2 + 0.5 * self._rng.fork(" begins").unit()
        self._scheduler.after(int(share * self._seconds * 1_000_000), begin)
        if self._origin == RESTORED:
            self._scheduler.after(int(share * self._seconds * 500_000), self._request_backup, False)

    def stop(self) -> None:
        """Stop the second cluster's clients; an unrelated cluster is also shut down."""
        self._stopped = True
        if self.cluster is None:
            return
        self._client.stop()
        if self._origin == BOOTSTRAPPED:
            for host in self.cluster.hosts:
                host.crash()

    def close(self) -> None:
        if self.cluster is not None:
            self.cluster.close()

    # Messages

    def _stray(self, other: Cluster, receiver: str, message: Message) -> None:
        """Also deliver a message to the same-named member of the other cluster, if both nodes know their cluster id."""
        if not message.cluster or not self._stray_rng.happens(STRAY_SHARE):
            return
        for host in other.hosts:
            if host.id == receiver and host.actor is not None and host.node.identity.cluster:
                self.strayed += 1
                host.tell(message)

    # Faults

    def _crash_later(self) -> None:
        self._scheduler.after(self._rng.long_tailed(0, RESTART_US), self._crash)

    def _crash(self) -> None:
        if self._stopped or self.cluster is None:
            return
        leader = self.cluster.leader()
        if leader is not None:
            leader.crash()
            leader.start()
        self._crash_later()

    # Creation from the first cluster

    def _recover(self) -> None:
        """Create the second cluster from one member's disk; once that member leads, add the others."""
        if self._stopped:
            return
        survivors = [host for host in self._first.hosts if may_survive(self._first, host)]
        if not survivors:
            self._scheduler.after(AGAIN_US, self._recover)
            return
        self._continue_with(recovered(self._first, self._rng, self._rng.pick(survivors)))
        self._add()

    def _add(self) -> None:
        """Add members to the second cluster one by one, until it has its target size."""
        assert self.cluster is not None
        leader = self.cluster.leader()
        if leader is not None:
            voters = leader.node.configuration.voters
            if len(voters) == min(MEMBERS, len(self._ids)):
                return
            host = next(host for host in self.cluster.hosts if host.id not in voters)
            if host.actor is None:
                host.start()
            leader.change([Change(host.id, VOTER, "", host.disk.incarnation)], lambda error, index: None)
        self._scheduler.after(AGAIN_US, self._add)

    def _back_up(self) -> None:
        """Request a backup from some member and create the second cluster from the backup."""
        if self._stopped or self.cluster is not None:
            return
        self._request_backup(True)
        self._scheduler.after(AGAIN_US, self._back_up)

    def _request_backup(self, restores: bool) -> None:
        running = [host for host in self._first.hosts if host.actor is not None and not host.is_witness]
        if running:
            self._rng.pick(running).tell(Backup(partial(self._backed_up, restores)))

    def _backed_up(self, restores: bool, error: Exception | None, result: Any) -> None:
        if error is None:
            backup, chunks = result
            with suppress(SnapshotError):  # another backup is requested soon
                content = b"".join(chunks)
                self._oldest_backup = self._oldest_backup or content
                if restores:
                    self._scheduler.after(0, self._restore, backup, content)

    def _restore(self, backup: Any, content: bytes) -> None:
        if not self._stopped and self.cluster is None:
            self._continue_with(restored(self._first, self._rng, backup, content, self._ids))

    def _continue_with(self, second: Cluster) -> None:
        self._stand_beside(second)
        self._inherited = list(second.checker.commands)
        reach = self._first.situations.reach
        self._old_sessions = OldSessions(second, second.checker.inherited, lambda: reach("session-outlived-cluster"))
        self._crash_later()

    # Final checks

    def check(self) -> None:
        """Check that a derived cluster recovers, and holds exactly the data that it was created from (M9)."""
        if self.cluster is None or self._origin == BOOTSTRAPPED:
            return
        recovery = Recovery(self.cluster)
        recovery.elect()
        recovery.commit()
        recovery.converge()
        recovery.check_outcomes([self._client, self._old_sessions])
        past = len(self._inherited)
        for host in recovery.settled:
            commands = host.machine.commands
            if commands[:past] != self._inherited:
                raise InvariantError(
                    "M9", f"{host.id} of the {self._origin} cluster lacks data that the cluster was created from"
                )
            own = [command for command in commands[past:] if command not in self._old_sessions.repeated]
            strange = [command for command in own if not command.startswith(OWN)]
            if strange:
                raise InvariantError(
                    "M9",
                    f"{host.id} of the {self._origin} cluster has {strange[0]!r}, "
                    "a command of the first cluster that it should not have inherited",
                )
        self._first.situations.reach(f"{self._origin}-beside-old")
        if self._oldest_backup is not None:
            self._check_second_restore(self._oldest_backup, [*self._first.hosts, *self.cluster.hosts])

    def _check_second_restore(self, backup: bytes, hosts: Sequence[Host]) -> None:
        """Restore an older or the same backup, and check that it reissues no number that these hosts issued (M14)."""
        machine = self._first.setting.application.machine(agrees=False)
        skipped_by(machine, lambda: [backup], SKIPPED, _floor(self._first))
        for host in hosts:
            if not host.starts:
                continue
            for kind, issued in host.machine.inner.last_numbers.items():
                start = machine.inner.last_numbers[kind]
                if start < issued:
                    raise InvariantError(
                        "M14",
                        f"a second restore would reuse {kind}s: it resumes after {start}, "
                        f"but {host.id} has already issued {issued}",
                    )


# Derived clusters


def calm(first: Cluster, ids: Sequence[str]) -> Setting:
    """Return fault-free settings for a second cluster, with the first cluster's session limits."""
    return replace(
        first.setting,
        ids=ids,
        configuration=Configuration(tuple(ids)),
        witnesses=(),
        network_conditions=NetworkConditions(),
        disk_speed=DiskSpeed(),
        policy=ALWAYS,
        storage=MODEL,
        busy=0.0,
        programs={},
        application=Application(),
        may_move=False,
    )


def _successor_setting(first: Cluster, ids: Sequence[str]) -> Setting:
    """Return fault-free settings with the first cluster's state machine, feature level and storage."""
    programs = dict.fromkeys(ids, LATEST) if first.programs.differ else {}
    storage = first.setting.storage
    application = first.setting.application.fresh_copy()
    return replace(calm(first, ids), application=application, programs=programs, storage=storage)


def _floor(cluster: Cluster) -> int:
    """Return the lower bound for newly issued numbers that a restore would derive from the current wall clock."""
    return floor_at(WALL_CLOCK_S + cluster.scheduler.now_us / 1_000_000)


def _install_newest(cluster: Cluster, first: Cluster) -> None:
    """Install the newest state machine version found on any host of the first cluster."""
    newest = max(first.programs.machine(host.id) for host in first.hosts)
    for host in cluster.hosts:
        cluster.programs.upgrade_machine(host.id, newest)


def may_survive(first: Cluster, host: Host) -> bool:
    """Whether a cluster can be recovered from this host's disk, which must be undamaged and belong to a full member."""
    if not host.starts or host.disk.is_damaged:
        return False
    _, membership = first.checker.on_disk(host)
    return membership is not None and host.id in membership.members and host.id not in membership.witnesses


def recovered(first: Cluster, rng: RandomSource, survivor: Host) -> Cluster:
    """Return a cluster whose only member has a copy of the survivor's disk; the other hosts are new and can be added.

    The copy keeps the disk's incarnation or gets a new one, at random (contract M6).
    """
    disk = survivor.disk
    incarnation = disk.incarnation if rng.happens(0.5) else rng.between(1, MAX_ID)
    snapshots = list(disk.snapshots)
    held = Restored(
        disk.term,
        disk.vote,
        tuple(disk.entries),
        disk.base,
        snapshots[-1][0] if snapshots else None,
        incarnation,
        False,
        disk.cluster,
    )
    setting = replace(_successor_setting(first, first.setting.ids), configuration=first.setting.configuration)
    write = found_new_cluster_and_lose_what_others_held(
        survivor.id,
        Configuration.first(survivor.id, None if survivor.joins else setting.configuration),
        held,
        rng.between(1, MAX_ID),
        LATEST,
    )
    entries, _ = first.checker.on_disk(survivor)
    cluster = Cluster(rng, setting, first.scheduler, InheritedState([*entries, *write.entries]))
    _install_newest(cluster, first)
    for host in cluster.hosts:
        host.joins = True
    heir = cluster.host(survivor.id)
    heir.joins = survivor.joins
    copy = heir.disk
    copy.incarnation = incarnation
    assert write.term is not None
    copy.term, copy.vote, copy.cluster = write.term, write.vote, write.cluster or held.cluster
    copy.base, copy.entries, copy.snapshots = held.base, [*held.entries, *write.entries], snapshots
    heir.start()
    return cluster


def restored(first: Cluster, rng: RandomSource, backup: Snapshot, content: bytes, ids: Sequence[str]) -> Cluster:
    """Return a cluster of `ids` that all start from a backup of `first`, as after `quorate restore`."""
    incarnations = {id: rng.between(1, MAX_ID) for id in ids}
    id = rng.between(1, MAX_ID)
    snapshot = found_new_cluster_with_a_backup(backup, incarnations, {}, id, LATEST, SKIPPED)
    level = first.checker.memberships.at(backup.index).feature_level
    heritage = InheritedState(
        first.checker.entries_up_to(backup.index),
        (backup.index + SKIPPED, backup.term + SKIPPED),
        Membership(tuple(sorted(ids)), incarnations=incarnations, cluster=id, feature_level=level),
        SKIPPED,
        _floor(first),
    )
    machine = first.setting.application.machine(agrees=False)
    first_content = b"".join(skipped_by(machine, lambda: [content], SKIPPED, heritage.floor)())
    setting = replace(_successor_setting(first, ids), configuration=snapshot.configuration)
    cluster = Cluster(rng, setting, first.scheduler, heritage)
    _install_newest(cluster, first)
    for host in cluster.hosts:
        disk = host.disk
        disk.incarnation = incarnations[host.id]
        disk.term, disk.cluster = snapshot.term, snapshot.configuration.cluster
        disk.base, disk.snapshots = (snapshot.index, snapshot.term), [(snapshot, first_content)]
    cluster.start()
    return cluster
