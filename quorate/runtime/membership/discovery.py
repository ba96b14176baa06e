"""Finds the other replicas behind one DNS name (contract M23).

A stale record may point to a replica of another service that has the same secret, so each answer names its service.

Empty replicas normally wait for `quorate init`; see `founding`. With an explicit `join="auto"`, the one whose name
sorts first bootstraps alone, and the others join it. So only one replica decides, and if the DNS records change
halfway, nobody is left waiting for a vote.

Two replicas could see different lists, and each bootstrap a cluster. Two rules prevent that if the lists overlap. The
first replica decides only on answers that are at most an election timeout old. And a replica agrees to a list only
after its lookups have confirmed it for longer than that. So a replica that is on both lists has looked the name up
again after the first decision, before it agrees to the second list.
"""

from __future__ import annotations

from quorate.raft.membership import MAX_MEMBERS, Configuration
from quorate.raft.quorum import majority
from quorate.runtime.advice import OTHER_NAME, TOO_MANY_REPLICAS
from quorate.runtime.client_addresses import ANY_HOST
from quorate.runtime.ports import Resolver
from quorate.runtime.this_host import plain_name
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.wire.reports import Standing

from .census import Census, Heard
from .origin import Parts

SEARCH_TIMEOUTS = 1 / 8  # between two surveys, while the replica has no leader
LOOKUP_TIMEOUTS = 1 / 2  # likewise, between two lookups
IDLE_TIMEOUTS = 2  # between both, while it has one


