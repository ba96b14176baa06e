"""Storage in a data directory: the store plans the disk operations, and a thread performs them.

The thread works through a queue in order while the event loop keeps running. So syncs do not block the loop, and all
writes that arrive during one sync share the next sync. If a member is the only one on its event loop, and its disk is
faster than a hand-off to the thread, small writes are done inline.

On a full disk an operation waits in the thread, along with everything queued behind it. Only snapshots use unreserved
space: saving a local snapshot waits without delaying other work, and a download is aborted.
"""

from __future__ import annotations

import errno
import secrets
import stat
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from operator import itemgetter
from pathlib import Path
from typing import TYPE_CHECKING, Any

import gevent
from gevent.event import AsyncResult
from pykka import ActorRef

from quorate.actors.log import logger
from quorate.actors.runtime.native_threads import NativeEvent
from quorate.actors.runtime.slices import PAUSE_S, SLICE_S
from quorate.raft.driver.actor import StorageBroke
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import MAX_INCARNATION, Configuration
from quorate.raft.messages import SnapshotChunk
from quorate.raft.ready import Restored, Write
from quorate.raft.snapshot import ChunkRequest, Snapshot
from quorate.raft.storage import store
from quorate.raft.storage.disk import CREATE, SYNC
from quorate.raft.storage.files import BALLAST
from quorate.raft.storage.identity import Identity, read_identity
from quorate.raft.storage.log import SEGMENT_BYTES
from quorate.raft.storage.recovery import Recovered
from quorate.raft.storage.store import Store
from quorate.system import permissions

from . import first_limits, skipped, transfers
from .alarms import Alarm, LoopAlarms
from .batches import Batches
from .ownership import delete_stored
from .policy import ALWAYS, NEVER, SyncPolicy
from .real_disk import RealDisk, check_is_whole, needing_space, problem_of
from .space import RETRY_S, Reserve, carry_out, is_small
from .transfers import StoredContent, content_in_directory
from .worker import Worker

if TYPE_CHECKING:
    from quorate.actors.metrics.registry import Histogram
    from quorate.raft.storage.disk import Operations

CHECK_US = 1_000_000  # how often to check that the files are still in the directory

QUICK_S = 0.001
"""The maximum average latency of a fast disk. A round trip to a thread takes a quarter of this."""
ALONE_S = 0.0025
"""Like `QUICK_S`, for single-entry writes, during which the loop has little else to do."""
STALL_S = 0.02
"""A write this slow is a stall, and raises the number of consecutive fast writes required."""
AVERAGED_WRITES = 16
"""The window of the moving average; on a busy host, individual writes are slow by chance."""
QUICK_WRITES = 32
"""The minimum number of consecutive fast writes before the next is expected to be fast."""
MAX_QUICK_WRITES = 1 << 16
"""The cap on the number of consecutive fast writes required."""


