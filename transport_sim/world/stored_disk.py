"""A simulated disk that runs the real storage code, byte by byte.

The log and the snapshots are files of a `ByteDisk`, written and read by `raft/storage/`. Batches and snapshots are
handled as in a data directory, see `actors/storage/batches.py` and `transfers.py`.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from quorate.actors.storage import transfers
from quorate.actors.storage.batches import Batches
from quorate.actors.storage.space import Reserve, carry_out
from quorate.raft.driver.actor import SpaceLeft
from quorate.raft.messages import SnapshotChunk
from quorate.raft.ready import Restored, Write
from quorate.raft.snapshot import ChunkRequest, Snapshot
from quorate.raft.storage import ballot, closing, store
from quorate.raft.storage.disk import DELETE, RENAME, WRITE, perform
from quorate.raft.storage.errors import StorageError
from quorate.raft.storage.files import BALLAST
from quorate.raft.storage.fingerprint import EMPTY, extended
from quorate.raft.storage.identity import Identity
from quorate.raft.storage.log import SPARE
from quorate.raft.storage.segment import number_of
from quorate.raft.storage.snapshots import PART, SAVED_PART, is_snapshot, received_part

from .byte_disk import ByteDisk
from .checker_state import InvariantError
from .disk import Space, in_parts
from .disk_worker import RETRY_US, Job
from .scheduler import Scheduler

if TYPE_CHECKING:
    from quorate.raft.storage.disk import Operations

    from .disk import SimDisk
    from .faulty_disk import FaultyDisk


def create_directory(files: FaultyDisk, owner: str, model: SimDisk, segment_bytes: int) -> None:
    """Write a model disk's newest snapshot, and the entries after it, as a data directory."""
    identity, entries = Identity(owner, model.incarnation, model.is_witness), model.entries
    if model.snapshots:
        snapshot, content = model.snapshots[-1]
        files.storage.create_from(files, identity, snapshot, [content], segment_bytes)
        entries = [entry for entry in entries if entry.index > snapshot.index]
    else:
        store.create(files, identity, segment_bytes)
    if not files.storage.recover(files).was_closed:
        raise InvariantError("D1", f"the new directory of {owner} looks as if its member had crashed")
    if entries or (model.term and not model.snapshots):
        past = Write(1, model.term, model.vote, tuple(entries), cluster=model.cluster)
        perform(files, files.storage.Store(files, segment_bytes).write([past])[0])


