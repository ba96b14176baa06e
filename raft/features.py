"""Feature levels, which keep members of different releases compatible during a rolling upgrade (contract M10).

A release supports every level up to its own, and each heartbeat response reports that level to the leader. The level
*in force* is part of the configuration, so it is stored in the log and in snapshots, and log truncation restores the
previous level. A leader raises the level once all members that have joined support a higher one, so a new cluster rises
at once to the level that its bootstrapping members share. The new level takes effect when it is committed, and is never
lowered: from then on the log may hold entries that older releases do not understand.

A node therefore never stores a log at a level that it does not support. It refuses to start if it finds such a level in
its storage, and if it receives one, it stops before writing any of that data to disk.

Servers serve only from `MIN_LEVEL` on. A log below it is new, or comes from an earlier release. Its leader raises it
without the members that are absent, and through the log like any other rise: no member knows by itself which of its
stored entries are committed, so none could convert its own directory. A voter that is present, but pins or holds a
lower level, gets the leadership instead. The previous release can serve there, and this one says why it cannot.
"""

from . import errors
from .entries import CONFIGURATION

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .leader import Leader
    from .membership import Configuration
    from .node import Node

BASE_LEVEL = 1
"""The level at which every log begins, and that is assumed for a member that reports none."""

MIN_LEVEL = 7
"""The lowest level at which servers serve: that of the last release, the only other one that they mix with."""

FEATURE_LEVEL = 8
"""The highest level that this release supports. Raise it with the first change that older releases cannot handle."""

SCHEMA_LEVEL = 6
"""The first level at which the log records a typed machine's schema."""

RELEASE_LEVEL = 7
"""The first level at which the log says which code applies a typed machine's entries."""

TRANSACTION_LEVEL = 8
"""The first level at which a typed machine's command takes effect completely or not at all."""

STOP_LEVEL = 8
"""The first level at which a configuration may have a root and a stop."""

TIME_LEVEL = 8
"""The first level at which the log tells the store the time of day."""

READ_LEASE_LEVEL = 8
"""The first level at which every leader holds the replies to cache writes, so that hosts may take read leases."""

HIGHEST_LEVEL = 10_000


def is_level(value: object) -> bool:
    """Whether a value is a valid feature level."""
    return type(value) is int and BASE_LEVEL <= value <= HIGHEST_LEVEL


class Features:
    """Tracks the cluster's active feature level, as known to one node.

    Raises:
        ProgramTooOld: the stored data has a feature level that this node does not support.

    Attributes:
        level: the level in force, once it is committed and on the local disk; after a restart it starts at the newest
            snapshot's level. The effect of an entry must not depend on this value, because members apply the same entry
            at different times.
        minimum: the level below which this node serves nothing as leader. Boards support no more than level 5, and
            serve at any.
        is_held: whether this node keeps the level from rising, because it stands in, or its machine is not fit.
    """

    def __init__(self, node: "Node") -> None:
        self._node = node
        self.minimum = MIN_LEVEL if node.config.feature_level >= MIN_LEVEL else BASE_LEVEL
        self.is_held = False
        self.check(node.configuration)
        self.level = node.log.configurations.at(node.log.appliable_index).feature_level

    @property
    def offered(self) -> int:
        """The highest level that this node agrees to."""
        return (self._node.configuration if self.is_held else self._node.config).feature_level

    def check(self, configuration: "Configuration") -> None:
        """Stop the node if it does not support the configuration's feature level.

        Raises:
            ProgramTooOld: the node must be stopped.
        """
        supported = self._node.config.feature_level
        if configuration.feature_level > supported:
            raise errors.ProgramTooOld(configuration.feature_level, supported)

    def follow_commit(self) -> None:
        """Adopt the feature level of newly committed configurations."""
        log = self._node.log
        level = log.configurations.at(log.appliable_index).feature_level
        if level > self.level:
            self.level = level
            self._node.tracer.feature_level_raised(level)


class Upgrade:
    """Raises the cluster's feature level once all members that have joined support a higher one; runs on the leader."""

    def __init__(self, leader: "Leader", now: int) -> None:
        self._leader = leader
        self._elected_ms = now

    def advance(self, now: int) -> None:
        """Raise the feature level to the highest that those members support, or else to the minimum.

        Silent members get an election timeout to report, so that a new cluster need not begin at the minimum.

        Must not be called during a membership change (contract M2).
        """
        leader = self._leader
        node = leader.node
        configuration = node.configuration
        if node.features.offered <= configuration.feature_level:
            return
        level = min([self._supported_by(member, now) for member in configuration.members])
        if level < node.features.minimum and (level or self._has_waited(now)) and not self._objector(now):
            level = node.features.minimum
        if level > configuration.feature_level:
            leader.append(CONFIGURATION, configuration.replaced(feature_level=level).encode(), now)

    def give_way(self, now: int) -> None:
        """Transfer the leadership to a voter that keeps this leader from serving."""
        leader = self._leader
        node = leader.node
        if not node.configuration.feature_level < node.features.minimum <= node.features.offered:
            return
        objector = self._objector(now)
        if objector and self._has_waited(now) and node.transfer is None:
            progress = leader.progress[objector]
            if progress.restoring is None and not progress.no_room:
                leader.transfers.begin(0, objector, now)

    def _has_waited(self, now: int) -> bool:
        return now - self._elected_ms >= self._leader.node.config.election_timeout_ms

    def _objector(self, now: int) -> "str | None":
        """Return a member that could lead, and reports less than the minimum level."""
        node = self._leader.node
        for member in node.configuration.voters:
            if node.configuration.may_lead(member) and 0 < self._supported_by(member, now) < node.features.minimum:
                return member
        return None

    def waits_for(self, now: int) -> "tuple[str, ...]":
        """Return the members that block an upgrade to the leader's supported level, sorted."""
        node = self._leader.node
        wanted = node.config.feature_level
        if wanted <= node.configuration.feature_level:
            return ()
        return tuple([member for member in node.configuration.members if self._supported_by(member, now) < wanted])

    def _supported_by(self, member: str, now: int) -> int:
        """Return the highest feature level that a member is known to support, 0 if unknown.

        An unresponsive member counts as unknown: it may be restarting with another release.
        """
        leader = self._leader
        if member == leader.node.id:
            return leader.node.features.offered
        if not leader.node.configuration.has_joined(member):
            return leader.node.config.feature_level
        return leader.progress[member].feature_level if leader.hears(member, now) else 0
