"""Finds a member for a guest: that of its own host, or else the first one elsewhere that admits it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from typing import Protocol

from quorate.actors.runtime.loop import Stop
from quorate.member.sharing.attachment import ReportedNode
from quorate.member.sharing.protocol import NoRoster, Pipe
from quorate.runtime.ports import Ports
from quorate.runtime.settings import Settings
from quorate.transport_zmq.errors import InvalidAddress
from quorate.transport_zmq.sockets.address import Address

from .visit import GuestEnd, NotReached, TurnedAway

ANSWER_S = 2.0  # for each step of an attempt
STAGGER_S = 0.1  # between two attempts, so that a silent address does not hold up the next
PAUSE_S = 0.25  # between two attempts at one address
OWN_HOST = "this host"


class Dialer(Protocol):
    """How a guest opens pipes."""

    def connect_locally(self) -> Pipe | None:
        """Connect to the owner of the data directory, if there is one; raise `NotReached` if that is not allowed."""

    async def dial(self, address: Address, timeout_s: float) -> Pipe:
        """Connect to the member that has this peer address; raise `NotReached`."""


class Search:
    """A guest's `Rendezvous`. It has no lock to offer, so a guest cannot run a member.

    Attributes:
        on_found: called when `connect` has a pipe to return.
        cluster: the id of the cluster that the guest has reached; 0 until then.
    """

    def __init__(self, settings: Settings, ports: Ports, dialer: Dialer) -> None:
        self.on_found: Callable[[], object] = lambda: None
        self.cluster = 0
        self.roster = NoRoster()
        self._ports = ports
        self._loop = ports.loop
        self._dialer = dialer
        self._configured = [*settings.peers.values(), *([str(settings.discover)] if settings.discover else [])]
        self._members: list[str] = []  # their addresses as last reported, which may outlast all of `peers`
        self._index = 0
        self._has_left_host = False
        self._found: GuestEnd | None = None
        self._tasks: dict[Address, Stop] = {}  # by the name that each looks up, or the IP address that it dials
        self._outcomes: dict[str, NotReached | None] = {}  # of the last attempt at each address; None during the first
        self._resolved: dict[Address, list[str]] = {}
        self._next_dial_s = 0.0

    @property
    def has_addresses(self) -> bool:
        return bool(self._configured or self._members)

    @property
    def attempts(self) -> dict[str, str]:
        """Why each address has failed. Any thread may read this."""
        return {address: str(outcome or "no answer yet") for address, outcome in self._outcomes.copy().items()}

    @property
    def finds_nobody(self) -> bool:
        """Whether every address has been tried, and no member has ever answered."""
        outcomes = self._outcomes.values()
        has_hope = any(each is None or isinstance(each, TurnedAway) for each in outcomes)
        return bool(outcomes) and not has_hope and not self.cluster

    @property
    def _has_tried_all(self) -> bool:
        """Whether every address has failed since the guest last had a member."""
        return bool(self._outcomes) and None not in self._outcomes.values() and self._found is None

    def remember(self, node: ReportedNode) -> None:
        """Record the cluster, the applied index and the addresses that the guest's current member has reported.

        The next member must belong to the same cluster, and have applied at least as much; or to one that replaces it.
        """
        self.cluster = node.root or self.cluster
        self._index = node.applied_index
        self._members = [address for _, _, address in node.routes.values()] or self._members

    def lock(self) -> bool:
        return False

    def listen(self, accept: Callable[[Pipe], object]) -> None:
        raise AssertionError("a guest never has the lock")

    def unlock(self) -> None:
        pass

    def connect(self) -> Pipe | None:
        """Return a pipe if there is one, and otherwise try each address that is due."""
        pipe = self._connect_locally() or self._take_found()
        if pipe is not None:
            self.end_attempts()
            return pipe
        for text in self._shuffled([*self._configured, *self._members]):
            with suppress(InvalidAddress):  # a board's, or none
                self._begin(Address.parse(text))
        return None

    def close(self) -> None:
        self.end_attempts()

    def end_attempts(self) -> None:
        while self._tasks:
            _, stop = self._tasks.popitem()
            stop()
        self._outcomes = {}
        self._resolved = {}
        self._next_dial_s = 0.0
        if self._found is not None:
            self._found.close()
            self._found = None

    def _connect_locally(self) -> Pipe | None:
        if self._has_left_host:
            return None  # the local member may lag behind the last one used, and only a guest port checks for that
        self._outcomes[OWN_HOST] = NotReached("no member runs in its data_dir")
        try:
            return self._dialer.connect_locally()
        except NotReached as error:
            self._outcomes[OWN_HOST] = error
            return None

    def _take_found(self) -> Pipe | None:
        found = self._found
        self._found = None
        if found is None or found.is_closed:
            return None
        self._has_left_host = True
        return found

    def _shuffled(self, texts: list[str]) -> list[str]:
        """Return addresses in a random order, which spreads the guests over the members."""
        return sorted(texts, key=lambda _: self._ports.random_bits(30))

    def _begin(self, address: Address) -> None:
        if address not in self._tasks:
            self._outcomes.setdefault(str(address), None)
            self._tasks[address] = self._loop.spawn(partial(self._attempt, address))

    async def _attempt(self, address: Address) -> None:
        outcomes = self._outcomes  # a task that `end_attempts` has stopped may still take a step
        try:
            await (self._visit(address) if address.is_literal else self._resolve(address))
        except NotReached as error:
            outcomes[str(address)] = error
        else:
            outcomes.pop(str(address), None)
        await self._loop.sleep(PAUSE_S)
        self._tasks.pop(address, None)

    async def _resolve(self, name: Address) -> None:
        hosts = await self._ports.resolver.look_up(name.host)
        for host in set(self._resolved.get(name, ())) - set(hosts):
            self._outcomes.pop(str(Address(host, name.port)), None)
        self._resolved[name] = hosts
        if not hosts:
            raise NotReached("the name does not resolve")
        for host in self._shuffled(hosts):
            if name in self._tasks:
                self._begin(Address(host, name.port))

    async def _visit(self, address: Address) -> None:
        now_s = self._loop.now_s()
        due_s = max(now_s, self._next_dial_s)
        self._next_dial_s = due_s + STAGGER_S
        await self._loop.sleep(due_s - now_s)
        pipe = await self._dialer.dial(address, ANSWER_S)
        with ExitStack() as stack:
            end = GuestEnd(pipe, self._loop, self._ports.clock)
            stack.callback(end.close)
            await end.ask(self.cluster, self._index, ANSWER_S)
            if self._found is None and address in self._tasks:
                stack.pop_all()
                self._found = end
                self.on_found()
