"""Reads the log sizes of a local cluster, and the memory and CPU time of a process.

No public interface reports the size of a log or of its storage, and none should be added just for a benchmark. This is
the only module that uses private attributes for it.
"""

from __future__ import annotations

import mmap
from collections.abc import Iterable
from pathlib import Path

from quorate import KeyValue, LocalCluster, NodeStopped
from quorate.actors.runtime.gevent_actor import describe
from quorate.actors.storage.memory import MemoryStorage

STATM = Path("/proc/self/statm")  # Linux only; other systems report only the peak of a process


class CountingKeyValue(KeyValue):
    """A key-value store that counts its snapshots."""

    def __init__(self) -> None:
        super().__init__()
        self.snapshots = 0

    def snapshot(self) -> Iterable[bytes]:
        self.snapshots += 1
        return super().snapshot()


def lengths(cluster: LocalCluster) -> list[int]:
    """Return the number of entries in each node's log; raise `NodeStopped` if a node is down."""
    found = []
    for member in cluster.status():
        if member.raft is None:
            raise NodeStopped(member.id, None if member.failure is None else describe(member.failure))
        found.append(member.raft.last_index + 1 - member.raft.first_index)
    return found


def size_bytes(cluster: LocalCluster) -> int:
    """Return the size of the entries in all logs, in bytes; nodes that are down do not count."""
    actors = [cluster._nodes[member].supervisor._actor for member in cluster.members]
    return sum([entry.size_bytes for actor in actors if actor is not None for entry in actor._node.log._entries])


def stored_lengths(cluster: LocalCluster) -> list[int]:
    """Return the number of entries in the storage of each node."""
    storages = [cluster._nodes[member].storage for member in cluster.members]
    return [len(storage._entries) for storage in storages if isinstance(storage, MemoryStorage)]


def snapshots(cluster: LocalCluster) -> list[int]:
    """Return the number of snapshots that each node has taken; its machine must be a `CountingKeyValue`."""
    return [cluster.machine(member).snapshots for member in cluster.members]


def rss_bytes(pid: int | None = None) -> int:
    """Return the resident set size of a process, by default this one."""
    statm = STATM if pid is None else Path(f"/proc/{pid}/statm")
    return int(statm.read_text(encoding="ascii").split()[1]) * mmap.PAGESIZE


def load_average() -> float:
    """Return the machine's load over the last minute."""
    return float(Path("/proc/loadavg").read_text(encoding="ascii").split()[0])


def processor_s(pid: int) -> float:
    """Return the CPU time used so far by all threads of a process; Linux only."""
    threads = Path(f"/proc/{pid}/task").iterdir()
    return sum(int((thread / "schedstat").read_text().split()[0]) for thread in threads) / 1e9


def peak_rss_bytes(pid: int) -> int:
    """Return the highest RSS that a process has had."""
    fields = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return int(fields["VmHWM"].split()[0]) * 1024
