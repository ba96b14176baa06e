"""Tracks the addresses at which a member can reach its peers (contract M11, docs/adr/0005). It does no IO.

Any or all of the members may have moved, so every address is only a *hint*. There are three sources:

1. the member's own *report*, in the header of each frame;
2. the *listed* address: taken from the configuration, unless an *entry* of `--peers` has changed since the last start;
3. addresses relayed by other members.

A hint is *proven* when the member, with the expected incarnation, answers a probe sent to that address. Messages go to
the proven address, or to all hints until one is proven. This is safe because each frame names its receiver.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from quorate.raft.changes import LEARNER, VOTER, Change
from quorate.raft.membership import MAX_MEMBERS, Configuration
from quorate.raft.messages import REFUSALS, Message, PreVoteReply, VoteReply

NOWHERE = ""
KEPT_REPORTS = 3  # per member id: a replaced member may still send frames
MAX_PEERS = 2 * MAX_MEMBERS  # nodes outside the configuration also get replies
_REPLIES_TO_SENDER = {*REFUSALS, PreVoteReply}
FOR_NAMESAKES = {*_REPLIES_TO_SENDER, VoteReply}  # all other messages go to a member's usual addresses

Proven = dict[str, tuple[int, str]]
"""Proven addresses, as relayed between members: (incarnation, address) by member id."""


class Entry(NamedTuple):
    """A peer's address from `--peers`, as of the last start.

    `counts` is true from the time the address is changed until the cluster's configuration has caught up with it.
    """

    address: str
    counts: bool = False


_NO_ENTRY = Entry(NOWHERE)


class Report(NamedTuple):
    """The address and identity that a node reports in its frames. An unset incarnation or cluster id is 0."""

    address: str
    incarnation: int
    cluster: int


class Moved(NamedTuple):
    """The members whose current address differs from their address in the cluster configuration.

    Attributes:
        changes: changes that correct the configuration. Request them all at once: members may have swapped addresses.
        disputes: address conflicts, as (member, address, other): `member` reports an address that `other` also claims.
    """

    changes: list[Change]
    disputes: list[tuple[str, str, str]]


class AddressBook:
    """One member's record of its peers' addresses: unverified hints, and addresses proven by a response.

    Args:
        member: the id of this member.
        entries: the addresses in the current settings, by member id.
        remembered: the `entries` that an earlier run persisted, by member id.
        founding: the addresses with which the cluster was bootstrapped; used for members missing from `remembered`.
        advertise: the address that this member reports, if the settings contain one.
        listens: the listening address, reported as a last resort.

    Attributes:
        entries: the configured addresses to persist for the next run, by member id.
        stored: the `entries` that the data directory had at the start.
        incarnation: this member's incarnation; 0 if unknown.
        leader: the leader known to this member.
        proofs: for each member id, a map from each connected address to the incarnation that responded there.
        passed_on: for each peer, the verified addresses that it most recently shared with this member.
        doubted: the peers that must be probed again, because another address has been reported in their name.
    """

    def __init__(
        self,
        member: str,
        entries: Mapping[str, str] | None = None,
        remembered: Mapping[str, Entry] | None = None,
        founding: Mapping[str, str] | None = None,
        advertise: str = NOWHERE,
        listens: str = NOWHERE,
    ) -> None:
        self.member = member
        self.advertise = advertise
        self.listens = listens
        self.incarnation = 0
        self.leader: str | None = None
        self.proofs: dict[str, dict[str, int]] = {}
        self.passed_on: dict[str, Proven] = {}
        self.doubted: set[str] = set()
        self._given = dict(entries or {})
        self.entries = {id: Entry(address) for id, address in (founding or {}).items()} | dict(remembered or {})
        self.stored = dict(remembered or self.entries)
        self._configuration = Configuration.unknown()
        self._last_index = 0  # the last log index at startup
        self._started_elsewhere = False  # whether this member's own entry counted at startup
        self._reports: dict[str, dict[int, Report]] = {}  # by member and incarnation, oldest first
        self._led_as: dict[str, int] = {}  # the incarnation that last sent a leader's message, by member

    def begin(self, configuration: Configuration, last_index: int) -> None:
        """Detect which peer addresses changed since the last start, given the newest configuration and log index."""
        self._last_index = last_index
        # A joining member's first peer list has no baseline to compare with, and may be older than the configuration.
        counts = bool(configuration.members or self.entries)
        for id, address in self._given.items():
            if id not in self.entries or self.entries[id].address != address:
                self.entries[id] = Entry(address, counts)
        known = {*configuration.members, *self._given}
        self.entries = {id: entry for id, entry in self.entries.items() if id in known}
        self._started_elsewhere = self.member in self.entries and self.entries[self.member].counts
        self.follow(configuration)

    def follow(self, configuration: Configuration) -> None:
        """Record the current configuration, committed or not, and forget the addresses of non-members."""
        self._configuration = configuration
        for known in (self._reports, self._led_as, self.proofs, self.passed_on):
            for id in known.keys() - configuration.members:
                del known[id]

    def settle(self, commit_index: int, committed: Configuration) -> bool:
        """Retire the `--peers` entries that the configuration has caught up with; return whether any changed.

        A lagging member receives configurations that are older than its entries. In a cloned cluster these
        configurations hold the original's addresses, so a different address in the log is not enough to retire an
        entry.

        Args:
            commit_index: the index up to which the log is committed and durable on this member.
            committed: the configuration as of that index.
        """
        if commit_index <= self._last_index:
            return False
        before = dict(self.entries)
        is_current = committed.addresses.get(self.member) == self.own
        for id, entry in before.items():
            address = committed.addresses.get(id)
            if id == self.member and self._started_elsewhere:
                # If a member moves back to an earlier address, the log matches at first, then shows the interim one.
                self.entries[id] = Entry(entry.address, address not in (entry.address, self.own))
            elif address in (entry.address, self._claimed(id)) or (is_current and id not in committed.members):
                self.entries[id] = Entry(entry.address)
        return self.entries != before

    def hear(
        self, sender: str, address: str, incarnation: int, cluster: int, leads: bool = False, is_answer: bool = False
    ) -> bool:
        """Record a node's reported address and whether it is a leader; return whether hints may have changed.

        While a member answers at its reported address, another address with its incarnation belongs to a copy of its
        directory, and is ignored (contract M21). Only the answer to a probe, `is_answer`, can then change the address.
        """
        if not address or (sender not in self._reports and len(self._reports) >= MAX_PEERS):
            return False
        reports = self._reports.setdefault(sender, {})
        is_repeated = next(reversed(reports.values()), None) == (address, incarnation, cluster)
        if is_repeated and (not leads or self._led_as.get(sender) == incarnation):
            return False  # true of nearly every frame
        before = self._report(sender)
        is_moved = before is not None and before.incarnation == incarnation and before.address != address
        if is_moved and not (leads or is_answer) and self._is_proven(sender, reports[incarnation].address):
            self.doubted.add(sender)
            return False
        reports.pop(incarnation, None)
        reports[incarnation] = Report(address, incarnation, cluster)
        if len(reports) > KEPT_REPORTS:
            del reports[next(iter(reports))]
        if leads:
            self._led_as[sender] = incarnation
        return self._report(sender) != before

    def has_heard(self, member: str) -> bool:
        """Whether a member has reported its address since this member started."""
        return self._report(member) is not None

    def hints(self, member: str) -> list[str]:
        """Return a member's candidate addresses, to connect to and probe. A proven address comes last."""
        report, incarnation = self._report(member), self._incarnation(member)
        if report and self._is_proven(member, report.address):
            return [report.address]  # the usual case
        passed = [proven[member] for proven in self.passed_on.values() if member in proven]
        found = [report.address if report else NOWHERE, self._listed(member)]
        found += [address for of, address in passed if incarnation in (0, of)]
        hints = list(filter(None, dict.fromkeys(found)))
        return hints[: next((end for end, at in enumerate(hints, 1) if self._is_proven(member, at)), None)]

    def addresses(self, member: str) -> list[str]:
        """Return the addresses to send a member's messages to: its proven address, or else all candidates."""
        hints = self.hints(member)
        return hints[-1:] if hints and self._is_proven(member, hints[-1]) else hints

    def proven(self) -> Proven:
        """Return the peers' proven addresses, to relay to other members."""
        used = {id: address for id in self.proofs for address in self.addresses(id) if self._is_proven(id, address)}
        return {id: (self._incarnation(id), address) for id, address in used.items()}

    def namesake(self, member: str, message: Message) -> str | None:
        """Choose a message's destination address when several nodes have used the same member id.

        A refusal goes to the replaced node. A vote goes to its requester, because this member's log may be outdated.

        Returns:
            `NOWHERE` to use the member's usual `addresses`; None if the message must not be sent.
        """
        if type(message) is VoteReply and message.candidate:
            return self._candidate(member, message.candidate)
        if type(message) not in _REPLIES_TO_SENDER:
            return NOWHERE
        reports = list(self._reports.get(member, {}).values())
        for report in reversed(reports if type(message) in REFUSALS else reports[-1:]):
            if report.incarnation != self._incarnation(member) and [report.address] != self.addresses(member):
                return report.address
        return NOWHERE

    def is_replaced(self, member: str) -> bool:
        """Whether the last node to send frames under this member id has a different incarnation than configured."""
        bound = self._configuration.incarnations.get(member, 0)
        return next(reversed(self._reports.get(member, {})), bound) not in (0, bound) and bound != 0

    @property
    def own(self) -> str:
        """The address that this member advertises; never an earlier incarnation's address from the log."""
        bound = self._configuration.incarnations.get(self.member, 0)
        is_earlier = bound != self.incarnation and 0 not in (bound, self.incarnation)
        listed = NOWHERE if is_earlier or self._started_elsewhere else self._listed(self.member)
        return self.advertise or listed or self.entries.get(self.member, _NO_ENTRY).address or self.listens

    @property
    def has_moved(self) -> bool:
        """Whether the address of this member differs from the configuration."""
        configuration = self._configuration
        return self.member in configuration.members and self.own != configuration.addresses.get(self.member, NOWHERE)

    def moved(self, reached: Callable[[str], str]) -> Moved:
        """Return the members whose current address differs from their address in the configuration.

        Args:
            reached: takes a member id, possibly this member's own, and returns that member's verified address or
                `NOWHERE`. The check keeps an unreachable address from replacing a working one.
        """
        configuration = self._configuration
        claims = {id: self._claimed(id) for id in configuration.members}
        claims = {id: at for id, at in claims.items() if at and at != configuration.addresses.get(id)}
        moves = {id: at for id, at in claims.items() if reached(id) == at}
        # If a move is dropped, the member keeps its old address, which another member may have moved to.
        while taken := [id for id, at in moves.items() if [*(configuration.addresses | moves).values()].count(at) > 1]:
            moves = {id: at for id, at in moves.items() if id not in taken}
        addresses = configuration.addresses | moves
        disputes = [
            (id, at, other)
            for id, at in claims.items()
            for other in configuration.members
            if id not in moves and other != id and at in (addresses.get(other), claims.get(other))
        ]
        changes = [Change(id, VOTER if id in configuration.voters else LEARNER, at) for id, at in moves.items()]
        return Moved(changes, disputes)

    def _candidate(self, member: str, incarnation: int) -> str | None:
        """Choose a vote's destination address. A vote delivered to the wrong incarnation could elect two leaders."""
        reports, addresses = self._reports.get(member, {}), self.addresses(member)
        proofs = self.proofs.get(member, {})
        if self._incarnation(member) in (0, incarnation):
            others = {report.address for report in reports.values() if report.incarnation != incarnation}
            if all(proofs.get(at, 0 if at in others else incarnation) == incarnation for at in addresses):
                return NOWHERE
        report = reports.get(incarnation)
        if report is None or proofs.get(report.address, incarnation) != incarnation:
            return None
        return NOWHERE if [report.address] == addresses else report.address

    def _listed(self, member: str) -> str:
        """Return a member's address from `--peers` or from the configuration.

        Never both: a cloned cluster must not probe the original.
        """
        entry = self.entries.get(member, _NO_ENTRY)
        if entry.counts:
            return entry.address
        if member not in self._configuration.members:
            return NOWHERE
        return self._configuration.addresses.get(member) or entry.address  # a restored log may have no addresses

    def _incarnation(self, member: str) -> int:
        """Return the incarnation bound to the member's id, or else the last one heard from; 0 if there is none.

        The leader is an exception: while this member catches up, its log may bind the id to an old incarnation.
        """
        if member == self.leader and member in self._led_as:
            return self._led_as[member]
        return self._configuration.incarnations.get(member) or next(reversed(self._reports.get(member, {})), 0)

    def _report(self, member: str) -> Report | None:
        return self._reports.get(member, {}).get(self._incarnation(member))

    def _is_proven(self, member: str, address: str) -> bool:
        return self.proofs.get(member, {}).get(address) == self._incarnation(member)

    def _claimed(self, member: str) -> str:
        """Return a member's reported address if it is reliable enough to commit; otherwise `NOWHERE`."""
        if member == self.member:
            return self.own
        configuration = self._configuration
        report = self._reports.get(member, {}).get(configuration.incarnations.get(member, -1))
        if report is None or not report.cluster or report.cluster != configuration.cluster:
            return NOWHERE
        return report.address
