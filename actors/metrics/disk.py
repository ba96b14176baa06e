"""Metrics of a data directory."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from gevent import get_hub
from gevent.event import AsyncResult

from raft.storage.log import SPARE
from raft.storage.segment import number_of

from .registry import Histogram, Sample

BLOCK_BYTES = 512  # unit of st_blocks on every file system
TIMEOUT_S = 1.0


class DiskMetrics:
    """A `Source` for the size of a data directory and the sync latency of its disk.

    Sizes are read in a thread, so a stalled disk does not block the event loop; the last known values are reported.

    Attributes:
        fsyncs: the sync latency histogram, to assign to `DirectoryStorage.fsyncs`.
    """

    def __init__(self, directory: Path) -> None:
        self.fsyncs = Histogram("disk_wal_fsync_duration_seconds")
        self._directory = directory
        self._sizes: dict[str, int] = {}
        self._asking: AsyncResult[None] | None = None

    def samples(self) -> Iterator[Sample]:
        yield Sample("disk_wal_fsync_duration_seconds", self.fsyncs)
        if self._asking is None or self._asking.ready():
            self._asking = get_hub().threadpool.spawn(self._ask)
        self._asking.wait(TIMEOUT_S)
        for name, size in self._sizes.items():
            yield Sample(name, size)

    def _ask(self) -> None:
        try:
            files = {entry.name: entry.stat().st_blocks * BLOCK_BYTES for entry in os.scandir(self._directory)}
            disk = os.statvfs(self._directory)
        except OSError:  # the directory does not exist yet, or a file was just deleted
            return
        self._sizes = {
            "disk_log_bytes": sum(size for name, size in files.items() if name == SPARE or number_of(name) is not None),
            "disk_data_bytes": sum(files.values()),
            "disk_free_bytes": disk.f_bavail * disk.f_frsize,
            "disk_size_bytes": disk.f_blocks * disk.f_frsize,
        }
