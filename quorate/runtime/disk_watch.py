"""Logs when a member's disk stalls, and when it recovers."""

from __future__ import annotations

from quorate.actors.log import logger

from .ports import Disk

HANGS_S = 5.0


class DiskWatch:
    """Detects disk stalls. Checked after the node's batches, which heartbeats trigger even on an idle node."""

    def __init__(self, directory: object, disk: Disk) -> None:
        self._directory = directory
        self._disk = disk
        self._stall_reported = False

    def look(self) -> None:
        """Log if the disk has stalled or recovered since the last call."""
        hangs = self._disk.hangs_s > HANGS_S
        if hangs == self._stall_reported:
            return
        self._stall_reported = hangs
        if hangs:
            logger.warning(
                "the disk has not completed a write for {:g} s; check the disk of {}. Until it does, this member "
                "acknowledges nothing",
                HANGS_S,
                self._directory,
            )
        else:
            logger.info("the disk is completing writes again")
