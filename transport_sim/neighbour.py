"""A second cluster with the same member names as the first; some messages reach the wrong cluster.

This happens when addresses are mixed up, or when a cluster is bootstrapped again while old members still run. Such
messages must not affect a node that knows its cluster id (contract M9). The checkers ignore them, so any effect shows
up as a violation.

The second cluster is either unrelated, or derived from the first mid-run (`successors.py`): recovered from one member's
disk, or restored from a backup. It must continue from that state without affecting the first. Finally an older backup
is restored too, which must not reissue any number that either cluster has issued (M14).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import copy
from functools import partial
from typing import Any

from quorate.raft.changes import VOTER, Change
from quorate.raft.driver.requests import Backup
from quorate.raft.entries import Entry
from quorate.raft.machines import result_codec
from quorate.raft.machines.session_commands import HEADER_BYTES, in_session, numbers_in
from quorate.raft.machines.session_table import APPLIED, Reply
from quorate.raft.messages import Message
from quorate.raft.snapshot import Snapshot
from quorate.transport_sim.workloads.hostile_client import HostileClient
from quorate.transport_sim.workloads.ledger import Ledger
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.machine import SnapshotError
from quorate.transport_sim.world.rng import RandomSource

from .cluster import Cluster
from .recovery import Recovery
from .successors import calm, check_second_restore, recovered, restored

BOOTSTRAPPED, RECOVERED, RESTORED = "founded", "recovered", "restored"
SHARES = {BOOTSTRAPPED: 0.05, RECOVERED: 0.17, RESTORED: 0.17}
"""Share of the runs with a second cluster, by its origin."""

MEMBERS = 3
STRAY_SHARE = 0.05  # share of messages that also reach the other cluster
PAUSE_US = 200_000  # typical time between commands
RESTART_US = 1_500_000  # typical time between leader crashes in the second cluster, which raise its term
OWN = (b"beside-", b"old-", b"fresh-")  # command prefixes of the second cluster's clients
AGAIN_US = 300_000  # retry interval

MAX_SESSIONS = 5
OLD_SESSION_PAUSE_US = 100_000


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
        self._oldest_backup: tuple[Snapshot, bytes] | None = None
        if origin == BOOTSTRAPPED:
            self._stand_beside(Cluster(rng, calm(first, self._ids), first.scheduler))

    def _stand_beside(self, second: Cluster) -> None:
        self.cluster = second
        rng = self._rng.fork(" client")
        self._client = HostileClient("beside", self._scheduler, rng, second.hosts, PAUSE_US, second.record, admin=True)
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
                message = copy(message)
                # If the disks were cloned, only the cluster id tells the two senders apart.
                if self._stray_rng.happens(0.5):
                    message.incarnation = host.node.configuration.incarnations.get(message.sender, message.incarnation)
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
        """Create the second cluster from one member's disk; if it begins with one member, add the others."""
        if self._stopped:
            return
        ids = self._ids[: self._rng.pick((1, MEMBERS))]
        for survivor in self._rng.shuffle(self._first.hosts):
            if second := recovered(self._first, self._rng, survivor, ids):
                self._continue_with(second)
                self._add()
                return
        self._scheduler.after(AGAIN_US, self._recover)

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
                self._oldest_backup = self._oldest_backup or (backup, content)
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
            check_second_restore(self._first, *self._oldest_backup, [*self._first.hosts, *self.cluster.hosts])


class OldSessions(Ledger):
    """Clients that repeat their last command and then send a new one, until both are answered.

    The checker knows which of these commands must be applied.

    Args:
        cluster: the new cluster.
        entries: the committed entries of the old cluster.
        went_on: called when a new command of an old session was applied.

    Attributes:
        repeated: the commands that were repeated.
    """

    def __init__(self, cluster: Cluster, entries: Sequence[Entry], went_on: Callable[[], None]) -> None:
        super().__init__("old")
        self.repeated: set[bytes] = set()
        self._cluster = cluster
        self._went_on = went_on
        last: dict[int, tuple[int, bytes]] = {}  # session -> its highest sequence number and that command
        for entry in entries:
            numbers = numbers_in(entry.data)
            if numbers is not None and numbers[1] > last.get(numbers[0], (0, b""))[0]:
                last[numbers[0]] = (numbers[1], entry.data)
        for session in sorted(last)[-MAX_SESSIONS:]:
            sequence, data = last[session]
            self.repeated.add(data[HEADER_BYTES:])
            self._ask([data, in_session(session, sequence + 1, sequence + 1, b"old-%d" % session)])

    def _ask(self, commands: Sequence[bytes]) -> None:
        """Propose the commands one at a time, each after the previous one is answered."""

        def reply(error: Exception | None, reply: object) -> None:
            if error is not None:
                self._cluster.scheduler.after(OLD_SESSION_PAUSE_US, self._ask, commands)
                return
            assert isinstance(reply, Reply)
            if reply.outcome == APPLIED:
                assert isinstance(reply.value, bytes)
                position = result_codec.decode(reply.value)
                if isinstance(position, int):  # otherwise the command was for the inner machine
                    self.acknowledged.append((commands[0][HEADER_BYTES:], position))
            if commands[1:]:
                self._ask(commands[1:])
            elif reply.outcome == APPLIED:
                self._went_on()

        leader = self._cluster.leader()
        if leader is None or not leader.propose(commands[0], reply):
            self._cluster.scheduler.after(OLD_SESSION_PAUSE_US, self._ask, commands)
