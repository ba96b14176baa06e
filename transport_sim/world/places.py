"""The hosts' addresses, and what each member knows of its peers' addresses (contract M11).

Each member runs the real `AddressBook`; this module simulates its connections and probes. A message arrives only if it
is sent to the receiver's current address. Hosts move with their disks, either to new addresses or by swapping
addresses. Hosts that move learn all current addresses; the other hosts are not informed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from quorate.actors.address_book import AddressBook, Entry
from quorate.raft.changes import Change
from quorate.raft.membership import Configuration
from quorate.raft.messages import Message
from quorate.raft.node import Node

from .disk import SimDisk
from .runtime import SimActor
from .scheduler import Scheduler

GREETING_US = 20_000  # time to connect to a newly learned address


def initial_address(id: str) -> str:
    """Return a host's initial address."""
    return f"{id}:7000"


class Host(Protocol):
    """What an address book follows of a simulated host."""

    id: str
    node: Node
    disk: SimDisk
    actor: SimActor | None
    joins: bool
    starts: int

    @property
    def is_paused(self) -> bool: ...

    def change(self, changes: list[Change], reply: Callable[[Exception | None, object], None]) -> bool: ...


class HostAddresses:
    """The addresses of all hosts.

    Args:
        cut: returns the links that are cut.
        hosts: all hosts; the list may be filled later.
        founding: the addresses in the initial configuration.
        timeout_us: the election timeout.

    Attributes:
        moves: the number of hosts that have moved.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        cut: Callable[[], set[tuple[str, str]]],
        hosts: Sequence[Host],
        founding: Mapping[str, str],
        timeout_us: int,
    ) -> None:
        self.moves = 0
        self._scheduler = scheduler
        self._cut = cut
        self._hosts = hosts
        self._bootstrapping = founding
        self._timeout_us = timeout_us
        self._at: dict[str, str] = {}
        self._books: dict[str, AddressBook] = {}
        self._told: dict[str, dict[str, str]] = {}
        self._remembered: dict[str, tuple[int, dict[str, Entry]]] = {}  # by member: incarnation, stored address book
        self._followed: dict[str, Configuration] = {}
        self._links: dict[str, dict[str, int]] = {}  # by member: the start count of each connected peer
        self._probes_at_us: dict[str, int] = {}
        self._connecting: set[str] = set()
        self._looks_at_us: dict[str, int] = {}

    def of(self, id: str) -> str:
        """Return a host's current address."""
        return self._at.get(id) or initial_address(id)

    def move(self, hosts: Sequence[Host], swap: bool) -> None:
        """Move stopped hosts to new addresses, or with `swap`, rotate their addresses among them."""
        places = [self.of(host.id) for host in hosts]
        for number, host in enumerate(hosts):
            self.moves += 1
            self._at[host.id] = places[number - 1] if swap else f"{host.id}:{7000 + self.moves}"
        self.announce_addresses(hosts)

    def move_back(self, hosts: Sequence[Host]) -> None:
        """Move stopped hosts back to their initial addresses, where those are free."""
        taken = {self.of(host.id) for host in self._hosts}
        for host in hosts:
            if initial_address(host.id) not in taken:
                del self._at[host.id]
        self.announce_addresses(hosts)

    def announce_addresses(self, hosts: Sequence[Host]) -> None:
        """Give hosts all current addresses for their next start."""
        for host in hosts:
            self._told[host.id] = {other.id: self.of(other.id) for other in self._hosts}

    # Cluster callbacks

    def started(self, host: Host) -> None:
        """Set up the address book of a node that was just started."""
        incarnation, remembered = self._remembered.get(host.id, (0, {}))
        if incarnation != host.disk.incarnation:
            remembered = {}
        told = self._told.setdefault(host.id, {other.id: self.of(other.id) for other in self._hosts})
        book = self._books[host.id] = AddressBook(host.id, told, remembered, {} if host.joins else self._bootstrapping)
        book.begin(host.node.configuration, host.node.log.last_index)
        book.incarnation = host.disk.incarnation
        self._remembered[host.id] = host.disk.incarnation, dict(book.entries)
        self._links[host.id] = {}
        for other in self._hosts:
            self._connect_soon(other)

    def finds(self, sender: str, receiver: str, message: Message) -> bool:
        """Whether the sender would route this message to the receiver's current address."""
        book = self._books[sender]
        namesake = book.namesake(receiver, message)
        return namesake is not None and self.of(receiver) in ([namesake] if namesake else book.addresses(receiver))

    def heard(self, receiver: str, message: Message) -> None:
        """Learn the sender's address from a received message."""
        if message.sender in self._books:
            self._hear(receiver, message.sender, message.incarnation, message.cluster, leads=message.from_leader)

    def turn_ended(self, host: Host) -> None:
        """Update the address books with a host's configuration and commit index after a batch."""
        node, book = host.node, self._books[host.id]
        known = node.log.configurations
        if self._followed.get(host.id) is not known.newest:
            self._followed[host.id] = known.newest
            book.follow(known.newest)
            self._connect_soon(host)
        book.leader = node.role.leader
        if self._scheduler.now_us >= self._probes_at_us.get(host.id, 0):
            self._probes_at_us[host.id] = self._scheduler.now_us + self._timeout_us
            self._connect(host, is_due=True)
        if self._scheduler.now_us < self._looks_at_us.get(host.id, 0):
            return
        self._looks_at_us[host.id] = self._scheduler.now_us + self._timeout_us // 4  # same interval as a daemon
        if book.settle(node.log.appliable_index, known.at(node.log.appliable_index)):
            self._remembered[host.id] = host.disk.incarnation, dict(book.entries)
        leader = node.leading
        is_over = leader is not None and leader.has_committed and known.newest_index <= node.log.commit_index
        if not is_over or known.newest.joint:
            return
        moved = book.moved(lambda id: self.of(id) if id == host.id or id in book.proven() else "")
        if moved.changes:
            host.change(moved.changes, lambda error, index: None)

    def lost_links(self) -> set[tuple[str, str]]:
        """Return the links between running members that may never find each other (docs/contract.md, assumption 4).

        In such a pair, neither member has a hint of the other's address, and no third member is in contact with both.
        """
        running = [host for host in self._hosts if host.actor is not None and self.moves]
        in_touch: dict[str, set[str]] = {host.id: {host.id} for host in running}
        for host in running:
            for other in self._reachable(host):
                in_touch[host.id].add(other.id)
                in_touch[other.id].add(host.id)
        named = [(host.id, id) for host in running for id in host.node.configuration.members if id in in_touch]
        return {link for a, b in named if not in_touch[a] & in_touch[b] for link in ((a, b), (b, a))}

    def _peers(self, host: Host) -> list[Host]:
        """Return a member's peers: the hosts in its configuration, and those that have contacted it."""
        book, members = self._books[host.id], host.node.configuration.members
        return [
            other for other in self._hosts if other is not host and (other.id in members or book.has_heard(other.id))
        ]

    def _reachable(self, host: Host) -> list[Host]:
        """Return the running peers whose address this member knows, and from which it is not partitioned."""
        book, cut = self._books[host.id], self._cut()
        return [
            other
            for other in self._peers(host)
            if other.actor is not None
            and not {(host.id, other.id), (other.id, host.id)} & cut
            and self.of(other.id) in book.hints(other.id)
        ]

    def _connect_soon(self, host: Host) -> None:
        def connect() -> None:
            self._connecting.remove(host.id)
            if host.actor is not None:
                self._connect(host)

        if host.id not in self._connecting:
            self._connecting.add(host.id)
            self._scheduler.after(GREETING_US, connect)

    def _connect(self, host: Host, is_due: bool = False) -> None:
        """Drop the address proofs of disconnected peers, and probe newly connected ones.

        If `is_due` and any peer's address is unproven, probe all reachable peers.
        """
        book, before = self._books[host.id], self._links[host.id]
        reachable = self._reachable(host)
        links = self._links[host.id] = {other.id: other.starts for other in reachable}
        book.proofs = {id: proofs for id, proofs in book.proofs.items() if links.get(id, 0) == before.get(id)}
        if is_due:
            is_due = bool(book.doubted) or len(book.proven()) < len(self._peers(host))
            book.doubted.clear()
        for other in reachable:
            if is_due or before.get(other.id) != other.starts:
                self._probe(host, other)

    def _probe(self, host: Host, other: Host) -> None:
        book, answering = self._books[host.id], self._books[other.id]
        self._hear(other.id, host.id, host.disk.incarnation, host.node.identity.cluster)
        is_connected_back = self._links[other.id].get(host.id) == host.starts
        if is_connected_back and not other.is_paused and self.of(host.id) in answering.addresses(host.id):
            book.proofs[other.id] = {self.of(other.id): other.disk.incarnation}
            self._hear(host.id, other.id, other.disk.incarnation, other.node.identity.cluster, is_answer=True)
            if book.passed_on.get(other.id) != (proven := answering.proven()):
                book.passed_on[other.id] = proven
                self._connect_soon(host)

    def _hear(self, listener: str, speaker: str, incarnation: int, cluster: int, **source: bool) -> None:
        book = self._books.get(listener)
        if book is not None and book.hear(speaker, self._books[speaker].own, incarnation, cluster, **source):
            self._connect_soon(next(host for host in self._hosts if host.id == listener))
