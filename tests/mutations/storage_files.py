"""Deliberate bugs that a whole simulation would meet too seldom or not at all: each names the test that must fail.

Most are bugs of the storage, which other tests put on a disk that loses power between any two operations.
"""

from __future__ import annotations

from .mutation import Mutation

CRASHES = "tests/storage/test_crashes.py"
ROT = "tests/storage/test_rot.py"
DOWNLOADS = "tests/transport_sim/test_scenarios_snapshots.py"
DIRECTORY = "tests/actors/test_directory_storage.py"
CACHE = "tests/storage/test_cache.py"
STARTS = "tests/storage/test_interrupted_starts.py"
WORK = "tests/transport_zmq/test_work.py"
OWNERSHIP = "tests/actors/test_ownership.py"

TORN_TAIL_STAYS = (
    (
        "raft/storage/renewal.py",
        "        if window.read(begin, size) != bytes(size):\n",
        "        if False:\n",
    ),
    (
        "raft/storage/renewal.py",
        "    if not is_in_one_block or found.torn_tail is not None:\n",
        "    if not is_in_one_block:\n",
    ),
    ("raft/storage/scan.py", "            if synced < self.synced:\n", "            if synced < 0:\n"),
)


def in_storage(name: str, file: str, before: str, after: str, test: str = CRASHES) -> Mutation:
    return Mutation(name, ((f"raft/storage/{file}.py", before, after),), test)


def in_downloads(name: str, file: str, before: str, after: str) -> Mutation:
    return Mutation(name, ((f"raft/{file}.py", before, after),), DOWNLOADS)


