"""Releases with different feature levels, installed per host and upgraded one by one (contract M10).

Each new release also has a newer version of the state machine (contract M15). A node that supports less than
`MIN_LEVEL` stands in for a board, or for a release before 0.4.0, whose directories must still open.
"""

from __future__ import annotations

from collections.abc import Mapping

from quorate.raft.config import Config
from quorate.raft.errors import ProgramTooOld
from quorate.raft.features import BASE_LEVEL, FEATURE_LEVEL, MIN_LEVEL
from quorate.raft.log import Log
from quorate.raft.membership import Configuration
from quorate.raft.node import Node
from quorate.raft.ready import Restored

from .checker_state import InvariantError

LATEST = FEATURE_LEVEL
"""The highest feature level in a simulation."""

SETUP_LEVEL = 5
"""The feature level of the first release whose leaders set up a new cluster's state machine."""

MACHINES = 3
"""The highest version of the state machine in a simulation."""


class InstalledReleases:
    """The release installed on each host.

    Args:
        config: the config that all nodes share; only the supported feature level varies by host.
        levels: the feature level of each host's initial release, 1 to `LATEST`. If empty, all hosts run the current
            release.
        machines: the number of state machine versions. All hosts start with the first.

    Attributes:
        differ: whether hosts run different releases.
    """

    def __init__(self, config: Config, levels: Mapping[str, int], machines: int = MACHINES) -> None:
        self.differ = bool(levels)
        self._config = config
        known = range(BASE_LEVEL, LATEST + 1) if self.differ else ()
        self._configs = {level: config.replaced(feature_level=level) for level in known}
        self._first = dict(levels)
        self._levels = dict(levels)
        self._last_machine = machines
        self._machines: dict[str, int] = {}

    @property
    def are_outdated(self) -> bool:
        """Whether a host has a release below `MIN_LEVEL`."""
        return min(self._levels.values(), default=LATEST) < MIN_LEVEL

    def config(self, id: str) -> Config:
        return self._configs[self._levels[id]] if self.differ else self._config

    def machine(self, id: str) -> int:
        """Return the newest state machine version in this host's release."""
        return self._machines.get(id, 1)

    def has_setup(self, id: str) -> bool:
        """Whether this host's release sets up the state machine of a new cluster."""
        return self.config(id).feature_level >= SETUP_LEVEL

    def older_config(self, level: int) -> Config | None:
        """Return the config of a release that does not support `level`, or None if there is none."""
        return self._configs.get(level - 1)

    def check_downgrade_refused(self, id: str, restored: Restored, known: Configuration | None) -> None:
        """Check that a release too old for the data on the disk refuses to start (contract M10)."""
        if not self.differ:
            return
        level = Log.restored(restored, Configuration.first(id, known)).configurations.newest.feature_level
        older = self.older_config(level)
        if older is None:
            return
        try:
            Node(id, known, older, restored)
        except ProgramTooOld as error:
            if error.level != level:
                raise InvariantError("M10", f"{id} asks for feature level {error.level}, but needs {level}") from None
            return
        raise InvariantError(
            "M10", f"a release that is too old starts on the disk of {id}, which needs feature level {level}"
        )

    def upgrade(self, id: str, level: int | None = None) -> None:
        """Install the first release that supports `level` on a host, or else the next one that mixes with its own."""
        if level in (None, LATEST):
            self.upgrade_machine(id, self._last_machine if level == LATEST else self.machine(id) + 1)
        if self.differ:
            own = self._levels[id]
            following = min(own + 1, MIN_LEVEL - 1 if own < MIN_LEVEL else LATEST)
            self._levels[id] = following if level is None else max(level, own)

    def replace_all(self, levels: Mapping[str, int]) -> None:
        """Install these releases, which the hosts also get back when they are replaced."""
        self._first = dict(levels)
        for id, level in levels.items():
            self.upgrade(id, level)

    def upgrade_machine(self, id: str, version: int) -> None:
        """Install a release with at least this version of the state machine."""
        self.install_machine(id, max(version, self.machine(id)))

    def install_machine(self, id: str, version: int) -> None:
        """Install a release with this version of the state machine, or else the last one."""
        self._machines[id] = min(version, self._last_machine)

    def put_back(self, id: str) -> None:
        """Reinstall the initial release, because the host was replaced."""
        if self.differ:
            self._levels[id] = self._first[id]
        self._machines.pop(id, None)