class DirectoryStorage:
    """The stable storage of one member, in its data directory.

    Args:
        directory: the data directory; created if it is missing.
        node: the id of the member.
        first: the initial configuration if the member bootstraps a new cluster; None if it joins one. Ignored if the
            directory holds data. If the sync policy then deletes that data, the member joins instead of bootstrapping.
        segment_bytes: the size of a log segment. An entry that is larger than about half a segment never fits.
        may_wait: whether the event loop may block on a fast disk. Set it only if the loop serves no other member.
        limits: the session limits that apply at the start of the log. The directory stores them for later starts,
            unless it already has stored limits (see `first_limits`). None if the limits can never change.
        fsyncs: records the seconds taken to write and sync each batch.

    Attributes:
        store: the stored data; None until `load`.
    """

    def __init__(
        self,
        directory: Path,
        node: str,
        is_witness: bool = False,
        policy: SyncPolicy = ALWAYS,
        first: Configuration | None = None,
        segment_bytes: int = SEGMENT_BYTES,
        may_wait: bool = False,
        limits: SessionLimits | None = None,
        fsyncs: Histogram | None = None,
    ) -> None:
        self.directory = directory
        self.policy = policy
        self.store: Store | None = None
        self.fsyncs = fsyncs
        self.skipped: dict[int, int] = {}  # see `skipped.py`; set by `load`
        self._node = node
        self._is_witness = is_witness
        self._first = b"" if first is None else first.encode()
        self._segment_bytes = segment_bytes
        self._needed_bytes = 2 * segment_bytes + (1 << 20)  # a segment, its spare, and the small files
        self._limits = limits
        self._disk: RealDisk | None = None
        self._preloaded: Store | None = None
        self._worker = Worker()
        self._latency = DiskLatency()
        self._latency_alone = DiskLatency(alone=True)
        self._may_wait = may_wait
        self._mailbox: ActorRef[Any] | None = None
        self._has_failed = False
        self._is_closed = NativeEvent()  # tells the thread not to wait for space
        self._reserve: Reserve | None = None
        self._ballast_is_gone = False  # set by the thread: the ballast was deleted and not yet recreated
        self._is_full = False  # whether there was too little space to fill the reserve in `load`
        self._opening = 0  # generation counter; results from an earlier `open` are not reported
        self._batches: Batches | None = None
        self._next_check: Alarm | None = None
        self._saving: Any = None  # the greenlet that saves a snapshot of the state machine

    @property
    def incarnation(self) -> int:
        """The random id that the data directory got at creation; available after `load`."""
        return int(self._store.recovered.identity.incarnation)

    def lock(self) -> RealDisk:
        """Create and lock the directory, unless that has been done; raise `DirectoryInUse` if another node has it."""
        if self._disk is None:
            with needing_space(self.directory, self._needed_bytes):
                self._disk = RealDisk(self.directory)
        check_is_whole(self._disk)
        return self._disk

    def preload(self) -> None:
        """Lock the directory, and read its data for the next `load` while the loop runs. Raises what `load` does."""
        disk = self.lock()
        with needing_space(self.directory, self._needed_bytes):
            if store.exists(disk) and self.policy is not NEVER:
                read_identity(disk).check(self._node, self._is_witness)  # before anything is repaired
                self._preloaded = self._worker.wait_for(partial(Store, disk, self._segment_bytes))

    def load(self) -> Restored:
        """Return the durable state. A directory without a member's data is initialized for this member.

        The `never` policy deletes the data of earlier runs, and starts with an empty directory.

        Raises:
            DirectoryInUse: another node uses the directory.
            StorageError: the directory belongs to another member, is damaged, or was written by a newer release.
            VolumeUnusable: the directory cannot be written.
            OSError: the disk fails.
        """
        self._worker.join()
        self._is_closed.clear()
        self._has_failed = True  # until loading succeeds: never write to a directory that cannot be read
        disk = self.lock()
        with needing_space(self.directory, self._needed_bytes):
            return self._load(disk)

    def _load(self, disk: RealDisk) -> Restored:
        if store.exists(disk):
            # Check before repairing or deleting anything: the directory may belong to another member.
            read_identity(disk).check(self._node, self._is_witness)
            if self.policy is NEVER:
                self._first = b""
        if self.policy is NEVER or not store.exists(disk):
            delete_stored(disk)  # including leftovers of an interrupted deletion
            incarnation = 1 + secrets.randbelow(MAX_INCARNATION)
            store.create(disk, Identity(self._node, incarnation, self._is_witness, self._first), self._segment_bytes)
        self.store = self._preloaded or Store(disk, self._segment_bytes)
        self._preloaded = None
        self.skipped = skipped.read(self.directory)
        if self._limits is not None and first_limits.FILE not in disk.names():
            # The limits must be stored before any entry that depends on them. If they do not fit, neither does a log.
            carry_out(disk, first_limits.creation(self._limits))
        self._ballast_is_gone = False
        wanted = self.store.reserve()
        number = carry_out(disk, wanted)
        self.store.reserved(wanted[:number])
        self._is_full = number < len(wanted)
        self._has_failed = False
        log_recovery(self._node, self.directory, self.store.recovered)
        warn_if_exposed(self._node, self.directory)
        return self.store.restored

    def open(self, mailbox: ActorRef[Any]) -> None:
        self._mailbox = mailbox
        self._opening += 1
        alarms = LoopAlarms()
        self._batches = Batches(self._store, self.policy, self._do, alarms, self._tell, self._keep_reserve)
        self._reserve = Reserve(self._store, self._fill_reserve, self._tell, alarms)
        self._reserve.begin(self._is_full)
        self._check_later()

    def _check_later(self, _: object = None) -> None:
        check = partial(self._run, self._real_disk.check_is_in_place, self._check_later)
        self._next_check = LoopAlarms().after(CHECK_US, check)

    def close(self) -> None:
        """Stop posting completion messages. In-flight writes may or may not become durable. Safe when not open."""
        self._mailbox = None
        self._is_closed.set()
        self._opening += 1
        if self._next_check is not None:
            self._next_check.stop()
        if self._batches is not None:
            self._batches.close()
        if self._saving is not None:
            self._saving.kill(block=False)
            self._saving = None
        if self._reserve is not None:
            self._reserve.close()
            self._reserve = None

    @property
    def hangs_s(self) -> float:
        """Seconds for which writes have been pending without any completing; 0 if none are pending."""
        return self._worker.hangs_s

    def settle(self) -> None:
        """Sync all writes, whatever the policy, and record the clean shutdown. Call it after `close`."""
        if self._all_succeeded():
            carry_out(self._real_disk, self._store.close())

    def begin_settling(self, is_wanted: Callable[[], bool]) -> None:
        """Start syncing all writes in the worker thread, like `settle`; `release` waits for the result.

        `is_wanted` is checked before each step.
        """

        def work() -> None:
            all(is_wanted() and carry_out(self._real_disk, [step]) for step in self._store.close())

        if self._all_succeeded():
            self._worker.do(work, lambda *_: None)  # after an error, the next start redoes the last writes

    def _all_succeeded(self) -> bool:
        """Wait for the worker thread to finish; return whether all disk operations succeeded."""
        self._worker.join()
        return self.store is not None and self._disk is not None and not self._has_failed

    def release(self) -> None:
        """Close and unlock the directory; it can be loaded again later."""
        self.close()
        self._worker.stop()
        self._preloaded = None
        if self._disk is not None:
            self._disk.close()
            self._disk = None

    # Writes

    def write(self, write: Write) -> bool:
        """Start a write; return True if it already satisfies the sync policy, else post `Persisted` later."""
        batches = self._batches
        assert batches is not None, "the storage is not open"
        latency = self._latency if len(write.entries) > 1 else self._latency_alone
        if not (self._may_wait and latency.is_quick and self._worker.is_idle and not batches.waiting):
            batches.write(write)
            return False
        try:
            return batches.write_at_once(write, self._carry_out_if_small)
        except Exception as error:
            self._break(problem_of(error))
            return False

    def _carry_out_if_small(self, operations: Operations) -> Operations:
        """Perform a small write inline; return the operations left for the worker thread."""
        if not is_small(operations):
            return operations
        if self.policy is not ALWAYS and _syncs(operations):
            return operations  # fast unsynced writes say nothing about sync latency
        left: Operations = self._unless_failed(partial(self._carry_out_timed, operations))
        return left

    def _carry_out_timed(self, operations: Operations) -> Operations:
        """Perform disk operations until the disk is full, record their latency, and return those that remain."""
        began_s = time.perf_counter()
        left = operations[carry_out(self._real_disk, operations) :]
        took_s = time.perf_counter() - began_s
        self._latency.record(took_s)
        self._latency_alone.record(took_s)
        if self.fsyncs is not None and _syncs(operations):
            self.fsyncs.observe(took_s)
        return left

    @property
    def _store(self) -> Store:
        assert self.store is not None
        return self.store

    # Snapshots

    def save_snapshot(self, snapshot: Snapshot, chunks: Iterable[bytes]) -> None:
        """Start saving a snapshot; its content is read chunk by chunk while other work continues."""
        self._saving = gevent.spawn(self._save, transfers.saving(self._store, snapshot, chunks, self._tell))

    def _save(self, steps: Iterable[Operations]) -> None:
        try:
            resumed_s = time.perf_counter()
            for operations in steps:
                if operations:
                    self._wait_for(operations)
                elif time.perf_counter() - resumed_s > SLICE_S:  # the content comes slowly
                    gevent.sleep(PAUSE_S)
                else:
                    continue
                resumed_s = time.perf_counter()
        except Exception as error:
            self._break(f"a snapshot could not be saved: {problem_of(error)}")

    def _wait_for(self, operations: Operations) -> None:
        """Perform operations and wait for them, so that only one chunk of a snapshot is in memory at a time.

        On a full disk this retries until there is space, while all other work continues.
        """
        while operations:
            operations = operations[self._attempt(operations) :]
            if operations:
                gevent.sleep(RETRY_S)

    def _attempt(self, operations: Operations) -> int:
        number: AsyncResult[int] = AsyncResult()
        self._carry_out_of_snapshot(operations, number.set)
        carried_out = number.get()
        assert carried_out is not None
        return carried_out

    def _carry_out_of_snapshot(self, operations: Operations, done: Callable[[int], object]) -> None:
        """Perform snapshot operations in the worker thread, deleting the ballast file if space runs out.

        `done` is then called with the number of completed operations.
        """

        def over(number: int) -> None:
            done(number)
            self._keep_reserve()

        self._run(lambda: carry_out(self._real_disk, operations, self._drop_ballast), over)

    def receive_chunk(self, chunk: SnapshotChunk) -> None:
        transfers.receive(self._store, chunk, self._carry_out_of_snapshot, self._delete_later, self._tell)

    def read_chunk(self, request: ChunkRequest) -> None:
        store = self._store
        self._run(lambda: transfers.read(store, request), self._tell)

    def read_snapshot(self, snapshot: Snapshot) -> StoredContent:
        """Return the content of a stored snapshot, to be read chunk by chunk while the thread keeps writing.

        Raises:
            DamagedStorage: the snapshot is damaged.
        """
        return content_in_directory(self.directory, snapshot)

    # The worker thread

    def _do(self, operations: Operations, done: Callable[[], object], writes: Sequence[Write] = ()) -> None:
        """Queue operations for the worker thread, and call `done` in the event loop when they are complete."""

        def work() -> None:
            left = operations
            while left := self._carry_out_timed(left):
                if self._is_closed.wait(RETRY_S):
                    raise OSError(errno.ENOSPC, "no space left while the node was stopping")

        self._run(work, lambda _: done())

    def _fill_reserve(self, operations: Operations, done: Callable[[int], None]) -> None:
        """Preallocate space in the worker thread; call `done` in the loop with the completed operation count."""

        def work() -> int:
            number = carry_out(self._real_disk, operations)
            if (CREATE, BALLAST) in [operation[:2] for operation in operations[:number]]:
                self._ballast_is_gone = False
            return number

        self._run(work, done)

    @property
    def _real_disk(self) -> RealDisk:
        assert self._disk is not None
        return self._disk

    def _drop_ballast(self) -> bool:
        """Delete the ballast file to make space for a snapshot; return whether it existed. Worker thread only."""
        is_there = self._delete(BALLAST)
        if is_there:
            self._ballast_is_gone = True
        return is_there

    def _delete_later(self, name: str) -> None:
        self._run(lambda: self._delete(name), lambda _: None)

    def _delete(self, name: str) -> bool:
        """Delete a file; return whether it existed. Worker thread only."""
        if name not in self._real_disk.names():
            return False
        self._real_disk.delete(name)
        return True

    def _keep_reserve(self) -> None:
        if self._ballast_is_gone:
            self._store.ballast_is_gone()
        if self._reserve is not None and not self._has_failed:
            self._reserve.keep()

    def _run(self, work: Callable[[], Any], done: Callable[[Any], object]) -> None:
        opening = self._opening

        def over(result: Any, error: BaseException | None) -> None:
            if opening != self._opening:
                return
            if error is None:
                done(result)
            else:
                self._break(problem_of(error))

        self._worker.do(lambda: self._unless_failed(work), over)

    def _unless_failed(self, work: Callable[[], Any]) -> Any:
        """Run `work` unless an earlier operation failed: a retried sync could hide lost data (contract D2)."""
        if self._has_failed:
            raise OSError("an earlier disk operation failed")
        try:
            return work()
        except BaseException:
            self._has_failed = True
            raise

    def _break(self, reason: str) -> None:
        """Report a disk failure to the node. No later write is reported as durable.

        Only the next start reveals which writes survived.
        """
        self._tell(StorageBroke(reason))
        self._opening += 1

    def _tell(self, report: object) -> None:
        if self._mailbox is not None:
            self._mailbox.tell(report)


