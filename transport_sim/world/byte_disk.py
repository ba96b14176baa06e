"""A simulated disk with real file formats and byte-level faults. A model predicts what the storage must recover.

The model is a `SimDisk`, maintained in parallel. After every crash the storage must recover exactly what was
acknowledged, plus possibly a prefix of the pending writes (contract D1, D3, D5). With interval syncing, a power loss
may also drop the last acknowledged entries, but nothing else (contract D6).

After a process crash, the next process may read data that is only in the page cache, so it is not known which pending
writes survived until the storage has reopened.
"""

from __future__ import annotations

import copy
import errno
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from itertools import groupby
from typing import Any, cast

from quorate.actors.storage.policy import ALWAYS, SyncPolicy
from quorate.raft.driver.actor import StorageBroke
from quorate.raft.ready import Write
from quorate.raft.storage.disk import SYNC, SYNC_DIRECTORY, WRITE, perform
from quorate.raft.storage.errors import StorageError
from quorate.raft.storage.files import BALLAST
from quorate.raft.storage.log import SPARE
from quorate.raft.storage.recovery import Recovered
from quorate.raft.storage.segment import file_name, number_of
from quorate.raft.storage.snapshots import PART
from quorate.raft.storage.snapshots import file_name as snapshot_name
from quorate.raft.storage.store import Store

from .checker_state import InvariantError
from .disk import DiskSpeed, SimDisk
from .disk_worker import DiskWorker, Job
from .exemptions import Exemption
from .faulty_disk import FaultyDisk
from .rng import RandomSource
from .scheduler import Scheduler
from .trials import CrashState, covered, difference, keep_running, outcomes, started, without_unsynced

SEGMENT_BYTES = (4_096, 8_192, 16_384)
"""Log segment sizes. They are small so that a run fills many segments."""

SECTOR_BYTES = 16
"""The unit of atomic writes. It is smaller than on real disks so that small writes can be torn too."""

SMALL_SHARE = 0.7
"""Fraction of disks whose storage has lower limits, see `faulty_disk.SMALL_LIMITS`."""

TRIAL_CRASH_SHARE = 0.002
"""Minimum fraction of operations before which a crash is simulated on a copy of the disk."""

MIN_POWER_LOSS_SHARE = 0.5
"""Minimum fraction of crashes that are power losses, because the real storage must be tested against torn writes."""

MAX_START = 12
"""Maximum number of disk operations before a startup is interrupted."""


