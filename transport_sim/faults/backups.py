"""Asks for backups and copies, and checks that each holds the state at the entry that it names (contract N11, N12)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from quorate.actors.machine import with_sessions
from quorate.raft.driver.actor import Tick
from quorate.raft.driver.requests import Backup
from quorate.raft.errors import ReadFailed
from quorate.raft.snapshot import Snapshot
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.machine import SnapshotError, command_list
from quorate.transport_sim.world.rng import RandomSource

from .source import FaultSource

MAX_PAUSE_US = 3_000_000  # between two groups of readers


class SnapshotReader:
    """Asks a running member for its state, and reads it chunk by chunk, with pauses of up to `pause_us`.

    Attributes:
        is_done: whether it has read everything, or failed.
    """

    def __init__(self, cluster: Cluster, host: Host, rng: RandomSource, pause_us: int = 1000) -> None:
        assert host.actor is not None
        self.is_answered = False
        self.is_done = False
        self.error: Exception | None = None
        self.snapshot: Snapshot | None = None
        self._cluster = cluster
        self._host = host
        self._behaviour: Any = host.actor.behaviour
        self._rng = rng
        self._pause_us = pause_us
        self._min_commands = 0
        self._chunks: list[bytes] = []

    def back_up(self, announce: Callable[[Snapshot], None] | None = None) -> None:
        """Ask for a backup, which must have every command that a running member has applied."""
        running = [host for host in self._cluster.hosts if host.actor is not None]
        self._min_commands = max(len(host.machine.commands) for host in running)
        self._host.tell(Backup(self._answered, announce))

    def copy(self, index: int) -> None:
        """Ask for a state that covers an entry, as another process of the member does."""
        host = self._host
        sessions: Any = host.sessions
        self._min_commands = len(self._cluster.checker.commands_up_to(min(index, host.node.log.applied_index)))
        self._behaviour.shared.add_copy(index, sessions.snapshot, self._answered, host.now_ms)
        host.tell(Tick())

    def withdraw(self) -> None:
        """Give up on a copy."""
        self._behaviour.shared.withdraw(self._answered)
        self.is_answered = self.is_done = True

    def _answered(self, error: Exception | None, result: Any) -> None:
        if self.is_answered:
            raise InvariantError("N12", f"{self._host.id} answers a request for its state that has ended")
        self.is_answered = True
        if error is None:
            self.snapshot, chunks = result
            self._cluster.scheduler.after(0, self._read, iter(chunks))
        else:
            self._fail(error)

    def _read(self, chunks: Iterator[bytes]) -> None:
        if self.is_done or not self._cluster.world.has_clients:
            return
        try:
            self._chunks.append(bytes(next(chunks)))
        except StopIteration:
            self._check()
        except Exception as error:
            self._fail(error)
        else:
            self._cluster.scheduler.after(self._rng.between(0, self._pause_us), self._read, chunks)

    def _fail(self, error: Exception) -> None:
        if isinstance(error, InvariantError):
            raise error
        if not isinstance(error, ReadFailed | SnapshotError):
            raise InvariantError("N12", f"a backup or a copy from {self._host.id} fails with {error!r}")
        self.error = error
        self.is_done = True

    def _check(self) -> None:
        assert self.snapshot is not None
        self.is_done = True
        commands = self._cluster.checker.commands_up_to(self.snapshot.index)
        what = f"the backup or copy of entry {self.snapshot.index} from {self._host.id}"
        if len(commands) < self._min_commands or not self.snapshot.configuration.members:
            raise InvariantError("N12", f"{what} lacks the membership, or commands from before the request")
        if b"".join(command_list(commands)) not in b"".join(self._chunks):
            raise InvariantError("N12", f"{what} does not hold the state of that entry")


class Backups(FaultSource):
    """Sends groups of readers to random members amid the faults. Some are slow, and some vanish."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster, cluster.rng.fork("backups"))
        self._scheduler.after(self._rng.between(0, MAX_PAUSE_US), self._ask)

    def _ask(self) -> None:
        if self.is_stopped:
            return
        rng = self._rng
        self._scheduler.after(rng.between(0, MAX_PAUSE_US), self._ask)
        host = rng.pick(self._hosts)
        if host.actor is None or not rng.acts("read"):
            return
        may_copy = not (host.is_witness or self._cluster.setting.boards) and host.snapshot_index
        for _ in range(rng.between(1, 3)):
            reader = SnapshotReader(self._cluster, host, rng, rng.pick((0, self._timeout_us // 4)))
            if may_copy and rng.happens(0.5):
                reader.copy(rng.pick((0, host.node.log.last_index)))
                self._scheduler.after(rng.long_tailed(0, 4 * self._timeout_us), reader.withdraw)
            else:
                reader.back_up()


def check_backup(cluster: Cluster, host: Host, error: Exception | None, result: Any) -> None:
    """Take the reply to a `Backup`, and check it after the batch."""
    if error is not None or not cluster.world.has_clients:
        return
    snapshot, chunks = result
    try:
        content = b"".join(chunks)
    except SnapshotError:
        return
    cluster.scheduler.after(0, _restore, cluster, host.id, _class_for_backup(cluster, host), snapshot.index, content)


def _class_for_backup(cluster: Cluster, host: Host) -> Callable[[], Any]:
    """Return the member's class, unless that lacks a part of the state, which only the code in force can restore."""
    machine = host.machine.inner
    reference = cluster.setting.application.reference
    if reference is not None and machine.__quorate__.schema.is_lacking:
        return reference.release_in_force
    return type(machine)


def _restore(cluster: Cluster, source: str, release: Callable[[], Any], index: int, content: bytes) -> None:
    """Restore a backup into a new replica, which compares its state with the others like any replica."""
    machine: Any = cluster.setting.application.machine(f"a backup from {source}", make=release)
    sessions: Any = with_sessions(machine, cluster.setting.limits, make_store=lambda: machine.side)
    sessions.restore([content])
    if machine.commands != cluster.checker.commands_up_to(index):
        raise InvariantError("N11", f"the backup of entry {index} from {source} holds the state of another entry")
    cluster.situations.reach("typed-backup-restored")
