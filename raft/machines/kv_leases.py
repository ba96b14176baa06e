"""Leases: a lease expires after its TTL unless it is kept alive, and its keys are then deleted.

Time is log time (see `raft.entries.Entry`), so a lease expires at the same entry on every member. Log time never runs
faster than the leaders' clocks, so a lease lasts at least its TTL, counted from the request.

A put with a TTL creates an *implicit* lease, which also ends when its last key leaves it. Leases from `GRANT` do not.
From feature level 8 on, an implicit lease follows the wall clock too; see `kv_deadlines`.

A command is a 1-byte operation and an 8-byte number: the TTL in milliseconds for `GRANT`, or the lease id for
`KEEP_ALIVE` and `REVOKE`. The query `LEASES` has the first and the last lease id, and the first key of interest in the
first lease.
"""

from .kv_commands import GRANT, KEEP_ALIVE, LEASES, REVOKE, OutOfBounds, check_end, key_field, take_key
from .kv_sorted import SortedSet
from .kv_transactions import MAX_TTL_MS as MAX_TTL_MS
from .kv_transactions import MIN_TTL_MS as MIN_TTL_MS
from .kv_transactions import number_field, take_revision, take_ttl

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    # See the attributes of `kv_deadlines.TimedLeases`.
    Clock = tuple[int, int, int, int, int, int]
    # A lease's id, its TTL and its remaining time in milliseconds, and some of its keys.
    Listed = tuple[int, int, int, list[bytes]]
    # Leases with their ids.
    Rows = list[tuple[int, "Lease"]]

MAX_LEASES = 100_000  # granted leases; implicit ones are limited by the quota, like their keys
MAX_LISTED_BYTES = 256 * 1024  # a response ends with the lease or key that reaches this size
_PAGE = 256  # consecutive ids, among which a snapshot looks for leases
_LISTED_BYTES = 32  # what a lease or a key adds to a response, besides the key itself
PACED_LEVEL = 7  # the first feature level at which `MAX_EXPIRED` applies
MAX_EXPIRED = 2048  # leases plus keys at one entry: about 15 ms of work, and more than a command can create

# The kinds of leases, as snapshots record them.
GRANTED = 0
IMPLICIT = 1
EXEMPT = 2  # implicit, and created for an evictable key, so it does not count against the quota


def grant(ttl_ms: int) -> bytes:
    """Encode a command that creates a lease.

    Args:
        ttl_ms: its time to live without a keep-alive, in milliseconds of log time, `MIN_TTL_MS` to `MAX_TTL_MS`.

    Raises:
        OutOfBounds: the TTL is not an integer in that range.
    """
    if type(ttl_ms) is not int or not MIN_TTL_MS <= ttl_ms <= MAX_TTL_MS:
        raise OutOfBounds("ttl", f"{ttl_ms!r} ms", f"{MIN_TTL_MS} to {MAX_TTL_MS} ms")
    return bytes([GRANT]) + ttl_ms.to_bytes(8, "big")


def keep_alive(lease: int) -> bytes:
    """Encode a command that renews a lease for its full TTL."""
    return bytes([KEEP_ALIVE]) + number_field("lease", lease)


def revoke(lease: int) -> bytes:
    """Encode a command that revokes a lease."""
    return bytes([REVOKE]) + number_field("lease", lease)


def listing(first: int, last: int, first_key: bytes = b"") -> bytes:
    """Encode a query for the leases with ids from `first` to `last`, starting at `first_key` within lease `first`."""
    return bytes([LEASES]) + number_field("lease", first) + number_field("lease", last) + key_field(first_key, 0)


def decode_listing(data: bytes) -> "tuple[int, int, bytes]":
    """Return the arguments of `listing`.

    Raises:
        MalformedCommand: the bytes are not such a query.
    """
    first, at = take_revision(data, 1, "lease")
    last, at = take_revision(data, at, "lease")
    first_key, at = take_key(data, at, 0)
    check_end(data, at)
    return first, last, first_key


def decode(data: bytes) -> int:
    """Return the TTL or the lease id in a lease command.

    Raises:
        MalformedCommand: the bytes are not such a command.
    """
    number, at = take_ttl(data, 1) if data[0] == GRANT else take_revision(data, 1, "lease")
    check_end(data, at)
    return number


