"""A client's connections to the cluster's nodes, and its view of which node is the leader."""

from __future__ import annotations

import math
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from actors.client.deadline import Deadline
from actors.client.requester import LeaderTracker
from actors.errors import Unavailable
from actors.runtime.loop import PendingResult
from raft.driver.requests import Propose
from raft.errors import NotLeader, RaftError
from raft.membership import MAX_MEMBERS
from transport_zmq.errors import AnotherCluster, ClientClosed, InvalidAddress, NotAdmitted, NotConnected
from transport_zmq.sockets.address import Address
from transport_zmq.sockets.alarm import Alarm
from transport_zmq.sockets.network import Network

from .node_connection import About, NodeConnection

if TYPE_CHECKING:
    from actors.supervision.supervisor import Request

CONNECT_GRACE_S = 0.5  # enough time to connect to a live node on the same continent
REPLACED_S = 30.0  # if the cluster is unreachable this long, a node of another cluster counts as its replacement
PROBE_S = 0.025  # initial interval for polling all nodes while a caller waits for a leader
MAX_PROBE_S = 1.0  # the interval backs off to this, because thousands of clients may poll the same busy nodes
PROBE_SHARE = 8  # the interval is 1/8 of the time waited so far, which bounds the delay in finding a new leader


class ClusterConnections(LeaderTracker):
    """The connections to all nodes that a client knows.

    A refused request is worth retrying when a node connects, disconnects, or reports that it is the leader.

    Args:
        network: the client's network.
        endpoints: the addresses of nodes, each with the public keys that the node may have; no keys without CURVE.
    """

    def __init__(self, network: Network, endpoints: list[tuple[Address, list[str]]]) -> None:
        super().__init__(network.loop)
        self._network = network
        self._cluster = 0
        self._leader: str | None = None
        self._leader_node: NodeConnection | None = None  # the leader's connection, as last looked up
        self._names: tuple[str, ...] | None = None  # cached result of `members`; None after a change
        self._waiting = 0
        self._waited_s = self._search_s = -math.inf  # when a caller last waited, and when the current search began
        self._closed = False
        self._may_be_refused = False  # whether a node may refuse this client, or belong to another cluster
        self._probe_alarm = Alarm(PROBE_S, self._probe, network.loop)
        self._ready: dict[NodeConnection, str | None] = {}  # the ready nodes, and the leader that each reported
        self._lost_s = time.monotonic()  # when a ready node was last lost
        self._nodes: list[NodeConnection] = []
        self._endpoints = len(endpoints)
        for address, keys in endpoints:
            self._add(address, keys)

    def members(self) -> tuple[str, ...]:
        """Return the ids of all nodes. A node whose id is not known yet is listed by its address."""
        if self._names is None:
            self._names = tuple(dict.fromkeys([node.name for node in self._nodes]))
        return self._names

    def submit(self, member: str, request: Request) -> PendingResult:
        """Send a request to a node; the future receives the result or the error."""
        future = self.loop.future()

        def reply(error: Exception | None, result: Any) -> None:
            if isinstance(error, NotLeader):
                if node in self._ready:
                    self._ready[node] = error.leader
                self._follow(error)
            elif error is None and isinstance(message, Propose) and node is not None:
                # Only a leader can apply a command.
                self._leader, self._leader_node = node.member, node
            future.answer(error, result)

        message: Any = None
        node = self._leader_node
        if node is None or node.member != member or node.problem is not None:
            node = self._node(member)
        if self._closed:
            reply(ClientClosed(), None)
        elif self._may_be_refused and (objection := self._blocking_error()) is not None:
            reply(objection, None)
        elif node is None:
            reply(NotConnected(member, "no endpoint leads to it"), None)
        else:
            message = request(reply)
            node.ask(message)
        return future

    def start(self, messages: Sequence[Any]) -> bool:
        """Send messages to the leader, as `NodeConnection.start` does; return False if no leader is known and ready.

        Responses go straight to each message's `reply`. They do not update the known leader, and nothing is retried.
        """
        node = self._find_leader()
        return node is not None and node.start(messages)

    def leave(self, session: int) -> None:
        """Tell the leader, if one is known, that a session will not be used again. Only `close` may follow."""
        node = self._find_leader()
        if node is not None:
            node.leave(session)

    def _find_leader(self) -> NodeConnection | None:
        node = self._leader_node
        if node is None or node.member != self._leader:
            node = self._leader_node = None if self._leader is None else self._node(self._leader)
        return node

    def ask_each(self, kind: int, argument: str | None, cluster: bool) -> list[tuple[NodeConnection, PendingResult]]:
        """Call `NodeConnection.ask_local` on each endpoint, or on every known node if `cluster` is true."""
        asked: list[tuple[NodeConnection, PendingResult]] = []
        for node in self._nodes if cluster else self._nodes[: self._endpoints]:
            future = self.loop.future()
            node.ask_local(kind, argument, future.answer)
            asked.append((node, future))
        return asked

    async def find_others(self, deadline: Deadline) -> None:
        """Ask a node for the members' addresses, and connect to any new members."""
        about = await self.about(deadline)
        known = {node.member for node in self._nodes} | {node.endpoint for node in self._nodes}
        for member, address in sorted(about.addresses.items()):
            if address and member not in known and address not in known:
                self._connect(address, about.keys.get(member, []))

    async def wait_connected(self, deadline: Deadline) -> None:
        """Wait until all nodes are ready.

        The first node gets up to half of the remaining time; the others get only a short grace period.
        """
        latest = Deadline(deadline.left_s / 2)  # leave some time for the requests
        soon = Deadline(min(CONNECT_GRACE_S, latest.left_s))
        while len(self._ready) < len(self._nodes) and not self._closed:
            left_s = (soon if self._ready or self._refusal is not None else latest).left_s
            if not left_s:
                break
            await self.wait(self.version, left_s)

    async def about(self, deadline: Deadline) -> About:
        """Wait until a node is ready, and return what it reports about itself.

        Raises:
            NotAdmitted: every node refuses this client; or, on timeout, every node that was reached.
            AnotherCluster: the client's cluster was replaced by a restored cluster.
            Unavailable: no node was reached in time.
            ClientClosed: the client was closed meanwhile.
        """
        while True:
            if self._closed:
                raise ClientClosed
            seen = self.version
            for node in self._ready:
                if node.about is not None and node.about.machine is not None:
                    return node.about
            refusal = self._refusal
            if refusal is not None and self._is_refused_by_all:
                raise refusal
            if self._is_replaced:
                raise AnotherCluster
            if not await self.wait(seen, deadline.left_s):
                if refusal is not None and not self._ready:
                    raise refusal
                problems = {node.name: node.problem or "it has no state machine" for node in self._nodes}
                raise Unavailable("no node was reached", deadline.timeout_s, problems, NotConnected.advice)

    def leader(self) -> str | None:
        """Return the id of the leader, or None if it is not known."""
        return self._leader

    async def wait(self, seen: int, timeout: float) -> bool:
        """Wait for a change, while polling all nodes for the leader."""
        if self.version == seen:
            if not self._waiting and time.monotonic() - self._waited_s > MAX_PROBE_S:
                self._search_s = time.monotonic()
                self._probe_alarm.cancel()
            self._waiting += 1
            self._set_probe()
            try:
                await super().wait(seen, timeout)
            finally:
                self._waiting -= 1  # also after an interrupt or a cancellation
                self._waited_s = time.monotonic()
        return self.version != seen

    def close(self) -> None:
        """Close all connections, and wake all waiting callers."""
        self._closed = True
        for node in self._nodes:
            node.close()
        self._wake()
        self._probe_alarm.cancel()

    def _blocking_error(self) -> RaftError | None:
        """Return the error that rules out sending to any node, or None."""
        self._may_be_refused = any(node.refusal is not None or node.is_elsewhere for node in self._nodes)
        if self._is_refused_by_all:
            return self._refusal
        return AnotherCluster() if self._is_replaced else None

    @property
    def _refusal(self) -> NotAdmitted | None:
        """The error from a node that refuses this client, or None."""
        return next((node.refusal for node in self._nodes if node.refusal is not None), None)

    @property
    def _is_refused_by_all(self) -> bool:
        """Whether every node refuses this client."""
        return all(node.refusal is not None for node in self._nodes)

    @property
    def _is_replaced(self) -> bool:
        """Whether the client's cluster was restored from a backup, so that its nodes now have another cluster id.

        This needs reports from most nodes, or from one node if no other node has been reachable for `REPLACED_S`. A
        wrong endpoint must not stop a client whose cluster is about to return.
        """
        elsewhere = sum(node.is_elsewhere for node in self._nodes)
        is_alone = not self._ready and time.monotonic() - self._lost_s > REPLACED_S
        return 2 * elsewhere > len(self._nodes) or (elsewhere > 0 and is_alone)

    def _add(self, address: Address, keys: list[str]) -> None:
        node = NodeConnection(self._network, address, keys, self._check_cluster, lambda: self._on_change(node))
        self._nodes.append(node)
        self._names = None

    def _node(self, member: str) -> NodeConnection | None:
        """Return the connection to a node, given by id or address. If several match, prefer one that is ready."""
        nodes = [node for node in self._nodes if member in (node.member, node.endpoint)]
        return next((node for node in nodes if node.problem is None), nodes[0] if nodes else None)

    def _follow(self, refusal: NotLeader) -> None:
        """Remember the leader, and connect to it if it is a new node."""
        self._leader = refusal.leader
        if refusal.leader is not None:
            reported = [node.about.keys.get(refusal.leader, []) for node in self._ready if node.about is not None]
            self._reach(refusal.leader, refusal.address, next((keys for keys in reported if keys), []))

    def _reach(self, leader: str, address: str | None, keys: list[str]) -> None:
        """Connect to the leader if its address is known and it is a new node."""
        if not address or len(self._nodes) >= MAX_MEMBERS:
            return
        if not any(node.member == leader or node.endpoint == address for node in self._nodes):
            self._connect(address, keys)

    def _connect(self, address: str, keys: list[str]) -> None:
        """Connect to a node that another node has reported."""
        if self._network.security is not None and not keys:
            return  # the node's keys are not known yet
        try:
            self._add(Address.parse(address), keys)
        except InvalidAddress:
            return  # this node may be misconfigured with a wrong address; other nodes may report the right one

    def _check_cluster(self, cluster: int, serves: bool = False) -> int:
        """Check the cluster id that a node reports, and return the client's cluster id; 0 if it has none yet.

        A node left over from before a restore still responds. It follows no leader, so a new client must not adopt its
        cluster id.
        """
        if cluster and self._cluster and cluster != self._cluster:
            raise AnotherCluster
        if serves:
            self._cluster = cluster or self._cluster
        return self._cluster

    def _on_change(self, node: NodeConnection) -> None:
        about = node.about
        self._names = None
        if about is not None:
            self._share_keys(about)
        elif node in self._ready:
            self._greet_others(node)
        if node.refusal is not None or node.is_elsewhere:
            self._may_be_refused = True
            self._wake()
        if about is None:
            if node in self._ready:
                del self._ready[node]
                self._lost_s = time.monotonic()
                self._wake()
            return
        leader = about.leader
        # Retry whenever a node reports itself as the leader. A report of another leader counts only if it is new.
        is_news = node not in self._ready or leader == about.member or leader not in (None, self._ready[node])
        self._ready[node] = leader
        if leader == about.member:
            self._leader = leader
        elif leader is not None and self._waiting:
            # In a new cluster, a node may know the leader before it knows the leader's client address.
            self._reach(leader, about.addresses.get(leader), about.keys.get(leader, []))
        if is_news:
            self._wake()

    def _share_keys(self, about: About) -> None:
        """Pass the public keys that a node reports to all connections: keys may be rotated while this client runs."""
        for node in self._nodes:
            if node.member is not None and node.member != about.member:
                node.take_keys(about.keys.get(node.member, []))

    def _greet_others(self, lost: NodeConnection) -> None:
        """Send a hello to the other nodes: they may know the new keys of the disconnected node."""
        for node in self._ready:
            if node is not lost:
                node.greet()

    def _probe(self) -> None:
        if self._waiting and not self._closed:
            for node in self._nodes:
                node.greet()
            self._set_probe()

    def _set_probe(self) -> None:
        searched_s = time.monotonic() - self._search_s
        self._probe_alarm.set(min(max(PROBE_S, searched_s / PROBE_SHARE), MAX_PROBE_S))