STORAGE_FILES = (
    in_storage(
        "both copies of the hard state are synced together",
        "ballot",
        "            (WRITE, FILE, 0, data),\n            (SYNC, FILE),\n",
        "            (WRITE, FILE, 0, data),\n",
    ),
    in_storage(
        "entries are written before the hard state of their term",
        "store",
        "                operations += self._vote(write)\n",
        "                later = self._vote(write)\n"
        "                log.append(write.entries)\n"
        "                operations += log.flush(True) + later\n"
        "                continue\n",
    ),
    in_storage(
        "a new name is not made durable",
        "snapshots",
        "(RENAME, self.part, self._name), (SYNC_DIRECTORY,)]",
        "(RENAME, self.part, self._name)]",
    ),
    in_storage(
        "a batch records itself as durable",
        "log",
        "        header = encode_batch(where, len(data), count, synced, self._written)\n",
        "        synced = self.offset + BATCH_BYTES + len(data)\n"
        "        header = encode_batch(where, len(data), count, synced, self._written)\n",
    ),
    Mutation(
        "the remains of a torn batch are not wiped",
        TORN_TAIL_STAYS,
        CRASHES + "::test_batches_after_a_torn_batch_do_not_reappear_when_the_log_regrows",
    ),
    in_storage(
        "the end of the log is written again where it was",
        "renewal",
        "    if not is_in_one_block or found.torn_tail is not None:\n",
        "    if False:\n",
        CACHE,
    ),
    in_storage(
        "what was received of a snapshot is not written again",
        "renewal",
        "    if found.received is not None:\n        _renew_received(",
        "    if False:\n        _renew_received(",
        CACHE,
    ),
    in_storage(
        "a new directory is closed before its names are durable",
        "store",
        "HardState(1, 0, None, 0)))\n    perform(disk, log.begin_segment())\n",
        "HardState(1, 0, None, 0)))\n    perform(disk, log.begin_segment())\n"
        "    perform(disk, closing.note(identity.incarnation, 1, log.position))\n",
        CRASHES + "::test_directory_creation_resumed_after_a_kill_survives_power_loss",
    ),
    in_storage(
        "the cache is believed when it shows that the segment before was cleared",
        "renewal",
        "    if not is_new and found.batches == 1:\n",
        "    if False:\n",
        STARTS,
    ),
    in_storage(
        "wiping a torn tail also writes to empty regions",
        "renewal",
        "        if window.read(begin, size) != bytes(size):\n",
        "        if True:\n",
        STARTS,
    ),
    in_storage(
        "the next segment has its name before it is durable",
        "renewal",
        "        (SYNC, NEW_FILE),\n",
        "",
        CACHE,
    ),
    in_storage(
        "a segment is read further than the next one says",
        "scan",
        "self.end < self._limit:",
        "self.end:",
        CACHE,
    ),
    Mutation(
        "a clean stop is still trusted after a later crash",
        (
            ("raft/storage/store.py", "            perform(disk, [(DELETE, closing.FILE)])\n", "            pass\n"),
            ("raft/storage/closing.py", "len(expected) + 1) == expected", "12) == expected[:12]"),
        ),
        CACHE,
    ),
    in_storage(
        "a torn tail is read as log entries at the next start",
        "scan",
        "            if synced < self.synced:\n",
        "            if synced < 0:\n",
        CACHE,
    ),
    in_storage(
        "a segment that was begun twice stops the node",
        "recovery",
        "if is_newest and header.previous_end < scanned.end and is_empty_segment(",
        "if is_newest and header.previous_end < 0 and is_empty_segment(",
        CACHE,
    ),
    in_storage(
        "a configuration entry is not synced",
        "store",
        "    return CONFIGURATION in [entry.kind for entry in entries]\n",
        "    return False\n",
        "tests/transport_sim/test_sync_policies.py::test_a_former_sole_voter_does_not_elect_itself_after_a_power_loss",
    ),
    in_storage(
        "the log is purged by the newest snapshot",
        "store",
        "        oldest = int(self._snapshots[0][:20])\n",
        "        oldest = int(self._snapshots[-1][:20])\n",
        ROT,
    ),
    in_storage(
        "pieces of a download are not looked at after a crash",
        "snapshots",
        "            if len(content) < PIECE_BYTES or data[:_PIECE_HEADER_BYTES] != header:\n",
        "            if len(content) < PIECE_BYTES or not header:\n",
        DIRECTORY,
    ),
    in_storage(
        "a received snapshot is not compared with its fingerprint",
        "snapshots",
        "        return self.fingerprint == self.expected\n",
        "        return True\n",
        DIRECTORY,
    ),
    in_downloads(
        "download resumes from a leader that has other bytes",
        "snapshot",
        "return self.fingerprint == fingerprint and self.snapshot == snapshot",
        "return self.snapshot == snapshot",
    ),
    in_downloads(
        "download resumes beyond what the disk has kept",
        "snapshots",
        "        self.download = restored.download\n",
        "        self.download = restored.download\n"
        "        if self.download is not None:\n"
        "            self.download.size_bytes += 200\n",
    ),
    in_downloads(
        "download restarts with another leader",
        "snapshots",
        "        if download is None or not download.is_of(chunk.snapshot, chunk.fingerprint):\n",
        "        if download is None or self._source != chunk.sender:\n",
    ),
    Mutation(
        "download resumes with another snapshot",
        (
            (
                "raft/snapshot.py",
                "return self.fingerprint == fingerprint and self.snapshot == snapshot",
                "return self.fingerprint == fingerprint",
            ),
        ),
        "tests/raft/test_snapshots.py",
    ),
    Mutation(
        "a departing member deletes unrelated files in its directory",
        (("actors/storage/ownership.py", "for name in member_files(disk.directory):", "for name in disk.names():"),),
        OWNERSHIP,
    ),
    Mutation(
        "a member starts in another owner's directory",
        (("actors/storage/factories.py", "            check_may_begin(folder)\n", "            pass\n"),),
        OWNERSHIP,
    ),
    Mutation(
        "an inline write is also reported, which costs a batch",
        (
            (
                "actors/storage/batches.py",
                "        self._settle(position)\n        self._alarms.soon(self._maintain)\n        return True\n",
                "        self._written([write], position)\n        return True\n",
            ),
        ),
        WORK,
    ),
)
