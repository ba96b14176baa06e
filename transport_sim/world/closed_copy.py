"""A copy of a cleanly closed data directory, on which a trial may do anything, and the verdicts on its recovery."""

from __future__ import annotations

from quorate.raft.storage.errors import StorageError
from quorate.raft.storage.recovery import Recovered
from quorate.raft.storage.store import Store
from quorate.raft.storage.walk import walk

from .checker_state import InvariantError
from .faulty_disk import FaultyDisk
from .rng import RandomSource


class ClosedCopy:
    """One trial's directory.

    Attributes:
        intact: what recovery found before the trial.
        segments: the names of its segments, oldest first.
        premise: what the trial has done, for the message of a violation.
    """

    def __init__(self, owner: str, files: FaultyDisk, intact: Recovered, rng: RandomSource, segment_bytes: int) -> None:
        self.owner = owner
        self.files = files.copy()
        self.intact = intact
        self.rng = rng
        self.segment_bytes = segment_bytes
        self.segments: list[str] = [each.name for each in intact.segments]
        self.premise = ""

    def read(self, name: str) -> bytes:
        return self.files.read(name, 0, self.files.size(name))

    def put(self, name: str, content: bytes) -> None:
        self.files.create(name, 0)
        self.files.replace(name, content)

    def open(self) -> Store:
        opened: Store = self.files.storage.Store(self.files, self.segment_bytes)
        return opened

    def recover(self) -> Recovered:
        found: Recovered = self.files.storage.recover(self.files)
        return found

    def violation(self, promise: str, problem: str) -> InvariantError:
        return InvariantError(promise, f"if {self.premise}, the storage of {self.owner} {problem}")

    def require(self, holds: object, promise: str, problem: str) -> None:
        if not holds:
            raise self.violation(promise, problem)

    def require_whole(self, found: Recovered) -> None:
        self.require(is_whole(found, self.intact), "D1", "loses data, or recovers data that was never written")

    def require_refusal(self, *words: str) -> StorageError:
        """Return the error with which recovery must refuse the directory. Its message must have these words."""
        try:
            self.recover()
        except StorageError as error:
            self.require(all(word in str(error) for word in words), "D1", f"does not say {words}, but: {error}")
            return error
        raise self.violation("D1", "does not notice")

    def require_honest_listing(self, *, may_refuse: bool) -> None:
        """`quorate wal` must list every record, or else report damage."""
        try:
            count = sum(1 for _ in walk(self.files))
        except StorageError as error:
            self.require(may_refuse, "D1", f"cannot list its records: {error}")
        else:
            self.require(count == self.intact.records, "D1", f"lists {count} of {self.intact.records} records")


def is_whole(found: Recovered, intact: Recovered) -> bool:
    """Whether nothing is lost. The log may begin earlier or later than before, if a snapshot covers its base."""
    after, before = found.restored, intact.restored
    base = max(after.base[0], before.base[0])
    return (
        (after.term, after.vote, after.cluster) == (before.term, before.vote, before.cluster)
        and after.entries[base - after.base[0] :] == before.entries[base - before.base[0] :]
        and found.last == intact.last
        and after.base[0] <= (after.snapshot.index if after.snapshot else 0)
    )
