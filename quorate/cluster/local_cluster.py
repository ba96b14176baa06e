"""A whole cluster in one process: real actors in real time, with mailboxes for a network.

Use it to try Raft out, in tests and in demonstrations: nodes can be added, removed, killed, restarted and cut off from
each other.

The cluster lives in the thread that made it and runs only while that thread waits: in a method of the cluster, in
`LocalCluster.sleep`, or in anything else that waits by gevent. While the thread does something else, the cluster and
its clock stand still. A cluster in the background thread runs all the time; see `background_cluster`.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import Any, Self

import gevent
from pykka import Future

from actors.arguments import checked_timeout, disjoint_groups
from actors.client.blocking_query import Waiter
from actors.client.deadline import SOON_S, Deadline, Pause
from actors.client.requester import Requester
from actors.client.session_client import SessionClient
from actors.client.stale_read import StaleRead
from actors.errors import (
    ClusterClosed,
    NotKeyValue,
    NotReadable,
    NotWatchable,
    TakesNoSnapshots,
    Unavailable,
    UnknownNode,
)
from actors.machine_trial import try_snapshots
from actors.metrics.metrics import Metrics
from actors.runtime import sigint
from actors.runtime.affinity import Home
from actors.runtime.loop import run
from actors.storage.backup_file import BackupFile, check_is_free, write_backup
from actors.storage.factories import DirectoryFactory, MemoryFactory
from actors.storage.policy import SyncPolicy
from actors.storage.worker import Worker
from actors.supervision.supervisor import MemberStatus, Request, hand_over, leads_alone
from quorate.client.kv_calls import KeyValueCalls
from raft.changes import LEARNER, REMOVED, VOTER, Change
from raft.config import Config
from raft.driver.requests import LEASE, LINEARIZABLE, STALE, Backup, ChangeMembership, Propose, Read, TransferLeadership
from raft.errors import (
    InvalidChange,
    InvalidCommand,
    InvalidConfig,
    NotCaughtUp,
    ProposalRefused,
    SilentVoters,
    TransferRefused,
)
from raft.machines import result_codec, session_commands
from raft.machines.kv import KeyValue
from raft.machines.protocols import StateMachine
from raft.machines.session_table import APPLIED, Reply, SessionLimits
from raft.membership import MAX_ID_LENGTH, Configuration
from raft.storage.disk import perform

from .local_nodes import MAX_NODES, LocalNodes

# Mailboxes in one process answer within microseconds, so a dead leader can be noticed soon.
LOCAL_CONFIG = Config(election_timeout_ms=300, heartbeat_interval_ms=50)
SETTLE_S = 1.0  # `close` begins no sync of stored data later than this; a sound disk needs a fraction of it


class LocalCluster(KeyValueCalls):
    """A cluster of nodes n1, n2, … in this process.

        with LocalCluster(3) as cluster:
            cluster.put("greeting", "hello")
            cluster.kill(cluster.wait_for_leader())
            cluster.get("greeting")  # b"hello", from the next leader

    Use it in a `with` statement, or call `close` when done. Name a node by its id, "n1", or by its position, 0. Keys
    and values are bytes; a str stands for its UTF-8 bytes. Every timeout is in seconds. Ctrl-C interrupts the program,
    never a node.

    Call it from the thread that made it. From any other thread every method raises `WrongThread` and does nothing,
    unless the cluster is in the background. In a forked process every method raises it.

    Args:
        nodes: how many nodes to start, 1 to 9; `add` and `remove` change the number later.
        witnesses: how many of them, the last ones, are witnesses: they vote, but have no state machine. At most half.
        machine: makes a fresh state machine, usually its class; called each time a node starts.
        config: timeouts and limits of the nodes. By default the cluster elects a leader within about half a second.
        limits: how much the nodes remember of their clients; the defaults of `SessionLimits` when None. They may
            change when a cluster starts again from its directory, except at the first start after a program of feature
            level 1.
        seed: an integer that decides in which order election timeouts expire; a random one when None.
        watch: called with every event of every node except messages (see `raft.events.observer`); it must neither wait
            nor raise.
        directory: where the nodes store their data, each in a directory of its own; in memory when None. If an earlier
            cluster used the directory, this one continues with its nodes and data, and ignores `nodes` and `witnesses`.
        sync: when log entries in a directory are synced to the disk. "always" loses nothing in a power failure.
            "interval(100)" syncs at most 100 ms after a write, and a power failure may lose the writes of that time.
            "never" syncs nothing: a cluster begins empty and deletes the data of earlier nodes in the directory, and a
            node that restarts has lost its data, as after `erase`.
        metrics: measures the nodes and this process while the cluster is open; see `Metrics`.
        background: whether the cluster runs in a thread of its own, whatever the program does, and any thread may call
            it. State machines, `watch` and `metrics` then run in that thread, which all such clusters share.

    Raises:
        InvalidConfig: an argument is out of its bounds.
        InvalidPolicy: `sync` is not a sync policy.
        DirectoryInUse: another cluster uses the directory.
        DirectoryInTheWay: the directory of a new node already holds something else.
        StorageError: the stored data cannot be used; the message says why.
        ProgramTooOld: the stored data needs a newer program: its feature level is not supported.
    """

    def __new__(cls, *_: Any, background: bool = False, **__: Any) -> Self:
        """Choose the class for a cluster in the background."""
        if type(background) is not bool:
            raise InvalidConfig("background", background, "True or False")
        if not background:
            return super().__new__(cls)
        from .background_cluster import in_background

        kind: type[Self] = in_background(cls)
        return super().__new__(kind)

    def __init__(
        self,
        nodes: int = 3,
        *,
        witnesses: int = 0,
        machine: Callable[[], StateMachine] = KeyValue,
        config: Config | None = None,
        limits: SessionLimits | None = None,
        seed: int | None = None,
        watch: Callable[[object], None] | None = None,
        directory: str | Path | None = None,
        sync: str = "always",
        metrics: Metrics | None = None,
        background: bool = False,
    ) -> None:
        if type(nodes) is not int or not 1 <= nodes <= MAX_NODES:
            raise InvalidConfig("nodes", nodes, f"an integer from 1 to {MAX_NODES}")
        if type(witnesses) is not int or not 0 <= witnesses <= nodes // 2:
            raise InvalidConfig("witnesses", witnesses, f"an integer from 0 to {nodes // 2}, half of the nodes")
        if seed is not None and type(seed) is not int:
            raise InvalidConfig("seed", seed, "an integer or None")
        if config is not None and not isinstance(config, Config):
            raise InvalidConfig("config", config, "a Config or None")
        if limits is not None and not isinstance(limits, SessionLimits):
            raise InvalidConfig("limits", limits, "a SessionLimits or None")
        if watch is not None and not callable(watch):
            raise InvalidConfig("watch", watch, "a function of one event, or None")
        if directory is not None and not isinstance(directory, (str, Path)):
            raise InvalidConfig("directory", directory, "a path or None")
        if metrics is not None and not isinstance(metrics, Metrics):
            raise InvalidConfig("metrics", metrics, "a Metrics or None")
        limits = SessionLimits() if limits is None else limits
        policy = SyncPolicy.parse(sync)
        config = LOCAL_CONFIG if config is None else config
        factory = (
            MemoryFactory() if directory is None else DirectoryFactory(Path(directory), policy, config.max_entry_bytes)
        )
        existing = factory.existing()
        first_limits = next((node.limits for node in existing if node.limits is not None), limits)
        try_snapshots(machine)
        self._nodes = LocalNodes(machine, config, first_limits, limits, seed, watch, factory, metrics)
        self._leadership = self._nodes.leadership
        if existing:
            ids = [node.id for node in existing]
            for node in existing:
                self._nodes.create(node.id, witness=node.is_witness, configuration=node.first)
        else:
            ids = [self._nodes.new_id() for _ in range(nodes)]
            voters = Configuration(tuple(ids), witnesses=tuple(ids[nodes - witnesses :]))
            for id in ids:
                self._nodes.create(id, witness=id in voters.witnesses, configuration=voters)
        self._client = Requester(lambda: self.members, self._submit, self._leadership)
        self._session = SessionClient(self._client, limits, self._decode_result)
        self._home = Home("cluster")
        self._holds_interrupts = sigint.hold()
        self._closed = False
        self._metrics: Metrics | None = None
        try:
            if metrics is not None:
                metrics.begin()
                self._metrics = metrics
            for id in ids:
                self._nodes.start(id)
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Self:
        self._check_open()
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __repr__(self) -> str:
        nodes = f"{len(self.members)} node{'s' if len(self.members) > 1 else ''}"
        if self._closed:
            return f"LocalCluster({nodes}, closed)"
        leader = self._leadership.leader()
        leads = "no leader" if leader is None else f"{leader} leads"
        down = [f"{status.id} down" for status in self._nodes.statuses() if not status.running]
        return f"LocalCluster({', '.join([nodes, leads, *down])})"

    def close(self) -> None:
        """Stop every node. Data in a directory stays there; everything else is gone.

        It may be called again, for example after Ctrl-C has interrupted it. In a forked process it does nothing.
        """
        if self._home.is_forked:
            return
        self._check_thread()
        # Somebody who has interrupted the program, or this very method, does not want to wait for disks.
        is_in_haste = self._closed or isinstance(sys.exception(), KeyboardInterrupt)
        self._closed = True
        self._nodes.close()
        if self._holds_interrupts:
            self._holds_interrupts = False
            sigint.release()
        if self._metrics is not None:
            self._metrics.end()
            self._metrics = None
        self._nodes.join(0.0 if is_in_haste else SETTLE_S)  # last, since waiting is where an interrupt may come
        self._home.leave()

    @property
    def members(self) -> tuple[str, ...]:
        """The ids of all nodes, running or down, in the order in which they were added."""
        return self._nodes.ids

    # Any state machine

    def propose(self, command: bytes, timeout: float = 5.0, *, session: bool = True) -> Any:
        """Apply a command on every node, and return the state machine's result.

            cluster = LocalCluster(3, machine=JobQueue)
            waiting = cluster.propose(b"add wash")

        Args:
            command: bytes that the state machine understands.
            timeout: seconds, 0 or more.
            session: whether to apply the command exactly once. With a session, the cluster repeats the command while
                its outcome is in doubt, and returns an equal copy of the result. Without one, it sends the command
                once, and returns the very object that the state machine returned.

        Raises:
            InvalidCommand: the command is not bytes.
            EntryTooLarge: the command is larger than `Config.max_entry_bytes` less 25 bytes, which a session needs.
            ResultNotKept: the command was applied, but its result is of a type that cannot be encoded; see
                `StateMachine`.
            Unavailable: no leader accepted the command in time; it had no effect.
            OutcomeUnknown: the command may have taken effect, or may still do so. Without a session this is also raised
                as soon as the leader is lost.
            ClusterClosed: the cluster is closed.
        """
        self._check_open()
        if type(command) is not bytes:
            raise InvalidCommand(command)
        if session:
            return self._session.call(command, timeout)
        reply: Reply = self._client.call(partial(Propose, session_commands.plain(command)), timeout)
        assert reply.outcome == APPLIED, reply
        return reply.value

    def read(
        self, query: Any, timeout: float = 5.0, *, consistency: str = LINEARIZABLE, node: str | int | None = None
    ) -> Any:
        """Return the answer of the state machine's `read(query)`, without writing to the log.

        The answer reflects every command that was acknowledged before the call, whichever node serves it. A read that
        fails is repeated, also at other nodes, until the time is up.

        Args:
            query: passed to the machine's `read` as it is.
            timeout: seconds, 0 or more.
            consistency: "linearizable" asks a majority whether the leader still leads (ReadIndex). "lease" skips that
                while the leader holds a lease. That is safe only while the clocks of the nodes run equally fast, up to
                `Config.max_clock_drift_ppm`. There are no leases unless `Config.lease_promise_ms` is set.
            node: the node that must serve the read; any node when None.

        Raises:
            NotReadable: the state machine has no method `read`.
            InvalidConfig: the timeout or the consistency is invalid.
            UnknownNode: there is no such node.
            Unavailable: no node served the read in time.
            ClusterClosed: the cluster is closed.
            Exception: whatever the machine's `read` raised; its node keeps running.
        """
        if consistency not in (LINEARIZABLE, LEASE):
            raise InvalidConfig("consistency", consistency, f'"{LINEARIZABLE}" or "{LEASE}"; see read_stale')
        return self._read(query, consistency, timeout, node)

    def read_stale(self, query: Any, timeout: float = 5.0, *, node: str | int | None = None) -> StaleRead[Any]:
        """Return what one node's state machine answers to a query, and how old the answer may be.

        The node asks no other node. So this works at a node that is cut off, but it may miss commands that were
        acknowledged long ago.

        Raises:
            NotReadable, InvalidConfig, UnknownNode, Unavailable, ClusterClosed, Exception: as for `read`.
        """
        value, staleness_ms = self._read(query, STALE, timeout, node)
        return StaleRead(value, None if staleness_ms is None else staleness_ms / 1000)

    def waiter(self, timeout: float = 5.0) -> Waiter:
        """Return an object that waits for changes of the state machine; see `raft.machines.protocols.WatchableMachine`.

        Args:
            timeout: ignored here; clients over the network need it to reach a node.

        Raises:
            NotWatchable: the state machine has no method `watcher`.
            ClusterClosed: the cluster is closed.
        """
        self._check_open()
        machine = self._nodes.machine
        if not callable(getattr(machine, "watcher", None)):
            raise NotWatchable(type(machine).__name__)
        return Waiter(lambda: self.members, self._submit, self._leadership, lambda told: told)

    def backup(self, file: str | Path, timeout: float = 5.0, *, force: bool = False) -> BackupFile:
        """Write the state of the cluster to a file, from which `quorate restore` makes a new cluster.

        The file holds the effect of every command that was acknowledged before the call, and the sessions of all
        clients. The cluster keeps working meanwhile; the backup may lack later commands. The file appears only when it
        is complete and durable.

        Args:
            file: the path of the backup.
            timeout: seconds, 0 or more, to find a node that has everything. Writing the file may take longer.
            force: whether to replace an existing file.

        Raises:
            FileIsThere: the file exists, and `force` is not set.
            TakesNoSnapshots: the state machine has no methods `snapshot` and `restore`.
            InvalidConfig: the timeout is not a number of seconds.
            Unavailable: no node had everything in time.
            ClusterClosed: the cluster is closed.
            OSError: the disk fails or is full, or the file may not be written.
            Exception: whatever the machine's `snapshot` raised; its node keeps running.
        """
        self._check_open()
        file = Path(file)
        machine = self._nodes.machine
        if not callable(getattr(machine, "snapshot", None)):
            raise TakesNoSnapshots(type(machine).__name__)
        check_is_free(file, force)
        worker = Worker()
        try:
            snapshot, chunks = run(self._client.read(Backup, Deadline(timeout)))
            return write_backup(
                file,
                snapshot,
                chunks,
                force=force,
                carry_out=lambda disk, operations: worker.wait_for(lambda: perform(disk, operations)),
            )
        finally:
            worker.stop()

    def machine(self, node: str | int) -> Any:
        """Return the state machine of one node, to look at but not to change.

        For a node that is down this is the machine of its last run; for a witness it is None.

        Raises:
            UnknownNode: there is no such node.
        """
        self._check_thread()
        return self._nodes[self._nodes.named(node)].machine

    # Status

    def leader(self) -> str | None:
        """Return the id of the leader that a majority of the voters agree on, or None."""
        self._check_thread()
        return self._leadership.leader()

    def wait_for_leader(self, timeout: float = 5.0) -> str:
        """Wait until a majority of the voters agree on a leader, and return its id.

        Raises:
            Unavailable: they did not agree in time.
            ClusterClosed: the cluster is closed.
        """
        deadline = time.monotonic() + checked_timeout(timeout)
        while True:
            self._check_open()
            seen = self._leadership.version
            leader = self._leadership.leader()
            if leader is not None:
                return leader
            if not run(self._leadership.wait(seen, max(0.0, deadline - time.monotonic()))):
                states = {report.id: report.state for report in self.status()}
                raise Unavailable("no leader was agreed on", timeout, states)

    def status(self) -> list[MemberStatus]:
        """Return the status of every node, running or down, in the order of `members`."""
        self._check_thread()
        return self._nodes.statuses()

    def sleep(self, seconds: float) -> None:
        """Wait while the cluster runs; `time.sleep` would stop the cluster.

        Raises:
            ClusterClosed: the cluster is closed.
        """
        self._check_open()
        gevent.sleep(checked_timeout(seconds))

    # Members
    #
    # Each call finds the leader by itself. A change states the wanted result, so it is repeated while its outcome is in
    # doubt, and does nothing if the result is already there. Changes wait for each other.

    def add(
        self,
        node: str | None = None,
        *,
        learner: bool = False,
        witness: bool = False,
        priority: int = 0,
        timeout: float = 5.0,
    ) -> str:
        """Start a new node, add it to the cluster, and return its id. It becomes a voter once it has caught up.

        Args:
            node: its id, a string of 1 to 64 characters; the next free one of n1, n2, … when None.
            learner: whether it only receives the log and does not vote; see `promote`.
            witness: whether it votes but has no state machine. A witness cannot become a full member later.
            priority: 0 to 1000; the cluster prefers a leader of higher priority.
            timeout: seconds, 0 or more.

        Raises:
            InvalidChange: the id is taken, or an argument is out of its bounds.
            WitnessMajority: the witnesses would form a majority.
            NoMoreNodes: the cluster already has 9 nodes.
            DirectoryInTheWay: the node's directory already holds something else, or a member of another cluster.
            NotCaughtUp: the node did not catch up. It stays a learner; `promote` it later.
            InvalidConfig: the timeout is not a number of seconds, or the id cannot be the name of a directory.
            Unavailable: no leader accepted the change in time. It had no effect, and the node is gone again.
            OutcomeUnknown: a leader accepted the change, but did not finish it in time. The node runs and may still be
                added.
            ClusterClosed: the cluster is closed.
        """
        self._check_open()
        id = self._nodes.new_id() if node is None else node
        if id in self._nodes:
            raise InvalidChange(id, "there is such a node; leave the id out, or remove that node first")
        part = LEARNER if learner else VOTER
        self.change(Change(id, part, witness=witness, priority=priority), timeout=timeout)
        return id

    def remove(self, node: str | int, timeout: float = 5.0) -> None:
        """Remove a node from the cluster, then stop it and delete its data. It may be down, and it may be the leader.

        Raises:
            UnknownNode: there is no such node.
            LastVoter: no voter with a state machine would be left.
            WitnessMajority, InvalidConfig, Unavailable, OutcomeUnknown, ClusterClosed: as for `add`; the node stays.
        """
        self._check_open()
        self.change(Change(self._nodes.named(node), REMOVED), timeout=timeout)

    def promote(self, node: str | int, timeout: float = 5.0) -> None:
        """Turn a learner into a voter, once it has caught up.

        Raises:
            UnknownNode: there is no such node.
            NotCaughtUp: the node did not catch up, and stays a learner.
            WitnessMajority, InvalidConfig, Unavailable, OutcomeUnknown, ClusterClosed: as for `add`.
        """
        self._check_open()
        self.change(Change(self._nodes.named(node), VOTER), timeout=timeout)

    def demote(self, node: str | int, timeout: float = 5.0) -> None:
        """Turn a voter into a learner: it still receives the log, but does not vote.

        Raises:
            UnknownNode: there is no such node.
            LastVoter, WitnessMajority, InvalidConfig, Unavailable, OutcomeUnknown, ClusterClosed: as for `remove`.
        """
        self._check_open()
        self.change(Change(self._nodes.named(node), LEARNER), timeout=timeout)

    def change(self, *changes: Change, timeout: float = 5.0) -> None:
        """Change several members at once: all changes take effect, or none (joint consensus).

            cluster.change(Change("n4", VOTER), Change("n1", REMOVED))

        New members are started; removed ones are stopped and their data deleted.

        Args:
            changes: one for each member.
            timeout: seconds, 0 or more.

        Raises:
            InvalidChange: the changes contradict each other or the present members, or are out of bounds; or too few
                of the new voters answer, and new members stay learners.
            UnknownNode: a node to remove does not exist.
            LastVoter, WitnessMajority, NoMoreNodes, NotCaughtUp, InvalidConfig, Unavailable, OutcomeUnknown,
            ClusterClosed: as for `add` and `remove`.
        """
        self._check_open()
        deadline = Deadline(timeout)
        for change in changes:
            self._check_change(change)
        new: list[str] = []
        entered = False  # whether the new nodes are members, or may still become members
        try:
            asked = [self._prepared(change, new) for change in changes]
            entered = True
            run(self._client.ask(partial(ChangeMembership, asked), deadline, once=True))
        except ProposalRefused as refusal:
            entered = isinstance(refusal, (NotCaughtUp, SilentVoters))
            raise
        finally:
            if not entered:
                for id in new:
                    self._nodes.undo_create(id)
        for change in changes:
            if change.part == REMOVED:
                self._nodes.drop(change.member)

    def transfer(self, target: str | int | None = None, timeout: float = 5.0) -> str:
        """Hand leadership over to another voter, and return the id of the new leader.

        This takes at most about an election timeout. Writes wait meanwhile; they do not fail.

        Args:
            target: the new leader; the voter with the most complete log when None.
            timeout: seconds, 0 or more.

        Raises:
            UnknownNode: there is no such node.
            TransferRefused: the target leads already or can never lead; or, without a target, no voter can.
            TransferFailed: the target did not take over.
            InvalidConfig: the timeout is not a number of seconds.
            Unavailable: no leader was found in time; nothing has changed.
            OutcomeUnknown: the time was up, or the leader went down, during the transfer.
            ClusterClosed: the cluster is closed.
        """
        self._check_open()
        id = None if target is None else self._nodes.named(target)
        deadline = Deadline(timeout)
        moment = Pause(deadline, SOON_S)
        while True:
            try:
                leader: str = run(self._client.ask(partial(TransferLeadership, id), deadline))
                return leader
            except TransferRefused:
                # A new leader chooses only among voters that it has heard from since its election.
                if id is not None or not deadline.left_s or self._leads_alone(self._nodes.leadership.leader()):
                    raise
            gevent.sleep(moment.take_s())

    # Stops, crashes and cuts

    def stop(self, node: str | int, timeout: float = 5.0) -> None:
        """Stop a node cleanly: a leader hands over first, so the cluster is never without one. Its storage stays.

        The node stops in any case: at once if no other node can lead, and at the latest when the time is up.

        Args:
            node: its id or position.
            timeout: seconds for the transfer, 0 or more.

        Raises:
            UnknownNode: there is no such node.
            NotRunning: the node is down.
            InvalidConfig: the timeout is not a number of seconds.
            ClusterClosed: the cluster is closed.
        """
        self._check_open()
        id = self._nodes.named(node)
        supervisor = self._nodes[id].supervisor
        hand_over(supervisor, Deadline(timeout))
        supervisor.stop()

    def kill(self, node: str | int) -> None:
        """Crash a node, as a power failure would: it loses its mailbox and unfinished writes. Its storage stays.

        Raises:
            UnknownNode: there is no such node.
            NotRunning: the node is down.
            ClusterClosed: the cluster is closed.
        """
        self._check_open()
        supervisor = self._nodes[self._nodes.named(node)].supervisor
        supervisor.crash()
        supervisor.join()

    def restart(self, node: str | int, config: Config | None = None) -> None:
        """Start a node that is down, from its storage and with a fresh state machine.

        With `sync="never"` its storage is empty, and the other nodes refuse it: see `erase`.

        Args:
            node: its id or position.
            config: new settings for this node, as after an upgrade; its previous ones when None.

        Raises:
            UnknownNode: there is no such node.
            AlreadyRunning: the node runs.
            InvalidConfig: `config` is not a `Config`.
            ProgramTooOld: the cluster has a feature level that the config does not support.
            ClusterClosed: the cluster is closed.
        """
        self._check_open()
        id = self._nodes.named(node)
        if config is not None:
            self._nodes.configure(id, config)
        self._nodes.start(id)

    def erase(self, node: str | int) -> None:
        """Empty the storage of a node that is down, as if its disk had been replaced.

        After a restart the other nodes refuse it, because it has forgotten its votes and acknowledgements. Its status
        says so. To bring it back, `remove` it, then `add` it.

        Raises:
            UnknownNode: there is no such node.
            AlreadyRunning: the node runs.
            ClusterClosed: the cluster is closed.
        """
        self._check_open()
        self._nodes.erase(self._nodes.named(node))

    def partition(self, *groups: Iterable[str | int]) -> None:
        """Split the network, so that nodes hear only their own group. This replaces all earlier cuts.

            cluster.partition(["n1"], ["n2", "n3"])

        Args:
            groups: each a list of nodes. All nodes that are in no list form one more group.

        Raises:
            UnknownNode: there is no such node.
            InvalidGroups: a group is not a list of nodes, or a node is in two groups.
            ClusterClosed: the cluster is closed.
        """
        self._check_open()
        parts = disjoint_groups(groups, self._nodes.named)
        named = [member for part in parts for member in part]
        self._nodes.network.partition([*parts, [member for member in self._nodes.ids if member not in named]])

    def cut(self, sender: str | int, receiver: str | int) -> None:
        """Drop all messages from one node to another; the opposite direction is not affected.

        Raises:
            UnknownNode: there is no such node.
            ClusterClosed: the cluster is closed.
        """
        self._check_open()
        self._nodes.network.cut(self._nodes.named(sender), self._nodes.named(receiver))

    def heal(self) -> None:
        """Restore the whole network: undo every `partition` and `cut`.

        Raises:
            ClusterClosed: the cluster is closed.
        """
        self._check_open()
        self._nodes.network.heal()

    # Internals

    def _check_change(self, change: object) -> None:
        if not isinstance(change, Change):
            raise InvalidConfig("changes", change, "a Change for each member")
        id: object = change.member
        if not isinstance(id, str) or not 1 <= len(id) <= MAX_ID_LENGTH:
            raise InvalidConfig("node", id, f"a string of 1 to {MAX_ID_LENGTH} characters")
        if change.part == REMOVED and id not in self._nodes:
            raise UnknownNode(id, self._nodes.ids)
        if id in self._nodes and change.witness not in (None, self._nodes[id].witness):
            raise InvalidChange(id, "a witness never becomes a full member, nor the other way round; remove it first")

    def _prepared(self, change: Change, new: list[str]) -> Change:
        """Start the node of a change if it is new, note it in `new`, and add to the change what only the node knows."""
        id = change.member
        if change.part == REMOVED:
            return change
        if id not in self._nodes:
            self._nodes.create(id, witness=bool(change.witness), configuration=None)
            new.append(id)
            self._nodes.start(id)
            gevent.sleep(0)  # let it open its mailbox, so that the first message arrives
        node = self._nodes[id]
        return Change(id, change.part, change.address, node.storage.incarnation, node.witness, change.priority)

    def _leads_alone(self, id: str | None) -> bool:
        node = None if id is None else self._nodes[id].supervisor.status().raft
        return node is not None and leads_alone(node)

    def _submit(self, member: str, request: Request) -> Future[Any]:
        self._check_open()
        return self._nodes.ask(member, request)

    def _read(self, query: Any, consistency: str, timeout: float, node: str | int | None) -> Any:
        self._check_open()
        machine = self._nodes.machine
        if not callable(getattr(machine, "read", None)):
            raise NotReadable(type(machine).__name__)
        id = None if node is None else self._nodes.named(node)
        return run(self._client.read(partial(Read, query, consistency), Deadline(timeout), id))

    def _decode_result(self, data: bytes) -> Any:
        return getattr(self._nodes.machine, "decode_result", result_codec.decode)(data)

    def _check_key_value(self) -> None:
        self._check_open()
        machine = self._nodes.machine
        if not isinstance(machine, KeyValue):
            raise NotKeyValue(type(machine).__name__)

    def _check_open(self) -> None:
        self._check_thread()
        if self._closed:
            raise ClusterClosed

    def _check_thread(self) -> None:
        self._home.check()
