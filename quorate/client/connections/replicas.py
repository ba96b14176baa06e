"""A command's connections to the replicas behind a DNS name. They need no client port, but the members' secret.

A stale record may lead to a member of another service with the same secret. So a replica must report the name that
was looked up, and no request but `STATUS` is sent before the replicas have answered and agree on their cluster.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Unavailable
from quorate.actors.runtime.alarm import Alarm
from quorate.actors.runtime.loop import Loop, PendingResult
from quorate.client.settings import Settings
from quorate.raft.errors import RaftError
from quorate.transport_zmq.errors import NotAdmitted, NotConnected
from quorate.transport_zmq.security.allow_list import AllowList
from quorate.transport_zmq.security.secret import Secrets
from quorate.transport_zmq.security.tokens import ANONYMOUS
from quorate.transport_zmq.sockets.address import Address, Resolve
from quorate.transport_zmq.sockets.connection import Connection, Route
from quorate.transport_zmq.sockets.knock import Knock, KnockingConnection, guest_address
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.sockets.optional_keys import account_security
from quorate.transport_zmq.sockets.security import Security
from quorate.transport_zmq.wire.client_codec import MANAGE, STATUS

from .cluster import MAX_DISCOVERED, ClusterConnections
from .member_list import Discovery
from .node import About, NodeConnection, Reply

if TYPE_CHECKING:
    from quorate.actors.supervision.supervisor import Request

CUT_ANSWER = 8  # some name servers answer with only this many addresses, chosen at random
REPEATED_LOOKUPS = 12  # then look up this often, which misses one of twelve replicas once in 40,000 times
LOOKUP_S = 2.0  # interval between lookups
SURVEY_S = 1.0  # how long the other addresses get to answer, once one has
FORGET_S = 5.0  # after this long, an address that is neither listed nor connected is dropped
MAX_HANG_UPS = 2  # one proves nothing, since a port that closes hangs up too


def security_of(secrets: Secrets | None) -> Security | None:
    """Return the keys of a member with these secrets, or else with this account's."""
    return account_security(as_member=True) if secrets is None else Security(None, AllowList(None), secrets)


class ReplicaConnection(NodeConnection):
    """The connection to one replica's guest port.

    Args:
        address: the replica's peer address.
        services: the names, of which it must report one as its service's; empty to accept any.
        doubt: returns why no replica may be sent requests yet, or "".
    """

    def __init__(
        self,
        network: Network,
        address: Address,
        cluster: Callable[[int, bool], int],
        on_change: Callable[[], None],
        services: Sequence[str] = (),
        doubt: Callable[[], str] = lambda: "",
    ) -> None:
        self._services = services
        self._doubt = doubt
        self._knock = Knock.UNANSWERED
        self._hang_ups = 0
        self._has_proved_secret = False  # from then on, no other account may take its place
        security = network.security if network.has_credentials or address.is_loopback else None
        keys = [] if security is None else security.shared_keys
        super().__init__(network, address, keys, cluster, on_change)

    @property
    def has_outcome(self) -> bool:
        """Whether the replica has answered, or is known not to be there."""
        return self.about is not None or self.refusal is not None or self._knock is Knock.REFUSED

    @property
    def problem(self) -> str | None:
        if self.about is not None or self.refusal is not None or self.is_elsewhere:
            return super().problem
        if self._channel.connected:
            return "it does not answer commands, probably because it runs an older release; upgrade it"
        match self._knock:
            case Knock.REFUSED:
                return "connection refused"
            case Knock.HEARD:
                return (
                    f"its guest port {guest_address(self.address).port} cannot be reached; check that no firewall "
                    "blocks it, that no other program uses it, and that the replica does not run an older release"
                )
        return "no answer"

    @property
    def is_trusted(self) -> bool:
        return bool(self.cluster) and not self._doubt()

    def ask_local(self, kind: int, argument: str | None, reply: Reply) -> None:
        if kind != STATUS and (doubt := self._doubt()):
            reply(NotConnected(self.name, doubt), None)
        else:
            super().ask_local(kind, argument, reply)

    def manage(self, request: bytes, timeout_s: float, reply: Reply) -> None:
        """Send `MANAGE`. The replica must have answered the hello."""
        self._ask(MANAGE, [request], timeout_s, [reply])
        self._flush_later()

    def _server_keys(self) -> list[str | None]:
        keys = super()._server_keys()
        if self._network.has_credentials or self._has_proved_secret or None in keys:
            return keys
        return [*keys, None]  # it may have insecure-bind

    def _connect(self, route: Route, on_change: Callable[[], None]) -> Connection:
        def changed() -> None:
            on_change()
            self._has_proved_secret |= self._channel.connected and route.server_key is not None
            self._knock = Knock.UNANSWERED
            self._on_connection()

        return KnockingConnection(self._network, route, changed, self._receive, self._on_close, self._on_knock)

    def _on_knock(self, outcome: Knock) -> None:
        self._knock = outcome
        self._hang_ups = self._hang_ups + 1 if outcome is Knock.HUNG_UP else 0
        if self._hang_ups >= MAX_HANG_UPS:
            self._refuse(NotAdmitted.replica_secret(self.endpoint, has_secret=self._network.has_credentials))
        else:
            self.refusal = None
            self._on_change()

    def _on_hello(self, error: Exception | None, told: Any) -> None:
        if error is None and self._services and told.get("service") not in self._services:
            self._greeted = False
            self._refuse(NotAdmitted.replica_service(self.endpoint, self._services[0], told.get("service", "")))
        else:
            super()._on_hello(error, told)


