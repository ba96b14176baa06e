"""Results of key-value calls: items, pages and leases."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Item:
    """A key with its value.

    Attributes:
        revision: the revision of its last change.
        lease: the id of its lease, or 0.
    """

    key: bytes
    value: bytes
    revision: int
    lease: int


@dataclass(frozen=True)
class Page:
    """Items in key order, all read at the same revision.

    Attributes:
        revision: the store's revision. A watch from the next revision reports every later change.
        next_key: the first key that did not fit; None on the last page.
    """

    items: list[Item]
    revision: int
    next_key: bytes | None


@dataclass(frozen=True)
class LeaseInfo:
    """The state of a lease.

    Attributes:
        ttl: its time to live, in seconds.
        remaining: the seconds until it expires, unless it is renewed.
        keys: the keys attached to it, sorted.
    """

    id: int
    ttl: float
    remaining: float
    keys: list[bytes]


@dataclass(frozen=True)
class StoreUsage:
    """The size of the store.

    Attributes:
        bytes: what counts against the quota: all keys and values, plus 160 bytes per key and 512 bytes per lease.
        keys: the number of keys.
        leases: the number of leases, including those of keys with a TTL.
        quota: the size in bytes beyond which the store refuses to grow; None if it has no quota.
        evictable_bytes: the size of the evictable keys and their values, plus 672 bytes each. `bytes` leaves them out,
            and both leave out rate limits.
        eviction_budget: the size beyond which they are evicted; None if the member runs a release without eviction.
        evictions: the number of keys evicted so far.
    """

    bytes: int
    keys: int
    leases: int
    quota: int | None
    # Not compared, since programs compare a usage with one that they have built from the first four.
    evictable_bytes: int = field(default=0, compare=False)
    eviction_budget: int | None = field(default=None, compare=False)
    evictions: int = field(default=0, compare=False)


class BaseLease:
    """The id of a lease, and its time to live in seconds."""

    def __init__(self, id: int, ttl: float) -> None:
        self.id = id
        self.ttl = ttl

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.id}, {self.ttl:g} s)"

    def _stop_renewing(self) -> None:
        """Stop the background renewal, if there is one."""


def lease_id(lease: int | BaseLease) -> int:
    """Return the id of a lease given as an object or an id."""
    return lease.id if isinstance(lease, BaseLease) else lease
