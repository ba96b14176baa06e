"""The core of a `LocalCluster`: it passes requests to the members' mailboxes, without sockets."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO

import gevent
from pykka import Future

from actors.client.blocking_query import Waiter
from actors.client.deadline import SOON_S, Deadline, Pause
from actors.client.requester import Requester
from actors.client.session_client import SessionClient
from actors.client.stale_read import StaleRead
from actors.client.store_level import wait_for_store
from actors.errors import (
    ClusterClosed,
    NotReadable,
    NotWatchable,
    TakesNoSnapshots,
    Unavailable,
    UnknownNode,
)
from actors.machine import is_store
from actors.metrics.metrics import Metrics
from actors.runtime import sigint
from actors.runtime.affinity import Affinity
from actors.runtime.guarded_loop import may_switch
from actors.storage.backup_file import BackupFile, check_is_free, write_backup
from actors.storage.worker import Worker
from actors.supervision.supervisor import Request, hand_over, leads_alone, take_last_snapshots
from quorate.client.dispatch import DaemonRequest
from raft.changes import REMOVED, Change
from raft.driver.requests import STALE, Backup, ChangeMembership, Propose, Read, TransferLeadership
from raft.errors import (
    InvalidChange,
    InvalidCommand,
    InvalidConfig,
    NotCaughtUp,
    ProposalRefused,
    SilentVoters,
    TransferRefused,
    UsageError,
)
from raft.machines import result_codec, session_commands
from raft.machines.kv import KeyValue
from raft.machines.session_commands import StoreBytes
from raft.machines.session_table import APPLIED, Reply, SessionLimits
from raft.membership import MAX_ID_LENGTH
from raft.storage.disk import perform

from .local_nodes import LocalNodes

if TYPE_CHECKING:
    from quorate.client.client_core import EndpointAnswer

FLUSH_S = 1.0  # `close` starts no new sync after this long; a healthy disk needs far less
SNAPSHOT_S = 10.0  # how long `close` waits for the snapshots of a typed machine

_decode_store = KeyValue().decode_result


class LocalCore:
    """Starts the members of a local cluster, and implements `quorate.client.dispatch.Core` for them.

    Args:
        nodes: the members, created but not yet started.
        limits: the cluster's session limits.
        metrics: collected until `close`.
        any_thread: whether this runs in the background thread, so that the checks accept callers from any thread.
    """

    def __init__(self, nodes: LocalNodes, limits: SessionLimits, metrics: Metrics | None, any_thread: bool) -> None:
        self.nodes = nodes
        self.requester = Requester(lambda: nodes.ids, self._submit, nodes.leadership)
        self.session = SessionClient(self.requester, limits, self._decode_result)
        self.closed = False
        self._any_thread = any_thread
        self._is_beside: bool | None = None  # whether the store is beside the machine; None until it is known to serve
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

    def close(self) -> None:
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
        if self.closed:
            raise ClusterClosed

    # Data

    async def propose(self, command: bytes, deadline: Deadline, session: bool, store: bool = False) -> Any:
        """Commit a command and return its result. A command for the store always uses the session."""
        if type(command) is not bytes:
            raise InvalidCommand(command)
        _check_may_wait()
        if store and self._is_beside is not False and await self._find_store(deadline):
            return _decode_store(await self.session.ask_encoded(StoreBytes(command), deadline))
        if session:
            return await self.session.ask(command, deadline)
        reply: Reply = await self.requester.ask(partial(Propose, session_commands.plain(command)), deadline)
        assert reply.outcome == APPLIED, reply
        return reply.value

    async def read(
        self, query: Any, deadline: Deadline, consistency: str, node: str | int | None, store: bool = False
    ) -> Any:
        """Serve a read at the given consistency."""
        _check_may_wait()
        if store and self._is_beside is not False and await self._find_store(deadline):
            id = None if node is None else self.nodes.named(node)
            answer = await self.requester.read(partial(Read, StoreBytes(query), consistency), deadline, id)
            return (_decode_store(answer[0]), answer[1]) if consistency == STALE else _decode_store(answer)
        machine = self.nodes.machine
        if not callable(getattr(machine, "read", None)):
            raise NotReadable(type(machine).__name__)
        id = None if node is None else self.nodes.named(node)
        return await self.requester.read(partial(Read, query, consistency), deadline, id)

    async def read_stale(
        self, query: Any, deadline: Deadline, node: str | int | None, store: bool = False
    ) -> StaleRead[Any]:
        """Serve a read from one member's local state."""
        value, staleness_ms = await self.read(query, deadline, STALE, node, store)
        return StaleRead(value, None if staleness_ms is None else staleness_ms / 1000)

    async def waiter(self, deadline: Deadline, store: bool = False) -> Waiter:
        """Return a waiter for the store, or check that the state machine has a `watcher` and return `new_waiter()`."""
        if store and await self._find_store(deadline):
            return Waiter(lambda: self.nodes.ids, self._submit, self.nodes.leadership, _decode_store, True)
        machine = self.nodes.machine
        if not callable(getattr(machine, "watcher", None)):
            raise NotWatchable(type(machine).__name__)
        return self.new_waiter()

    def new_waiter(self) -> Waiter:
        """Return a waiter, which sends blocking queries."""
        return Waiter(lambda: self.nodes.ids, self._submit, self.nodes.leadership, lambda answer: answer)

    # Administration

    def member_id(self, member: str | int | None) -> str:
        """Return the id of a member given by id or index, or raise `UnknownNode`."""
        self.check_open()
        return self.nodes.named(member)

    async def change(self, changes: Sequence[Change], deadline: Deadline) -> None:
        """Commit a membership change, starting new members before it and deleting removed ones after it."""
        for change in changes:
            self._check_change(change)
        new: list[str] = []
        entered = False  # whether the new nodes are members, or may still become members
        try:
            asked = [self._prepared(change, new) for change in changes]
            entered = True
            await self.requester.ask(partial(ChangeMembership, asked), deadline, once=True)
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

    async def administer(self, entry: bytes, deadline: Deadline) -> Reply:
        """Commit an idempotent log entry that is not for the state machine."""
        _check_may_wait()
        reply: Reply = await self.requester.ask(partial(Propose, entry), deadline, once=True)
        return reply

    async def transfer(self, target: str | int | None, deadline: Deadline) -> str:
        """Transfer leadership and return the new leader's id."""
        id = None if target is None else self.nodes.named(target)
        moment = Pause(deadline, SOON_S)
        while True:
            try:
                leader: str = await self.requester.ask(partial(TransferLeadership, id), deadline)
                return leader
            except TransferRefused:
                # A new leader chooses only among voters that it has heard from since its election.
                if id is not None or not deadline.left_s or self._leads_alone(self.nodes.leadership.leader()):
                    raise
            gevent.sleep(moment.take_s())

    async def backup(self, file: Path | BinaryIO, deadline: Deadline, force: bool) -> BackupFile:
        """Write a backup from an up-to-date member."""
        machine = self.nodes.machine
        if not callable(getattr(machine, "snapshot", None)):
            raise TakesNoSnapshots(type(machine).__name__)
        check_is_free(file, force)
        worker = Worker()
        try:
            snapshot, chunks = await self.requester.read(Backup, deadline)
            return write_backup(
                file,
                snapshot,
                chunks,
                force=force,
                carry_out=lambda disk, operations: worker.wait_for(lambda: perform(disk, operations)),
            )
        finally:
            worker.stop()

    async def ask_each(
        self, kind: DaemonRequest, argument: str | None, deadline: Deadline, all_members: bool
    ) -> list[EndpointAnswer]:
        """Return an empty result: a local cluster has no daemons to query."""
        return []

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
        hand_over(supervisor, deadline)
        self._take_last_snapshots([id], deadline)
        supervisor.stop()

    # Internals

    def _take_last_snapshots(self, ids: Sequence[str], deadline: Deadline) -> None:
        take_last_snapshots([self.nodes[id].supervisor for id in ids if self.nodes[id].notes], deadline)

    async def _find_store(self, deadline: Deadline) -> bool:
        """Wait until the cluster serves the store, and return whether it is beside the state machine."""
        if self._is_beside is None:
            is_beside = not is_store(self.nodes.machine)
            if is_beside:
                await wait_for_store(self.requester, deadline)
            self._is_beside = is_beside
        return self._is_beside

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

    def _leads_alone(self, id: str | None) -> bool:
        node = None if id is None else self.nodes[id].supervisor.status().raft
        return node is not None and leads_alone(node)

    def _submit(self, member: str, request: Request) -> Future[Any]:
        self.check_open()
        return self.nodes.ask(member, request)

    def _decode_result(self, data: bytes) -> Any:
        return getattr(self.nodes.machine, "decode_result", result_codec.decode)(data)


def _check_may_wait() -> None:
    if not may_switch():
        raise UsageError(
            "a signal handler cannot call a LocalCluster that runs in the interrupted thread; "
            "create the cluster with background=True"
        )
