"""The public interface to the metrics of a local cluster."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from gevent import get_hub
from gevent.event import AsyncResult

from quorate.actors.lists import ALL
from quorate.raft.errors import InvalidConfig
from quorate.raft.storage.log import SPARE
from quorate.raft.storage.segment import number_of
from quorate.system.files import allocated_bytes

from .node import NodeMetrics
from .process import LoopMetrics, ProcessMetrics
from .registry import Histogram, Registry, Sample
from .selection import UnknownMetric, selected

if TYPE_CHECKING:
    from .statsd import StatsdSink

TIMEOUT_S = 1.0


class Metrics:
    """Metrics of the nodes in this process, and of the process itself; `docs/metrics.md` lists them.

        metrics = Metrics(statsd="127.0.0.1:8125")
        with LocalCluster(3, metrics=metrics) as cluster:
            cluster.put("greeting", "hello")
            print(metrics.text())

    An instance serves one cluster at a time. Counters keep their values if another cluster reuses the instance.

    Args:
        statsd: the address of a statsd daemon, as "host:port". Metrics are sent there over UDP every ten seconds.
        statsd_tags: whether to send labels as tags, which DogStatsD and the CloudWatch agent understand. By default
            their values become part of the metric names.
        statsd_metrics: which metrics to send to statsd, as a list of names and patterns: "raft_term,disk_*".
        node: the id of the only node in this process; empty if several nodes share the process metrics.

    Raises:
        InvalidConfig: `statsd` is not an address, or `statsd_metrics` names an unknown metric.

    Attributes:
        registry: all metric sources.
    """

    def __init__(
        self, statsd: str | None = None, *, statsd_tags: bool = False, statsd_metrics: str = ALL, node: str = ""
    ) -> None:
        self.registry = Registry()
        self.registry.add(node, ProcessMetrics())
        self._loop = LoopMetrics()
        self.registry.add(node, self._loop)
        self._nodes: dict[str, NodeMetrics] = {}
        self._statsd: StatsdSink | None = None
        if statsd is not None:
            from .statsd import StatsdSink

            try:
                names = selected(statsd_metrics)
            except UnknownMetric as error:
                raise InvalidConfig("statsd_metrics", statsd_metrics, error.bound) from None
            self._statsd = StatsdSink(self.registry, *_address(statsd), statsd_tags, names)
        self._is_in_use = False

    def text(self) -> str:
        """Return the current values in Prometheus text format. Call it in the cluster's thread."""
        from .prometheus import exposition

        return exposition(self.registry)

    # Called by the cluster

    def begin(self) -> None:
        """Start collecting metrics and, if configured, sending them to statsd.

        Raises:
            InvalidConfig: another cluster is using this instance.
        """
        if self._is_in_use:
            raise InvalidConfig("metrics", self, "a Metrics object that no other cluster is using")
        self._is_in_use = True
        self._loop.begin()
        if self._statsd is not None:
            self._statsd.begin()

    def end(self) -> None:
        """Stop collecting and sending metrics; a no-op if not started."""
        self._is_in_use = False
        self._loop.end()
        if self._statsd is not None:
            self._statsd.close()

    def of_node(self, id: str) -> NodeMetrics:
        """Return the metrics of a node, which persist across its restarts."""
        if id not in self._nodes:
            self._nodes[id] = NodeMetrics()
            self.registry.add(id, self._nodes[id])
        return self._nodes[id]

    def of_disk(self, id: str, directory: Path) -> Histogram:
        """Start reporting on a node's data directory, and return the histogram for its sync latency."""
        disk = DiskMetrics(directory)
        self.registry.add(id, disk)
        return disk.fsyncs

    def forget(self, id: str) -> None:
        """Drop the metrics of a node that has left the cluster."""
        self._nodes.pop(id, None)
        self.registry.remove(id)


def _address(text: object) -> tuple[str, int]:
    host, _, port = text.rpartition(":") if isinstance(text, str) else ("", "", "")
    if not host or not port.isdecimal() or not 0 < int(port) < 1 << 16:
        raise InvalidConfig("statsd", text, 'an address, such as "127.0.0.1:8125", or None')
    return host.removeprefix("[").removesuffix("]"), int(port)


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
            files = {entry.name: allocated_bytes(os.stat(entry)) for entry in os.scandir(self._directory)}
            disk = shutil.disk_usage(self._directory)
        except OSError:  # the directory does not exist yet, or a file was just deleted
            return
        self._sizes = {
            "disk_log_bytes": sum(size for name, size in files.items() if name == SPARE or number_of(name) is not None),
            "disk_data_bytes": sum(files.values()),
            "disk_free_bytes": disk.free,
            "disk_size_bytes": disk.total,
        }
