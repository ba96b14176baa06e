"""Numbered disk writes: which were issued, which have completed, and which entries are not durable yet."""


class Writes:
    """The writes that a node has given to its storage, numbered from 1.

    Completions may arrive in any order and more than once. Only a contiguous prefix counts, because each write builds
    on the earlier writes and is useless if any of them is lost (contract R9).

    Attributes:
        issued: number of the newest write.
        done: every write up to this number has completed.
        waiting_since_ms: when the oldest incomplete write reached the head of the queue; None if all have completed.
        slowest_ms: recent duration of writes: a slowly decaying maximum.
    """

    __slots__ = ("_completed", "_pending", "done", "issued", "slowest_ms", "waiting_since_ms")

    def __init__(self) -> None:
        self.issued = 0
        self.done = 0
        self.waiting_since_ms: "int | None" = None
        self.slowest_ms = 0
        self._pending: "list[tuple[int, int]]" = []  # (number, first index touched or 0), in order of number
        self._completed: "set[int]" = set()  # completed out of order

    def issue(self, first_index: int, now: int = 0) -> int:
        """Return the number of a new write that replaces the log from `first_index` on (0 if it has no entries)."""
        self.issued += 1
        if self.waiting_since_ms is None:
            self.waiting_since_ms = now
        self._pending.append((self.issued, first_index))
        return self.issued

    def complete(self, number: int, now: int = 0) -> bool:
        """Record a completion; return whether `done` rose. Unknown and repeated numbers are ignored."""
        if not self.done < number <= self.issued:
            return False
        self._completed.add(number)
        finished = 0
        while finished < len(self._pending) and self._pending[finished][0] in self._completed:
            self.done = self._pending[finished][0]
            self._completed.remove(self.done)
            finished += 1
        self._pending = self._pending[finished:]
        if finished:
            took_ms = 0 if self.waiting_since_ms is None else now - self.waiting_since_ms
            if took_ms or not self._pending:  # one slow sync completes many writes, which are no sign of a fast disk
                self.slowest_ms = max(took_ms, self.slowest_ms * 63 // 64)
            self.waiting_since_ms = now if self._pending else None
        return finished > 0

    @property
    def first_touched(self) -> int:
        """The lowest index that an incomplete write touches, 0 if none touches the log."""
        lowest = 0
        for _, first in self._pending:
            if first and (lowest == 0 or first < lowest):
                lowest = first
        return lowest
