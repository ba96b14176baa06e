"""Free space on a simulated disk with the real storage (contract D2).

`actors/storage/space.py` manages the reservations, as in a data directory.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from actors.storage.space import Reserve, carry_out
from raft.driver.actor import SpaceLeft
from raft.ready import Write
from raft.storage.store import exists

from .alarms import SimAlarms
from .space import Space

if TYPE_CHECKING:
    from .stored_disk import StoredDisk


class StoredSpace(Space):
    """Tracks the reserved space on one `StoredDisk`; `tell` posts to the node's mailbox."""

    def __init__(self, disk: StoredDisk, tell: Callable[[object], None], alarms: SimAlarms) -> None:
        super().__init__(tell, 0)
        self._disk = disk
        self._alarms = alarms
        self._reserve: Reserve | None = None

    def fill_reserve(self) -> None:
        """Reserve as much space as possible before the node starts."""
        store = self._disk.opened
        wanted = store.reserve()
        number = carry_out(self._disk.files, wanted)
        store.reserved(wanted[:number])
        self.is_full = number < len(wanted)

    def begin(self) -> None:
        """Report the reserved space to a starting node."""
        self._taken = self._promised = 0
        self._reserve = Reserve(self._disk.opened, self._disk.attempt, self._pass_on, self._alarms)
        self._reserve.begin(self.is_full)

    def _pass_on(self, report: object) -> None:
        assert isinstance(report, SpaceLeft)
        self._promised = max(self._promised, report.limit_bytes)
        self.is_full = report.is_full
        self._tell(report)

    def keep(self) -> None:
        """Replenish the reserved space."""
        if self._reserve is not None:
            self._reserve.keep()

    def end(self) -> None:
        if self._reserve is not None:
            self._reserve.close()
            self._reserve = None

    def written(self, write: Write) -> None:
        """Do nothing: the storage itself tracks its space."""

    def fill(self) -> None:
        """Fill the disk, so that files cannot grow. A new disk keeps enough space to create its data directory."""
        if exists(self._disk.files):
            self._disk.files.capacity = self._disk.files.used

    def make(self) -> None:
        """Free up disk space without notifying the node, which must detect the change itself."""
        self._disk.files.capacity = None
