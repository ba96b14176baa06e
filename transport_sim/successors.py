"""Creates a cluster from another one with the code of `quorate restore` and `quorate recover` (contract M9, M14).

The checker derives the new cluster's state from what it observed in the old one, not from disks or snapshots.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any

from quorate.actors.machine import with_sessions
from quorate.actors.storage.member_state import member_state
from quorate.actors.storage.new_cluster import EPOCH_S, MachineFailed, NewCluster
from quorate.actors.storage.policy import ALWAYS
from quorate.raft.entries import COMMAND, CONFIGURATION, Entry
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.session_commands import STORE_LEVEL
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.members import recovery
from quorate.raft.members.tenure import token_offset
from quorate.raft.membership import Configuration
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.recovery import recover
from quorate.transport_sim.checks.committed import InheritedState
from quorate.transport_sim.checks.session_tables import SessionTables
from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.cluster_setting import MODEL, Setting
from quorate.transport_sim.world.delays import DiskSpeed
from quorate.transport_sim.world.faulty_disk import FaultyDisk
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.machine import SnapshotMachine
from quorate.transport_sim.world.membership import Membership, MembershipHistory
from quorate.transport_sim.world.network import NetworkConditions
from quorate.transport_sim.world.programs import LATEST
from quorate.transport_sim.world.restored_clusters import AGE_S, MAX_ID, SEGMENT_BYTES, SKIPPED
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.stored_disk import StoredDisk, create_directory

from .cluster import Cluster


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


def recovered(first: Cluster, rng: RandomSource, survivor: Host, ids: Sequence[str]) -> Cluster | None:
    """Return a cluster of `ids` that starts from a member's disk; None if that disk is of no use at the moment."""
    disk = survivor.disk
    if not survivor.starts or disk.is_damaged or disk.is_witness:
        return None
    entries, membership = first.checker.on_disk(survivor)
    if not entries or membership is None or survivor.id not in membership.members:
        return None
    if isinstance(disk, StoredDisk) and not disk.files.has_small_limits:
        files = disk.files
    else:
        create_directory(files := FaultyDisk(), survivor.id, disk, SEGMENT_BYTES)
    found = recover(files)
    last = found.restored.entries[-1:]
    if ((last[0].index, last[0].term) if last else found.restored.base) != (len(entries), entries[-1].term):
        return None  # a write is in flight, so the checker does not know what the files hold
    found.identity.first = b"" if survivor.joins else first.setting.configuration.encode()
    with _must_succeed():
        backup, chunks = member_state(files, found, _factory(first), lambda: (first.setting.limits, {}), None)
        content = b"".join(chunks)
    if any(entry.kind == COMMAND for entry in entries[backup.index :]):
        raise InvariantError("M9", f"a recovery drops the commands of {survivor.id} after entry {backup.index}")
    return restored(first, rng, backup, content, ids, entries[: backup.index])


def restored(
    first: Cluster,
    rng: RandomSource,
    backup: Snapshot,
    content: bytes,
    ids: Sequence[str],
    entries: Sequence[Entry] = (),
) -> Cluster:
    """Return a cluster of `ids` that starts from a backup; the other hosts of `first` are new and can be added.

    Args:
        entries: what the backup must hold; by default the committed entries up to its index.
    """
    entries = entries or first.checker.entries_up_to(backup.index)
    new, floor = _new_cluster(first, rng, backup, ids)
    with _must_succeed():
        content = b"".join(new.content(partial(iter, [content]), _factory(first))())
    snapshot, id = new.snapshot, new.snapshot.configuration.cluster
    history = MembershipHistory(0, Membership.read(first.setting.configuration.encode()))
    for entry in entries:
        if entry.kind == CONFIGURATION:
            history.append(entry)
    if id in (0, history.newest.cluster):
        raise InvariantError("M9", "a new cluster has no id of its own")
    if snapshot.stamp_ms != entries[-1].stamp_ms:
        raise InvariantError("C1", f"log time continues at {snapshot.stamp_ms} instead of {entries[-1].stamp_ms} ms")
    if snapshot.index + token_offset(id, recovery.SKIPPED) < floor:
        raise InvariantError("M14", "the fencing tokens of a new cluster are behind the wall clock")
    incarnations = {identity.node: identity.incarnation for identity in new.identities}
    level = history.newest.feature_level
    membership = Membership(tuple(sorted(ids)), incarnations=incarnations, cluster=id, feature_level=level)
    start = len(entries) + SKIPPED, entries[-1].term + SKIPPED
    hosts = sorted({*ids, *first.setting.ids})
    setting = replace(
        calm(first, hosts),
        configuration=snapshot.configuration,
        application=first.setting.application.fresh_copy(),
        programs=dict.fromkeys(hosts, LATEST) if first.programs.differ else {},
        storage=first.setting.storage,
    )
    heritage = InheritedState(entries, start, membership, SKIPPED, floor, first.setting.configuration)
    cluster = Cluster(rng, setting, first.scheduler, heritage)
    _check_content(cluster, content, floor)
    cluster.turn_checks.append(SessionTables(cluster.sessions).turn_ended)
    for name in hosts:
        cluster.programs.upgrade_machine(name, max(first.programs.machine(host.id) for host in first.hosts))
    for name, incarnation in incarnations.items():
        disk = cluster.host(name).disk
        disk.incarnation, disk.term, disk.cluster = incarnation, snapshot.term, id
        disk.base, disk.snapshots = (snapshot.index, snapshot.term), [(snapshot, content)]
    cluster.start()
    return cluster


