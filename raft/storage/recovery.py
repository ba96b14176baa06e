"""Recovery: reads the whole log at startup, and repairs the effects of a crash.

A crash may leave a torn batch at the end, a half-created segment, unfinished snapshots, or a snapshot whose log
compaction has not happened yet. Each case has its own rule below. Anything else that differs from what was written is
damage, and stops the node (contract D1).

Unless the last shutdown was clean, readable data may exist only in the page cache; see `renewal.py` and `closing.py`.
"""

from ..entries import Entry
from ..ready import Restored
from . import snapshots
from .ballot import FILE as BALLOT
from .ballot import read_hard_state
from .closing import last_segment, was_closed
from .disk import DELETE, SYNC_DIRECTORY
from .errors import DamagedStorage
from .identity import read_identity
from .log import Segment
from .scan import SegmentScan, end_of, is_empty_segment
from .segment import BASE, HEADER_BYTES, RESET, damaged, file_name, number_of, read_header


class Replayed:
    """The log as reconstructed from its records.

    Attributes:
        base: (index, term) of the entry after which the log begins.
        entries: the stored entries, consecutive; the first ones may lie at or before the base, see `Log.purge`.
        records: how many records were read.
    """

    def __init__(self, base: "tuple[int, int]") -> None:
        self.base = base
        self.entries = []  # type: ignore[var-annotated]
        self.records = 0
        self.highest = 0

    @property
    def last(self) -> int:
        """The index of the last entry; the base index if the log is empty."""
        return max(self.entries[-1].index, self.base[0]) if self.entries else self.base[0]

    def term_at(self, index: int) -> "int | None":
        """Return the term of a stored entry, or None if it is not stored."""
        position = index - self.entries[0].index if self.entries else -1
        if 0 <= position < len(self.entries):
            term: int = self.entries[position].term
            return term
        return None

    def _holds(self, index: int, term: int) -> bool:
        """Whether the log contains this entry, or had it in a segment that has since been deleted."""
        entries = self.entries
        if not entries or index > entries[-1].index:
            return False
        return index < entries[0].index or self.term_at(index) == term

    def take(self, number: int, records) -> None:
        """Apply the records of one batch of a segment."""
        entries = self.entries
        for record in records:
            index = record.index
            if record.kind < BASE:
                if entries and index != entries[-1].index + 1:
                    position = index - entries[0].index
                    if position > len(entries) or index <= self.base[0]:
                        raise damaged(number, record.offset, f"entry {index} does not follow entry {self.last}")
                    del entries[max(position, 0) :]
                entries.append(Entry(index, record.term, record.kind, record.data, record.stamp_ms))
                if index > self.highest:
                    self.highest = index
            else:
                self.base = (index, record.term)
                if record.kind == RESET or not self._holds(index, record.term):
                    entries = self.entries = []
        self.records += len(records)


class Recovered:
    """The result of crash recovery: the contents of a data directory, and the repairs that it needs.

    Attributes:
        identity: the owner of the directory.
        restored: the `Restored` that the node starts from.
        snapshots: the names of the readable snapshots, newest last.
        received: a partly received newer snapshot, see `snapshots.Received`; None if there is no usable download.
        segments, end, base, last: see `Log.resume`.
        is_cut_short: whether the log must be reset to the snapshot before it grows.
        passed_over: the `DamagedStorage` error of each unreadable snapshot, newest first.
        torn_tail: (file, offset, bytes) of the torn tail that recovery dropped, or None.
        records: how many records the log has.
        was_closed: whether the last shutdown was clean, so that everything read is on the disk.
        header: the newest segment's header.
        synced, synced_base: the offset up to which the newest segment is known to be durable, and the log's base at
            that offset.
        unsynced: the `Batch`es after that offset, kept in memory because a second read may not return them.
        batches: how many batches the newest segment has.
        repairs: operations to be executed before anything is written.
    """

    def __init__(self, identity, ballot) -> None:
        self.identity = identity
        self.ballot = ballot
        self.restored = Restored()
        self.snapshots = []  # type: ignore[var-annotated]
        self.received: "snapshots.Received | None" = None
        self.passed_over = []  # type: ignore[var-annotated]
        self.segments = []  # type: ignore[var-annotated]
        self.end = (HEADER_BYTES, 0, 0)
        self.base = (0, 0)
        self.last = 0
        self.is_cut_short = False
        self.torn_tail: tuple[str, int, int] | None = None
        self.records = 0
        self.was_closed = False
        self.header = None
        self.unsynced = []  # type: ignore[var-annotated]
        self.batches = 0
        self.synced = HEADER_BYTES
        self.synced_base = (0, 0)
        self.repairs = []  # type: ignore[var-annotated]


