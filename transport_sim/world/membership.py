"""The checker's view of the membership, decoded from the log without any of the core's code.

The checker compares the core's configurations with this view: voter sets, witnesses and each member's incarnation.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property

from quorate.raft.entries import Entry
from quorate.raft.membership import Configuration

_LEVEL = "level "


@dataclass(frozen=True)
class Membership:
    """The checker's own decoding of a configuration entry. For the attributes see `Configuration`."""

    voters: tuple[str, ...] = ()
    outgoing: tuple[str, ...] = ()
    learners: tuple[str, ...] = ()
    witnesses: tuple[str, ...] = ()
    incarnations: Mapping[str, int] = field(default_factory=dict)
    cluster: int = 0
    feature_level: int = 1
    root: int = 0
    stop_index: int = 0

    @classmethod
    def read(cls, data: bytes) -> Membership:
        """Decode a configuration entry: length-prefixed strings, first for the cluster, then for each member."""
        texts = []
        rest = data
        while rest:
            length, _, rest = rest.partition(b":")
            texts.append(rest[: int(length)].decode())
            rest = rest[int(length) :]
        level = int(texts.pop(0).removeprefix(_LEVEL)) if texts[0].startswith(_LEVEL) else 1
        root, stop_index = (int(texts.pop(0)[5:]) if texts[0][:5] == label else 0 for label in ("root ", "stop "))
        members = sorted(zip(texts[1::5], texts[2::5], texts[3::5], strict=True))
        voters, outgoing, learners, witnesses = (
            tuple(id for id, parts, _ in members if letter in parts) for letter in "volw"
        )
        bound = {id: int(incarnation) for id, _, incarnation in members if incarnation != "0"}
        return cls(voters, outgoing, learners, witnesses, bound, int(texts[0]), level, root, stop_index)

    @cached_property
    def members(self) -> tuple[str, ...]:
        """All members, of any kind."""
        return tuple(sorted({*self.voters, *self.outgoing, *self.learners}))

    @cached_property
    def voter_sets(self) -> tuple[tuple[str, ...], ...]:
        """The sets of voters; a quorum needs a majority of each."""
        return (self.voters, self.outgoing) if self.outgoing else (self.voters,)

    def counts(self, id: str, incarnation: int) -> bool:
        """Whether a vote from member `id` with this disk incarnation counts.

        The member must be a voter. Once the cluster has an id, the incarnation must also match the configuration.
        """
        is_voter = id in self.voters or id in self.outgoing
        return is_voter and (self.incarnations.get(id) == incarnation if self.cluster else True)

    def may_lead(self, id: str, incarnation: int) -> bool:
        """Whether member `id` with this disk incarnation may lead: its vote counts, and it is not a witness."""
        return self.counts(id, incarnation) and id not in self.witnesses

    def is_that_of(self, configuration: Configuration) -> bool:
        """Whether the core's `configuration` matches this membership."""
        return (
            self.voter_sets == configuration.voter_sets
            and self.voters == configuration.voters
            and self.outgoing == configuration.outgoing
            and self.learners == configuration.learners
            and self.witnesses == configuration.witnesses
            and self.members == configuration.members
            and self.incarnations == configuration.incarnations
            and self.cluster == configuration.cluster
            and self.feature_level == configuration.feature_level
            and (self.root, self.stop_index) == (configuration.root, configuration.stop_index)
        )


class MembershipHistory:
    """The configurations in a log, or in its committed part.

    Args:
        index: the index from which `membership` applies; 0 for the start of the log.
        membership: the earliest known membership.

    Attributes:
        newest_index, newest: the latest membership, committed or not, and its log index.
    """

    def __init__(self, index: int, membership: Membership) -> None:
        self._known: list[tuple[int, Membership]] = []
        self.begin(index, membership)

    def copy(self) -> MembershipHistory:
        copied = MembershipHistory(self.newest_index, self.newest)
        copied._known = list(self._known)
        return copied

    def at(self, index: int) -> Membership:
        """Return the membership in effect at an index."""
        return next((membership for since, membership in reversed(self._known) if since <= index), self._known[0][1])

    @property
    def all(self) -> list[Membership]:
        """All known memberships, oldest first."""
        return [membership for _, membership in self._known]

    def behind(self, membership: Membership) -> list[Membership]:
        """Return the memberships that come after `membership` in the log."""
        memberships = self.all
        return memberships[next(at for at in range(len(memberships)) if memberships[at] is membership) + 1 :]

    def index_before(self, index: int) -> int:
        """Return the index of the last configuration entry before `index`."""
        return next((since for since, _ in reversed(self._known) if since < index), 0)

    def since(self, index: int) -> list[Membership]:
        """Return the memberships whose entries come after `index`."""
        return [membership for since, membership in self._known if since > index]

    def append(self, entry: Entry) -> None:
        """Decode a new configuration entry and add its membership."""
        self.begin(entry.index, Membership.read(entry.data))

    def begin(self, index: int, membership: Membership) -> None:
        """Add a membership that applies from `index` on, as after a snapshot."""
        self._known.append((index, membership))
        self.newest_index, self.newest = index, membership

    def rebase(self, membership: Membership) -> None:
        """Replace the membership that precedes the log."""
        self._known[0] = 0, membership
        self.newest_index, self.newest = self._known[-1]

    def truncate(self, first: int) -> None:
        """Remove the memberships from entries at or after `first`."""
        while len(self._known) > 1 and self._known[-1][0] >= first:
            self._known.pop()
        self.newest_index, self.newest = self._known[-1]
