"""A whole cluster in one process: real members running in real time, connected by in-memory mailboxes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial, wraps
from pathlib import Path
from typing import Any, Concatenate, Self

import gevent

from quorate.actors import log_queue
from quorate.actors.accepted_changes import ACCEPTABLE, SCHEMA
from quorate.actors.arguments import checked_timeout, disjoint_groups
from quorate.actors.client.deadline import Deadline
from quorate.actors.lists import parts
from quorate.actors.machine_trial import try_snapshots
from quorate.actors.metrics.metrics import Metrics
from quorate.actors.runtime import background as background_thread
from quorate.actors.runtime.loop import run
from quorate.actors.storage.factories import DirectoryFactory, MemoryFactory
from quorate.actors.storage.policy import SyncPolicy
from quorate.actors.supervision.supervisor import MemberStatus
from quorate.client.admin import ClusterAdmin
from quorate.client.core import Core
from quorate.client.dispatch import Dispatcher
from quorate.client.dispatch.background import BackgroundDispatcher
from quorate.client.store.calls import KeyValueCalls
from quorate.raft.config import Config
from quorate.raft.errors import (
    InvalidConfig,
    UsageError,
)
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import Configuration

from .local_links import LocalLinks
from .local_nodes import MAX_NODES, LocalNodes, check_config

# In-process messages arrive within microseconds, so short timeouts are enough to detect a dead leader.
LOCAL_CONFIG = Config(election_timeout_ms=300, heartbeat_interval_ms=50)


def _in_cluster_thread[**P, T](
    method: Callable[Concatenate[LocalCluster, P], T],
) -> Callable[Concatenate[LocalCluster, P], T]:
    """Run a method in the members' thread, or raise `WrongThread`."""

    @wraps(method)
    def call(self: LocalCluster, /, *args: P.args, **kwargs: P.kwargs) -> T:
        self._links.check_thread()
        bound = partial(method, self, *args, **kwargs)
        return background_thread.call(bound) if self._dispatcher.is_thread_safe else bound()

    return call


