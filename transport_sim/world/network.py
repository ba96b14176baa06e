"""The network between simulated members: it delays, drops, duplicates and reorders messages, and links can be cut."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple

from quorate.raft.messages import Append, AppendAccepted, AppendRejected, Message, SnapshotChunk

from .link_history import LinkHistory
from .rng import RandomSource
from .scheduler import Scheduler

if TYPE_CHECKING:
    from quorate.transport_sim.traces.recording import Recorder

    from .places import HostAddresses

STRAY = 0.5
"""Probability that a duplicate is delayed and arrives much later, if reordering is enabled."""

CHUNK_DUPLICATION = 0.5
"""Probability that a snapshot chunk is duplicated, if duplication is enabled: large messages are resent most often."""

REMEMBERED = 32
"""How many delivered messages are kept for replay, per message type and receiver."""

_REPLICATION = frozenset({Append, AppendAccepted, AppendRejected})


def _subclasses(base: type[Message]) -> set[type[Message]]:
    return {each for child in base.__subclasses__() for each in (child, *_subclasses(child))}


class Packet(NamedTuple):
    """A message in flight, with its number in the trace and its destination address."""

    link: tuple[str, str]
    message: Message
    id: int
    place: str


@dataclass(eq=False)
class Hold:
    """A rule that holds back messages of the given types on the given links until it is released.

    Attributes:
        kind: "latency" holds each message, "duplicate" a copy of each, "reorder" about every second one, and "drop"
            loses them.
    """

    links: Collection[tuple[str, str]]
    types: Collection[type[Message]]
    packets: list[Packet] = field(default_factory=list)
    kind: str = "latency"


@dataclass
class NetworkConditions:
    """The network's latency and fault rates.

    Attributes:
        least_us, usual_us: latency in microseconds, see `RandomSource.long_tailed`.
        drop, duplicate, reorder: probability of each fault per message, 0 to 1.
        late_us: maximum extra delay of a reordered message.
    """

    least_us: int = 200
    usual_us: int = 800
    drop: float = 0.0
    duplicate: float = 0.0
    reorder: float = 0.0
    late_us: int = 20_000


class Network:
    """The simulated network. Links preserve message order, like TCP, unless reordering is injected.

    Args:
        rng: the random source, from which each link forks its own.
        deliver: called with (receiver, message) on arrival; returns whether the receiver is running.
        timely_us: a message that takes longer counts as late in `history`.

    Attributes:
        network_conditions: the current latency and fault rates; may be changed at any time.
        late: members that receive messages late, with the maximum delay in microseconds.
        filter: optional; called with (sender, receiver, message), and returns False to suppress the message.
        history: what has happened on each link.
        delivered: the number of delivered messages.
        on_fault, on_cut: hooks, called with the kind and the link of each fault of a message, and with each new `cut`.
        places: the members' addresses, if they may move; None if every member is always reachable.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        rng: RandomSource,
        network_conditions: NetworkConditions,
        deliver: Callable[[str, Message], bool],
        timely_us: int = 50_000,
    ) -> None:
        self.network_conditions = network_conditions
        self.late: dict[str, int] = {}
        self._cut: set[tuple[str, str]] = set()
        self.filter: Callable[[str, str, Message], bool] | None = None
        self.holds: list[Hold] = []
        self.history: defaultdict[tuple[str, str], LinkHistory] = defaultdict(LinkHistory)
        self.delivered = 0
        self.on_fault: Callable[[str, tuple[str, str]], None] = lambda kind, link: None
        self.on_cut: Callable[[set[tuple[str, str]]], None] = lambda links: None
        self.places: HostAddresses | None = None
        self.trace: Recorder | None = None
        self._past: dict[tuple[str, type[Message]], deque[tuple[Any, ...]]] | None = None
        self._sent = 0
        self._timely_us = timely_us
        self._scheduler = scheduler
        self._deliver = deliver
        self._faults = rng.decision_log.faults
        self._rng_of = cache(lambda link: rng.fork(f"{link[0]}>{link[1]}"))
        self._last_arrival_us: dict[tuple[str, str], int] = {}

    @property
    def cut(self) -> set[tuple[str, str]]:
        """The cut links, as (sender, receiver) pairs. A message is lost if its link is cut on sending or arrival."""
        return self._cut

    @cut.setter
    def cut(self, links: set[tuple[str, str]]) -> None:
        self.note_change(self._cut ^ links)
        self._cut = links
        self.on_cut(links)
        if self.trace is not None:
            self.trace.record("cut", links=sorted(links))

    def note_change(self, links: Iterable[tuple[str, str]]) -> None:
        """Record that these links have broken or recovered."""
        for link in links:
            self.history[link].change(self._scheduler.now_us)

    def send(self, sender: str, messages: Iterable[tuple[str, Message]], after_us: int = 0) -> None:
        """Send messages. They leave after the time that their batch has spent so far."""
        network_conditions = self.network_conditions
        for receiver, message in messages:
            if self.filter is not None and not self.filter(sender, receiver, message):
                self.history[sender, receiver].disturb(self._scheduler.now_us)
                continue
            link = (sender, receiver)
            id = self._number(link, message)
            if link in self._cut:
                self._faults["cut"] += 1
                self._lose(link, id, "cut")
                continue
            if self.places is not None and not self.places.finds(sender, receiver, message):
                self._faults["astray"] += 1
                self._lose(link, id, "astray")
                continue
            rng = self._rng_of(link)
            if network_conditions.drop and rng.strikes("drop", network_conditions.drop):
                self.on_fault("drop", link)
                self._lose(link, id, "loss")
                continue
            self._carry(link, message, id, network_conditions.reorder, after_us)
            if network_conditions.duplicate and rng.strikes("duplicate", self._duplicate_of(message)):
                self.on_fault("duplicate", link)
                if self.trace is not None:
                    self.trace.record("duplicate", node=sender, to=receiver, id=id)
                reorder = max(network_conditions.reorder, STRAY) if network_conditions.reorder else 0.0
                self._carry(link, message, id, reorder, after_us)

    def _duplicate_of(self, message: Message) -> float:
        duplicate = self.network_conditions.duplicate
        return max(duplicate, CHUNK_DUPLICATION) if isinstance(message, SnapshotChunk) else duplicate

    def carry(self, link: tuple[str, str], message: Message) -> None:
        """Deliver a message after a delay, unless its link is cut by then."""
        self._carry(link, message, self._number(link, message), self.network_conditions.reorder)

    def _number(self, link: tuple[str, str], message: Message) -> int:
        self._sent += 1
        if self.trace is not None:
            self.trace.record("send", node=link[0], to=link[1], id=self._sent, message=message)
        return self._sent

    def _carry(self, link: tuple[str, str], message: Message, id: int, reorder: float, after_us: int = 0) -> None:
        network_conditions = self.network_conditions
        rng = self._rng_of(link)
        sent_us = self._scheduler.now_us + after_us
        arrival = sent_us + rng.long_tailed(network_conditions.least_us, network_conditions.usual_us)
        history = self.history[link]
        late_us = rng.between(0, network_conditions.late_us) if network_conditions.reorder else 0
        if reorder and rng.strikes("reorder", reorder):
            self.on_fault("reorder", link)
            arrival += late_us
            history.disturb(arrival)
        elif link[1] in self.late and rng.strikes("late"):
            arrival += rng.between(0, self.late[link[1]])
            history.disturb(arrival)
        else:
            last = self._last_arrival_us.get(link, 0)
            arrival = self._last_arrival_us[link] = arrival if arrival > last else last
        if arrival - self._scheduler.now_us > self._timely_us:
            history.lose(self._scheduler.now_us, self._loss_rate(link))
            history.spoil(arrival)
        if type(message) in _REPLICATION:
            history.replicated_us = arrival
        place = "" if self.places is None else self.places.of(link[1])
        self._scheduler.at(arrival, self._arrive, link, message, id, place)

    def _loss_rate(self, link: tuple[str, str]) -> float:
        """Return an upper bound on the probability that a message is lost or late."""
        conditions = self.network_conditions
        if link[1] in self.late or conditions.least_us + 5 * conditions.usual_us > self._timely_us:
            return 1.0
        return min(conditions.drop + conditions.reorder, 1.0)

    def partition(self, *groups: Iterable[str]) -> None:
        """Let messages pass only within each group. Members that are in no group keep their links."""
        group_of = {member: number for number, group in enumerate(groups) for member in group}
        members = sorted(group_of)
        self.cut = {(a, b) for a in members for b in members if a != b and group_of[a] != group_of[b]}

    def in_time(self, member: str) -> None:
        """Stop injecting extra delay into messages to a member."""
        self.late.pop(member, None)

    def heal(self) -> None:
        """Repair every link."""
        self.cut = set()

    def cut_for(self, links: set[tuple[str, str]], duration_us: int) -> None:
        """Cut these links in place of any others, and repair them later unless another cut has replaced them."""
        self.cut = links
        self._scheduler.after(duration_us, lambda: self.heal() if self._cut is links else None)

    def disturb(self, kind: str, links: Collection[tuple[str, str]], duration_us: int) -> None:
        """Subject all messages on some links to one kind of `Hold` for a while."""
        hold = self.hold(links, _subclasses(Message))
        hold.kind = kind
        self._scheduler.after(duration_us, self.release, hold)

    def hold(self, links: Collection[tuple[str, str]], types: Collection[type[Message]]) -> Hold:
        """Hold back matching messages as they arrive, including those already in flight."""
        hold = Hold(links, types)
        self.holds.append(hold)
        self.note_change(links)
        return hold

    def release(self, hold: Hold) -> None:
        """Release a hold, if it is still active, and deliver its messages in order."""
        if hold in self.holds:
            self.holds.remove(hold)
            self.note_change(hold.links)
            for packet in hold.packets:
                self._scheduler.after(0, self._arrive, *packet)

    def remember(self) -> None:
        """Start recording recently delivered messages, so that `past` can return them."""
        self._past = defaultdict(lambda: deque(maxlen=REMEMBERED))

    def past(self, receiver: str, kind: type[Message]) -> Sequence[Packet]:
        """Return the most recent messages of a type that reached a member's host, oldest first."""
        return [Packet(*fields) for fields in (self._past or {}).get((receiver, kind), ())]

    def replay(self, packet: Packet) -> None:
        """Deliver a message again."""
        self.history[packet.link].spoil(self._scheduler.now_us)
        self._faults["replayed"] += 1
        self.on_fault("duplicate", packet.link)
        if self.trace is not None:
            self.trace.record("duplicate", node=packet.link[0], to=packet.link[1], id=packet.id)
        self._scheduler.after(0, self._arrive, *packet)

    def _arrive(self, link: tuple[str, str], message: Message, id: int, place: str) -> None:
        for hold in self.holds:
            if (
                type(message) in hold.types
                and link in hold.links
                and self._stops(hold, Packet(link, message, id, place))
            ):
                return
        if link in self._cut:
            self._faults["cut"] += 1
            self._lose(link, id, "cut")
        elif self.places is not None and place != self.places.of(link[1]):  # the receiver has moved meanwhile
            self._faults["astray"] += 1
            self._lose(link, id, "astray")
        else:
            self.delivered += 1
            if self._past is not None:
                self._past[link[1], type(message)].append((link, message, id, place))
            if not self._deliver(link[1], message):
                self._lose(link, id, "down")
            elif self.trace is not None:
                self.trace.record("deliver", node=link[1], **{"from": link[0]}, id=id)

    def _stops(self, hold: Hold, packet: Packet) -> bool:
        """Apply a hold to a message that matches it; return whether the message goes no further now."""
        link = packet.link
        if hold.kind == "reorder" and self._rng_of(link).happens(0.5):
            return False
        self.on_fault(hold.kind, link)
        if hold.kind == "drop":
            self._lose(link, packet.id, "loss")
            return True
        self._faults["held"] += 1
        hold.packets.append(packet)
        if hold.kind == "duplicate" and self.trace is not None:
            self.trace.record("duplicate", node=link[0], to=link[1], id=packet.id)
        return hold.kind != "duplicate"

    def _lose(self, link: tuple[str, str], id: int, why: str) -> None:
        if why == "loss":
            self.history[link].lose(self._scheduler.now_us, self._loss_rate(link))
        elif why == "astray":
            self.history[link].misdirect(self._scheduler.now_us)
        if self.trace is not None:
            self.trace.record("drop", node=link[0], to=link[1], id=id, why=why)
