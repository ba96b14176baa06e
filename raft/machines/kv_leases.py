"""Leases: a lease expires after its TTL unless it is kept alive, and its keys are then deleted.

Time is log time (see `raft.entries.Entry`), so a lease expires at the same entry on every member. Log time never runs
faster than the leaders' clocks, so a lease lasts at least its TTL, counted from the request.

A command is a 1-byte operation and an 8-byte number: the TTL in milliseconds for `GRANT`, or the lease id for
`KEEP_ALIVE` and `REVOKE`.
"""

import heapq

from .kv_commands import GRANT, KEEP_ALIVE, REVOKE, MalformedCommand, OutOfBounds, check_end, take_number
from .kv_transactions import number_field, take_revision

MIN_TTL_MS = 100  # a shorter lease would need constant keep-alives
MAX_TTL_MS = 365 * 24 * 3_600_000
MAX_LEASES = 100_000
_SPARE = 64  # stale heap entries allowed before a rebuild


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


def decode(data: bytes) -> int:
    """Return the TTL or the lease id in a lease command.

    Raises:
        MalformedCommand: the bytes are not such a command.
    """
    if data[0] == GRANT:
        number, at = take_number(data, 1, 8, "ttl")
        if not MIN_TTL_MS <= number <= MAX_TTL_MS:
            raise MalformedCommand(f"the ttl is {number} ms; it must be {MIN_TTL_MS} to {MAX_TTL_MS} ms")
    else:
        number, at = take_revision(data, 1, "lease")
    check_end(data, at)
    return number


class Lease:
    """One lease.

    Attributes:
        ttl_ms: its time to live.
        until_ms: the log time after which it expires.
        keys: the keys attached to it.
    """

    __slots__ = ("keys", "ttl_ms", "until_ms")

    def __init__(self, ttl_ms: int, until_ms: int) -> None:
        self.ttl_ms = ttl_ms
        self.until_ms = until_ms
        self.keys: set[bytes] = set()


class Leases:
    """All leases.

    Attributes:
        by_id: every current lease by its id.
        of: the lease id of each key that is attached to a lease.
        last: the id of the newest lease, 0 if there was none.
    """

    def __init__(self) -> None:
        self.of: dict[bytes, int] = {}
        self.last = 0
        self.by_id: dict[int, Lease] = {}
        # A heap of (expiry, lease id). An item may be stale: the lease may have been renewed or removed.
        self._by_end: list[tuple[int, int]] = []

    def __len__(self) -> int:
        return len(self.by_id)

    def __contains__(self, id: int) -> bool:
        return id in self.by_id

    def grant(self, ttl_ms: int, now_ms: int) -> int:
        """Create a lease, and return its id, which is never used again."""
        self.last += 1
        self.add(self.last, Lease(ttl_ms, now_ms + ttl_ms))
        return self.last

    def add(self, id: int, lease: Lease) -> None:
        """Add a new lease, or one from a snapshot."""
        self.by_id[id] = lease
        heapq.heappush(self._by_end, (lease.until_ms, id))
        if len(self._by_end) > 2 * len(self.by_id) + _SPARE:
            self._by_end = [(lease.until_ms, id) for id, lease in self.by_id.items()]
            heapq.heapify(self._by_end)

    def keep_alive(self, id: int, now_ms: int) -> "int | None":
        """Renew a lease for its full TTL and return the TTL, or None if the lease does not exist."""
        lease = self.by_id.get(id)
        if lease is None:
            return None
        lease.until_ms = now_ms + lease.ttl_ms
        return lease.ttl_ms

    def attach(self, key: bytes, id: int) -> None:
        """Attach a key to an existing lease, and detach it from any other lease."""
        self.detach(key)
        self.of[key] = id
        self.by_id[id].keys.add(key)

    def detach(self, key: bytes) -> None:
        """Detach a key from its lease, if it has one."""
        id = self.of.pop(key, None)
        if id is not None:
            self.by_id[id].keys.discard(key)

    def end(self, id: int) -> "list[bytes] | None":
        """Remove a lease; return the keys that were attached to it, sorted, or None if the lease does not exist."""
        lease = self.by_id.pop(id, None)
        if lease is None:
            return None
        keys = sorted(lease.keys)
        for key in keys:
            del self.of[key]
        return keys

    @property
    def due_ms(self) -> "int | None":
        """The log time at which the next lease expires, or None if there is none."""
        by_end = self._by_end
        while by_end:
            until_ms, id = by_end[0]
            lease = self.by_id.get(id)
            if lease is not None and lease.until_ms == until_ms:
                return until_ms + 1  # timestamps are whole milliseconds, so wait until the last millisecond is over
            heapq.heappop(by_end)
            if lease is not None:
                heapq.heappush(by_end, (lease.until_ms, id))
        return None

    def expire(self, now_ms: int) -> "list[bytes]":
        """Remove all leases that have expired at this log time; return their keys, in order of lease expiry."""
        gone: list[bytes] = []
        while True:
            due_ms = self.due_ms
            if due_ms is None or due_ms > now_ms:
                return gone
            gone.extend(self.end(heapq.heappop(self._by_end)[1]) or ())

    def items(self) -> "list[tuple[int, int, int]]":
        """Return the id, the time to live and the expiry of every lease, sorted by id."""
        return [(id, lease.ttl_ms, lease.until_ms) for id, lease in sorted(self.by_id.items())]
