"""The links of a `LocalCluster`: they pass requests to the members' mailboxes, without sockets."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, BinaryIO

import gevent
from pykka import Future

from quorate.actors.client.deadline import Deadline, Pause
from quorate.actors.client.requester import Requester
from quorate.actors.errors import (
    ClusterClosed,
    NotReadable,
    NotWatchable,
    TakesNoSnapshots,
    Unavailable,
    UnknownNode,
)
from quorate.actors.machine import is_store
from quorate.actors.metrics.metrics import Metrics
from quorate.actors.runtime import sigint
from quorate.actors.runtime.affinity import Affinity
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.guarded_loop import may_switch
from quorate.actors.runtime.loop import run
from quorate.actors.storage.backup_file import BackupFile, check_is_free, write_backup
from quorate.actors.storage.worker import Worker
from quorate.actors.supervision.prompt_backup import prompt_backup
from quorate.actors.supervision.supervisor import Request, hand_over, leads_alone, take_last_snapshots
from quorate.client.links import Links, Recipient
from quorate.raft.changes import REMOVED, Change
from quorate.raft.errors import (
    InvalidChange,
    InvalidConfig,
    NotCaughtUp,
    ProposalRefused,
    SilentVoters,
    UsageError,
)
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.session_commands import StoreBytes
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SessionMachine
from quorate.raft.membership import MAX_ID_LENGTH
from quorate.raft.storage.disk import perform

from .local_nodes import LocalNodes

FLUSH_S = 1.0  # `close` starts no new sync after this long; a healthy disk needs far less
SNAPSHOT_S = 10.0  # how long `close` waits for the snapshots of a typed machine

_decode_store = KeyValue().decode_result
# A member that has a machine to add encodes the store's answers, and one without does not.
_STORE_AS_MACHINE = Recipient(
    _decode_store, lambda answer: _decode_store(answer) if type(answer) is StoreBytes else answer
)


class LocalLinks(Links):
    """Starts the members of a local cluster, and leads to them. Only results in a session are encoded.

    Args:
        nodes: the members, created but not yet started.
        limits: the cluster's session limits.
        metrics: collected until `close`.
        any_thread: whether this runs in the background thread, so that the checks accept callers from any thread.
    """

    def __init__(self, nodes: LocalNodes, limits: SessionLimits, metrics: Metrics | None, any_thread: bool) -> None:
        self.nodes = nodes
        self.leadership = nodes.leadership
        self._limits = limits
        self._any_thread = any_thread
        self._affinity = Affinity("cluster")
        self._holds_interrupts = sigint.hold()
        self._metrics: Metrics | None = None
        try:
            if metrics is not None:
                metrics.begin()
                self._metrics = metrics
            for id in nodes.ids:
                nodes.start(id)
        except BaseException:
            self.close()
            raise

    def close(self, session: int | None = None) -> None:
        """Stop every member. Idempotent; does nothing in a forked child."""
        if self._affinity.is_forked:
            return
        self.check_thread()
        # A user who has interrupted the program, or this method, does not want to wait for disks.
        skips_flush = self.closed or isinstance(sys.exception(), KeyboardInterrupt)
        self.closed = True
        try:
            if not skips_flush and may_switch():
                self._take_last_snapshots(self.nodes.ids, Deadline(SNAPSHOT_S))
        finally:
            self._shut_down(skips_flush)

    def _shut_down(self, skips_flush: bool) -> None:
        self.nodes.close()
        if self._holds_interrupts:
            self._holds_interrupts = False
            sigint.release()
        if self._metrics is not None:
            self._metrics.end()
            self._metrics = None
        self.nodes.join(0.0 if skips_flush else FLUSH_S)  # last, because an interrupt is most likely during this wait
        self._affinity.leave()

    def check_thread(self) -> None:
        """Raise `WrongThread` if the calling thread or process may not use the cluster."""
        if not self._any_thread or self._affinity.is_forked:
            self._affinity.check()

    def check_open(self) -> None:
        """Check the thread, and raise `ClusterClosed` after `close`."""
        self.check_thread()
        super().check_open()

    def check_may_wait(self) -> None:
        """Raise `UsageError` if the caller has interrupted the members' own thread."""
        if not may_switch() and self._affinity.is_here:
            raise UsageError(
                "a signal handler cannot call a LocalCluster that runs in the interrupted thread; "
                "create the cluster with background=True"
            )

    def why_closed(self) -> Exception:
        return ClusterClosed()

    # Requests

    def members(self) -> tuple[str, ...]:
        return self.nodes.ids

    def submit(self, member: str, request: Request) -> Future[Any]:
        self.check_open()
        return self.nodes.ask(member, request)

    async def find_machine(self, deadline: Deadline) -> Recipient:
        await self._wait_for_first_machine(deadline)
        return Recipient(self._decode_result, lambda answer: answer)

    async def find_store(self, requester: Requester, deadline: Deadline) -> Recipient:
        if type(self.nodes.machine) is KeyValue:
            return _STORE_AS_MACHINE
        if is_store(self.nodes.machine):
            return await self.find_machine(deadline)
        await self._wait_for_first_machine(deadline)
        if any(sessions.is_store_only for sessions, _ in self._replicas()):
            return _STORE_AS_MACHINE
        return Recipient(_decode_store, _decode_store, is_machine=False)

    async def _wait_for_first_machine(self, deadline: Deadline) -> None:
        """On the data of a store, give the members time to add their machine, as a `Member` does before it is ready."""
        pause = Pause(deadline)
        while deadline.left_s and any(is_adding for _, is_adding in self._replicas()):
            await self.leadership.loop.sleep(pause.take_s())

    def _replicas(self) -> Iterator[tuple[SessionMachine, bool]]:
        """Yield the sessions of each running replica, and whether it may be about to add its machine."""
        for id in self.nodes.ids:
            supervisor = self.nodes[id].supervisor
            node = supervisor.node
            if not supervisor.running or node is None or node.session_machine is None:
                continue
            sessions = node.session_machine
            if sessions.is_store_only is None:
                yield sessions, node.parts.behaviour.node.snapshots.newest is not None  # it has yet to restore that
            else:
                yield sessions, sessions.is_store_only and not sessions.is_postponed

    async def session_limits(self, deadline: Deadline) -> SessionLimits:
        return self._limits

    async def find_reader(self, query: Any, node: str | int | None, deadline: Deadline) -> str | None:
        if type(query) is not StoreBytes:
            self._require("read", NotReadable)
        return None if node is None else self.nodes.named(node)

    def check_watchable(self) -> None:
        self._require("watcher", NotWatchable)

    # Administration

    def member_id(self, member: str | int | None) -> str:
        """Return the id of a member given by id or index, or raise `UnknownNode`."""
        self.check_open()
        return self.nodes.named(member)

    @contextmanager
    def changing(self, changes: Sequence[Change]) -> Iterator[list[Change]]:
        """Start new members before a membership change, and delete removed ones after it."""
        for change in changes:
            self._check_change(change)
        new: list[str] = []
        entered = False  # whether the new nodes are members, or may still become members
        try:
            asked = [self._prepared(change, new) for change in changes]
            entered = True
            yield asked
        except ProposalRefused as refusal:
            entered = isinstance(refusal, (NotCaughtUp, SilentVoters))
            raise
        finally:
            if not entered:
                for id in new:
                    self.nodes.undo_create(id)
        for change in changes:
            if change.part == REMOVED:
                self.nodes.drop(change.member)

    def may_find_successor(self, waited_s: float) -> bool:
        id = self.leadership.leader()
        node = None if id is None else self.nodes[id].supervisor.status().raft
        return node is None or not leads_alone(node)

    async def backup(self, requester: Requester, file: Path | BinaryIO, deadline: Deadline, force: bool) -> BackupFile:
        self._require("snapshot", TakesNoSnapshots)
        check_is_free(file, force)
        worker = Worker()
        try:
            snapshot, chunks = await requester.read(prompt_backup, deadline)
            return write_backup(
                file,
                snapshot,
                chunks,
                force=force,
                carry_out=lambda disk, operations: worker.wait_for(lambda: perform(disk, operations)),
            )
        finally:
            worker.stop()

    async def wait_for_leader(self, deadline: Deadline) -> str:
        """Wait until a majority of the voters agree on a leader, and return its id."""
        leadership = self.nodes.leadership
        while True:
            self.check_open()
            seen = leadership.version
            leader = leadership.leader()
            if leader is not None:
                return leader
            if not await leadership.wait(seen, deadline.left_s):
                states = {status.id: status.state for status in self.nodes.statuses()}
                raise Unavailable("the nodes did not agree on a leader", deadline.timeout_s, states)

    async def stop(self, node: str | int, deadline: Deadline) -> None:
        """Stop a member, after transferring leadership if it is the leader."""
        id = self.nodes.named(node)
        supervisor = self.nodes[id].supervisor
        run(hand_over(GEVENT, supervisor, deadline))
        self._take_last_snapshots([id], deadline)
        supervisor.stop()

    # Internals

    def _take_last_snapshots(self, ids: Sequence[str], deadline: Deadline) -> None:
        supervisors = [self.nodes[id].supervisor for id in ids if self.nodes[id].notes]
        run(take_last_snapshots(GEVENT, supervisors, deadline, "call `stop` for it with a longer timeout"))

    def _require(self, method: str, error: type[Exception]) -> None:
        if Capabilities(self.nodes.machine).method(method) is None:
            raise error(type(self.nodes.machine).__name__)

    def _check_change(self, change: object) -> None:
        if not isinstance(change, Change):
            raise InvalidConfig("changes", change, "a Change for each member")
        id: object = change.member
        if not isinstance(id, str) or not 1 <= len(id) <= MAX_ID_LENGTH:
            raise InvalidConfig("node", id, f"a string of 1 to {MAX_ID_LENGTH} characters")
        if change.part == REMOVED and id not in self.nodes:
            raise UnknownNode(id, self.nodes.ids)
        if id in self.nodes and change.witness not in (None, self.nodes[id].witness):
            raise InvalidChange(id, "a witness cannot become a full member, or vice versa; remove the node first")

    def _prepared(self, change: Change, new: list[str]) -> Change:
        """Return a membership change with its incarnation filled in; start a new member and record it in `new`."""
        id = change.member
        if change.part == REMOVED:
            return change
        if id not in self.nodes:
            self.nodes.create(id, witness=bool(change.witness), configuration=None)
            new.append(id)
            self.nodes.start(id)
            gevent.sleep(0)  # let the node open its mailbox, so that the first message is not lost
        node = self.nodes[id]
        return Change(id, change.part, change.address, node.storage.incarnation, node.witness, change.priority)

    def _decode_result(self, data: bytes) -> Any:
        return Capabilities(self.nodes.machine).decode_result(data)
