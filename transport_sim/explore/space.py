"""Interns the parts of worlds (members, messages, histories): each is stored once, under a 64-bit number.

The real core computes the transition for a member and an input only once; all other worlds with the same member and
input reuse it.

Renaming the members changes nothing but the names. Therefore every part has one hash per permutation of the member
names. Together these form its *symmetry hash*; the first, for the original names, is the part's number.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import combinations, permutations, product

from quorate.raft.entries import NOOP, Entry
from quorate.raft.messages import Message
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.failures import as_violation

from . import promises
from .bounds import COUNTED, Bounds
from .canonical import Log, Names, digest, message_value
from .history import Elected, History
from .member import Disk, Member, items, started
from .turn import COMMAND, CRASH, DURABLE, MOMENT, SMALLEST_MESSAGE, START, Turn, take_turn

UNCOUNTED = -1
COMMANDS = COUNTED.index("commands")
_CRASHES = COUNTED.index("crashes")

_MASK = (1 << 64) - 1


@dataclass(slots=True)
class Transition:
    """The effect of one input on one member.

    Attributes:
        member: the id of the resulting member state.
        sent: the ids of the sent messages.
        change: the change in the world's symmetry hash.
        changes_world: False if nothing changed, or if the new world is out of bounds.
        turn: the member's `Turn` if it won an election or committed entries; otherwise None.
        compare: whether the member's log or disk has changed, and must be compared with the other members'.
        broken: the violation, or None.
    """

    member: int = 0
    sent: tuple[int, ...] = ()
    change: int = 0
    changes_world: bool = False
    turn: Turn | None = None
    compare: bool = False
    broken: InvariantError | None = None


@dataclass(slots=True)
class MemberPart:
    """A member's state in the state space, with cached data derived from it.

    Attributes:
        is_up: whether its node is running.
        inputs: the possible inputs other than messages, each with the bound that it counts against.
        transitions: the transitions computed so far, by input.
        logs: identifiers of its log and of the log on its disk; equal logs have equal identifiers.
    """

    member: Member
    is_up: bool
    inputs: list[tuple[int, int]]
    logs: tuple[int, int]
    transitions: dict[int, Transition] = field(default_factory=dict)


@dataclass(slots=True)
class HistoryPart:
    """A `History` in the state space, with cached data derived from it.

    Attributes:
        committed: the identifier of its committed log.
        counted: for each counter in `COUNTED`, the result of incrementing it: the new history, and the change in the
            world's symmetry hash. None if the counter would exceed its bound.
        after: maps a member state and an input to the resulting history, in the same form as `counted`.
    """

    history: History
    committed: int
    counted: list[tuple[int, int] | None] | None = None
    after: dict[tuple[int, int], tuple[int, int]] = field(default_factory=dict)


class Space:
    """The explored state space: numbered member states, messages and histories, the *parts* of cluster states.

    Args:
        bounds: the bounds of the exploration.
        symmetric: whether worlds that differ only in the names of the members are equal.

    Attributes:
        hashes: the symmetry hash of every part, by its number.
        members, histories: the member states and the histories, indexed by their numbers.
        messages: (receiver position, message) pairs, indexed by message number.
        computed: the members and inputs whose transitions created new parts, in order; another process replays them
            to obtain the same parts.
        remembered: the numbers of all histories, in order.
        elections: the highest number of elections in one world.
        committed: the length of the longest committed log.
    """

    def __init__(self, bounds: Bounds, symmetric: bool = True) -> None:
        self.bounds = bounds
        self.ids = bounds.members
        self.symmetry = SymmetryHash(self.ids, symmetric)
        self.hashes: dict[int, int] = {}
        self.members: dict[int, MemberPart] = {}
        self.messages: dict[int, tuple[int, Message]] = {}
        self.histories: dict[int, HistoryPart] = {}
        self.computed: list[tuple[int, int]] = []
        self.remembered: list[int] = []
        self._config = bounds.config
        self._limits = bounds.limits
        self._last_term = bounds.last_term
        self._logs: dict[Log, int] = {}
        self.elections = 0
        self.committed = 0

    def first_worlds(self) -> list[tuple[int, ...]]:
        """Return the initial cluster states, in which every member has just started from its disk."""
        worlds = []
        for past in initial_states(self.ids, self.bounds.past_terms):
            members = [
                self.add_member(started(id, self.ids, self._config, disk, 0))
                for id, disk in zip(self.ids, past.disks, strict=True)
            ]
            worlds.append((*members, self.add_history(past.history)))
        return worlds

    # Parts

    def add_member(self, member: Member) -> int:
        """Register a member state and return its number."""
        number = digest(member.value(self.symmetry.own))
        if number not in self.members:
            self.hashes[number] = self.symmetry.of(
                [number, *[digest(member.value(names)) for names in self.symmetry.others]]
            )
            logs = (self._number(member.log), self._number(member.stored))
            self.members[number] = MemberPart(member, member.node is not None, _inputs(member), logs)
        return number

    def add_message(self, receiver: str, message: Message) -> int:
        """Register an in-flight message and return its number."""
        number = digest(message_value(receiver, message, self.symmetry.own))
        if number not in self.messages:
            values = [message_value(receiver, message, names) for names in self.symmetry.others]
            self.hashes[number] = self.symmetry.of([number, *[digest(value) for value in values]])
            self.messages[number] = self.ids.index(receiver), message
        return number

    def add_history(self, history: History) -> int:
        """Register a history and return its number."""
        number = digest(history.value(self.symmetry.own))
        if number not in self.histories:
            self.hashes[number] = self.symmetry.of(
                [number, *[digest(history.value(names)) for names in self.symmetry.others]]
            )
            self.histories[number] = HistoryPart(history, self._number(history.committed))
            self.remembered.append(number)
            self.elections = max(self.elections, len(history.elected))
            self.committed = max(self.committed, len(history.committed))
        return number

    def _number(self, log: Log) -> int:
        return self._logs.setdefault(log, len(self._logs))

    # Transitions

    def transition(self, number: int, code: int) -> Transition:
        """Return the transition for a member and an input, computing it on first use."""
        part = self.members[number]
        transition = part.transitions.get(code)
        if transition is None:
            transition = part.transitions[code] = self._compute(number, part.member, code)
        return transition

    def _compute(self, number: int, member: Member, code: int) -> Transition:
        message = self.messages[code][1] if code >= SMALLEST_MESSAGE else None
        try:
            turn = take_turn(member, self.ids, self._config, code, message)
            promises.check(turn)
        except Exception as error:
            return Transition(changes_world=True, broken=as_violation(error, member.id))
        node = turn.after.node
        if node is not None and node.term > self._last_term:
            return Transition()
        known = len(self.hashes)
        after = self.add_member(turn.after)
        sent = tuple([self.add_message(receiver, message) for receiver, message in turn.sent])
        if len(self.hashes) > known:
            self.computed.append((number, code))
        given = self.hashes[after] + sum([self.hashes[one] for one in sent])
        taken = self.hashes[number] + (0 if message is None else self.hashes[code])
        noted = turn if turn.won is not None or turn.committed is not None else None
        return Transition(
            after,
            sent,
            self.symmetry.difference(given, taken),
            after != number or bool(sent),
            noted,
            noted is not None or self.members[after].logs != self.members[number].logs,
        )

    def counted(self, number: int) -> list[tuple[int, int] | None]:
        """Return a history's successor for each `COUNTED` event; None where the event would exceed its bound."""
        part = self.histories[number]
        if part.counted is None:
            part.counted = []
            for what, limit in enumerate(self._limits):
                if part.history.spent[what] < limit:
                    part.counted.append(self._instead_of(number, part.history.count(what)))
                else:
                    part.counted.append(None)
        return part.counted

    def noted(self, number: int, member: int, code: int, turn: Turn) -> tuple[int, int]:
        """Return the history updated with a member's election or commit.

        Raises:
            InvariantError: see `History.after`.
        """
        part = self.histories[number]
        found = part.after.get((member, code))
        if found is None:
            found = part.after[member, code] = self._instead_of(number, part.history.after(turn))
        return found

    def _instead_of(self, number: int, history: History) -> tuple[int, int]:
        other = self.add_history(history)
        return other, self.symmetry.difference(self.hashes[other], self.hashes[number])