class ByteDisk(SimDisk):
    """A simulated disk that holds real file contents, with a model of which data must be durable.

    Arguments and attributes are those of `SimDisk`, but `policy` must be `always` or `interval(ms)`. Its faults differ
    in three ways. A write takes several steps, and the power may fail between any two, even during recovery. A full
    disk still has its preallocated space. Corruption may hit unused bytes, or be repaired.

    Args:
        min_segment_bytes: a lower bound on the random segment size, so that the run's largest entry fits.
    """

    def __init__(
        self,
        owner: str,
        scheduler: Scheduler,
        rng: RandomSource,
        speed: DiskSpeed,
        tell: Callable[[object], None],
        changed: Callable[[Write], None],
        is_witness: bool = False,
        policy: SyncPolicy = ALWAYS,
        cut: Callable[[int], None] = lambda index: None,
        min_segment_bytes: int = 0,
    ) -> None:
        self._owner = owner
        self._segment_bytes = rng.fork(" segments").pick(SEGMENT_BYTES)
        if Exemption.SMALL_SEGMENT.covers(self._segment_bytes < min_segment_bytes):
            self._segment_bytes = min_segment_bytes
        self._trial_rng = rng.fork(" supposed")
        self._shapes: Counter[tuple[object, ...]] = Counter()
        self._worker = DiskWorker(scheduler, self._lasts_us, self._carry_out, self._break)
        self._store: Store | None = None
        self._acknowledged = 0  # total number of acknowledged entries
        super().__init__(scheduler, rng, speed, tell, changed, is_witness, policy=policy, cut=cut)

    def format(self) -> None:
        """Erase the disk and give it a new incarnation."""
        super().format()
        self.files = FaultyDisk(SECTOR_BYTES, self._rng.fork(" limits").happens(SMALL_SHARE))
        self._left = Job([])  # the job that a process crash interrupted, until the storage reopens
        self._may_fail_again = False
        self._may_lose_unsynced = False  # whether acknowledged entries that were not synced may be lost
        self._fell_back_from = (0, 0)  # the base of the log before a corrupt snapshot was dropped

    @property
    def is_opened(self) -> bool:
        """Whether a running node has loaded this disk."""
        return self._store is not None

    @property
    def opened(self) -> Store:
        """The storage instance that the running node has opened."""
        assert self._store is not None, "the node uses its disk without having loaded it"
        return self._store

    def _lasts_us(self, operation: str) -> int:
        """Return an operation's duration. A sync takes as long as a `SimDisk` write; the rest are nearly instant."""
        speed = self.speed
        if operation not in (SYNC, SYNC_DIRECTORY):
            return speed.least_us // 10
        stalls = self._rng.strikes("stall", speed.stall)
        return self._rng.long_tailed(speed.least_us, speed.usual_us) + (speed.stall_us if stalls else 0)

    def _carry_out(self, operation: tuple[Any, ...]) -> None:
        """Execute an operation. A failing disk raises `OSError` at its next sync, or possibly at an earlier write."""
        self._trial_crash(operation)
        kind = operation[0]
        if self.fails and (kind in (SYNC, SYNC_DIRECTORY) or (kind == WRITE and self._rng.happens(0.5))):
            if kind == SYNC:
                self._may_lose_unsynced = True
                self.files.fail_to_sync(operation[1], self._cache)
            raise OSError(errno.EIO, f"a {kind} failed")
        try:
            perform(self.files, [operation])
        except OSError as error:
            is_of_a_snapshot = str(operation[1]).endswith(PART)
            if error.errno != errno.ENOSPC or not is_of_a_snapshot or BALLAST not in self.files.names():
                raise
            self.files.delete(BALLAST)
            self.opened.ballast_is_gone()
            perform(self.files, [operation])

    def _break(self, error: OSError) -> None:
        if error.errno != errno.EIO:
            raise error
        self._stop(error.strerror or str(error))

    def _stop(self, why: str) -> None:
        self.has_failed = True
        self._tell(StorageBroke(why))

    def stall(self, duration_us: int) -> None:
        """Start no new jobs for `duration_us`; the running job is not delayed."""
        self._worker.stall(self._scheduler.now_us + duration_us)

    def freeze(self, duration_us: int) -> None:
        self._worker.freeze(self._scheduler.now_us + duration_us)

    @property
    def is_frozen(self) -> bool:
        return self._scheduler.now_us < self._worker.thaws_us

    def retime(self) -> None:
        """Reschedule the running job after the disk has become faster; see `DiskWorker.retime`."""
        self._worker.retime()

    def interrupt(self, kind: str, share: float, action: Callable[[], None]) -> None:
        """Call `action` while the disk is busy; see `DiskWorker.interrupt`."""
        self._worker.interrupt(kind, share, action)

    # Startup

    def _open(self) -> Store:
        """Open the storage, possibly after failed attempts, and compare the recovered state with the model."""
        while self._rng.strikes("torn-write", self.tearing / 4):
            self._stop_while_starting(self._rng, loses_power=True)
        while self._may_fail_again and self._cache.strikes("disk-error", 0.3):
            self._stop_while_starting(self._cache, loses_power=False)
        outcome = self._find_outcome()
        self._store = self.files.storage.Store(self.files, self._segment_bytes)
        self._take(outcome)
        self._left = Job([])
        self._may_fail_again = self._may_lose_unsynced = False
        self._unsynced = 0  # at startup, the storage rewrites the data that it has read
        return self.opened

    def _stop_while_starting(self, rng: RandomSource, loses_power: bool) -> None:
        self._may_lose_unsynced = True
        stop_while_starting(self.files, self._segment_bytes, rng, loses_power)
        self._find_outcome()

    # Entries that a power loss may drop (contract D6)

    def _sync_later(self, entries: int) -> None:
        self._unsynced += entries
        self._acknowledged += entries

    def _await_interval(self) -> None:
        """Check that everything acknowledged so far is durable by the end of the next sync interval."""
        if self._unsynced:
            over_us = self._scheduler.now_us + (self.policy.interval_ms or 0) * 1000 + 1
            self._scheduler.at(over_us, self._interval_is_over, self._power_cycles, self._acknowledged)

    def _interval_is_over(self, power_cycle: int, acknowledged: int) -> None:
        """Mark the acknowledged entries as synced once the operations now in the queue have finished."""
        if power_cycle == self._power_cycles:
            self._worker.do(Job([], lambda: self._synced(acknowledged)))

    def _synced(self, acknowledged: int) -> None:
        self._unsynced = min(self._unsynced, self._acknowledged - acknowledged)

    # Corruption

    def rot(self, share: float) -> None:
        """Corrupt one byte of the data directory; `share` (0 <= share < 1) gives its relative position.

        In the log, only the part that a header marks as durable is corrupted: later damage would look like a torn
        write.
        """
        self._switch_off()
        before = self._recover()
        newest = before.segments[-1].number
        names = [name for name in self.files.names() if (number_of(name) or 0) <= newest and self.files.size(name)]
        place = share * len(names)
        name = names[int(place)]
        size = covered(self.files, newest) if name == file_name(newest) else self.files.size(name)
        self.files.flip(name, int((place - int(place)) * size), self._rng.between(1, 255))
        try:
            found = self._recover()
        except StorageError:
            self.is_damaged = True
            return
        self._fall_back(found, before.is_cut_short)
        different = difference(found, self.files, self)
        if different is not None:
            raise InvariantError(
                "D5", f"{self._owner} does not detect a corrupt byte in {name} and recovers {different}"
            )

    def _fall_back(self, found: Recovered, was_installing: bool) -> None:
        """Drop corrupt snapshots from the model, and restore the log entries that the fallback state needs.

        Args:
            was_installing: whether the newest snapshot had yet to replace the log, which is then valid again.
        """
        intact = [kept for kept in self.snapshots if snapshot_name(kept[0].index, kept[0].term) in found.snapshots]
        restored = found.restored
        if intact[-1:] != self.snapshots[-1:] and restored.base[0] <= self.base[0]:
            behind = [entry for entry in restored.entries if entry.index > self.base[0]]
            if was_installing or behind == self.entries:
                self._fell_back_from = max(self._fell_back_from, self.base)
                self.base = restored.base
                self.entries = list(restored.entries)
        self.snapshots = intact

    # Crashes

    def crash(self, loses_power: bool = True) -> int:
        """Lose power, or only kill the process; return the number of writes known to be lost."""
        if self.is_damaged:
            return 0  # no node runs on it, and it cannot be compared with the model
        jobs = self._worker.power_off()
        self._left = jobs[0] if jobs else Job([])
        self._may_fail_again = self.has_failed
        in_flight = sum(len(job.writes) for job in jobs)
        if loses_power and self._power.strikes("power-loss", max(self.power_loss, MIN_POWER_LOSS_SHARE)):
            kept = self._switch_off()
        else:
            end_process(self.files, self._cache)
            kept = len(self._find_outcome().writes)
        self._store = None
        self.fails = self.has_failed = False
        self._power_cycles += 1
        return in_flight - kept

    def _switch_off(self) -> int:
        """Lose power and all cached data; return how many of the pending writes are kept."""
        is_torn = bool(self._left.operations) and self._rng.strikes("torn-write", self.tearing)
        kept = self._rng.unit() if is_torn else self._rng.pick((0.0, 1.0))
        self.files.crash(self._rng, 0.0 if self.takes_all and self.policy.interval_ms else kept)
        self._may_lose_unsynced = True
        outcome = self._find_outcome()
        self._take(outcome)
        self._left = Job([])
        self._may_lose_unsynced = False
        self._unsynced = 0
        return len(outcome.writes)

    def _trial_crash(self, operation: tuple[Any, ...]) -> None:
        """Occasionally crash a copy of the disk, and check that the storage recovers and remains usable.

        Unfamiliar sequences of operations are checked often, and common sequences rarely.
        """
        rng = self._trial_rng
        job = self._worker.jobs[0]
        shape = (min(len(job.writes), 3), *[kind for kind, _ in groupby(each[0] for each in job.operations)])
        self._shapes[shape] += 1
        if not rng.happens(max(TRIAL_CRASH_SHARE, 0.5 / self._shapes[shape])):
            return
        files = self.files.copy()
        is_shaken = started(self._owner, simulate_crash, files, operation, rng)
        if rng.happens(0.2):
            loses_power = files.capacity is not None or rng.happens(0.5)
            started(self._owner, stop_while_starting, files, self._segment_bytes, rng, loses_power)
            is_shaken = True
        opened = started(self._owner, files.storage.Store, files, self._segment_bytes)
        self._outcome(opened.recovered, files, job, is_shaken)
        files.capacity = None
        keep_running(self._owner, opened, files, rng, self._segment_bytes)

    def _recover(self) -> Recovered:
        return cast(Recovered, self.files.storage.recover(self.files))

    def _find_outcome(self) -> CrashState:
        return self._outcome(started(self._owner, self._recover), self.files, self._left, self._may_lose_unsynced)

    def _outcome(self, found: Recovered, files: FaultyDisk, job: Job, is_shaken: bool) -> CrashState:
        """Return the permitted post-crash state that matches `found`; raise `InvariantError` if there is none."""
        possible = [*outcomes(job)]
        if is_shaken and self._unsynced:
            possible += without_unsynced(job, found, self.end[1] - self._unsynced)
        newest = found.restored.snapshot
        if newest and self.base < found.base == min(self._fell_back_from, (newest.index, newest.term)):
            possible = [replace(outcome, base=found.base) for outcome in possible]
        for outcome in possible:
            model = copy.copy(self)
            model.entries = list(self.entries)
            model._changed = lambda write: None
            model._cut_short = lambda index: None
            model._take(outcome)
            if difference(found, files, model) is None:
                return outcome
        different = difference(found, files, self)
        in_flight = f"with {len(job.writes)} writes pending"
        raise InvariantError("D5", f"{self._owner} restarts after a crash {in_flight} and recovers {different}")

    def _take(self, outcome: CrashState) -> None:
        for write in outcome.writes:
            self._make_durable(write)
        if outcome.saved is not None:
            self._save(*outcome.saved)
        if outcome.base is not None and outcome.base > self.base:
            self._cut(*outcome.base)
        if outcome.end is None:
            return
        if outcome.end.base[0] > self.base[0]:
            self._cut(*outcome.end.base)
        if outcome.end.last < self.end[1]:
            del self.entries[outcome.end.last - self.base[0] :]
            self._cut_short(outcome.end.last)


