"""Program versions of different feature levels, installed per machine and upgraded one by one (M10).

Each new program also has a newer version of the state machine (M15).
"""

from __future__ import annotations

from collections.abc import Mapping

from raft.config import Config
from raft.features import BASE_LEVEL

LATEST = 5
"""The highest feature level in a simulation; it may be above that of the real program."""


MACHINES = 3
"""The highest version of the state machine in a simulation."""


class ProgramConfig(Config):
    """The config of a future program."""

    program_level = LATEST


class Programs:
    """The program on each machine.

    Args:
        config: the config of every node, except for the supported feature level.
        levels: the feature level of the first program on each machine, from 1 to `LATEST`. If empty, all machines run
            the current program.
        machines: how many versions of the state machine there are. All machines begin with the first.

    Attributes:
        differ: whether machines run different programs.
    """

    def __init__(self, config: Config, levels: Mapping[str, int], machines: int = MACHINES) -> None:
        self.differ = bool(levels)
        self._config = config
        self._configs = {}
        if self.differ:
            settings = {name: value for name, value in vars(config).items() if name != "feature_level"}
            self._configs = {
                level: ProgramConfig(**settings, feature_level=level) for level in range(BASE_LEVEL, LATEST + 1)
            }
        self._first = dict(levels)
        self._levels = dict(levels)
        self._last_machine = machines
        self._machines: dict[str, int] = {}

    def config(self, id: str) -> Config:
        """Return the configuration a node on this machine starts with."""
        return self._configs[self._levels[id]] if self.differ else self._config

    def machine(self, id: str) -> int:
        """Return the newest version of the state machine that the program on this machine has."""
        return self._machines.get(id, 1)

    def older_config(self, level: int) -> Config | None:
        """Return the config of a program that supports only lower levels than `level`, or None if there is none."""
        return self._configs.get(level - 1)

    def upgrade(self, id: str, level: int | None = None) -> None:
        """Install the next program on a machine, or the first one that supports `level`."""
        if level in (None, LATEST):
            self.upgrade_machine(id, self._last_machine if level == LATEST else self.machine(id) + 1)
        if self.differ:
            self._levels[id] = min(self._levels[id] + 1, LATEST) if level is None else max(level, self._levels[id])

    def upgrade_machine(self, id: str, version: int) -> None:
        """Install a program that has this version of the state machine."""
        self._machines[id] = min(max(version, self.machine(id)), self._last_machine)

    def put_back(self, id: str) -> None:
        """Install the first program again, because the machine was replaced."""
        if self.differ:
            self._levels[id] = self._first[id]
        self._machines.pop(id, None)
