"""The addresses of the members of a cluster, as one of them knows them (contract M11). It does no IO.

The configuration contains the members and the addresses that they had when it was written. Any member may have moved
since, even all at once; then they cannot elect a leader to write a new configuration. There are two newer sources:

1. the member itself: every frame contains its address, and it sends one at once when it has moved;
2. the settings with which this member is started: the *entries*. People rarely keep them up to date, so an entry counts
   only if it differs from that of the last start.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from actors.moved import names_of
from raft.changes import LEARNER, VOTER, Change
from raft.features import BASE_LEVEL
from raft.membership import Configuration

NOWHERE = ""
KEPT_REPORTS = 3  # for each member id: a member that was replaced may still send frames


class Entry(NamedTuple):
    """The address of one member in the settings of this one. There may be an entry for this member itself.

    Attributes:
        address: the address at the last start.
        counts: whether it was new at that start, and the cluster has committed nothing as new since.
    """

    address: str
    counts: bool = False


class Report(NamedTuple):
    """What a member says about itself in its frames.

    Attributes:
        address: its address.
        incarnation, cluster: its incarnation and the id of its cluster; 0 if it has none.
    """

    address: str
    incarnation: int
    cluster: int


class Moved(NamedTuple):
    """The members whose address differs from the configuration.

    Attributes:
        changes: changes that correct the configuration. Request them all at once: members may have swapped addresses.
        disputes: a list of (member, address, other): the member reports the address that another one has or reports.
    """

    changes: list[Change]
    disputes: list[tuple[str, str, str]]


class AddressBook:
    """Decides on the address of each member, from everything that is known about it.

    Args:
        member: the id of the member that this book belongs to.
        entries: the addresses in the settings of this start, by member id.
        remembered: the entries that an earlier start has stored, by member id.
        founding: the addresses with which the cluster was founded; used where no entry was stored.
        advertise: the address that this member reports, if the settings contain one; it overrides everything else.

    Attributes:
        advertise: as above.
        listens: the address on which this member listens; it reports this one if it knows no better. May be set.
        entries: the entries to store, by member id.
        level: returns the feature level in force; may be set.
        incarnation: of this member, 0 if unknown; may be set.
        leader: the leader as far as this member knows; may be set.
    """

    def __init__(
        self,
        member: str,
        entries: Mapping[str, str] | None = None,
        remembered: Mapping[str, Entry] | None = None,
        founding: Mapping[str, str] | None = None,
        advertise: str = NOWHERE,
    ) -> None:
        self.member = member
        self.advertise = advertise
        self.listens = NOWHERE
        self.level: Callable[[], int] = lambda: BASE_LEVEL
        self.incarnation = 0
        self.leader: str | None = None
        self._given = dict(entries or {})
        self._founding = dict(founding or {})
        self.entries = {id: Entry(address) for id, address in self._founding.items()} | dict(remembered or {})
        self._configuration = Configuration.unknown()
        self._last_index = 0  # of the log at the start
        self._has_news_of_itself = False  # whether the settings give this member a new address
        self._reports: dict[str, dict[int, Report]] = {}  # by member and incarnation, the latest last

    def begin(self, configuration: Configuration, last_index: int) -> None:
        """Find the entries that are new since the last start.

        Args:
            configuration: the configuration in force, committed or not.
            last_index: the index of the last entry in the log.
        """
        self._last_index = last_index
        # A member that has not joined yet learns the other addresses from the cluster. Only its own can be news.
        counts = set(self._given if configuration.members else self.entries.keys() & {self.member})
        for id, address in self._given.items():
            if id not in self.entries or self.entries[id].address != address:
                self.entries[id] = Entry(address, id in counts)
        known = {*configuration.members, *self._given}
        self.entries = {id: entry for id, entry in self.entries.items() if id in known}
        self._has_news_of_itself = self.member in self.entries and self.entries[self.member].counts
        self.follow(configuration)

    def follow(self, configuration: Configuration) -> None:
        """Note the configuration in force, committed or not."""
        self._configuration = configuration

    def settle(self, commit_index: int, committed: Configuration) -> bool:
        """Stop counting entries that the cluster has committed; return whether anything has changed.

        An entry still counts if the configuration merely contains another address. That address may be older than the
        entry, although this member has only just received it: if all members have moved, some of them may have lagged
        behind. The configuration is newer only if the member itself reports the same address.

        For the same reason the committed address of this member itself may become outdated after it was right, when the
        member has returned to an earlier address. Then its own entry counts again.

        Args:
            commit_index: the index up to which the log is known to be committed, and is durable here: after a crash the
                log must still have the addresses. While that is not beyond the end of the log at the start, the
                configuration may be very old.
            committed: the configuration as of that entry.
        """
        if commit_index <= self._last_index:
            return False
        before = dict(self.entries)
        for id, entry in before.items():
            if id == self.member and self._has_news_of_itself:
                self.entries[id] = Entry(entry.address, committed.addresses.get(id) not in (entry.address, self.own))
            elif id not in committed.members or committed.addresses.get(id) in (entry.address, self._confirmed(id)):
                self.entries[id] = Entry(entry.address)
        return self.entries != before

    @property
    def is_unsettled(self) -> bool:
        """Whether any entry overrides a committed address, or may have to do so again."""
        return any(entry.counts for entry in self.entries.values()) or (self._has_news_of_itself and self.has_moved)

    def hear(self, sender: str, address: str, incarnation: int, cluster: int) -> bool:
        """Note what a member reports about itself; return whether that is new."""
        report = Report(address, incarnation, cluster)
        reports = self._reports.setdefault(sender, {})
        if not address or reports.get(incarnation) == report:
            return False
        reports.pop(incarnation, None)
        reports[incarnation] = report
        if len(reports) > KEPT_REPORTS:
            del reports[next(iter(reports))]
        return True

    def forget(self, member: str) -> None:
        """Forget the reports of a node that is not a member."""
        self._reports.pop(member, None)

    def has_heard(self, member: str) -> bool:
        """Whether a member has reported its address since this one started."""
        return self._report(member) is not None

    def addresses(self, member: str) -> list[str]:
        """Return the possible addresses of a member, the most likely first, without outdated ones."""
        expected = self._expected(member)
        report = self._report(member)
        if report is None:
            return [expected] if expected else []
        is_first = self._is_displaced(member) or self._is_believed(member, report)
        places = [report.address, expected] if is_first else [expected, report.address]
        return [place for place in dict.fromkeys(places) if place]

    def namesake(self, member: str) -> str:
        """Return the address of another node that uses a member's id and must learn that it is taken, or `NOWHERE`."""
        bound = self._configuration.incarnations.get(member, 0)
        reports = [
            report for incarnation, report in self._reports.get(member, {}).items() if bound not in (0, incarnation)
        ]
        return reports[-1].address if reports and reports[-1].address not in self.addresses(member) else NOWHERE

    def is_replaced(self, member: str) -> bool:
        """Whether the last node that sent frames under a member's id has another disk than the member."""
        bound = self._configuration.incarnations.get(member, 0)
        return next(reversed(self._reports.get(member, {})), bound) not in (0, bound) and bound != 0

    @property
    def own(self) -> str:
        """The address that this member reports.

        That is the one in its last settings if the configuration does not contain it: after its removal, or while it
        reads in the log where an earlier member with its id was.
        """
        last = self.entries.get(self.member, Entry(NOWHERE))
        bound = self._configuration.incarnations.get(self.member, 0)
        is_earlier = bound != self.incarnation and 0 not in (bound, self.incarnation)
        expected = NOWHERE if is_earlier else self._expected(self.member)
        return self.advertise or expected or last.address or self.listens

    @property
    def has_moved(self) -> bool:
        """Whether the address of this member differs from the configuration."""
        return self.member in self._configuration.members and self.own != self._configured(self.member)

    def moved(self, reached: Callable[[str], str]) -> Moved:
        """Return the members whose address differs from the configuration.

        Args:
            reached: returns the address at which this member has reached another one, or itself; `NOWHERE` if it has
                not. An address that does not work must not replace one that does.
        """
        configuration = self._configuration
        said = {id: self._confirmed(id) for id in configuration.members}
        news = {id: place for id, place in said.items() if place not in (NOWHERE, self._configured(id))}
        places = {id: place for id, place in news.items() if reached(id) == place}
        while disputed := _disputed(configuration.addresses | places, places):
            for id in disputed:
                del places[id]  # the old address that it keeps may be one that another member has moved to
        addresses = configuration.addresses | places
        disputes = [
            (id, place, other)
            for id, place in news.items()
            if id not in places
            for other in configuration.members
            if other != id and place in (addresses.get(other), news.get(other))
        ]
        changes = [Change(id, VOTER if id in configuration.voters else LEARNER, place) for id, place in places.items()]
        return Moved(changes, disputes)

    def _expected(self, member: str) -> str:
        """Return the address of a member from the settings or the configuration, not from its own reports."""
        entry = self.entries.get(member)
        if entry is not None and (entry.counts or (member == self.member and self._has_news_of_itself)):
            return entry.address
        if entry is not None and member in self._configuration.members:
            return self._configured(member) or entry.address  # a power loss may have taken the address from the log
        return self._configured(member)

    def _configured(self, member: str) -> str:
        address: str = self._configuration.addresses.get(member, NOWHERE)
        return address

    def _report(self, member: str) -> Report | None:
        """Return the latest report of a member.

        If the configuration binds its id to an incarnation, only reports of that incarnation count, since a replaced
        node may still run elsewhere. The leader is an exception: while this member catches up with the log, its
        configuration may bind the leader to an incarnation of long ago.
        """
        reports = self._reports.get(member)
        if not reports:
            return None
        bound = self._configuration.incarnations.get(member, 0)
        report = reports.get(bound)
        return report if report is not None or (bound and member != self.leader) else reports[next(reversed(reports))]

    def _is_bound(self, member: str, report: Report) -> bool:
        """Whether a report certainly comes from this member of this cluster."""
        bound = (self._configuration.incarnations.get(member, 0), self._configuration.cluster)
        return bound == (report.incarnation, report.cluster) and 0 not in bound

    def _is_displaced(self, member: str, asked: tuple[str, ...] = ()) -> bool:
        """Whether another member is at the address where this one is expected, whatever the settings say.

        A member that may only repeat its first address counts as being there if it is displaced itself.

        Args:
            member: its id.
            asked: the members for which the answer depends on this one.
        """
        expected, asked = self._expected(member), (*asked, member)
        return any(
            not self._may_repeat(id, expected) or self._is_displaced(id, asked)
            for id in self._configuration.members
            if id not in asked and self._reported(id) == expected
        )

    def _is_believed(self, member: str, report: Report) -> bool:
        """Whether the address that a member reports is the most likely one.

        It is not if another member probably has that address: two may have been given the same one by mistake, and
        members that swap addresses both report the other's old one. Nor if the member may only be repeating its address
        from the foundation of the cluster, as programs of the base level do.
        """
        if self._may_repeat(member, report.address):
            return False
        return all(self._likely_place(id) != report.address for id in self._configuration.members if id != member)

    def _may_repeat(self, member: str, address: str) -> bool:
        is_other = member != self.member
        return is_other and self.level() == BASE_LEVEL and address == self._founding.get(member)

    def _confirmed(self, member: str) -> str:
        """Return the present address that a member reports itself, or `NOWHERE` if that is uncertain."""
        said = self._said(member)
        return NOWHERE if self._may_repeat(member, said) else said

    def _likely_place(self, member: str) -> str:
        """Return the last address that any node reported under a member's id, or else the one known from others."""
        if member == self.member:
            return self.own
        reports = self._reports.get(member)
        return reports[next(reversed(reports))].address if reports else self._expected(member)

    def _reported(self, member: str) -> str:
        """Return the address that a member reports, even if its id is not bound yet; `NOWHERE` if it reports none."""
        if member == self.member:
            return self.own
        report = self._report(member)
        return NOWHERE if report is None else report.address

    def _said(self, member: str) -> str:
        """Return the address that a member reports, or `NOWHERE` if the report may come from another node."""
        if member == self.member:
            return self.own
        report = self._report(member)
        return NOWHERE if report is None or not self._is_bound(member, report) else report.address


def _disputed(addresses: Mapping[str, str], places: Mapping[str, str]) -> list[str]:
    """Return the members in `places` that would get the address of another member."""
    return [id for id, place in places.items() if any(other != id and at == place for other, at in addresses.items())]


__getattr__ = names_of(__name__)  # names that were here