def _syncs(operations: Operations) -> bool:
    return SYNC in map(itemgetter(0), operations)


class DiskLatency:
    """Predicts from recent disk latencies whether the next write will be fast enough to run inline.

    Each stall doubles the number of consecutive fast writes required; the requirement halves again after sixteen times
    that many fast writes. The event loop therefore soon stops blocking on a disk that stalls occasionally.

    Args:
        alone: whether the writes hold a single entry each, which selects the threshold `ALONE_S` over `QUICK_S`.
    """

    def __init__(self, alone: bool = False) -> None:
        self._alone = alone
        self._quick_writes = 0  # consecutive fast writes
        self._required = QUICK_WRITES
        self._average_s = 0.0  # average write latency, excluding stalls

    @property
    def is_quick(self) -> bool:
        return self._quick_writes >= self._required

    def record(self, seconds: float) -> None:
        if seconds >= STALL_S:
            self._quick_writes = 0
            self._required = min(2 * self._required, MAX_QUICK_WRITES)
            return
        self._average_s += (seconds - self._average_s) / AVERAGED_WRITES
        if self._average_s > (ALONE_S if self._alone else QUICK_S):
            self._quick_writes = 0
            return
        self._quick_writes += 1
        if self._required > QUICK_WRITES and self._quick_writes >= 16 * self._required:
            self._required //= 2
            self._quick_writes = self._required