class ReplicaConnections(ClusterConnections):
    """The connections to all addresses of a name, which is looked up again as long as the client runs."""

    def __init__(self, settings: Settings, loop: Loop, resolve: Resolve, discovery: Discovery) -> None:
        assert settings.service is not None
        self._service = settings.service.address
        self._find = settings.service.find
        self._services: list[str] = []  # the name as the name server has qualified it, and as it was given
        self._lookup_problem = "the name server has not answered"
        self._listed_s: dict[ReplicaConnection, float] = {}  # when a lookup last returned each address
        self._has_looked_up = False
        self._survey_ends_s = math.inf
        self._survey_alarm = Alarm(SURVEY_S, self._review, loop)
        self._doubt = "the replicas have not answered yet"
        plain = settings._replace(endpoints=[], token=None)
        security = None if settings.token is ANONYMOUS else security_of(settings.service.secrets)
        super().__init__(plain, loop, resolve, discovery, security)
        self._stop_looking = loop.spawn(self._keep_looking)

    def members(self) -> tuple[str, ...]:
        return super().members() or (str(self._service),)

    def submit(self, member: str, request: Request) -> PendingResult:
        if self.closed or self._cluster or self._blocking_error() is not None:
            return super().submit(member, request)
        future = self.loop.future()
        future.answer(NotConnected(member, self._problems().get(member, "no answer")), None)
        return future

    async def about(self, deadline: Deadline) -> About:
        try:
            return await super().about(deadline)
        except Unavailable:
            what = f"no replica of {self._service} could serve the request"
            advice = "`quorate status` shows what the replicas wait for" if self._ready else "check that they run"
            raise Unavailable(what, deadline.timeout_s, self._problems(), advice) from None

    async def find_others(self, deadline: Deadline) -> None:
        """Do nothing: the name lists them."""

    async def wait_connected(self, deadline: Deadline, *, discovered: bool = False) -> None:
        """Wait for the replicas' first answers, for up to half of the remaining time."""
        latest = Deadline(deadline.left_s / 2)
        while not self._is_surveyed and not self.closed and latest.left_s:
            await self.wait(self.version, latest.left_s)
        if not self._nodes:
            await self.about(Deadline(0))  # raises, and says why

    def close(self, session: int | None = None) -> None:
        self._stop_looking()
        self._survey_alarm.cancel()
        super().close(session)

    def _blocking_error(self) -> RaftError | None:
        return super()._blocking_error() if self._nodes else None

    def _problems(self) -> dict[str, str]:
        if not self._nodes:
            return {str(self._service): self._lookup_problem}
        return {
            node.name: node.problem or (self._doubt if node.cluster else "it has no cluster") or "it is not ready"
            for node in self._nodes
        }

    @property
    def _is_surveyed(self) -> bool:
        has_all = self._has_looked_up and all(node.has_outcome for node in self._listed_s)
        return has_all or self.loop.now_s() >= self._survey_ends_s

    def _check_cluster(self, cluster: int, serves: bool = False) -> int:
        """Check a replica's cluster id, but leave the choice of a cluster to `_review`."""
        return super()._check_cluster(cluster)

    def _on_change(self, node: NodeConnection) -> None:
        super()._on_change(node)
        if node.about is not None and self._survey_ends_s == math.inf:
            self._survey_ends_s = self.loop.now_s() + SURVEY_S
            self._survey_alarm.set()
        self._review()

    def _review(self) -> None:
        """Adopt the replicas' cluster, once they have answered and there is only one."""
        if self.closed or (self._cluster and not self._doubt):
            return
        if not self._is_surveyed:
            if self._survey_ends_s < math.inf:
                self._survey_alarm.set(self._survey_ends_s - self.loop.now_s())
            return
        clusters = {node.cluster for node in self._ready if node.cluster}
        doubt = ""
        if len(clusters) > 1:
            doubt = (
                f"{self._service.host} leads to members of {len(clusters)} clusters; remove the stale DNS records, or "
                "set QUORATE_DISCOVER to the IP address and port of one replica"
            )
        elif clusters:
            self._cluster = self.discovery.cluster = clusters.pop()
        is_news = doubt != self._doubt or self._cluster
        self._doubt = doubt
        if self._cluster:
            for node in list(self._ready):
                super()._on_change(node)  # its report of the leader counts now
        if is_news:
            self._wake()

    async def _keep_looking(self) -> None:
        while True:
            addresses = await self._look_up()
            if self.closed:
                return  # a task that has been stopped may still take a step
            self._follow(addresses)
            await self.loop.sleep(LOOKUP_S)

    async def _look_up(self) -> list[Address]:
        """Return the addresses of one family, since a replica may have both. Replicas prefer IPv4 too."""
        service = self._service
        if service.is_literal:
            return [service]
        hosts: set[str] = set()
        for _ in range(REPEATED_LOOKUPS):
            name, answer, self._lookup_problem = await self.loop.run_blocking(self._find, service.host)
            if answer:
                self._services = [name, service.host.lower().removesuffix(".")]
            hosts.update(answer)
            if len(answer) < CUT_ANSWER:
                break
        ipv4 = {host for host in hosts if ":" not in host}
        return [Address(host, service.port) for host in sorted(ipv4 or hosts)]

    def _follow(self, addresses: list[Address]) -> None:
        """Connect to new addresses, and drop those of replicas that are gone."""
        now_s = self.loop.now_s()
        known = {node.address: node for node in self._listed_s}
        for address in addresses:
            if address in known:
                self._listed_s[known[address]] = now_s
            elif len(self._listed_s) < MAX_DISCOVERED:
                self._listed_s[self._open_replica(address)] = now_s
        gone = [node for node, at_s in self._listed_s.items() if now_s - at_s > FORGET_S and node.about is None]
        for node in gone if addresses else ():
            del self._listed_s[node]
            node.close()
        self._endpoints = [*self._listed_s]
        self._nodes = [*self._listed_s]
        self._names = self._leader_node = None
        self._has_looked_up = True
        self._review()

    def _open_replica(self, address: Address) -> ReplicaConnection:
        node: ReplicaConnection = ReplicaConnection(
            self._network,
            address,
            self._check_cluster,
            lambda: self._on_change(node),
            self._services,
            lambda: self._doubt,
        )
        return node


def connect(settings: Settings, loop: Loop, resolve: Resolve, discovery: Discovery) -> ClusterConnections:
    """Open the connections that a client's settings ask for."""
    kind = ClusterConnections if settings.service is None else ReplicaConnections
    return kind(settings, loop, resolve, discovery)