class Lease:
    """One lease. A renewal replaces this object, because a snapshot may still need the old expiry.

    Attributes:
        ttl_ms: its time to live.
        until_ms: the log time after which it expires.
        keys: the keys attached to it.
        kind: `GRANTED`, `IMPLICIT` or `EXEMPT`.
        lead_ms: its deadline, less `until_ms`; None if it has none. See `kv_deadlines`.
    """

    __slots__ = ("keys", "kind", "lead_ms", "ttl_ms", "until_ms")

    def __init__(self, ttl_ms: int, until_ms: int, kind: int = GRANTED, lead_ms: "int | None" = 0) -> None:
        self.kind = kind
        self.lead_ms = lead_ms
        self.ttl_ms = ttl_ms
        self.until_ms = until_ms
        self.keys: set[bytes] = set()


class Leases:
    """All leases.

    Attributes:
        by_id: every current lease by its id.
        of: the lease id of each key that is attached to a lease.
        last: the id of the newest lease, 0 if there was none.
        counts: the number of leases of each kind.
        vacated: the implicit leases that have lost their last key during the current command.
        clock, term, overdue_ms: see `kv_deadlines.TimedLeases`.
    """

    clock: "Clock | None" = None
    term = 0
    overdue_ms = 0

    def __init__(self) -> None:
        self.of: dict[bytes, int] = {}
        self.last = 0
        self.counts = [0, 0, 0]
        self.vacated: list[int] = []
        self.by_id: dict[int, Lease] = {}
        self._by_end = SortedSet()  # the expiry and the id of each lease
        self._pages: dict[int, int] = {}  # the number of leases in each page that has any
        # For each open snapshot, the pages that it has yet to read, with their leases that have changed since it began.
        self._kept: dict[object, dict[int, dict[int, Lease]]] = {}

    def __getstate__(self) -> "dict[str, object]":
        return dict(self.__dict__, _kept={})  # a copy has no open snapshots

    def __len__(self) -> int:
        return len(self.by_id)

    def __contains__(self, id: int) -> bool:
        return id in self.by_id

    def grant(self, ttl_ms: int, now_ms: int, kind: int = GRANTED) -> int:
        """Create a lease, and return its id, which is never used again."""
        self.last += 1
        self.add(self.last, self._new(ttl_ms, now_ms, kind))
        return self.last

    def _new(self, ttl_ms: int, now_ms: int, kind: int) -> Lease:
        return Lease(ttl_ms, now_ms + ttl_ms, kind)

    def add(self, id: int, lease: Lease) -> None:
        """Add a new lease, or one from a snapshot."""
        self.by_id[id] = lease
        self.counts[lease.kind] += 1
        self._pages[id // _PAGE] = self._pages.get(id // _PAGE, 0) + 1
        self._index(id, lease)

    def _index(self, id: int, lease: Lease) -> None:
        self._by_end.add((lease.until_ms, id))

    def _unindex(self, id: int, lease: Lease) -> None:
        self._by_end.discard((lease.until_ms, id))

    def keep_alive(self, id: int, now_ms: int) -> "int | None":
        """Renew a lease for its full TTL and return the TTL, or None if the lease does not exist."""
        lease = self.by_id.get(id)
        if lease is None:
            return None
        self._replace(id, self._new(lease.ttl_ms, now_ms, lease.kind))
        return lease.ttl_ms

    def _replace(self, id: int, renewed: Lease) -> None:
        lease = self.by_id[id]
        renewed.keys = lease.keys
        self.by_id[id] = renewed
        self._keep(id, lease)
        self._unindex(id, lease)
        self._index(id, renewed)

    def remaining_ms(self, lease: Lease, now_ms: int) -> int:
        """Return the time until the last millisecond of a lease; negative once that is over."""
        return lease.until_ms - now_ms

    def is_overdue(self, id: int) -> bool:
        """See `kv_deadlines.TimedLeases`."""
        return False

    def expiry_ms(self, key: bytes) -> int:
        """See `kv_deadlines.TimedLeases`."""
        return 0

    def attach(self, key: bytes, id: int) -> None:
        """Attach a key to an existing lease, and detach it from any other lease."""
        if key in self.of:
            self.detach(key)
        self.of[key] = id
        self.by_id[id].keys.add(key)

    def detach(self, key: bytes) -> None:
        """Detach a key from its lease, if it has one."""
        id = self.of.pop(key, None)
        if id is not None and id in self.by_id:  # it may have just ended
            lease = self.by_id[id]
            lease.keys.discard(key)
            if lease.kind != GRANTED and not lease.keys:
                self.vacated.append(id)

    def end_vacated(self) -> None:
        """Remove the implicit leases that have no keys. Call this after a command, which may attach a key again."""
        while self.vacated:
            id = self.vacated.pop()
            if id in self.by_id and not self.by_id[id].keys:
                self.end(id)

    def end(self, id: int) -> "list[bytes] | None":
        """Remove a lease; return its keys, sorted, which the caller must delete; or None if there is no such lease."""
        lease = self.by_id.pop(id, None)
        if lease is None:
            return None
        self._keep(id, lease)
        self.counts[lease.kind] -= 1
        self._pages[id // _PAGE] -= 1
        if not self._pages[id // _PAGE]:
            del self._pages[id // _PAGE]
        self._unindex(id, lease)
        return sorted(lease.keys)

    @property
    def due_ms(self) -> "int | None":
        """The log time at which the next lease expires, or None if there is none."""
        if self._by_end.least is None:
            return None
        until_ms: int = self._by_end.least[0]
        return until_ms + 1  # timestamps are whole milliseconds, so wait until the last millisecond is over

    def expire(self, now_ms: int, is_paced: bool = False) -> "list[bytes]":
        """Remove the leases that have expired at this log time; return their keys, in order of lease expiry.

        Args:
            is_paced: whether to stop after the lease that reaches `MAX_EXPIRED`.
        """
        gone: list[bytes] = []
        ended = 0
        while self._by_end.least is not None:
            until_ms, id = self._by_end.least
            if until_ms >= now_ms or (is_paced and ended + len(gone) >= MAX_EXPIRED):
                break
            gone.extend(self.end(id) or ())
            ended += 1
        return gone

    def items(self) -> "Iterator[Rows]":
        """Return the leases for a snapshot, sorted by id, in short lists. Later commands affect only their keys."""
        pages = self._read()
        next(pages)  # only a started generator runs its cleanup when it is dropped
        return pages

    def _read(self) -> "Iterator[Rows]":
        last = self.last
        pages = sorted(self._pages)
        reader = object()
        unread = self._kept[reader] = {page: {} for page in pages}
        try:
            yield []
            for page in pages:
                kept = unread.pop(page)
                ids = range(page * _PAGE, min((page + 1) * _PAGE, last + 1))
                yield [(id, kept.get(id) or self.by_id[id]) for id in ids if id in kept or id in self.by_id]
        finally:
            del self._kept[reader]

    def _keep(self, id: int, lease: Lease) -> None:
        """Copy on write: save a lease that has been replaced or removed, for the snapshots that are being read."""
        for unread in list(self._kept.values()):  # a garbage collection may close a snapshot at any moment
            if id // _PAGE in unread:
                unread[id // _PAGE].setdefault(id, lease)

    def page(
        self, first: int, last: int, first_key: bytes, now_ms: int
    ) -> "tuple[list[Listed], tuple[int, bytes] | None]":
        """Answer a `listing`: return leases, and the lease and key to resume from, or None if that was all."""
        ids = [first] if first == last and first in self.by_id else []
        if first < last:
            ids = sorted([id for id in self.by_id if first <= id <= last])
        listed: list[Listed] = []
        size_bytes = 0
        for id in ids:
            if size_bytes >= MAX_LISTED_BYTES:
                return listed, (id, b"")
            lease = self.by_id[id]
            keys: list[bytes] = []
            if self.overdue_ms and self.is_overdue(id):
                size_bytes += _LISTED_BYTES
                continue
            # A member that has just restored a snapshot does not know the log time yet.
            listed.append((id, lease.ttl_ms, min(lease.ttl_ms, max(0, self.remaining_ms(lease, now_ms))), keys))
            size_bytes += _LISTED_BYTES
            for key in sorted([key for key in lease.keys if id > first or key >= first_key]):
                if keys and size_bytes >= MAX_LISTED_BYTES:
                    return listed, (id, key)
                keys.append(key)
                size_bytes += _LISTED_BYTES + len(key)
        return listed, None