def _inputs(member: Member) -> list[tuple[int, int]]:
    """Return a member's possible non-message inputs, each with the bound that it counts against."""
    if member.node is None:
        return [(START, UNCOUNTED)]
    inputs = []
    for position, (what, _) in enumerate(member.moments):
        inputs.append((MOMENT + position, COUNTED.index(what) if what else UNCOUNTED))
    if member.disk.pending:
        inputs.append((DURABLE, UNCOUNTED))
    if member.leads:
        inputs.append((COMMAND, COMMANDS))
    for kept in range(len(member.disk.pending) + 1):
        inputs.append((CRASH + kept, _CRASHES))
    return inputs


# Hashes that depend neither on the order of the parts nor on the names of the members.
#
# A part has one 64-bit hash for each permutation of the members' names. They are packed into one large integer, its
# symmetry hash, so that one addition adds them all. The symmetry hash of a world is the sum over its parts, and its
# digest is the smallest hash in it: worlds that differ only in names have the same hashes in another order, and so the
# same digest.


class SymmetryHash:
    """Hashes cluster states under every permutation of the member names, for symmetry reduction.

    Args:
        ids: the member ids.
        symmetric: whether members are interchangeable; if not, there is only one permutation and one hash.

    Attributes:
        own: the original names.
        others: the names in each other permutation.
    """

    def __init__(self, ids: tuple[str, ...], symmetric: bool) -> None:
        ways = list(permutations(ids)) if symmetric else [ids]
        namings: list[Names] = [dict(zip(ids, way, strict=True)) for way in ways]
        self.own, *self.others = namings
        self._struct = struct.Struct("<" + "Q2x" * len(namings))

    def of(self, numbers: Sequence[int]) -> int:
        """Pack one 64-bit hash per name permutation into a single integer, the symmetry hash."""
        return int.from_bytes(self._struct.pack(*numbers), "little")

    def each(self, hashes: int) -> tuple[int, ...]:
        """Unpack a symmetry hash into its 64-bit hashes, one per name permutation."""
        return self._struct.unpack(hashes.to_bytes(self._struct.size, "little"))

    def least(self, hashes: int) -> int:
        """Return the smallest of the 64-bit hashes packed in a symmetry hash."""
        least: int = min(self._struct.unpack(hashes.to_bytes(self._struct.size, "little")))
        return least

    def difference(self, given: int, taken: int) -> int:
        """Return the change in a state's symmetry hash when the component hash `given` replaces `taken`."""
        pairs = zip(self.each(given), self.each(taken), strict=True)
        return self.of([(plus - minus) & _MASK for plus, minus in pairs])