# Log messages about what a member finds in its data directory when it starts (contract D1).


def warn_if_exposed(node: str, directory: Path) -> None:
    """Log a warning if other users may write to a data directory, since a member trusts what it reads there.

    The member starts anyway, because container volumes are often world-writable. A root-owned directory may be
    group-writable if this process belongs to the group, because that is how Kubernetes shares volumes (fsGroup).
    """
    status = directory.stat()
    access = permissions.access_of_others(status)
    if access & stat.S_IWOTH or (access & stat.S_IWGRP and not permissions.is_shared_by_root(status)):
        logger.warning(
            "node {}: other users may write to {} (mode {:03o}) and change the stored data; run chmod 700 on it",
            node, directory, stat.S_IMODE(status.st_mode),
        )  # fmt: skip


def log_recovery(node: str, directory: Path, recovered: Recovered) -> None:
    """Log the torn write that was dropped after a crash, and any damaged snapshots that were skipped."""
    if recovered.torn_tail is not None:
        name, offset, size = recovered.torn_tail
        logger.warning(
            "node {}: dropped an unfinished write, left by a crash, from the end of the log: {:,} bytes at offset {:,} "
            "of {}",
            node, size, offset, directory / name,
        )  # fmt: skip
    for damage in recovered.passed_over:
        logger.error(
            "node {}: {} is damaged at offset {:,} ({}); using an older snapshot or the log instead",
            node, directory / damage.file, damage.offset, damage.reason,
        )  # fmt: skip
