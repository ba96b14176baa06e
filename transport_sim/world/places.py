"""The addresses of machines, and the addresses that each member knows of the others (contract M11).

A message goes to the machine at the address where the sender expects the receiver. It names its receiver, so any other
member drops it. Machines move with their disks, to new addresses or to each other's. Machines that moved learn all
current addresses; the others are not informed.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from actors.address_book import AddressBook, Entry

if TYPE_CHECKING:
    from raft.messages import Message

    from .host import Host
    from .scheduler import Scheduler

GREETING_US = 20_000  # time until a member is connected to newly known members


def first_place(id: str) -> str:
    """Return the initial address of a machine."""
    return f"{id}:7000"


class Places:
    """The addresses of all machines.

    Args:
        scheduler: virtual time.
        hosts: all hosts; the list may be filled later.
        founding: addresses in the initial configuration.
        timeout_us: the election timeout.

    Attributes:
        moves: number of machines that have moved.
        commits: number of committed changes of addresses.
    """

    def __init__(
        self, scheduler: Scheduler, hosts: Sequence[Host], founding: Mapping[str, str], timeout_us: int
    ) -> None:
        self.moves = 0
        self.commits = 0
        self._scheduler = scheduler
        self._hosts = hosts
        self._founding = founding
        self._pause_us = timeout_us // 4
        self._at: dict[str, str] = {}
        self._books: dict[str, AddressBook] = {}
        self._told: dict[str, dict[str, str]] = {}
        self._remembered: dict[str, tuple[int, dict[str, Entry]]] = {}  # with the incarnation of the disk
        self._connected_as_of: dict[str, int] = {}  # index of the configuration whose members it is connected to
        self._asks_again_us = 0

    def of(self, id: str) -> str:
        """Return the current address of a machine."""
        return self._at.get(id, first_place(id))

    def move(self, hosts: Sequence[Host], swap: bool) -> None:
        """Move machines that are down: to new addresses, or with `swap` each to that of the next one."""
        places = [self.of(host.id) for host in hosts]
        for number, host in enumerate(hosts):
            self.moves += 1
            self._at[host.id] = places[number - 1] if swap else f"{host.id}:{7000 + self.moves}"
        for host in hosts:
            self._told[host.id] = {other.id: self.of(other.id) for other in self._hosts}

    # Callbacks of the cluster

    def started(self, host: Host) -> None:
        """Set up the address book of a node that was just started."""
        incarnation, remembered = self._remembered.get(host.id, (0, {}))
        if incarnation != host.disk.incarnation:
            remembered = {}
        told = self._told.setdefault(host.id, {other.id: self.of(other.id) for other in self._hosts})
        book = self._books[host.id] = AddressBook(host.id, told, remembered, {} if host.joins else self._founding)
        book.begin(host.node.configuration, host.node.log.last_index)
        book.incarnation = host.disk.incarnation
        book.level = lambda: host.node.features.level
        self._remembered[host.id] = host.disk.incarnation, dict(book.entries)
        self._scheduler.after(GREETING_US, self._greet, host, host.starts)

    def finds(self, sender: str, receiver: str, refuses: bool = False) -> bool:
        """Whether a message reaches its receiver; a refusal goes to the machine that wrongly uses the receiver's id."""
        there = self._living()
        book = self._books[sender]
        namesake = book.namesake(receiver) if refuses else ""
        addresses = [namesake] if namesake else book.addresses(receiver)
        return next((there[place] == receiver for place in addresses if place in there), False)

    def heard(self, receiver: str, message: Message) -> None:
        """Learn the sender's address from a received message."""
        self._hear(receiver, message.sender, message.incarnation, message.cluster)

    def turn_ended(self, host: Host) -> None:
        """Follow changes of the configuration and of the commit index after a turn."""
        node, book = host.node, self._books[host.id]
        known = node.log.configurations
        book.follow(known.newest)
        if self._connected_as_of.get(host.id) != known.newest_index:
            self._connected_as_of[host.id] = known.newest_index
            self._scheduler.after(GREETING_US, self._greet, host, host.starts)
        book.leader = node.role.leader
        if book.is_unsettled and book.settle(node.log.appliable_index, known.at(node.log.appliable_index)):
            self._remembered[host.id] = host.disk.incarnation, dict(book.entries)
        leader = node.leading
        is_over = leader is not None and leader.has_committed and known.newest_index <= node.log.commit_index
        if not is_over or known.newest.joint or self._scheduler.now_us < self._asks_again_us:
            return
        moved = book.moved(lambda id: self.of(id) if id == host.id or self.finds(host.id, id) else "")
        if moved.changes:
            self._asks_again_us = self._scheduler.now_us + self._pause_us
            host.change(moved.changes, self._changed)

    @property
    def lead_astray(self) -> bool:
        """Whether a running member cannot find another running one."""
        running = [host for host in self._hosts if host.actor is not None]
        return self.moves > 0 and any(
            not self.finds(host.id, id)
            for host in running
            for id in host.node.configuration.members
            if id != host.id and id in [other.id for other in running]
        )

    def _changed(self, error: Exception | None, _: object) -> None:
        self.commits += error is None

    def _living(self) -> dict[str, str]:
        return {self.of(host.id): host.id for host in self._hosts if host.actor is not None}

    def _greet(self, host: Host, start: int) -> None:
        """Let members that are now connected exchange their addresses."""
        if host.actor is None or host.starts != start:
            return
        running = [other for other in self._hosts if other.actor is not None and other is not host]
        for speaker, listener in [link for other in running for link in ((host, other), (other, host))]:
            if self.finds(speaker.id, listener.id):
                identity = speaker.node.identity
                self._hear(listener.id, speaker.id, identity.incarnation, identity.cluster)

    def _hear(self, listener: str, speaker: str, incarnation: int, cluster: int) -> None:
        if speaker in self._books:
            self._books[listener].hear(speaker, self._books[speaker].own, incarnation, cluster)