def check_second_restore(first: Cluster, backup: Snapshot, content: bytes, hosts: Iterable[Host]) -> None:
    """Restore an older backup, and check that it reissues no number that these hosts have issued.

    The store is saved without the simulator's wrappers, in each form that a restore must recognize.
    """
    issued = [host.machine.store.last_numbers for host in hosts if host.starts]
    original = _factory(first)()
    _loaded(original, [content])
    state = list(original.store.store.snapshot())
    new, _ = _new_cluster(first, first.rng.fork("second restore"), backup, ["n1"])
    keys = len(original.store.expected.items)
    # The machine, whether the operator names it, and whether the store was used before the backup.
    forms: list[tuple[Any, bool, bool]] = [(KeyValue, not keys, True), (_WithoutFloor, True, True)]
    if backup.configuration.feature_level >= STORE_LEVEL:
        forms += [(SnapshotMachine, is_named, is_used) for is_named in (False, True) for is_used in (False, True)]
    for make, is_named, is_used in forms:
        core = _loaded(machine := make())
        if is_used:
            (core.side or machine).restore(state)
        with _must_succeed():
            core = _loaded(machine := make(), new.content(core.snapshot, make if is_named else None)())
        store: Any = machine if core.side is None else core.side.store
        if is_used and len(store) != keys:
            raise InvariantError("M9", f"a restore keeps {len(store)} of {keys} keys")
        for kind, start in (("revision", store.revision), ("lease id", store._leases.last)):
            if start < (highest := max(numbers[kind] for numbers in issued)):
                raise InvariantError("M14", f"a second restore resumes after {kind} {start}, but {highest} was issued")


class _WithoutFloor(KeyValue):
    """A machine that was written before `skip_numbers` had a floor."""

    def skip_numbers(self, count: int) -> None:  # type: ignore[override]
        super().skip_numbers(count)


def _check_content(cluster: Cluster, content: bytes, floor: int) -> None:
    machine = _factory(cluster)()
    _loaded(machine, [content])
    if machine.commands != cluster.checker.commands:
        raise InvariantError("M9", "a new cluster begins with other commands than it was created from")
    for kind, number in getattr(machine.store, "last_numbers", {}).items():
        if number < floor:
            raise InvariantError("M14", f"a new cluster resumes after {kind} {number}, behind the wall clock")
    if b"".join(machine.store.snapshot()) != b"".join(cluster.sessions._machine.store.snapshot()):
        raise InvariantError("M9", "a new cluster begins with another store than its commands produce")


def _new_cluster(first: Cluster, rng: RandomSource, backup: Snapshot, ids: Sequence[str]) -> tuple[NewCluster, int]:
    """Return a new cluster, and the wall clock in microseconds."""
    age_s = AGE_S + first.scheduler.now_us // 15_625 / 64  # exact as a float
    draw = partial(rng.between, 1, MAX_ID)
    return NewCluster(backup, dict.fromkeys(ids, ""), SKIPPED, EPOCH_S + age_s, draw, LATEST), int(age_s * 1_000_000)


def _factory(cluster: Cluster) -> Callable[[], Any]:
    return partial(cluster.setting.application.machine, "the operator's tool", agrees=False)


def _loaded(machine: Any, content: Iterable[bytes] | None = None) -> Any:
    core: Any = with_sessions(machine, SessionLimits())
    if content is not None:
        core.restore(content)
    return core


@contextmanager
def _must_succeed() -> Iterator[None]:
    try:
        yield
    except MachineFailed as error:
        raise InvariantError("M9", f"no cluster can be created from sound data: {error.problem}") from error
