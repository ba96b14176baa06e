"""The feature level: what all members understand during a rolling upgrade (contract M10).

A release supports every level up to its own, and each heartbeat response reports that level to the leader. The level
*in force* is part of the configuration, so it is in the log and in snapshots, and a truncation restores the previous
one. A leader raises it once all members support a higher one. It takes effect when it is committed, and is never
lowered: from then on the log may hold entries that older releases do not understand.

A node therefore never holds a log of a level that it does not support. It refuses to start if it finds such a level in
its storage, and stops if it receives one, before any of it is on disk.
"""

from . import errors
from .entries import CONFIGURATION

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .leader import Leader
    from .membership import Configuration
    from .node import Node

BASE_LEVEL = 1
"""The level that every release supports, and that is assumed for a member that reports none."""

FEATURE_LEVEL = 5
"""The highest level that this release supports. Raise it with the first code that older releases cannot follow."""

HIGHEST_LEVEL = 10_000


def is_level(value: object) -> bool:
    """Whether a value is a valid level."""
    return type(value) is int and BASE_LEVEL <= value <= HIGHEST_LEVEL


class Features:
    """The feature level of one node.

    Raises:
        ProgramTooOld: the node's storage is of a level that it does not support.

    Attributes:
        level: the level in force, once committed and on this node's own disk; after a restart, that of the newest
            snapshot at first. A state machine must not make the effect of an entry depend on it, because members apply
            the same entry at different times.
    """

    def __init__(self, node: "Node") -> None:
        self._node = node
        self.check(node.configuration)
        self._known_index = node.log.appliable_index
        self.level = node.log.configurations.at(self._known_index).feature_level

    def check(self, configuration: "Configuration") -> None:
        """Stop the node if a configuration has a level that it does not support.

        Raises:
            ProgramTooOld: the node must be stopped.
        """
        supported = self._node.config.feature_level
        if configuration.feature_level > supported:
            raise errors.ProgramTooOld(configuration.feature_level, supported)

    def follow_commit(self) -> None:
        """Adopt the level of newly committed configurations."""
        log = self._node.log
        if log.appliable_index > self._known_index:
            self._known_index = log.appliable_index
            level = log.configurations.at(log.appliable_index).feature_level
            if level > self.level:
                self.level = level
                self._node.tracer.feature_level_raised(level)


class Upgrade:
    """Raises the feature level, on behalf of one leader."""

    def __init__(self, leader: "Leader") -> None:
        self._leader = leader

    def advance(self, now: int) -> None:
        """Raise the level as far as all members support; must not be called during a membership change (M2)."""
        leader = self._leader
        node = leader.node
        configuration = node.configuration
        level = node.config.feature_level
        if level <= configuration.feature_level:
            return
        for member in configuration.members:
            level = min(level, self._supported_by(member, now))
        if level > configuration.feature_level:
            leader.append(CONFIGURATION, configuration.replaced(feature_level=level).encode(), now)

    def waits_for(self, now: int) -> "tuple[str, ...]":
        """Return the members that keep the level below the one that the leader supports, sorted."""
        node = self._leader.node
        wanted = node.config.feature_level
        if wanted <= node.configuration.feature_level:
            return ()
        return tuple([member for member in node.configuration.members if self._supported_by(member, now) < wanted])

    def _supported_by(self, member: str, now: int) -> int:
        """Return the highest level that a member is known to support, 0 if unknown.

        A silent member counts as unknown: it may be restarting with another release.
        """
        leader = self._leader
        if member == leader.node.id:
            return leader.node.config.feature_level
        return leader.progress[member].feature_level if leader.hears(member, now) else 0