def recover(disk) -> Recovered:
    """Read a data directory without changing it.

    Raises:
        NoDataDirectory: the directory is not a data directory.
        NewerFormat: a newer release wrote the directory.
        ProgramTooOld: the data has a feature level that this release cannot read.
        DamagedStorage: the data is corrupt, so no node may start from it.
    """
    identity = read_identity(disk)
    ballot, differs = read_hard_state(disk, identity.incarnation)
    found = Recovered(identity, ballot)
    if differs:
        found.repairs += ballot.writing(identity.incarnation)
    log = _replay(disk, found)
    end = found.segments[-1].number, found.end[0]
    found.was_closed = found.torn_tail is None and was_closed(disk, identity.incarnation, ballot.number, end)
    if log.entries and log.entries[-1].term > ballot.term:
        raise DamagedStorage(BALLOT, 0, f"its term {ballot.term} is older than the log's last term")
    if log.entries and log.entries[0].index > log.base[0] + 1:
        raise damaged(found.segments[0].number, HEADER_BYTES, f"entry {log.base[0] + 1} is missing")
    newest = _snapshots(disk, found, log)
    found.records = log.records
    found.base = log.base
    if newest is not None and log.term_at(newest.index) != newest.term and newest.index > log.base[0]:
        # The log ends before the snapshot or conflicts with it, so it was about to be replaced (contract N3).
        log.entries = []
        found.base = (newest.index, newest.term)
        found.is_cut_short = True
    elif (newest.index if newest is not None else 0) < log.base[0]:
        # The snapshot that the log was compacted to is damaged or missing. Fall back to an older snapshot, or to the
        # whole log.
        found.base = (newest.index, newest.term) if newest is not None else (0, 0)
    first = log.entries[0].index if log.entries else found.base[0] + 1
    entries = log.entries[max(found.base[0] + 1 - first, 0) :]
    found.last = entries[-1].index if entries else found.base[0]
    found.restored = Restored(
        ballot.term,
        ballot.vote,
        tuple(entries),
        found.base,
        newest,
        identity.incarnation,
        identity.is_witness,
        ballot.cluster,
        None if found.received is None else found.received.download,
    )
    return found