class StoredDisk(ByteDisk):
    """The real storage code running on a simulated disk; see `ByteDisk` for the arguments."""

    def __init__(self, *arguments: Any, **more: Any) -> None:
        self._contents: dict[int, bytes] = {}  # received content of each snapshot, by fingerprint
        self._batches: Batches | None = None
        super().__init__(*arguments, **more)
        self._alarms = SimAlarms(self._scheduler)
        self.space = self._space = StoredSpace(self, self._tell, self._alarms)

    def load(self) -> Restored:
        """Return the recovered state, after creating or repairing the directory.

        Raises:
            DamagedStorage: the disk is corrupt.
            InvariantError: the storage recovers something other than expected.
        """
        super().load()
        if not store.exists(self.files):
            self._create()
        opened = self._open()
        self._batches = Batches(opened, self.policy, self._do, self._alarms, self._tell, self._space.keep)
        self._space.fill_reserve()
        self._take_over_download()
        self.entries = list(opened.restored.entries)  # the checker compares entries by identity, so share them
        return opened.restored

    def _take_over_download(self) -> None:
        """Update the model with the partial snapshot download that survived the restart (contract N2)."""
        self._drop_download()
        kept = self.opened.restored.download
        if kept is None:
            return
        content = self._contents.get(kept.fingerprint, b"")[: kept.size_bytes]
        found = self.files.storage.snapshots.find_received(self.files, received_part(kept.snapshot, kept.fingerprint))
        if found is None or extended(EMPTY, content) != found.fingerprint:
            raise InvariantError(
                "N2", f"{self._owner} resumes a snapshot download from bytes that differ from those it received"
            )
        self._received = content
        self.download = kept

    def _create(self) -> None:
        """Create the directory from the model's initial state: possibly a snapshot, and the entries after it."""
        create_directory(self.files, self._owner, self, self._segment_bytes)
        if self.snapshots:
            snapshot, _ = self.snapshots[-1]
            self.snapshots = self.snapshots[-1:]
            self.entries = [entry for entry in self.entries if entry.index > snapshot.index]
            self.base = (snapshot.index, snapshot.term)

    # Writes

    def write(self, write: Write) -> bool:
        """Start a write; return whether it has already finished."""
        assert self._batches is not None, "the node writes to its disk without having loaded it"
        self.delays.begin(write.number)
        self._space.take(write)
        is_free = self._worker.is_free and not self._batches.waiting
        if not is_free or not self._quick.happens(self.speed.at_once):
            self._batches.write(write)
            return False
        try:
            return self._batches.write_at_once(write, lambda operations: self._carry_out_at_once(operations, write))
        except OSError:
            self.has_just_failed = True
            return False

    def _carry_out(self, operation: tuple[Any, ...]) -> None:
        """Execute an operation, after checking that it overtakes no write that recovery expects to precede it."""
        for name in self.files.unsynced_names():
            is_log = name == ballot.FILE or number_of(name) is not None
            if operation[:2] == (RENAME, name) or (is_log and operation[:2] == (WRITE, ballot.FILE)):
                raise InvariantError("D5", f"{self._owner} {operation[0]}s {operation[1]} before it has synced {name}")
        super()._carry_out(operation)

    def _carry_out_at_once(self, operations: Operations, write: Write) -> Operations:
        """Execute a write's operations synchronously; return the operations that did not fit on the disk."""
        left = operations

        def over(number: int) -> None:
            nonlocal left
            left = operations[number:]
            if not left:
                self._make_durable(write)
                self._await_interval()

        self._worker.do(Job(operations, lambda: over(len(operations)), [write], give_up=over))
        self._worker.finish()
        if self.has_failed:
            raise OSError(errno.EIO, "the disk failed")
        return left

    def finish(self) -> None:
        """Finish the pending writes now, as in a clean shutdown, unless the disk is failing."""
        self._worker.finish()
        if self._batches is not None:
            self._batches.flush()
            self._worker.finish()
        if self.is_opened and self._worker.is_free:
            self._worker.do(Job(self.opened.close(), lambda: self._synced(self._acknowledged)))
            self._worker.finish()

    def _do(self, operations: Operations, done: Callable[[], object], writes: Sequence[Write] = ()) -> None:
        """Queue operations, and update the model when they are done."""

        def over() -> None:
            for write in writes:
                self._make_durable(write)
            if writes:
                self._await_interval()
            done()

        self._worker.do(Job(operations, over, writes))

    # Snapshots

    def save_snapshot(self, snapshot: Snapshot, chunks: Iterable[bytes]) -> None:
        """Store a snapshot; its content is read in chunks, while other operations continue."""
        self.on_saving()
        self.notice("save")
        self.snapshots_begun += 1
        self.saving_index = snapshot.index
        content = bytearray()
        saved: tuple[Snapshot, bytes] | None = None

        def noted() -> Iterator[bytes]:
            nonlocal saved
            for data in chunks:
                content.extend(data)
                yield data
            saved = snapshot, bytes(content)

        def go_on() -> None:
            operations = next(steps, None)
            if operations is not None:
                is_last = any(operation[0] == RENAME for operation in operations)
                self._keep_trying(operations, go_on, saved if is_last else None)

        steps = transfers.saving(self.opened, snapshot, noted(), self._tell)
        go_on()

    def _keep_trying(
        self, operations: Operations, done: Callable[[], None], saved: tuple[Snapshot, bytes] | None
    ) -> None:
        """Execute operations; if space runs out, retry the remainder later without blocking other jobs."""
        power_cycle = self._power_cycles

        def over(number: int) -> None:
            left = operations[number:]
            if saved is not None and not left:
                self._save(*saved)
            self._alarms.after(RETRY_US if left else 0, lambda: go_on(left))

        def go_on(left: Operations) -> None:
            if power_cycle != self._power_cycles:
                return
            if left:
                self._keep_trying(left, done, saved)
            else:
                done()

        self._carry_out_of_snapshot(operations, over, saved)

    def _carry_out_of_snapshot(
        self,
        operations: Operations,
        done: Callable[[int], object],
        saved: tuple[Snapshot, bytes] | None = None,
    ) -> None:
        """Execute snapshot operations, then replenish the reserved space, since they may use up the ballast."""

        def over(number: int) -> None:
            done(number)
            self._space.keep()
            if self._worker.is_free and number == len(operations):
                self._check_at_rest()

        self.attempt(operations, over, saved)

    def _check_at_rest(self) -> None:
        """Check that an idle storage has the files that it counts on, and no others."""
        sizes = {name: self.files.size(name) for name in self.files.names()}
        received = self.opened.received
        parts = (SAVED_PART, received and received.part)
        if left := [name for name in sizes if name == closing.FILE or (name.endswith(PART) and name not in parts)]:
            raise InvariantError("N1", f"{self._owner} does not delete {left}")
        inherited = self.opened.recovered  # a crash may leave a third snapshot, and damaged ones stay
        if sum(map(is_snapshot, sizes)) > max(2, len(inherited.snapshots)) + len(inherited.passed_over):
            raise InvariantError("N1", f"{self._owner} does not delete old snapshots")
        snapshot_bytes = len(self.snapshots[-1][1]) if self.snapshots else 0
        if not self._space.is_full and not (SPARE in sizes and sizes.get(BALLAST, 0) >= snapshot_bytes):
            raise InvariantError("D2", f"{self._owner} has no space reserved for a segment and a snapshot")
        if received is not None and received.snapshot.index > self._fell_back_from[0] and self._trial_rng.happens(0.1):
            kept = self._recover().restored.download
            if received.size - (kept.size_bytes if kept else 0) > self.files.storage.snapshots.PIECE_BYTES:
                raise InvariantError("N2", f"after a restart, {self._owner} would not resume its download")

    def attempt(
        self,
        operations: Operations,
        done: Callable[[int], object],
        saved: tuple[Snapshot, bytes] | None = None,
    ) -> None:
        """Execute operations until space runs out; then call `done` with the number executed."""
        self._worker.do(Job(operations, lambda: done(len(operations)), saved=saved, give_up=done))

    def receive_chunk(self, chunk: SnapshotChunk) -> None:
        if not chunk.offset or self.opened.received is not None:
            self._receive(chunk)
            if len(self._received) > len(self._contents.get(chunk.fingerprint, b"")):
                self._contents[chunk.fingerprint] = self._received
        transfers.receive(self.opened, chunk, self._write_chunk, self._delete_received, self._tell)
        if self.opened.received is None:
            self._drop_download()

    def _write_chunk(self, operations: Operations, done: Callable[[int], object]) -> None:
        def over(number: int) -> None:
            self.delays.chunks_begun_us.popleft()
            done(number)

        self.delays.chunks_begun_us.append(self._scheduler.now_us)
        self._carry_out_of_snapshot(operations, over)

    def _delete_received(self, name: str) -> None:
        self._drop_download()
        self._worker.do(Job([(DELETE, name)]))

    def read_chunk(self, request: ChunkRequest) -> None:
        """Read a chunk of a snapshot; this takes as long as a sync."""

        def read() -> None:
            self.delays.chunks_begun_us.popleft()
            try:
                self._tell(transfers.read(self.opened, request))
            except StorageError as error:  # an older snapshot is verified only now, and may be corrupt
                self._stop(str(error))

        self.delays.chunks_begun_us.append(self._scheduler.now_us)
        self._worker.do(Job([], read, reads=True))

    def read_snapshot(self, snapshot: Snapshot) -> Iterable[bytes]:
        file = self.opened.find_snapshot(snapshot)
        assert file is not None, "only a stored snapshot can be read"
        return in_parts(b"".join(file.pieces()))

    def crash(self, loses_power: bool = True) -> int:
        """Lose power, or only kill the process; return the number of writes known to be lost."""
        self._space.end()
        self.delays.chunks_begun_us.clear()
        waiting = 0
        if self._batches is not None:
            waiting = self._batches.waiting
            self._batches.close()
            self._batches = None
        return waiting + super().crash(loses_power)


