"""Starts a cluster on the hosts of another, from a survivor's disk or a backup, as `Directory.renew` does.

The shipped code computes the new state. The checker derives what that must be from the entries that it has observed.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from io import BytesIO
from typing import Any, NamedTuple

from quorate.actors.storage.backup_file import opened_backup, write_backup
from quorate.actors.storage.member_state import NothingToBackUp, member_state
from quorate.actors.storage.new_cluster import EPOCH_S, NewCluster, floor_at
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import InvalidConfig
from quorate.raft.members.recovery import continue_stopped_cluster
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.errors import StorageError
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

    def back_up(self, host: Host) -> bytes | None:
        """Return a backup file with the newest snapshot on a host's disk, if it has one."""
        if not host.disk.snapshots:
            return None
        snapshot, content = host.disk.snapshots[-1]
        file = BytesIO()
        write_backup(file, snapshot, [content])
        return file.getvalue()

    def restore(self, host: Host, file: bytes, address: str, release: Release) -> Identity:
        """Make a stopped host the only member of a cluster with the state of a backup."""
        return self._begin(host, self._state_in(file), address, release, Source.BACKUP)

    def carry_on(self, host: Host, file: bytes, address: str, id: int) -> Identity:
        """Make a stopped host the only member of the cluster with this id, which continues from a complete backup."""
        if id in self._cluster.checks.by_id:
            raise InvariantError("M28", f"{host.id} continues a cluster under the id {id:x}, which is in use")
        state = self._state_in(file)
        incarnation = self._new_draw()()
        try:
            snapshot = continue_stopped_cluster(state.snapshot, host.id, incarnation, address, id, SKIPPED)
        except InvalidConfig as error:
            raise RenewalFailed(str(error)) from error
        self._install(host, incarnation, state._replace(snapshot=snapshot), Source.COMPLETE_BACKUP)
        return Identity(host.id, incarnation, False, snapshot.configuration.encode())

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

    def _state_in(self, file: bytes) -> _State:
        snapshot, content = read_backup(file)
        checker = self._cluster.checks.by_id[snapshot.configuration.cluster].checker
        return _State(snapshot, content, checker.history(snapshot.index))

    def _new_draw(self) -> Callable[[], int]:
        return partial(self._cluster.rng.fork(f"renewal {len(self.sources)}").between, 1, MAX_ID)

    def _begin(self, host: Host, state: _State, address: str, release: Release, source: Source) -> Identity:
        now_s = EPOCH_S + AGE_S + self._cluster.loop.now_s()
        new = NewCluster(state.snapshot, {host.id: address}, SKIPPED, now_s, self._new_draw())
        content = b"".join(new.content(lambda: [state.content], self._factory(release))())
        (identity,) = new.identities
        first = _State(new.snapshot, content, state.entries)
        self._install(host, identity.incarnation, first, source, SKIPPED, floor_at(now_s))
        return identity

    def _install(
        self, host: Host, incarnation: int, state: _State, source: Source, skipped: int = 0, floor: int = 0
    ) -> None:
        """Give a host a disk with a new cluster's first state. For `skipped` and `floor`, see `InheritedState`."""
        cluster = self._cluster
        snapshot = state.snapshot
        configuration = snapshot.configuration

        host.lose_disk(joins=False)
        disk = host.disk
        disk.incarnation = incarnation
        disk.term = snapshot.term
        disk.cluster = configuration.cluster
        disk.base = snapshot.index, snapshot.term
        disk.snapshots = [(snapshot, state.content)]

        membership = Membership.read(configuration.encode())
        heritage = InheritedState(state.entries, disk.base, membership, skipped, floor, cluster.setting.configuration)
        cluster.checks.add(configuration, configuration.cluster, heritage).checker.disk_restored(host)
        self.sources[configuration.cluster] = source

    def _factory(self, release: Release) -> Callable[[], Any]:
        return partial(self._cluster.setting.application.machine, "a renewal", agrees=False, make=release)


def read_backup(file: bytes) -> tuple[Snapshot, bytes]:
    """Return what a backup file says about itself, and its content; or raise `RenewalFailed`."""
    try:
        with opened_backup(BytesIO(file)) as opened:
            return opened.snapshot, b"".join(opened.pieces())
    except StorageError as error:
        raise RenewalFailed(str(error)) from error
