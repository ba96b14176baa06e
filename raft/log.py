"""The replicated log in memory, and how far it is committed, applied and durable.

Compaction removes the beginning of the log once a snapshot covers it (paper section 7). The log then starts after its
*base*, the last entry removed, whose index and term are kept. These bounds always hold (contract S7):

    base <= applied <= min(commit, durable)      commit <= last      durable <= last

Entries enter by `append` (on the leader) or `merge` (on a follower), and reach the disk in numbered writes (`stage`,
`persisted`). They leave only by truncation after a term conflict above the commit index, by compaction of applied
entries, or when a snapshot replaces the whole log.
"""

from . import errors
from .entries import COMMAND, CONFIGURATION, Entry
from .membership import Configuration, Configurations
from .writes import Writes

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .ready import Restored
    from .snapshot import Snapshot

APPLY_BYTES = 256 * 1024
"""The size limit for a batch of entries to apply, needed because one entry may hold a hundred changes."""


class Log:
    """The in-memory Raft log of one node, with its commit, applied and durable indexes.

    Args:
        entries: the durable entries found on disk, consecutive and starting right after the base. The log copies a
            tuple or a list; it takes ownership of any other container, see `ready.Restored`.
        base_index: index of the last entry removed by compaction, 0 for none.
        base_term: the term of that entry.
        base_stamp_ms: the log time of that entry.
        configurations: the configurations that precede these entries, or None. Any found in the entries are added.

    Raises:
        InvalidRestore: the entries have a gap, or their terms decrease.

    Attributes:
        last_index: index of the last entry, or the base index if the log is empty.
        commit_index: highest index known to be committed; not durable, so it starts at the base after a restart.
        applied_index: highest index applied to the state machine, or included in the snapshot that it is restored from.
        durable_index: highest index on this node's own disk.
        appliable_index: the lower of commit_index and durable_index; the node applies and reports nothing above it
            (contract S7).
        pending_bytes: total size of the entries above `appliable_index`.
        unapplied_bytes: total size of the entries up to that index which the state machine has not been handed.
        taken_bytes: total size of all entries written or to be written since startup.
        applied_bytes: total size of the entries handed to the state machine since the last snapshot.
        writes: the numbered writes that carry the log (and term and vote) to disk.
        configurations: the configurations in this log (contract M3).
        is_held: whether applying is suspended because the state machine is being restored.
        is_paused: whether it is suspended while the state machine stays readable; see `driver/sliced_work.py`.
        is_slow: whether the state machine has been seen to fall far behind; see `driver/backlog.py`.
    """

    def __init__(
        self,
        entries: "tuple[Entry, ...]" = (),
        base_index: int = 0,
        base_term: int = 0,
        base_stamp_ms: int = 0,
        configurations: "Configurations | None" = None,
    ) -> None:
        if configurations is None:
            configurations = Configurations(0, Configuration.unknown())
        self.configurations = configurations
        self.base_index = base_index
        self.base_term = base_term
        # _entries[i] has index base_index + 1 + i
        self._entries = list(entries) if isinstance(entries, (tuple, list)) else entries
        index = base_index
        term = max(base_term, 1)
        for entry in self._entries:
            index += 1
            if type(entry) is not Entry or entry.index != index or entry.term < term:
                raise errors.InvalidRestore(f"entry {index} of the restored log is {entry!r} after term {term}")
            term = entry.term
            if entry.kind == CONFIGURATION:
                configurations.append(entry)
        self.last_index = index
        self.commit_index = base_index
        self.applied_index = base_index
        self.durable_index = index
        self.pending_bytes = sum([entry.size_bytes for entry in self._entries])
        self.taken_bytes = 0
        self.writes = Writes()
        self.appliable_index = base_index
        self._applying_index = base_index  # last entry handed to the state machine
        self._unstaged_index = index + 1  # first index not yet included in a write
        self._base_is_staged = True  # whether the current base was included in a write
        self._base_stamp_ms = base_stamp_ms
        self.applied_bytes = self.unapplied_bytes = 0
        self.is_held = self.is_paused = self.is_slow = False

    @classmethod
    def restored(cls, restored: "Restored", configuration: Configuration) -> "Log":
        """Return the log loaded from disk, reconciled with the stored snapshot.

        Args:
            restored: the contents of storage.
            configuration: the initial configuration, used unless the log or the snapshot has a newer one.

        Raises:
            InvalidRestore: the stored state is inconsistent.
        """
        snapshot = restored.snapshot
        base_index, base_term = restored.base
        known = Configurations(0, configuration)
        if snapshot is not None:
            known = Configurations(snapshot.index, snapshot.configuration)
        elif base_index:
            raise errors.InvalidRestore(f"the stored log begins after entry {base_index}, but there is no snapshot")
        log = cls(restored.entries, base_index, base_term, 0 if snapshot is None else snapshot.stamp_ms, known)
        if snapshot is not None:
            log.start_at_snapshot(snapshot)
        if type(restored.term) is not int or restored.term < log.last_term:
            raise errors.InvalidRestore(f"term {restored.term} is below the log's last term {log.last_term}")
        if restored.vote is not None and (type(restored.vote) is not str or restored.term < 1):
            raise errors.InvalidRestore(
                f"the vote in term {restored.term} is {restored.vote!r}, which is not a member's id"
            )
        return log

    @property
    def last_term(self) -> int:
        """Term of the last entry, or the base term if the log is empty."""
        return self._entries[-1].term if self._entries else self.base_term

    @property
    def last_stamp_ms(self) -> int:
        """Log time of the last entry (see `Entry.stamp_ms`), as far as it is known."""
        return self._entries[-1].stamp_ms if self._entries else self._base_stamp_ms

    def entry(self, index: int) -> Entry:
        """Return the entry at an index, base_index < index <= last_index."""
        return self._entries[index - self.base_index - 1]

    def term_at(self, index: int) -> "int | None":
        """Return the term at an index, or None if it is before the base or past the end. Index 0 has term 0."""
        position = index - self.base_index
        if position > 0:
            return self._entries[position - 1].term if position <= len(self._entries) else None
        return self.base_term if position == 0 else None

    def covers(self, entry: Entry) -> bool:
        """Whether this log contains a leader's entry, or did before compaction."""
        return entry.index <= self.base_index or self.term_at(entry.index) == entry.term

    def stamp_at(self, index: int) -> int:
        """Return the log time at an index, base_index <= index <= last_index."""
        return self.entry(index).stamp_ms if index > self.base_index else self._base_stamp_ms

    def is_up_to_date(self, last_index: int, last_term: int) -> bool:
        """Whether a log with this last entry is at least as up to date as this one (paper section 5.4.1)."""
        own_term = self.last_term
        return last_term > own_term or (last_term == own_term and last_index >= self.last_index)

    def last_at_most(self, index: int, term: int) -> int:
        """Return the highest index up to `index` whose entry has at most this term; the base if there is none.

        An index before the base is returned unchanged: compacted entries were committed, so they are the same
            everywhere.

        Leader and follower both use this to skip whole conflicting terms after their logs have diverged.
        """
        index = min(index, self.last_index)
        while index > self.base_index and self.entry(index).term > term:
            index -= 1
        return index

    def slice(self, first: int, max_entries: int, max_bytes: int) -> "tuple[Entry, ...]":
        """Return consecutive entries from `first` on, within both limits, but at least one if there is one.

        Entries are never skipped to fill a batch (contract R6).
        """
        start = first - self.base_index - 1
        stop = min(len(self._entries), start + max_entries)
        size_bytes = 0
        for i in range(start, stop):
            size_bytes += self._entries[i].size_bytes
            if size_bytes > max_bytes and i > start:
                stop = i
                break
        return tuple(self._entries[start:stop])

    def append(self, term: int, kind: int, data: bytes, stamp_ms: int = 0) -> Entry:
        """Append a new entry, as the leader, and return it."""
        entry = Entry(self.last_index + 1, term, kind, data, stamp_ms)
        self._add((entry,))
        return entry

    def extend(self, term: int, commands: "list[bytes]", stamp_ms: int) -> None:
        """Append new commands, as the leader."""
        index = self.last_index
        entries = []
        for data in commands:
            index += 1
            entries.append(Entry(index, term, COMMAND, data, stamp_ms))
        self._add(entries)

    def merge(self, entries: "tuple[Entry, ...]", leader: str) -> int:
        """Append the leader's entries; the preceding entry is already known to match (paper section 5.3).

        Entries already in the log are kept. Only a term conflict truncates the log: a delayed or duplicate append must
        not remove entries that a later append added (contract R1). Entries before the base are skipped.

        Returns:
            The index from which the log was truncated, 0 if it was not.

        Raises:
            CommittedEntryConflict: an entry contradicts a committed one.
        """
        known = self.last_index
        truncated = 0
        for position in range(len(entries)):
            entry = entries[position]
            if entry.index > known:
                break
            if self.term_at(entry.index) == entry.term:
                continue
            self.confirm(entry.index, entry.term, leader)
            if entry.index > self.base_index:
                truncated = entry.index
                self._truncate(truncated)
                break
        else:
            return 0
        self._add(entries[position:])
        return truncated

    def confirm(self, index: int, term: int, leader: str) -> None:
        """Check that a leader's entry does not conflict with a committed one, as it may after a power loss (D6).

        Terms before the base are not stored, but none of them exceeds the base term.

        Raises:
            CommittedEntryConflict: it contradicts a committed entry.
        """
        if index <= self.commit_index:
            own = self.term_at(index) or self.base_term
            if term > own or (term < own and index >= self.base_index):
                raise errors.CommittedEntryConflict(index, own, term, leader)

    def _add(self, entries: "tuple[Entry, ...] | list[Entry]") -> None:
        self._entries += entries
        self.last_index += len(entries)
        size_bytes = 0
        for entry in entries:
            size_bytes += entry.size_bytes
            if entry.kind == CONFIGURATION:
                self.configurations.append(entry)
        self.pending_bytes += size_bytes
        self.taken_bytes += size_bytes

    def _truncate(self, first: int) -> None:
        """Remove the entries from `first` on, which is always above the commit index."""
        position = first - self.base_index - 1
        for entry in self._entries[position:]:
            self.pending_bytes -= entry.size_bytes
        self._give_back(first)
        del self._entries[position:]
        self.last_index = first - 1
        self.configurations.truncate(first)
        self._unstaged_index = min(self._unstaged_index, first)
        # The truncated entries are still on disk until a later write removes them, but they stop counting as durable
        # now.
        self.durable_index = min(self.durable_index, first - 1)

    def _give_back(self, first: int) -> None:
        """Release the disk space counted for unwritten entries from `first` on, which are about to be removed."""
        for index in range(max(first, self._unstaged_index), self.last_index + 1):
            self.taken_bytes -= self.entry(index).size_bytes

    def commit_to(self, index: int) -> bool:
        """Raise the commit index to `index`, at most to the end of the log; return whether it rose."""
        index = min(index, self.last_index)
        if index <= self.commit_index:
            return False
        self.commit_index = index
        self._raise_appliable_index()
        return True

    @property
    def has_committed(self) -> bool:
        """Whether `take_committed` would return entries."""
        return self._applying_index < self.appliable_index and not (self.is_held or self.is_paused)

    @property
    def readable_index(self) -> int:
        """The applied index, or 0 while the state machine is being restored."""
        return 0 if self.is_held else self.applied_index

    def take_committed(self, max_entries: int) -> "tuple[Entry, ...]":
        """Return the next entries to apply: committed and on this node's own disk (contract S7).

        The batch has at most `max_entries` entries, and ends once it reaches `APPLY_BYTES`.
        """
        first = self._applying_index + 1
        last = min(self.appliable_index, self._applying_index + max_entries)
        if last < first or self.is_held or self.is_paused:
            return ()
        entries = self._entries[first - self.base_index - 1 : last - self.base_index]
        size_bytes = 0
        for entry in entries:
            size_bytes += entry.size_bytes
            if size_bytes >= APPLY_BYTES:
                last = entry.index
                break
        self.applied_bytes += size_bytes
        self.unapplied_bytes -= size_bytes
        self._applying_index = last
        return tuple(entries[: last + 1 - first])

    def applied_to(self, index: int) -> None:
        """Record that the state machine has applied the returned entries up to `index`."""
        self.applied_index = max(self.applied_index, min(index, self._applying_index))

    def put_back(self) -> None:
        """Requeue the entries that `take_committed` returned but the state machine has not applied."""
        size_bytes = self._bytes_between(self.applied_index, self._applying_index)
        self.applied_bytes -= size_bytes
        self.unapplied_bytes += size_bytes
        self._applying_index = self.applied_index

    def _bytes_between(self, after: int, last: int) -> int:
        return sum([entry.size_bytes for entry in self._entries[after - self.base_index : last - self.base_index]])

    def compact(self, index: int) -> None:
        """Remove the entries up to and including `index`, which a durable snapshot covers."""
        index = min(index, self.applied_index)
        if index <= self.base_index:
            return
        self.configurations.forget_before(index)
        self.base_term = self.entry(index).term
        self._base_stamp_ms = self.entry(index).stamp_ms
        del self._entries[: index - self.base_index]
        self.base_index = index
        self._base_is_staged = False

    def start_at_snapshot(self, snapshot: "Snapshot") -> None:
        """Reconcile the log loaded from disk with the stored snapshot that the state machine was restored from.

        The node may have crashed after the snapshot became durable but before the log was compacted. If the log holds
        the snapshot's last entry, with the same term, the later entries are kept; otherwise the whole log is obsolete
        and is discarded (contract N3).

        Raises:
            InvalidRestore: the log begins after the snapshot ends, so entries are missing.
        """
        index = snapshot.index
        if self.base_index > index:
            raise errors.InvalidRestore(
                f"the log begins after entry {self.base_index}, but the snapshot ends at {index}"
            )
        if self.term_at(index) == snapshot.term:
            self.commit_to(index)
            self._applying_index = self.applied_index = index
            self.unapplied_bytes = self._bytes_between(index, self.appliable_index)
        else:
            self.replace_by_snapshot(snapshot)
            self._base_is_staged = False

    def replace_by_snapshot(self, snapshot: "Snapshot") -> None:
        """Reset the log to a durable snapshot that is ahead of it.

        The write that installed the snapshot has removed the stored log too.
        """
        index = snapshot.index
        self._give_back(self._unstaged_index)
        del self._entries[:]
        self.configurations = Configurations(index, snapshot.configuration)
        self.base_index = self.last_index = self.commit_index = self.applied_index = self.durable_index = index
        self._applying_index = self.appliable_index = index
        self.base_term = snapshot.term
        self._base_stamp_ms = snapshot.stamp_ms
        self.pending_bytes = self.applied_bytes = self.unapplied_bytes = 0
        self._unstaged_index = index + 1
        self._base_is_staged = True

    @property
    def has_unstaged(self) -> bool:
        """Whether the log has changes not yet included in a write."""
        return self._unstaged_index <= self.last_index or not self._base_is_staged

    def stage(self, now: int = 0) -> "tuple[int, tuple[Entry, ...]]":
        """Issue a write; return its number and its entries, which run from the first changed entry to the end.

        The write replaces the stored log from its first entry on. If no entries have changed, it contains none and
        leaves the end of the stored log alone. The storage may delete entries up to the base.
        """
        entries = tuple(self._entries[self._unstaged_index - self.base_index - 1 :])
        number = self.writes.issue(entries[0].index if entries else 0, now)
        self._unstaged_index = self.last_index + 1
        self._base_is_staged = True
        return number, entries

    def persisted(self, number: int, now: int = 0) -> bool:
        """Record that a write has completed; return whether the durable prefix of writes grew (contract R9)."""
        if not self.writes.complete(number, now):
            return False
        # An entry is durable once no in-flight write touches its index.
        durable = self._unstaged_index - 1
        touched = self.writes.first_touched
        if touched:
            durable = min(durable, touched - 1)
        self.durable_index = durable
        self._raise_appliable_index()
        return True

    def _raise_appliable_index(self) -> None:
        appliable = min(self.commit_index, self.durable_index)
        for entry in self._entries[self.appliable_index - self.base_index : appliable - self.base_index]:
            self.pending_bytes -= entry.size_bytes
            self.unapplied_bytes += entry.size_bytes
        self.appliable_index = appliable

    def check(self) -> None:
        """Assert the log's invariants; the simulator checks them after every event."""
        assert self.base_index <= self.applied_index <= self._applying_index, "S7: cut off or applied too much"
        assert self._applying_index <= self.appliable_index, "S7: handed out beyond commit or disk"
        assert self.appliable_index <= min(self.commit_index, self.durable_index), "S7: appliable beyond commit or disk"
        assert self.last_index == self.base_index + len(self._entries), "S7: last_index is stale"
        assert self.commit_index <= self.last_index, "S7: committed beyond the end"
        assert self.durable_index < self._unstaged_index <= self.last_index + 1, "S7: durable beyond what was written"
        lowest = min(self.commit_index, self.durable_index)
        assert self.appliable_index == lowest, "R7: appliable entries count as pending"
        assert self.pending_bytes >= 0, "R7: pending bytes leak"
        assert (self.unapplied_bytes == 0) == (self._applying_index == lowest), "R7: unapplied bytes leak"
