"""What a client knows about its cluster's members, and how their reports change that. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

from quorate.raft.errors import InvalidConfig
from quorate.raft.membership import MAX_MEMBERS

if TYPE_CHECKING:
    from .node import About


class Contact(NamedTuple):
    """How to reach a member.

    Attributes:
        address: its client address; empty if no report has contained it.
        keys: the public keys that it may have; empty without CURVE.
    """

    address: str
    keys: list[str]


class MemberList(NamedTuple):
    """The members of one cluster. Immutable, so that threads can share it.

    Attributes:
        cluster: the cluster's id; 0 if no report has contained it.
        commit_index: the commit index of the newest report.
        contacts: at most `MAX_MEMBERS` members, by id.
    """

    cluster: int
    commit_index: int
    contacts: Mapping[str, Contact]

    def merge(self, cluster: int, report: About) -> MemberList:
        """Return the list after a report from a member of `cluster`. A report from another cluster starts a new list.

        Only the newest report decides who is a member: a lagging member would bring back removed members, and drop
        their replacements. An older report can only fill in missing addresses, and add the leader that it follows.
        """
        if cluster != self.cluster:
            return MemberList(cluster, 0, {}).merge(cluster, report) if cluster else self
        # The addresses from a node without a configuration are only better than nothing.
        is_newest = report.commit_index >= self.commit_index if report.members else not self.contacts
        ids = (report.members or report.addresses) if is_newest else self.contacts
        leader = [] if report.leader is None else [report.leader]
        contacts = {}
        for id in list(dict.fromkeys([*leader, *ids]))[:MAX_MEMBERS]:
            known = self.contacts.get(id, Contact("", []))
            reported = Contact(report.addresses.get(id, ""), report.keys.get(id, []))
            first, second = (reported, known) if is_newest or id in leader else (known, reported)
            contacts[id] = Contact(first.address or second.address, first.keys or second.keys)
        return MemberList(cluster, max(self.commit_index, report.commit_index), contacts)


class Discovery:
    """The knowledge that all of a client's cores share, so that a core that starts late, or has slept, is up to date.

    Cores in different threads replace the attributes without a lock. The next report repairs a lost update.

    Attributes:
        is_enabled: whether the client may connect to addresses other than its endpoints.
        cluster: the id of the cluster that has served the client; 0 before that.
        members: the newest member list.
    """

    def __init__(self, is_enabled: bool = True) -> None:
        self.is_enabled = is_enabled
        self.cluster = 0
        self.members = MemberList(0, 0, {})

    @classmethod
    def of(cls, discover: bool | Discovery) -> Discovery:
        """Interpret a client's `discover` argument. A client passes its own instance to the clients that it creates."""
        if isinstance(discover, Discovery):
            return discover
        if type(discover) is not bool:
            raise InvalidConfig("discover", discover, "True or False")
        return cls(discover)

    def learn(self, cluster: int, report: About) -> None:
        """Merge a member's report, unless it belongs to another cluster than the one that has served the client."""
        if self.is_enabled and self.cluster in (0, cluster):
            self.members = self.members.merge(cluster, report)
