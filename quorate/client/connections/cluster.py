"""A client's connections to the cluster's nodes, and its view of which node is the leader.

The connections to the endpoints are permanent. Every hello response lists the members, and an idle client keeps asking,
but the client connects to a discovered member only when it needs to: to reach the leader, or because no connected node
can serve it. So an announced address that this client cannot reach costs nothing while its endpoints work.

If a follower names a leader to which the client has no connection, the client dials that leader, and meanwhile asks the
follower to pass its writes on. Each frame names that leader, so the follower redirects it again once another leads.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import NodeStopped, Unavailable
from quorate.actors.runtime.alarm import Alarm
from quorate.actors.runtime.loop import Loop, PendingResult
from quorate.client.settings import Settings
from quorate.raft.driver.requests import Propose
from quorate.raft.errors import NotLeader, RaftError, ReadFailed
from quorate.raft.membership import MAX_MEMBERS
from quorate.transport_zmq.errors import AnotherCluster, ClientClosed, InvalidAddress, NotAdmitted, NotConnected
from quorate.transport_zmq.security.allow_list import READER, AllowList
from quorate.transport_zmq.security.tokens import ANONYMOUS
from quorate.transport_zmq.sockets.address import Address, Resolve
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.sockets.optional_keys import account_security
from quorate.transport_zmq.sockets.security import Security

from .member_list import Discovery
from .node import About, NodeConnection
from .remote import RemoteLinks

if TYPE_CHECKING:
    from quorate.actors.supervision.supervisor import Request

CONNECT_GRACE_S = 0.5  # enough time to connect to a live node on the same continent
REPLACED_S = 30.0  # if the cluster is unreachable this long, a node of another cluster counts as its replacement
PROBE_S = 0.025  # initial interval for polling all nodes while a caller waits for a leader
MAX_PROBE_S = 1.0  # the interval backs off to this, because thousands of clients may poll the same busy nodes
PROBE_SHARE = 8  # the interval is 1/8 of the time waited so far, which bounds the delay in finding a new leader
REFRESH_S = 2.0  # interval for asking one node for the member list
MAX_MISSED_REFRESHES = 2  # after this many in a row, the client connects to all members
DIAL_S = 3.0  # time for a discovered member to respond, before errors from the other nodes count as final
UNREACHABLE_S = 10.0  # how long a client that is being served keeps dialing a discovered member
MAX_DISCOVERED = 2 * MAX_MEMBERS  # leaves room for removed members whose connections are not closed yet


class ClusterConnections(RemoteLinks):
    """The connections to all nodes that a client knows.

    A refused request is worth retrying when a node connects, disconnects, or reports that it is the leader.

    Args:
        discovery: the member list, shared with the client's other cores.
        security: the keys to use if the settings have none.

    Attributes:
        refreshes: whether the nodes are asked for the members and their keys periodically.
        refreshed_s: when the refresh timer last ran. It falls behind while the event loop is not running.
    """

    def __init__(
        self, settings: Settings, loop: Loop, resolve: Resolve, discovery: Discovery, security: Security | None = None
    ) -> None:
        endpoints, machine, keys, server_keys, _, token, _ = settings
        ways = [(Address.parse(each), server_keys[index : index + 1]) for index, each in enumerate(endpoints)]
        super().__init__(loop, None if machine is None else machine())  # before the network, because it may raise
        if token is ANONYMOUS:
            token = None
        elif keys is not None or token is not None:
            security = Security(keys, AllowList(None), token=token)
        elif security is None and any(address.is_loopback for address, _ in ways):
            security = account_security()
        self._network = Network(security, resolve=resolve, loop=loop)
        self._now_s = loop.now_s
        self._cluster = 0
        self._leader: str | None = None  # or the follower that passes this client's writes on
        self._leader_node: NodeConnection | None = None  # the leader's connection, as last looked up
        self._names: tuple[str, ...] | None = None  # cached result of `members`; None after a change
        self._waiting = 0
        self._has_left = False
        self._waited_s = self._search_s = -math.inf  # when a caller last waited, and when the current search began
        self._may_be_refused = False  # whether a node may refuse this client, or belong to another cluster
        self._probe_alarm = Alarm(PROBE_S, self._probe, loop)
        self._ready: dict[NodeConnection, str | None] = {}  # the ready nodes, and the leader that each reported
        self._lost_s = self._now_s()  # when a ready node was last lost
        self.discovery = discovery
        self._dialed_s: dict[NodeConnection, float] = {}  # the discovered nodes, and when each was opened
        self._unconfirmed: set[NodeConnection] = set()  # those that have never responded as a member of the cluster
        self._endpoints = [self._open(*way) for way in ways]
        self._nodes = list(self._endpoints)  # the endpoints come first, so that their indexes never change
        self.refreshed_s = self._now_s()
        self._refreshes = self._missed_refreshes = 0
        self._refresh_alarm = Alarm(REFRESH_S, self._refresh, loop)
        self._token = token
        self.is_read_only = token is not None and token.role == READER
        self.refreshes = discovery.is_enabled or self._token is not None  # a token's holder must learn of a new secret
        if self.refreshes:
            self._refresh_alarm.set()

    @property
    def cluster(self) -> int:
        """The id of the client's cluster; 0 until a node has served the client or named a leader."""
        return self._cluster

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
                self._leader, self._leader_node = error.leader, None
                if node in self._ready:
                    self._ready[node] = error.leader
                    self._choose_route(node, error.leader)
                if error.leader is not None:
                    self.connect_to(error.leader)
            elif isinstance(error, (ReadFailed, NodeStopped)) and not isinstance(error, NotConnected):
                self._connect_to_all()
            elif error is None and isinstance(message, Propose) and node is not None:
                # It leads, or has passed the command on.
                self._leader, self._leader_node = node.member, node
            future.answer(error, result)

        message: Any = None
        node = self._leader_node
        if node is None or node.member != member or node.problem is not None:
            node = self._node(member)
        if self.closed:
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

    def _find_leader(self) -> NodeConnection | None:
        node = self._leader_node
        if node is None or node.member != self._leader:
            node = self._leader_node = None if self._leader is None else self._node(self._leader)
        return node

    def _choose_route(self, follower: NodeConnection, leader: str | None) -> None:
        """Have a follower pass writes on to the leader that it has named, unless this client can go there itself."""
        was_redirected = follower.forwards_to is None
        can_forward = follower.about is not None and follower.about.forwards
        follower.forwards_to = leader if can_forward and not self._reaches(leader) else None
        if follower.forwards_to is not None:
            self._leader = follower.member
            # Further retries wait for a probe: a follower and a former leader may keep naming different leaders.
            if was_redirected:
                self._wake()

    def _reaches(self, member: str | None) -> bool:
        """Whether a member is connected. If it is merely slow, a detour would only add to its load."""
        return any(node.member == member and node.is_trusted for node in self._ready)

    def why_unreachable(self, leader: str) -> str:
        if self._reaches(leader):
            return ""
        contact = self.discovery.members.contacts.get(leader)
        where = f" at {contact.address}" if contact is not None and contact.address else ""
        if any(node.forwards_to == leader for node in self._ready):
            cause = "no follower could pass the request on: check that the leader runs, and that they reach it"
        else:
            cause = "the members that it reaches do not forward: upgrade them, add its endpoint, or set client-peers"
        return f"the client cannot reach the leader, {leader}{where}, and {cause}"

    def connections(self, all_members: bool) -> list[NodeConnection]:
        return list(filter(self._is_distinct, self._nodes)) if all_members else self._endpoints

    async def find_others(self, deadline: Deadline) -> None:
        """Wait for the member list, and connect to all members."""
        await self.about(deadline)
        self._close_unneeded()
        self._connect_to_all()

    def connect_to(self, member: str) -> bool:
        """Connect to a member, unless a connection already leads to it; return whether it is in the member list."""
        contact = self.discovery.members.contacts.get(member)
        if contact is None:
            return False
        if self.closed or any(node.member == member and node.is_healthy for node in self._nodes):
            return True
        if self._network.has_credentials and not contact.keys:
            return True  # a later report may contain the keys
        try:
            address = Address.parse(contact.address)
        except InvalidAddress:
            return True  # a later report may contain a valid address
        # An endpoint does not count if its address has passed to a member with other keys.
        same = (node for node in self._nodes if node.address == address)
        node = next((node for node in same if node.is_discovered or node.accepts_any(contact.keys)), None)
        if node is None and len(self._dialed_s) < MAX_DISCOVERED:
            node = self._open(address, contact.keys, is_discovered=True)
            self._nodes.append(node)
            self._unconfirmed.add(node)
            self._dialed_s[node] = self._now_s()
            self._names = None
        elif node is not None and node.is_discovered and node.about is None:
            node.take_keys(contact.keys)
        return True

    async def wait_connected(self, deadline: Deadline, *, discovered: bool = False) -> None:
        """Wait until all endpoints are ready, and optionally all discovered nodes.

        The first node gets up to half of the remaining time; the others get only a short grace period.
        """
        latest = Deadline(deadline.left_s / 2)  # leave some time for the requests
        soon = Deadline(min(CONNECT_GRACE_S, latest.left_s))
        while any(node not in self._ready for node in self.connections(discovered)) and not self.closed:
            left_s = (soon if self._ready or self._refusal is not None else latest).left_s
            if not left_s:
                break
            # Not `self.wait`: status polls would make the search for a leader back off while a member is down.
            await super().wait(self.version, left_s)

    async def about(self, deadline: Deadline) -> About:
        """Wait until a node is ready, and return what it reports about itself.

        Raises:
            NotAdmitted: every node refuses this client; or, on timeout, every node that was reached.
            AnotherCluster: the client's cluster was replaced by a restored cluster.
            Unavailable: no node was reached in time.
            ClientClosed: the client was closed meanwhile.
        """
        while True:
            if self.closed:
                raise ClientClosed
            seen = self.version
            for node in self._ready:
                if node.about is not None and node.about.machine is not None and node.is_trusted:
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

    @property
    def is_replaced(self) -> bool:
        """Whether requests fail with `AnotherCluster`, which only a new client can overcome."""
        return self._may_be_refused and self._is_replaced

    def leader(self) -> str | None:
        """Return the id of the leader, or of the follower that passes writes on to it; None if it is not known."""
        return self._leader

    async def wait(self, seen: int, timeout: float) -> bool:
        """Wait for a change, while polling all nodes for the leader."""
        if self.version == seen:
            if not self._waiting and self._now_s() - self._waited_s > MAX_PROBE_S:
                self._search_s = self._now_s()
                self._probe_alarm.cancel()
            self._waiting += 1
            self._set_probe()
            try:
                await super().wait(seen, timeout)
            finally:
                self._waiting -= 1  # also after an interrupt or a cancellation
                self._waited_s = self._now_s()
        return self.version != seen

    def close(self, session: int | None = None) -> None:
        if self._has_left:
            return
        self._has_left = True
        if session is not None and (leader := self._find_leader()) is not None:
            leader.leave(session)
        self.closed = True
        for node in self._nodes:
            node.close()
        self._wake()
        self._probe_alarm.cancel()
        self._refresh_alarm.cancel()
        self._network.leave()

    def release(self) -> None:
        """Wait for ZeroMQ's I/O thread to exit."""
        self._network.end()

    def _blocking_error(self) -> RaftError | None:
        """Return the error that rules out sending to any node, or None."""
        self._may_be_refused = any(node.refusal is not None or node.is_elsewhere for node in self._nodes)
        if self._is_refused_by_all:
            return self._refusal
        return AnotherCluster() if self._is_replaced else None

    @property
    def _confirmed(self) -> list[NodeConnection]:
        """The nodes whose errors count. For this client, an announced address may lead to an unrelated server."""
        return [node for node in self._nodes if node not in self._unconfirmed]

    @property
    def _may_be_served(self) -> bool:
        """Whether a node is healthy, a majority could elect a leader, or a discovered member may still respond."""
        contacts = self.discovery.members.contacts
        reached = {node.member for node in self._ready if node.cluster and node.member in contacts}
        since_s = self._now_s() - DIAL_S
        silent = (node for node in self._unconfirmed if node.refusal is None and not node.is_elsewhere)
        is_dialing = any(self._dialed_s[node] > since_s for node in silent)
        return self._is_served or 2 * len(reached) > len(contacts) or is_dialing

    @property
    def _is_served(self) -> bool:
        return any(node.is_healthy for node in self._ready)

    @property
    def _refusal(self) -> NotAdmitted | None:
        """The error from a node that refuses this client, or None."""
        return next((node.refusal for node in self._confirmed if node.refusal is not None), None)

    @property
    def _is_refused_by_all(self) -> bool:
        """Whether every node refuses this client."""
        return all(node.refusal is not None for node in self._confirmed) and not self._may_be_served

    @property
    def _is_replaced(self) -> bool:
        """Whether the client's cluster was restored from a backup, so that its nodes now have another cluster id.

        This needs reports from most nodes, or from one node if no other node has been reachable for `REPLACED_S`. A
        wrong endpoint must not stop a client whose cluster is about to return.
        """
        nodes = self._confirmed
        elsewhere = sum(node.is_elsewhere for node in nodes)
        is_alone = not self._ready and self._now_s() - self._lost_s > REPLACED_S
        return (2 * elsewhere > len(nodes) or (elsewhere > 0 and is_alone)) and not self._may_be_served

    def _open(self, address: Address, keys: list[str], *, is_discovered: bool = False) -> NodeConnection:
        check = self._check_discovered if is_discovered else self._check_cluster
        node: NodeConnection = NodeConnection(
            self._network, address, keys, check, lambda: self._on_change(node), is_discovered=is_discovered
        )
        return node

    def _node(self, member: str) -> NodeConnection | None:
        """Return the best connection to a node, given by id or address; among equals, an endpoint."""
        nodes = [node for node in self._nodes if member in (node.member, node.endpoint)]
        return max(nodes, key=_rank, default=None)

    def _is_distinct(self, node: NodeConnection) -> bool:
        """Whether a node is an endpoint, or leads to a member that no other connection reaches as well."""
        if not node.is_discovered:
            return True
        contacts = self.discovery.members.contacts
        member = node.member or next((id for id in contacts if contacts[id].address == node.endpoint), node.endpoint)
        return self._node(member) in (node, None)

    def _connect_to_all(self) -> None:
        for member in sorted(self.discovery.members.contacts):
            self.connect_to(member)

    def _refresh(self) -> None:
        """Ask the next node for the member list, and adjust the connections to it."""
        self.refreshed_s = self._now_s()
        self._refresh_alarm.set()
        self._close_unneeded()
        if not self._is_served or self._missed_refreshes >= MAX_MISSED_REFRESHES:
            self._connect_to_all()
        elif (node := self._find_leader()) is not None and node.forwards_to is not None:
            self.connect_to(node.forwards_to)  # the route may return at any time
        self._refreshes += 1
        self._missed_refreshes += 1  # until a healthy node responds
        ready = list(self._ready)
        if ready:
            ready[self._refreshes % len(ready)].greet(is_routine=True)

    def _close_unneeded(self) -> None:
        """Close the idle connections to discovered nodes that were removed, are redundant, or cannot be reached."""
        contacts = self.discovery.members.contacts
        addresses = {contact.address for contact in contacts.values()}
        for node, dialed_s in list(self._dialed_s.items()):
            if node in self._ready and node.is_trusted:
                # A healthy node stays even if it is not listed: an outdated report must not cut the client off.
                is_needed = (node.member in contacts or node.is_healthy) and self._is_distinct(node)
            else:
                is_late = self._now_s() - dialed_s > UNREACHABLE_S
                is_needed = node.endpoint in addresses and not (is_late and self._is_served and not self._waiting)
            if not is_needed and not node.is_busy:
                self._nodes.remove(node)
                self._unconfirmed.discard(node)
                self._ready.pop(node, None)
                del self._dialed_s[node]
                self._names = self._leader_node = None
                node.close()

    def _check_discovered(self, cluster: int, serves: bool = False) -> int:
        """Like `_check_cluster`, but accept only the cluster that announced the address, even in a new client."""
        if cluster and cluster != self.discovery.members.cluster:
            raise AnotherCluster
        return self._check_cluster(cluster, serves)

    def _check_cluster(self, cluster: int, serves: bool = False) -> int:
        """Check the cluster id that a node reports, and return the client's cluster id; 0 if it has none yet.

        A node left over from before a restore still responds. It follows no leader, so a new client must not adopt its
        cluster id.
        """
        self._cluster = self._cluster or self.discovery.cluster
        if cluster and self._cluster and cluster != self._cluster:
            raise AnotherCluster
        if serves and cluster:
            self._cluster = self.discovery.cluster = cluster
        return self._cluster

    def _on_change(self, node: NodeConnection) -> None:
        about = node.about
        self._names = None
        if about is None and node in self._ready:
            self._greet_others(node)
        elif about is not None and node.is_trusted:
            self._unconfirmed.discard(node)
            self.discovery.learn(node.cluster, about)
            self._share_keys(about)
            for follower in self._ready:
                if follower.forwards_to == about.member:
                    follower.forwards_to = None
        if node.is_healthy:
            self._missed_refreshes = 0
        elif not self._is_served:
            self._connect_to_all()
        if node.refusal is not None or node.is_elsewhere:
            self._may_be_refused = True
            self._wake()
        if about is None:
            if node in self._ready:
                del self._ready[node]
                self._lost_s = self._now_s()
                self._wake()
            return
        leader = about.leader if node.is_trusted else None
        # Retry whenever a node that takes writes reports a leader. Any other report of one counts only if it is new.
        takes_writes = leader == about.member or (leader is not None and node.forwards_to is not None)
        is_news = node not in self._ready or takes_writes or leader not in (None, self._ready[node])
        self._ready[node] = leader
        if leader == about.member:
            self._leader = leader
        elif leader is not None and self._waiting:
            # In a new cluster, a node may know the leader before it knows the leader's client address.
            self.connect_to(leader)
        if is_news:
            self._wake()

    def _share_keys(self, about: About) -> None:
        """Pass the public keys that a node reports to all connections: keys may be rotated while this client runs."""
        if self._token is not None and about.shared_keys:
            self._token.server_keys = list(about.shared_keys)
        for node in self._nodes:
            if node.member is not None and node.member != about.member:
                node.take_keys(about.keys.get(node.member, []))

    def _greet_others(self, lost: NodeConnection) -> None:
        """Send a hello to the other nodes: they may know the new keys of the disconnected node."""
        for node in self._ready:
            if node is not lost:
                node.greet()

    def _probe(self) -> None:
        if self._waiting and not self.closed:
            for node in self._nodes:
                node.greet()
            if not self._is_served:
                self._connect_to_all()
            if self._may_be_refused and self._blocking_error() is not None:
                self._wake()  # the time for discovered members to respond has run out
            self._set_probe()

    def _set_probe(self) -> None:
        searched_s = self._now_s() - self._search_s
        self._probe_alarm.set(min(max(PROBE_S, searched_s / PROBE_SHARE), MAX_PROBE_S))


def _rank(node: NodeConnection) -> tuple[bool, bool]:
    return node.is_healthy, node.problem is None and node.is_trusted
