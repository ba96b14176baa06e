"""The leases of a store that knows the time of day: a TTL also counts the time without a leader (contract C15).

A `TIME` entry says how far the wall clock is ahead of log time, at the least and at the most. A lease that a put
creates gets a *deadline* by the latest time, and expires when the earliest passes that, so doubt never shortens it. It
also expires by log time like any other, so a clock that is set back never extends it.

Wall time is counted from an *origin*, at which it equals log time at the first such entry. A lease from before then has
its expiry as its deadline, and so needs no conversion.
"""

from .kv_commands import QUEUE_ROOT, SCHEDULE_CLAIMS
from .kv_leases import GRANTED, MAX_EXPIRED, Lease, Leases
from .kv_queue_index import TAKEN
from .kv_sorted import SortedSet

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .kv_leases import Clock

MAX_SETBACK_MS = 60_000  # decides what an entry removes, so changing it takes a new feature level

_TAKEN = b"/" + TAKEN


class TimedLeases(Leases):
    """Leases that expire by log time or by their deadline, whichever comes first.

    After a downtime, more may be due than one entry can remove. The others are *overdue*, and count as gone.

    Attributes:
        term: that of the last `TIME` entry.
        origin_ms: what was subtracted from the next two.
        earliest_ms, latest_ms: the bounds of the wall clock, less log time.
        overdue_ms: while leases are overdue, the log time of the last entry, else 0.
        reached_ms: meanwhile, the wall time that has been reached. It does not go back, or they would return.
    """

    def __init__(self, clock: "Clock") -> None:
        Leases.__init__(self)
        self.term, self.origin_ms, self.earliest_ms, self.latest_ms, self.overdue_ms, self.reached_ms = clock
        self._by_deadline = SortedSet()

    @staticmethod
    def succeeding(leases: Leases, origin_ms: int) -> "TimedLeases":
        """Take over the leases of a store that has known only log time."""
        timed = TimedLeases((0, origin_ms, 0, 0, 0, 0))
        timed.of = leases.of
        timed.last = leases.last
        timed.counts = leases.counts
        timed.by_id = leases.by_id
        timed._pages = leases._pages
        timed._kept = leases._kept
        timed._by_end = leases._by_end
        timed._by_deadline = leases._by_end.copy()
        return timed

    @property
    def clock(self) -> "Clock":  # type: ignore[override]  # nobody sets it
        """The attributes, for a snapshot."""
        return self.term, self.origin_ms, self.earliest_ms, self.latest_ms, self.overdue_ms, self.reached_ms

    def must_catch_up(self, latest_ms: int) -> bool:
        """Whether the overdue leases must all go before a new bound, or `reached_ms` would postpone new deadlines."""
        return self.overdue_ms > 0 and self.overdue_ms + latest_ms - self.origin_ms < self.reached_ms - MAX_SETBACK_MS

    def set_time(self, term: int, earliest_ms: int, latest_ms: int) -> None:
        """Adopt the bounds in a `TIME` entry."""
        self.term = term
        self.earliest_ms = earliest_ms - self.origin_ms
        self.latest_ms = latest_ms - self.origin_ms

    def _new(self, ttl_ms: int, now_ms: int, kind: int) -> Lease:
        if kind == GRANTED:
            return Lease(ttl_ms, now_ms + ttl_ms, kind, None)
        lead_ms = max(self.latest_ms, self.reached_ms - now_ms) if self.overdue_ms else self.latest_ms
        return Lease(ttl_ms, now_ms + ttl_ms, kind, lead_ms)

    def _index(self, id: int, lease: Lease) -> None:
        self._by_end.add((lease.until_ms, id))
        if lease.lead_ms is not None:
            self._by_deadline.add((lease.until_ms + lease.lead_ms, id))

    def _unindex(self, id: int, lease: Lease) -> None:
        self._by_end.discard((lease.until_ms, id))
        if lease.lead_ms is not None:
            self._by_deadline.discard((lease.until_ms + lease.lead_ms, id))

    def remaining_ms(self, lease: Lease, now_ms: int) -> int:
        """Return the time until the last millisecond of a lease; negative once that is over."""
        left_ms = lease.until_ms - now_ms
        if lease.lead_ms is None or not _follows_wall(lease):
            return left_ms
        wall_ms = self.reached_ms if self.overdue_ms else now_ms + self.earliest_ms
        return min(left_ms, lease.until_ms + lease.lead_ms - wall_ms)

    def expiry_ms(self, key: bytes) -> int:
        """Return the earliest time since 1970 at which a key may expire; 0 if it has no deadline."""
        lease = self.by_id.get(self.of.get(key, 0))
        if lease is None or lease.lead_ms is None or lease.kind == GRANTED:
            return 0
        return self.origin_ms + lease.until_ms + min(lease.lead_ms, self.earliest_ms)

    def is_overdue(self, id: int) -> bool:
        """Whether a lease exists only because its turn to be removed has not come. Call this if `overdue_ms`."""
        lease = self.by_id.get(id)
        return lease is not None and self.remaining_ms(lease, self.overdue_ms) < 0 and _follows_wall(lease)

    @property
    def due_ms(self) -> "int | None":
        """The log time at which the next lease expires, or None if there is none."""
        if self._by_end.least is None:
            return None
        until_ms: int = self._by_end.least[0]
        if self.overdue_ms:
            return self.overdue_ms
        if self._by_deadline.least is not None:
            until_ms = min(until_ms, self._by_deadline.least[0] - self.earliest_ms)
        return until_ms + 1

    def expire(self, now_ms: int, is_paced: bool = True) -> "list[bytes]":
        """Remove some of the leases that have expired, those by log time first, and return their keys."""
        count = len(self.by_id)
        gone = Leases.expire(self, now_ms, True)
        work = count - len(self.by_id) + len(gone)
        wall_ms = now_ms + self.earliest_ms
        if self.overdue_ms:
            wall_ms = max(wall_ms, self.reached_ms)
        deadlines = self._by_deadline
        while work < MAX_EXPIRED and deadlines.least is not None and deadlines.least[0] < wall_ms:
            keys = self._pass_deadline(deadlines.least[1])
            gone.extend(keys)
            work += 1 + len(keys)
        is_behind = work >= MAX_EXPIRED and (_is_before(self._by_end, now_ms) or _is_before(deadlines, wall_ms))
        self.overdue_ms = now_ms if is_behind else 0
        self.reached_ms = wall_ms if is_behind else 0
        return gone

    def _pass_deadline(self, id: int) -> "list[bytes]":
        lease = self.by_id[id]
        if _follows_wall(lease):
            return self.end(id) or []
        self._replace(id, Lease(lease.ttl_ms, lease.until_ms, lease.kind, None))
        return []


def _is_before(index: SortedSet, time_ms: int) -> bool:
    return index.least is not None and index.least[0] < time_ms


def _follows_wall(lease: Lease) -> bool:
    """Whether no holder relies on a lease for its whole TTL, as those of granted leases, jobs and ticks do."""
    if lease.kind == GRANTED:
        return False
    for key in lease.keys:
        if key.startswith(SCHEDULE_CLAIMS) or (key.startswith(QUEUE_ROOT) and _TAKEN in key):
            return False
    return True
