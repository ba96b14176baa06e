"""Deliberate bugs in how storage that fails, and clocks that are wrong, are dealt with.

Some of them are bugs of the simulated disk itself: it stands for the storage code, whose promises (see
`raft/driver/ports.py`) the core relies on, and the checker must notice when they are broken. Others are bugs of the
storage code itself, which works on the disks of some runs.
"""

from __future__ import annotations

from .mutation import Mutation, in_actors, in_core


def in_disk(name: str, before: str, after: str, test: str = "") -> Mutation:
    return Mutation(name, (("transport_sim/world/disk.py", before, after),), test)


def in_storage(name: str, file: str, before: str, after: str) -> Mutation:
    return Mutation(name, ((f"raft/storage/{file}.py", before, after),))


STORAGE_AND_CLOCKS = (
    in_storage("corrupt identity is trusted", "identity", " or not is_sealed(data[12:], version)", ""),
    in_storage("start fails on a full disk", "renewal", "if error.errno not in _NO_SPACE:", "if error.errno:"),
    in_storage("clean shutdown writes no sync mark", "store", "        if self.wants_mark:\n", "        if False:\n"),
    in_storage("old snapshots are never deleted", "store", "KEPT_SNAPSHOTS = 2", "KEPT_SNAPSHOTS = 2000"),
    in_storage("old segments are never deleted", "store", "        operations += self._purge()\n", ""),
    in_storage("ballast does not grow with the state", "store", "        self._snapshot_bytes = writer.size\n", ""),
    in_storage("restart discards a partial download", "snapshots", "    received.resume(disk)\n", ""),
    in_core(
        "node continues after its disk has failed", "driver/actor", "        raise StorageFailed(message.reason)\n", ""
    ),
    in_disk(
        "sync that failed is repeated, and what it was to sync is gone",
        "        if power_cycle != self._power_cycles or self._breaks():\n            return\n",
        "        if power_cycle != self._power_cycles:\n            return\n"
        "        if self.fails:\n"
        "            self.fails = False\n"
        "            self._in_flight = deque(write for write in self._in_flight if write.number != number)\n"
        "            self._tell(Persisted(number))\n"
        "            return\n"
        "        if self._breaks():\n            return\n",
    ),
    in_disk(
        "what lies behind a tear is read",
        "write.entries[: int(share * len(write.entries))]",
        "write.entries[int(share * len(write.entries)) :]",
    ),
    in_disk(
        "crash keeps a write and loses the one before",
        "        for _ in range(self._rng.between(0, len(self._in_flight))):\n"
        "            self._make_durable(self._in_flight.popleft())\n",
        "        for _ in range(self._rng.between(0, len(self._in_flight))):\n"
        "            self._make_durable(self._in_flight.pop())\n",
    ),
    in_storage(
        "storage starts and writes nothing again",
        "store",
        "            renew(disk, found)\n",
        "            pass\n",
    ),
    in_disk("node starts from damaged storage", "        if self.is_damaged:\n", "        if False:\n"),
    in_disk(
        "new disk with the old incarnation",
        "        self.incarnation = self._rng.between(1, (1 << 53) - 1)\n",
        '        self.incarnation = getattr(self, "incarnation", 0) or self._rng.between(1, (1 << 53) - 1)\n',
        "tests/transport_sim/test_disk.py",
    ),
    in_storage(
        "hard state written before the entries that it must follow",
        "store",
        "                operations += log.flush(True)\n                operations += self._vote(write)\n",
        "                operations += self._vote(write)\n",
    ),
    in_storage(
        "directory not synced after a snapshot is renamed",
        "snapshots",
        "(RENAME, self.part, self._name), (SYNC_DIRECTORY,)]",
        "(RENAME, self.part, self._name)]",
    ),
    in_storage(
        "batch reported durable before it is synced",
        "log",
        "        synced = self.synced[1] if self.synced[0] == newest.number else HEADER_BYTES\n",
        "        synced = self.offset + BATCH_BYTES + len(data)\n",
    ),
    in_core(
        "log cut off before the snapshot is durable",
        "driver/snapshot_schedule",
        "        self._storage.save_snapshot(snapshot, ",
        "        self._node.snapshots.saved(snapshot)\n        self._storage.save_snapshot(snapshot, ",
    ),
    in_core("command accepted without capacity", "leader", "            if size > free or (", "            if ("),
    in_core("append accepted without capacity", "follower", "node.disk_space.fitting(entries)", "entries"),
    in_core(
        "late rejection counts as a loss of acknowledged entries",
        "progress",
        "        return prev_index <= self.match_index and round > self.matched_round\n",
        "        return prev_index <= self.match_index\n",
    ),
    Mutation(
        "hard state is not synced with interval syncing",
        (
            (
                "transport_sim/world/disk.py",
                "        if write.term is not None:\n",
                "        if write.term is not None:\n            self.unsynced_ballot = self.term, self.vote\n",
            ),
            (
                "transport_sim/world/disk.py",
                "        if taken:\n",
                '        self.term, self.vote = getattr(self, "unsynced_ballot", (self.term, self.vote))\n'
                "        if taken:\n",
            ),
        ),
    ),
    Mutation(
        "storage that syncs at intervals never does",
        (
            (
                "actors/storage/batches.py",
                "                self._alarm = self._alarms.after(interval_ms * 1000, self._sync)\n",
                "                pass\n",
            ),
        ),
    ),
    in_storage(
        "hard state is replaced before earlier writes are synced",
        "store",
        "                operations += log.flush(True)\n                operations += self._vote(write)\n",
        "                operations += log.flush(sync)\n                operations += self._vote(write)\n",
    ),
    in_actors(
        "batch that was only written is reported durable",
        "storage/batches",
        "        if self._policy is ALWAYS:\n            self._store.synced(position)\n",
        "        self._store.synced(position)\n",
    ),
    Mutation(
        "snapshot cut short by a full disk counts as complete",
        (
            (
                "actors/storage/transfers.py",
                "        if is_here and number < len(operations):\n",
                "        if False:\n",
            ),
        ),
        "tests/transport_sim/test_stored_disk.py::test_member_without_snapshot_space_votes_and_catches_up_later",
    ),
    in_core("restart forgets the vote", "node", "        self.vote = restored.vote\n", "        self.vote = None\n"),
    in_core(
        "time runs backwards",
        "node",
        "        if now > self.now:\n",
        "        if True:\n",
        "tests/raft/test_node.py",
    ),
    in_core(
        "lease longer than the voters have promised",
        "leader",
        "        promise_ms = min(message.promise_ms, config.election_timeout_ms)\n",
        "        promise_ms = config.election_timeout_ms\n",
    ),
)
