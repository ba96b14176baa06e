"""The memory that a local cluster and its process use at one moment, and the processor time of a process.

No public interface reports the size of a log or the length of a storage, and none should exist only for a benchmark. So
this module, and no other, looks inside.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from actors import KeyValue, LocalCluster, NodeStopped
from actors.runtime.gevent_actor import describe
from actors.storage.memory import MemoryStorage

STATM = Path("/proc/self/statm")  # Linux only; other systems report only the peak of a process


class CountingKeyValue(KeyValue):
    """The key-value store; `snapshots` counts how often it was asked for a snapshot."""

    def __init__(self) -> None:
        super().__init__()
        self.snapshots = 0

    def snapshot(self) -> Iterable[bytes]:
        """Return the contents, as the store does."""
        self.snapshots += 1
        return super().snapshot()


def lengths(cluster: LocalCluster) -> list[int]:
    """Return the number of entries in the log of each node.

    Raises:
        NodeStopped: a node is down; the text says why.
    """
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


def rss_bytes() -> int:
    """Return the physical memory of this process (its resident set), in bytes."""
    return int(STATM.read_text(encoding="ascii").split()[1]) * os.sysconf("SC_PAGE_SIZE")


def processor_s(pid: int) -> float:
    """Return the processor time that the threads of a process have taken so far, in seconds; Linux only."""
    threads = Path(f"/proc/{pid}/task").iterdir()
    return sum(int((thread / "schedstat").read_text().split()[0]) for thread in threads) / 1e9
