"""Starts a cluster on the hosts of another, from a survivor's disk or a backup, as `Directory.renew` does.

The shipped code computes the new state. The checker derives what that must be from the entries that it has observed.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple

from quorate.actors.storage.member_state import NothingToBackUp, member_state
from quorate.actors.storage.new_cluster import EPOCH_S, NewCluster, floor_at
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.identity import Identity
from quorate.raft.storage.recovery import recover
from quorate.runtime.ports import RenewalFailed, Source
from quorate.transport_sim.checks.committed import InheritedState
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.faulty_disk import FaultyDisk
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.membership import Membership
from quorate.transport_sim.world.restored_clusters import AGE_S, MAX_ID, SEGMENT_BYTES, SKIPPED
from quorate.transport_sim.world.stored_disk import create_directory

Release = type[Any] | None


class _State(NamedTuple):
    """What a cluster can start from, and the entries that have led to it."""

    snapshot: Snapshot
    content: bytes
    entries: Sequence[Entry]


class Renewals:
    """Needs `Setting.may_replace`.

    Attributes:
        sources: what each cluster that began here has started from, by its id.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.sources: dict[int, Source] = {}
        self._cluster = cluster
        self._backups: dict[bytes, _State] = {}

    def back_up(self, host: Host) -> bytes | None:
        """Return a file with the newest snapshot on a host's disk, if it has one. Only `restore` can read it."""
        if not host.disk.snapshots:
            return None
        snapshot, content = host.disk.snapshots[-1]
        file = repr(snapshot).encode() + content
        self._backups[file] = _State(snapshot, content, self._cluster.checks.of(host).checker.history(snapshot.index))
        return file

    def restore(self, host: Host, file: bytes, address: str, release: Release) -> Identity:
        """Make a stopped host the only member of a cluster with the state of a backup."""
        if file not in self._backups:
            raise RenewalFailed(f"the backup of {len(file)} bytes is damaged")
        return self._begin(host, self._backups[file], address, release, Source.BACKUP)

    def recover(self, host: Host, identity: Identity, address: str, release: Release) -> Identity:
        """Make a stopped host the only member of a cluster with all that its disk holds."""
        cluster = self._cluster
        files = FaultyDisk()
        create_directory(files, host.id, host.disk, SEGMENT_BYTES)
        found = recover(files)
        found.identity.first = identity.first
        machine = self._factory(release)
        try:
            snapshot, chunks = member_state(files, found, machine, lambda: (cluster.setting.limits, {}), host.notes)
        except NothingToBackUp as error:
            raise RenewalFailed(str(error)) from error
        if any(entry.kind == COMMAND and entry.index > snapshot.index for entry in host.disk.entries):
            raise InvariantError("M9", f"a recovery drops the commands of {host.id} after entry {snapshot.index}")
        is_stored = any(stored.index == snapshot.index for stored, _ in host.disk.snapshots)
        entries = cluster.checks.of(host).checker.history(snapshot.index, None if is_stored else host)
        return self._begin(host, _State(snapshot, b"".join(chunks), entries), address, release, Source.SURVIVOR)

    def _begin(self, host: Host, state: _State, address: str, release: Release, source: Source) -> Identity:
        cluster = self._cluster
        now_s = EPOCH_S + AGE_S + cluster.loop.now_s()
        draw = partial(cluster.rng.fork(f"renewal {len(self.sources)}").between, 1, MAX_ID)
        new = NewCluster(state.snapshot, {host.id: address}, SKIPPED, now_s, draw)
        content = b"".join(new.content(lambda: [state.content], self._factory(release))())
        snapshot = new.snapshot
        configuration = snapshot.configuration
        (identity,) = new.identities

        host.lose_disk(joins=False)
        disk = host.disk
        disk.incarnation = identity.incarnation
        disk.term = snapshot.term
        disk.cluster = configuration.cluster
        disk.base = snapshot.index, snapshot.term
        disk.snapshots = [(snapshot, content)]

        membership = Membership.read(configuration.encode())
        first = cluster.setting.configuration
        heritage = InheritedState(state.entries, disk.base, membership, SKIPPED, floor_at(now_s), first)
        cluster.checks.add(configuration, configuration.cluster, heritage).checker.disk_restored(host)
        self.sources[configuration.cluster] = source
        return identity

    def _factory(self, release: Release) -> Callable[[], Any]:
        return partial(self._cluster.setting.application.machine, "a renewal", agrees=False, make=release)