# Free space on a simulated disk with the real storage (contract D2).
#
# `actors/storage/space.py` manages the reservations, as in a data directory.


class StoredSpace(Space):
    """Tracks the reserved space on one `StoredDisk`; `tell` posts to the node's mailbox."""

    def __init__(self, disk: StoredDisk, tell: Callable[[object], None], alarms: SimAlarms) -> None:
        super().__init__(tell, 0)
        self._disk = disk
        self._alarms = alarms
        self._reserve: Reserve | None = None

    def fill_reserve(self) -> None:
        """Reserve as much space as possible before the node starts."""
        opened = self._disk.opened
        wanted = opened.reserve()
        number = carry_out(self._disk.files, wanted)
        opened.reserved(wanted[:number])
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
        if store.exists(self._disk.files):
            self._disk.files.capacity = self._disk.files.used

    def make(self) -> None:
        """Free up disk space without notifying the node, which must detect the change itself."""
        self._disk.files.capacity = None


# The storage's timers in virtual time; see `actors/storage/alarms.py`.


class SimAlarm:
    """A scheduled call that can be cancelled."""

    def __init__(self, action: Callable[[], None]) -> None:
        self._action: Callable[[], None] | None = action

    def stop(self) -> None:
        self._action = None

    def ring(self) -> None:
        if self._action is not None:
            self._action()


class SimAlarms:
    """Schedules calls in virtual time."""

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler

    def now_us(self) -> int:
        return self._scheduler.now_us

    def after(self, delay_us: int, action: Callable[[], None]) -> SimAlarm:
        alarm = SimAlarm(action)
        self._scheduler.after(delay_us, alarm.ring)
        return alarm

    def soon(self, action: Callable[[], None]) -> SimAlarm:
        """Call `action` after all events that are already due."""
        return self.after(0, action)