class Discovery:
    """Keeps resolving the name, and asks its addresses who they are.

    Attributes:
        name: the service's name, as the name server has last qualified it.
        is_listed: whether the name has listed this replica at any time since it started.
    """

    def __init__(self, parts: Parts, census: Census, service: Address, resolver: Resolver) -> None:
        self._settings = parts.settings
        self._loop = parts.loop
        self._actor = parts.actor
        self._transport = parts.forwarding.transport
        self._census = census
        self._service = service
        self._resolver = resolver
        self._timeout_s = parts.settings.election_timeout_ms / 1000
        self.name = plain_name(service.host)
        self.is_listed = False
        self._problem = f"it is looking the name {service.host} up"  # why the last lookup has failed
        self._has_joined = False  # whether a leader has reached it, which confirms its address
        self._hosts: list[str] = []
        self._addresses: list[str] = []
        self._looked_up_s = 0.0  # when the lookup began that returned them
        self._names: tuple[str, ...] = ()  # of the empty replicas there, if nothing stands against a bootstrap
        self._named_s = 0.0  # when those last changed

    @property
    def peers(self) -> dict[str, str]:
        """The addresses of the other replicas that answer and have a cluster, by name."""
        headers = [heard.header for heard in self._answers().values() if heard.configuration.cluster]
        return {each.sender: each.address for each in headers if each.sender != self._settings.name}

    @property
    def replicas(self) -> list[Heard]:
        """The recent answers of this service's replicas."""
        return list(self._answers().values())

    @property
    def neighbours(self) -> list[str]:
        """Their addresses, unless they are stopping."""
        return [at for at, heard in self._answers().items() if Standing.STOPPING not in heard.report.standing]

    def lists(self, address: str) -> bool:
        """Whether the last lookup has returned the host of an address."""
        return address.rpartition(":")[0].strip("[]") in self._hosts

    def is_ours(self, heard: Heard) -> bool:
        """Whether a report is from a replica of this service.

        A member of release 0.4, or one with `peers`, names no service. It counts if the name lists its whole cluster.
        """
        details = heard.report.details
        cluster = heard.header.cluster
        if cluster and cluster == self._actor.cluster:
            return True
        if details is not None and details.service:
            return details.service == self.name or self._is_former_name(details.service)
        return not heard.configuration.cluster or self._lists_majority(heard)

    def _is_former_name(self, name: str) -> bool:
        former = self._settings.former_discover
        if former is None:
            return False
        search_domain = self.name.removeprefix(plain_name(self._service.host))
        return name in (plain_name(former.host), plain_name(former.host) + search_domain)

    def members_found(self, cluster: int) -> set[str]:
        """Return the members of a cluster that answer at an address of the last lookup."""
        listed = [heard.header for address, heard in self._recent().items() if self.lists(address)]
        return {each.sender for each in listed if each.cluster == cluster}

    def _lists_majority(self, heard: Heard) -> bool:
        """Whether the name lists a majority of the voters of a member's cluster."""
        voters = heard.configuration.voters
        return len(self.members_found(heard.header.cluster).intersection(voters)) >= majority(len(voters))

    def note(self, heard: Heard) -> None:
        """Take note of a report from a replica of this service."""
        header = heard.header
        if header.cluster:
            self._census.holder = header.sender
        if (header.sender, header.incarnation) == (self._settings.name, self._actor.incarnation):
            self.is_listed = True  # at an address that it does not know as its own, as behind NAT

    async def resolve(self) -> None:
        """Look the name up until the member stops. A slow name server must not hold up `survey`."""
        while True:
            began_s = self._loop.now_s()
            lookup = await self._resolver.find(self._service.host)
            self._problem = lookup.problem
            if not lookup.problem:  # otherwise the last addresses are the best guess
                self.name = lookup.name if lookup.hosts else self.name
                self._hosts = lookup.hosts
                listed = [str(Address(host, self._service.port)) for host in self._usable(lookup.hosts)]
                self._addresses = list(dict.fromkeys([*listed, *self._worth_keeping()]))
                self._looked_up_s = began_s
                self.is_listed |= self.lists(self._transport.book.own)
            await self._pause(LOOKUP_TIMEOUTS)

    def _worth_keeping(self) -> list[str]:
        """Return the addresses to keep asking, since the next lookup may be partial, and leave them out.

        Replicas that bootstrap by themselves must agree on the empty ones, so they go by the name alone for those.
        """
        keeps_empty = not self._settings.may_bootstrap
        return [at for at, heard in self._answers().items() if keeps_empty or heard.configuration.cluster]

    async def survey(self) -> None:
        """Keep asking the addresses who they are, until the member stops.

        Once the replica is in a cluster, this finds members that have moved, and any other cluster.
        """
        actor = self._actor
        while True:
            self._propose()
            known = []
            if actor.hears_leader and self.is_listed:
                members = actor.configuration.addresses
                known = [address for id, address in members.items() if actor.silence_ms(id) < 1000 * self._timeout_s]
            self._census.survey(address for address in self._addresses if address not in known)
            await self._pause(SEARCH_TIMEOUTS)

    def why_not_found(self) -> str:
        """Return why the name gives this replica no address to ask, or ""."""
        if self._problem or self._addresses:
            return self._problem
        return (
            f"the name {self._service.host} has no address that this host can reach; check that it resolves to all "
            "replicas, including those that are not ready yet"
        )

    def why_not_eligible(self) -> str:
        """Return what is wrong with the name, so that `quorate init` could not use this replica; or ""."""
        for heard in self._recent().values():
            if (
                heard.report.details
                and heard.header.cluster
                and self._lists_majority(heard)
                and not self.is_ours(heard)
            ):
                return OTHER_NAME.format(self.name, Address(heard.report.details.service, self._service.port))
        return self.why_not_found() or ("" if self.is_listed else self._unlisted)

    @property
    def silent(self) -> list[str]:
        """The addresses that have not answered recently."""
        recent = self._recent()
        return [address for address in self._addresses if address not in recent]

    @property
    def _unlisted(self) -> str:
        own = self._transport.book.own
        return f"it waits for a cluster to join, as {self._service.host} does not list its own address {own}"

    def why_not_bootstrap(self) -> str:
        """Return what keeps this replica from bootstrapping a cluster now, or ""."""
        self._propose()
        if obstacle := self._obstacle():
            return obstacle
        name = self._service.host
        others = [
            heard.header.sender for heard in self._answers().values() if heard.configuration != self._census.initial
        ]
        if others:
            return f"it waits for {', '.join(others)} to find the same replicas at {name}: {', '.join(self._names)}"
        if self._names[0] != self._settings.name:
            return f"it waits for {self._names[0]}, the first of the replicas at {name}, to bootstrap the cluster"
        return ""

    def _propose(self) -> None:
        """Put the list of empty replicas into this one's reports, once it has held for long enough."""
        if not self._settings.may_bootstrap:
            return
        names = () if self._obstacle() else tuple(sorted({heard.header.sender for heard in self._answers().values()}))
        if names != self._names:
            self._names = names
            self._named_s = self._loop.now_s()
        has_held = self._looked_up_s > self._named_s + self._timeout_s
        self._census.initial = Configuration(names) if names and has_held else None

    def _obstacle(self) -> str:
        """Return why this replica's own lookups and their answers rule out a bootstrap, or ""."""
        name = self._service.host
        answers = self._answers()
        replicas = {heard.header.sender for heard in answers.values()}
        wanted = self._settings.replicas
        if problem := self.why_not_found():
            return problem
        if silent := self.silent:
            return (
                f"it bootstraps a cluster only when all addresses of {name} answer, but {', '.join(silent)} did not; "
                "each must be a replica with the same secret and port, and a name of its own"
            )
        holders = [heard.header.sender for heard in answers.values() if heard.configuration.addresses]
        if holders or self._census.holder:
            return f"it waits to join the cluster of {self._census.holder or holders[0]}"
        if self._settings.name not in replicas:
            return self._unlisted
        if len(replicas) < wanted:
            return f"it waits for {wanted} replicas to bootstrap a cluster, and {name} lists {len(replicas)}"
        if len(replicas) > MAX_MEMBERS:
            return f"{name} lists {len(replicas)} replicas, and {TOO_MANY_REPLICAS}"
        return ""

    def _answers(self) -> dict[str, Heard]:
        """Return the recent answers of this service's replicas, by address."""
        return {address: heard for address, heard in self._recent().items() if self.is_ours(heard)}

    def _recent(self) -> dict[str, Heard]:
        since_s = self._loop.now_s() - self._timeout_s
        surveyed = self._census.surveyed
        return {at: surveyed[at] for at in self._addresses if at in surveyed and surveyed[at].at_s >= since_s}

    def _usable(self, hosts: list[str]) -> list[str]:
        """Return the hosts of one address family, since a replica may have both, and find this one's own address."""
        ipv4 = sorted(host for host in hosts if ":" not in host)
        ipv6 = sorted(host for host in hosts if ":" in host)
        listen = self._settings.listen
        has_address = listen.host not in ANY_HOST
        self._has_joined |= self._actor.hears_leader
        for family in (ipv6, ipv4) if has_address and ":" in listen.host else (ipv4, ipv6):
            source = next(filter(None, map(self._resolver.source_for, family)), "")
            if source:
                # An answer may lack a family, so the address stays open to change until it has proven to work.
                book = self._transport.book
                if not (self._settings.advertise or (self._has_joined and book.advertise)):
                    book.advertise = str(listen if has_address else Address(source, listen.port))
                return family
        return []

    async def _pause(self, timeouts: float) -> None:
        is_idle = self._actor.hears_leader and self.is_listed
        await self._loop.sleep(self._timeout_s * (IDLE_TIMEOUTS if is_idle else timeouts))
