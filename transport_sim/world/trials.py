"""Checks the storage after a crash. After a trial crash, a copy is used, closed and damaged (contract D1, D5).

A cluster can spare few members, so few of its disks can be damaged. Their copies can, in any state of a run.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from quorate.raft.entries import NOOP, Entry
from quorate.raft.ready import Write
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage import segment
from quorate.raft.storage.disk import perform
from quorate.raft.storage.errors import StorageError
from quorate.raft.storage.files import is_ours
from quorate.raft.storage.recovery import Recovered
from quorate.raft.storage.scan import SegmentScan
from quorate.raft.storage.snapshots import file_name
from quorate.raft.storage.store import Store
from quorate.raft.storage.walk import walk

from .checker_state import InvariantError
from .closed_copy import ClosedCopy
from .damage import MISHAPS, damage_a_file
from .disk import SimDisk
from .disk_worker import Job
from .faulty_disk import FaultyDisk
from .rng import RandomSource
from .sequels import SEQUELS

CLOSED_SHARE = 0.3  # of the trials, which continue to a clean shutdown, damage and a sequel
DAMAGES = 3  # for each of those, and as many other mishaps


def keep_running(owner: str, opened: Store, files: FaultyDisk, rng: RandomSource, segment_bytes: int) -> None:
    """Write an entry to a recovered storage, stop, and recover again. Nothing may be lost, reappear or be left over."""
    before = opened.restored
    term = before.term or 1
    last = before.entries[-1].index if before.entries else before.base[0]
    entry = Entry(last + 1, term, NOOP, bytes(rng.pick((0, segment_bytes))))  # the larger size forces a new segment
    is_closed = rng.happens(CLOSED_SHARE) and not files.has_rotted  # rot in reserved space looks like a torn tail
    perform(files, opened.write([Write(1, term, before.vote, (entry,))], sync=not is_closed)[0])
    if is_closed:
        perform(files, reservations := opened.reserve())
        opened.reserved(reservations)
        perform(files, opened.close())
    kept = rng.pick((0.0, 1.0))
    files.crash(rng, kept)
    found = started(owner, files.storage.recover, files)
    after = found.restored
    needed_after = min(after.base[0], int(found.snapshots[0][:20])) if found.snapshots else -1
    for subject, real, wanted in (
        ("the hard state", (after.term, after.vote, after.cluster), (term, before.vote, before.cluster)),
        ("the log", (after.base, after.entries), (before.base, (*before.entries, entry))),
        ("the download", after.download, before.download),
        ("a clean shutdown", found.was_closed, is_closed and bool(kept)),
        ("repairs to do", (found.repairs, found.is_cut_short), ([], False)),
        ("a torn tail", None if files.has_rotted else found.torn_tail, None),
        ("unknown files", [name for name in files.names() if not is_ours(name)], []),
        # The oldest may stay for a tail that recovery has moved to the next one.
        ("needless segments", all(each.highest <= needed_after for each in found.segments[:2]), False),
        ("listed records", sum(1 for _ in walk(files)) if is_closed else found.records, found.records),
    ):
        if real != wanted:
            problem = f"then has {subject} {real!r:.300} instead of {wanted!r:.300}"
            raise InvariantError("D5", f"{owner} recovers from a crash, writes an entry, and {problem}")
    if is_closed:
        for trial in [*[damage_a_file] * DAMAGES, *rng.shuffle(MISHAPS)[:DAMAGES], rng.pick(SEQUELS)]:
            copy = ClosedCopy(owner, files, found, rng, segment_bytes)
            try:
                trial(copy)
            except (StorageError, OSError) as error:
                raise copy.violation("D1", f"fails with: {error}") from error


# Enumerates the states that a crash may leave, and compares the recovered storage with them.


@dataclass(frozen=True)
class CrashState:
    """A state in which a crash may leave the disk.

    Attributes:
        writes: the pending writes that took effect; the last write may be partial.
        saved: a pending snapshot that was completed, with its content, or None.
        end: the recovered log if acknowledged entries were lost; otherwise None.
        base: normally None. After a corrupt snapshot was dropped, a new snapshot may move the log's base back to its
            earlier position, or as far towards it as the snapshot reaches; this field then holds the new base.
    """

    writes: Sequence[Write] = ()
    saved: tuple[Snapshot, bytes] | None = None
    end: Recovered | None = None
    base: tuple[int, int] | None = None


def outcomes(job: Job) -> Iterator[CrashState]:
    """Yield the possible disk states after a crash during a job: a prefix of its writes, or its snapshot."""
    yield CrashState()
    taken: list[Write] = []
    for write in job.writes:
        for part in _parts(write):
            yield CrashState([*taken, part])
        taken.append(write)
    if job.saved is not None:
        yield CrashState(saved=job.saved)


def without_unsynced(job: Job, found: Recovered, synced_index: int) -> Iterator[CrashState]:
    """Yield the states that a power loss may leave if the last acknowledged entries were unsynced (contract D6).

    The entries from some index after `synced_index` are lost, and so is every pending write. A snapshot survives; if
    the log ends before the snapshot's index, the log restarts from the snapshot.
    """
    if found.last > synced_index or (found.last == synced_index and not found.is_cut_short):
        yield CrashState(end=found)
        if job.saved is not None:
            yield CrashState(saved=job.saved, end=found)


def _parts(write: Write) -> Iterator[Write]:
    """Yield the parts of a write that may survive a crash: the hard state, hard state plus entries, or everything."""
    if write.term is not None or write.cluster:
        yield Write(write.number, write.term, write.vote, (), cluster=write.cluster)
    if write.install is not None:
        yield Write(write.number, write.term, write.vote, write.entries, write.base, cluster=write.cluster)
    yield write


def started[Found](owner: str, start: Callable[..., Found], *arguments: object) -> Found:
    """Reopen storage after a crash with `recover` or `Store`; raise `InvariantError` if its files are unreadable."""
    try:
        return start(*arguments)
    except (StorageError, OSError) as error:  # the worker would take a copy's `OSError` for its own disk's
        raise InvariantError("D1", f"{owner} cannot start after a crash: {error}") from error


def covered(files: FaultyDisk, number: int) -> int:
    """Return the offset up to which an intact log segment is marked as synced by its batch headers."""
    name = segment.file_name(number)
    header = segment.read_header(files.read(name, 0, segment.HEADER_BYTES), name)
    assert header is not None, "the storage has just been recovered"
    scan = SegmentScan(files, number, header.incarnation, header.chain)
    return max((batch.synced for batch in scan.batches()), default=segment.HEADER_BYTES)


def difference(found: Recovered, files: FaultyDisk, model: SimDisk) -> str | None:
    """Compare a recovered storage with its model; return the first difference, or None."""
    restored = found.restored
    newest = model.snapshots[-1] if model.snapshots else None
    values = (
        ("term", restored.term, model.term),
        ("vote", restored.vote, model.vote),
        ("cluster", restored.cluster, model.cluster),
        ("beginning of the log", restored.base, model.base),
        ("end of the log", len(restored.entries), len(model.entries)),
        ("newest snapshot", restored.snapshot, None if newest is None else newest[0]),
    )
    for name, real, wanted in values:
        if real != wanted:
            return f"another {name}: {real!r}, expected {wanted!r}"
    for entry, wanted_entry in zip(restored.entries, model.entries, strict=True):
        if entry != wanted_entry:
            return f"another entry: {entry!r}, expected {wanted_entry!r}"
    for snapshot, _ in model.snapshots:
        if file_name(snapshot.index, snapshot.term) not in found.snapshots:
            return f"no snapshot of entry {snapshot.index}"
    if newest is not None:
        snapshot, content = newest
        if b"".join(files.storage.SnapshotFile(files, file_name(snapshot.index, snapshot.term)).pieces()) != content:
            return f"another content of the snapshot of entry {snapshot.index}"
    return None