# Ways to stop a member that runs on the real storage: a power loss, a killed process, or a failed sync.
#
# Each of these failures can also happen during recovery.


def end_process(files: FaultyDisk, rng: RandomSource) -> None:
    """Kill a process while its host keeps running: unsynced data stays readable unless evicted from the cache."""
    if rng.happens(0.2):
        for name in files.names():
            files.drop_cache(name, rng.unit())


def simulate_crash(files: FaultyDisk, operation: tuple[Any, ...], rng: RandomSource) -> bool:
    """Simulate a random crash on a disk copy just before `operation`; return whether unsynced data may be lost."""
    if rng.happens(0.5):
        files.crash(rng, rng.pick((0.0, rng.unit(), 1.0)))
        if rng.happens(0.3):  # only here: after a failed sync, a full disk may lose data (contract D1)
            _fill(files, rng)
        return True
    if operation[0] == SYNC:
        files.fail_to_sync(operation[1], rng)
    end_process(files, rng)
    return bool(operation[0] == SYNC)


def _fill(files: FaultyDisk, rng: RandomSource) -> None:
    """Leave a disk as if it had been full for a while, provided that the log has the space that it then keeps back."""
    end, size, _ = files.storage.recover(files).end
    if not Exemption.FULL_AT_START.covers(size - end < size // 4):
        files.capacity = rng.pick((0, files.used))
        if SPARE in files.names():
            files.delete(SPARE)


def stop_while_starting(files: FaultyDisk, segment_bytes: int, rng: RandomSource, loses_power: bool) -> None:
    """Interrupt a member's startup with a power loss, or with a failed sync if not `loses_power`."""
    left = rng.between(1, MAX_START)

    def count(operation: tuple[Any, ...]) -> None:
        nonlocal left
        left -= 1
        if left <= 0 and (loses_power or operation[0] == SYNC):
            if not loses_power:
                files.fail_to_sync(operation[1], rng)
            raise _StopsError

    files.before = count
    try:
        files.storage.Store(files, segment_bytes)
    except _StopsError:
        pass
    finally:
        files.before = lambda _: None
    if loses_power:
        files.crash(rng, rng.unit())
    else:
        end_process(files, rng)


class _StopsError(Exception):
    pass