# Initial states: the disk contents that a restarted cluster may have after some earlier terms.
#
# Most bugs need diverged logs, which a new cluster reaches only after many steps. Starting from every state that the
# rules of Raft allow (paper sections 5.2 to 5.4) makes those bugs reachable within small bounds.


@dataclass(frozen=True)
class InitialState:
    """A starting point for an exploration: the members' disks, and the history that produced them.

    Attributes:
        disks: the disk of every member.
        history: the elections, and the entries that may have been committed and must never be lost.
    """

    disks: tuple[Disk, ...]
    history: History = History()


def initial_states(ids: tuple[str, ...], terms: int) -> Iterator[InitialState]:
    """Yield every disk state possible after `terms` terms, each with no leader or one that appended one entry."""
    found = [InitialState(tuple([Disk() for _ in ids]))]
    for term in range(1, terms + 1):
        found = [after for before in found for after in (before, *_after_term(ids, before, term))]
    yield from found


def _after_term(ids: tuple[str, ...], past: InitialState, term: int) -> Iterator[InitialState]:
    """Yield the possible states after one more term with a leader."""
    everybody = range(len(ids))
    for leader in everybody:
        grant = [member for member in everybody if _end(past.disks[member]) <= _end(past.disks[leader])]
        for count in range(len(ids) // 2 + 1, len(ids) + 1):
            for voters in combinations(grant, count):
                if leader in voters:
                    yield from _after_election(ids, past, term, leader, voters)


def _after_election(
    ids: tuple[str, ...], past: InitialState, term: int, leader: int, voters: tuple[int, ...]
) -> Iterator[InitialState]:
    before = past.disks[leader].entries
    log = (*before, Entry(len(before) + 1, term, NOOP, b""))
    elected = (*past.history.elected, Elected(term, ids[leader], items(before)))
    others = [member for member in range(len(ids)) if member != leader]
    for received in product(range(len(log) + 1), repeat=len(others)):
        disks = list(past.disks)
        for voter in voters:
            disks[voter] = replace(disks[voter], term=term, vote=ids[leader])
        disks[leader] = replace(disks[leader], entries=log)
        for member, count in zip(others, received, strict=True):
            if count:
                disks[member] = _after_append(disks[member], term, log[:count])
        yield InitialState(tuple(disks), _with_committed(replace(past.history, elected=elected), disks, log, term))


def _after_append(disk: Disk, term: int, log: tuple[Entry, ...]) -> Disk:
    """Return a follower's disk after it has received a prefix of the leader's log."""
    vote = disk.vote if disk.term == term else None
    if items(disk.entries[: len(log)]) == items(log):
        log = disk.entries
    return Disk(term, vote, log)


def _with_committed(history: History, disks: list[Disk], log: tuple[Entry, ...], term: int) -> History:
    """Return the history with every entry that a majority holds marked as committed."""
    whole = items(log)
    holders = [disk for disk in disks if items(disk.entries[: len(log)]) == whole]
    if 2 * len(holders) <= len(disks):
        return history
    led = history.committed_in + (term,) * (len(log) - len(history.committed))
    return replace(history, committed=whole, committed_in=led)


def _end(disk: Disk) -> tuple[int, int]:
    return (disk.entries[-1].term, len(disk.entries)) if disk.entries else (0, 0)