def _replay(disk, found: Recovered) -> Replayed:
    """Read all segments, and record where the last one ends."""
    numbers = sorted([number for number in [number_of(name) for name in disk.names()] if number is not None])
    incarnation = found.identity.incarnation
    if numbers and numbers[-1] < last_segment(disk, incarnation):
        raise damaged(numbers[-1] + 1, 0, "the file is missing")
    headers = [_header(disk, number, incarnation) for number in numbers]
    if len(numbers) > 1 and headers[-1] is None and is_empty_segment(disk, numbers[-1], incarnation):
        found.repairs += [(DELETE, file_name(numbers.pop())), (SYNC_DIRECTORY,)]
        headers.pop()
    if not numbers:
        raise DamagedStorage(file_name(1), 0, "the log is missing")
    log = None
    chain = 0
    scanned = None
    position = 0
    while position < len(numbers):
        number = numbers[position]
        header = headers[position]
        if header is None:
            raise damaged(number, 0, "its header is corrupt")
        if number != numbers[0] + position:
            raise damaged(numbers[0] + position, 0, "the file is missing")
        if log is None:
            log = Replayed(header.base)
            chain = header.chain
        elif scanned is not None and (header.chain != chain or header.previous_end != scanned.end):
            is_newest = position + 1 == len(numbers)
            if is_newest and header.previous_end < scanned.end and is_empty_segment(disk, number, incarnation):
                # A crash undid a rename to this segment's name; the previous segment then grew, and the name was
                # reused.
                found.repairs += [(DELETE, file_name(number)), (SYNC_DIRECTORY,)]
                break
            raise damaged(
                number - 1,
                scanned.end,
                f"according to the next segment, this one should end at offset {header.previous_end}",
            )
        log.highest = 0
        scanned = SegmentScan(disk, number, incarnation, chain, end_of(disk, number, incarnation))
        bases = [(0, log.base)]
        found.header = header
        found.batches = 0
        unsynced = found.unsynced = []
        for batch in scanned.batches():
            found.batches += 1
            while unsynced and unsynced[0].offset < batch.synced:
                unsynced.pop(0)
            unsynced.append(batch)
            log.take(number, batch.records)
            if log.base != bases[-1][1]:
                bases.append((batch.offset, log.base))
        chain = scanned.chain
        found.segments.append(Segment(number, log.highest))
        position += 1
        if position == len(numbers) and end_of(disk, number, incarnation) is not None:
            # A member running concurrently with this reader has started another segment, which may hold this segment's
            # tail.
            numbers.append(number + 1)
            headers.append(_header(disk, number + 1, incarnation))
    assert log is not None and scanned is not None
    name = found.segments[-1].name
    found.synced = scanned.synced
    found.synced_base = [base for offset, base in bases if offset < scanned.synced][-1]
    found.end = (scanned.end, disk.size(name), chain)
    if scanned.tail > scanned.end:
        found.torn_tail = (name, scanned.end, scanned.tail - scanned.end)
    return log


def _header(disk, number: int, incarnation: int):
    header = read_header(disk.read(file_name(number), 0, HEADER_BYTES), file_name(number))
    return header if header is not None and header.number == number and header.incarnation == incarnation else None


def _snapshots(disk, found: Recovered, log: Replayed):
    """Find the newest intact snapshot that leaves no gap before the log, and any partial snapshot downloads.

    A damaged snapshot is skipped only if the log has every entry since an older snapshot, or since the beginning.
    Otherwise recovery stops, because continuing would lose data (contract D1).
    """
    damage = None
    newest = None
    names = sorted(disk.names())
    for name in reversed([name for name in names if snapshots.is_snapshot(name)]):
        try:
            file = snapshots.SnapshotFile(disk, name)
            if newest is None:
                for _ in file.pieces():
                    pass
        except DamagedStorage as problem:
            damage = damage or problem
            found.passed_over.append(problem)
            continue
        found.snapshots.insert(0, name)
        newest = newest or file.snapshot
    reaches = newest.index if newest is not None else 0
    if reaches < log.base[0] and not (log.entries and log.entries[0].index <= reaches + 1):
        raise damage or DamagedStorage(
            snapshots.file_name(log.base[0], log.base[1]),
            0,
            "this snapshot is missing, and the log no longer has the entries it covered",
        )
    _received(disk, found, max(reaches, log.base[0]))
    return newest


def _received(disk, found: Recovered, reaches: int) -> None:
    """Find a partly received snapshot that covers more than the stored data; delete other unfinished files."""
    superfluous: "list[str]" = []
    for name in sorted([name for name in disk.names() if snapshots.is_part(name)]):
        received = snapshots.find_received(disk, name)
        if received is None or received.snapshot.index <= reaches:
            superfluous.append(name)
            continue
        if found.received is not None:
            superfluous.append(found.received.part)
        found.received = received
    if superfluous:
        found.repairs += [(DELETE, name) for name in superfluous] + [(SYNC_DIRECTORY,)]