class LocalCluster(KeyValueCalls):
    """A cluster of members n1, n2, … in this process, for tests, demos and single programs.

        with LocalCluster(3) as cluster:
            cluster.put("greeting", "hello")
            cluster.kill(cluster.wait_for_leader())
            cluster.get("greeting")  # b"hello", from the next leader

    It has the data calls and the `cluster` attribute of `Client`, plus methods that inject faults. These take a member
    by id ("n1") or index (0), and raise `UnknownNode` if there is none. Keys and values are bytes; a str is encoded as
    UTF-8. Timeouts are in seconds. After `close`, calls raise `ClusterClosed`. Ctrl-C interrupts your code, never a
    member.

    By default the cluster belongs to the thread that created it, and runs only while that thread waits in one of its
    methods or in gevent; otherwise the members and their clock are paused. Calls from other threads raise
    `WrongThread`. `background=True` lifts both limits. Calls from a forked child always raise `WrongThread`.

    Args:
        nodes: the initial number of members, 1 to 9.
        witnesses: how many of the members are witnesses, which vote but have no state machine. They are the last
            members, and at most half of the total.
        machine: creates a state machine each time a member starts; usually a class.
        config: the members' timeouts and limits. The default elects a leader in about half a second.
        limits: limits on client sessions. They may change when a cluster restarts from its directory, except at the
            first start after an upgrade from feature level 1.
        seed: determines the order in which election timeouts expire; random by default.
        watch: called with every member's events, except messages. It must not block or raise.
        directory: where to store data, in a subdirectory for each member; by default, in memory. If it already holds a
            cluster, that cluster resumes, and `nodes` and `witnesses` are ignored.
        sync: when log entries are synced to disk. "always" loses nothing in a power failure. "interval(100)" may lose
            the last 100 ms of writes. "never" does not sync: the cluster deletes earlier data in the directory when it
            starts, and a restarted member has lost its data, as after `erase`.
        metrics: collects metrics of the members and the process while the cluster is open.
        background: run in the background thread, which all such clusters share, and accept calls from any thread.
            State machines, `watch` and `metrics` then run in that thread.
        listen: give each member a client port on the loopback interface, so that `Client`, `AsyncClient`, the command
            line and other processes can connect to `endpoints`. The ports have no keys. Implies `background`.
        accept_changes: as for `Member`, if the class of a typed machine has changed since `directory` was written.

    Raises:
        InvalidConfig: an argument is invalid.
        InvalidPolicy: `sync` is not a sync policy.
        DirectoryInUse: another cluster is using the directory.
        DirectoryInTheWay: a new member's directory holds other data.
        StorageError: the stored data cannot be used; the message says why.
        ProgramTooOld: the stored data has a feature level that needs a newer version.
    """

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
        listen: bool = False,
        accept_changes: str | Sequence[str] = (),
    ) -> None:
        if type(nodes) is not int or not 1 <= nodes <= MAX_NODES:
            raise InvalidConfig("nodes", nodes, f"an integer from 1 to {MAX_NODES}")
        if type(witnesses) is not int or not 0 <= witnesses <= nodes // 2:
            raise InvalidConfig("witnesses", witnesses, f"an integer from 0 to {nodes // 2}, half of the nodes")
        if seed is not None and type(seed) is not int:
            raise InvalidConfig("seed", seed, "an integer or None")
        if config is not None:
            check_config(config)
        if limits is not None and not isinstance(limits, SessionLimits):
            raise InvalidConfig("limits", limits, "a SessionLimits or None")
        if watch is not None and not callable(watch):
            raise InvalidConfig("watch", watch, "a function that takes an event, or None")
        if directory is not None and not isinstance(directory, (str, Path)):
            raise InvalidConfig("directory", directory, "a path or None")
        if metrics is not None and not isinstance(metrics, Metrics):
            raise InvalidConfig("metrics", metrics, "a Metrics or None")
        if type(background) is not bool:
            raise InvalidConfig("background", background, "True or False")
        if type(listen) is not bool:
            raise InvalidConfig("listen", listen, "True or False")
        accepted: object = parts(accept_changes) if isinstance(accept_changes, str) else accept_changes
        if not isinstance(accepted, Sequence) or not all(each in ACCEPTABLE for each in accepted):
            raise InvalidConfig("accept_changes", accept_changes, f"some of {', '.join(ACCEPTABLE)}")
        background = background or listen
        limits = SessionLimits() if limits is None else limits
        policy = SyncPolicy.parse(sync)
        config = LOCAL_CONFIG if config is None else config

        def start() -> Core[LocalLinks]:
            factory = (
                MemoryFactory()
                if directory is None
                else DirectoryFactory(Path(directory), policy, config.max_entry_bytes)
            )
            existing = factory.existing()
            first_limits = next((node.limits for node in existing if node.limits is not None), limits)
            if SCHEMA in accepted and (len(existing) or nodes) > 1:
                raise InvalidConfig("accept_changes", accept_changes, "without schema, which needs a cluster of one")
            try_snapshots(machine)
            members = LocalNodes(machine, config, first_limits, limits, seed, watch, factory, metrics, accepted)
            for node in existing:
                members.create(node.id, witness=node.is_witness, configuration=node.first)
            if not existing:
                ids = [f"n{number}" for number in range(1, nodes + 1)]
                voters = Configuration(tuple(ids), witnesses=tuple(ids[nodes - witnesses :]))
                for id in ids:
                    members.create(id, witness=id in voters.witnesses, configuration=voters)
            if listen:
                members.listen()
            return Core(LocalLinks(members, limits, metrics, any_thread=background))

        self._core = core = background_thread.call(start) if background else start()
        self._links = core.links
        self._nodes = core.links.nodes
        kind = BackgroundDispatcher if background else Dispatcher
        self._dispatcher: Dispatcher[LocalLinks] = kind(core, check_caller=core.links.check_may_wait)
        super().__init__(self._dispatcher)
        self._admin = ClusterAdmin(self._dispatcher)

    @property
    def cluster(self) -> ClusterAdmin:
        """The administration API: membership, leadership and backups."""
        return self._admin

    def __enter__(self) -> Self:
        self._links.check_open()
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return background_thread.call(self._describe) if self._dispatcher.is_thread_safe else self._describe()

    def _describe(self) -> str:
        nodes = f"{len(self.members)} node{'s' if len(self.members) > 1 else ''}"
        if self._links.closed:
            return f"LocalCluster({nodes}, closed)"
        leader = self._nodes.leadership.leader()
        leads = "no leader" if leader is None else f"{leader} leads"
        down = [f"{status.id} down" for status in self._nodes.statuses() if not status.running]
        return f"LocalCluster({', '.join([nodes, leads, *down])})"

    def close(self) -> None:
        """Stop every member. Only data in a directory survives.

        It is safe to call again, for example after Ctrl-C has interrupted it. In a forked child it does nothing.
        """
        try:
            run(self._dispatcher.drain_workers())
        finally:
            self._dispatcher.close()
        log_queue.flush()

    # Status

    @property
    def members(self) -> tuple[str, ...]:
        """The ids of all members, running or down, in the order in which they were added."""
        return self._nodes.ids

    @property
    def endpoints(self) -> str:
        """The members' client addresses in the order of `members`, separated by commas. Needs `listen=True`.

        A member keeps its address while it is down, and across restarts.
        """
        self._links.check_open()
        ports = self._nodes.ports
        if ports is None:
            raise UsageError("this cluster has no client ports; create it with listen=True")
        return ",".join(ports.addresses.values())

    @_in_cluster_thread
    def machine(self, node: str | int) -> Any:
        """Return a member's state machine, which you must not modify.

        For a member that is down, this is the state machine from its last run. For a witness it is None.
        """
        return self._nodes[self._nodes.named(node)].machine

    @_in_cluster_thread
    def leader(self) -> str | None:
        """Return the id of the leader that a majority of the voters agree on, or None."""
        return self._nodes.leadership.leader()

    def wait_for_leader(self, timeout: float = 5.0) -> str:
        """Wait until a majority of the voters agree on a leader, and return its id. Raises `Unavailable` on timeout."""
        self._links.check_open()
        deadline = Deadline(timeout)
        return run(self._dispatcher.run(self._links.wait_for_leader(deadline), deadline, is_read=True))

    @_in_cluster_thread
    def status(self) -> list[MemberStatus]:
        """Return the status of every member, running or down, in the order of `members`."""
        return self._nodes.statuses()

    @_in_cluster_thread
    def sleep(self, seconds: float) -> None:
        """Sleep while the cluster keeps running; `time.sleep` would pause it."""
        self._links.check_open()
        gevent.sleep(checked_timeout(seconds))

    # Faults

    def stop(self, node: str | int, timeout: float = 5.0) -> None:
        """Stop a member gracefully, keeping its storage. Raises `NotRunning` if it is already down.

        A leader first tries to transfer leadership, and a typed machine with a directory takes a snapshot. After
        `timeout` seconds, the member stops in any case.
        """
        run(self._dispatcher.call(lambda core, deadline: core.links.stop(node, deadline), timeout))

    @_in_cluster_thread
    def kill(self, node: str | int) -> None:
        """Crash a member as a power failure would: it loses its mailbox and unfinished writes, but keeps its storage.

        Raises:
            NotRunning: the member is already down.
        """
        supervisor = self._nodes[self._links.member_id(node)].supervisor
        supervisor.crash()
        supervisor.join()

    @_in_cluster_thread
    def restart(self, node: str | int, config: Config | None = None) -> None:
        """Restart a member from its storage, with a fresh state machine and optionally a new `config`.

        With `sync="never"` its storage is empty, so its peers reject it, as after `erase`.

        Raises:
            AlreadyRunning: the member is not down.
            ProgramTooOld: `config` does not support the cluster's feature level.
        """
        id = self._links.member_id(node)
        if config is not None:
            self._nodes.configure(id, config)
        self._nodes.start(id)

    @_in_cluster_thread
    def erase(self, node: str | int) -> None:
        """Wipe a member's storage, as if its disk had been replaced.

        After a restart its peers reject it, because it has forgotten its votes and acknowledgements; its status says
        so. To bring it back, remove it and add it again.

        Raises:
            AlreadyRunning: the member is not down.
        """
        self._nodes.erase(self._links.member_id(node))

    @_in_cluster_thread
    def partition(self, *groups: Iterable[str | int]) -> None:
        """Split the network so that members reach only their own group. This replaces all earlier cuts.

            cluster.partition(["n1"], ["n2", "n3"])

        Members that are not listed form one more group.

        Raises:
            InvalidGroups: a group is not a list of members, or a member is in two groups.
        """
        self._links.check_open()
        parts = disjoint_groups(groups, self._nodes.named)
        named = [member for part in parts for member in part]
        self._nodes.network.partition([*parts, [member for member in self._nodes.ids if member not in named]])

    @_in_cluster_thread
    def cut(self, sender: str | int, receiver: str | int) -> None:
        """Drop all messages from one member to another, in that direction only."""
        self._nodes.network.cut(self._links.member_id(sender), self._links.member_id(receiver))

    @_in_cluster_thread
    def heal(self) -> None:
        """Undo every `partition` and `cut`."""
        self._links.check_open()
        self._nodes.network.heal()
