"""The model of the keys: what the store has acknowledged stays until it expires, unless it may be evicted."""

from collections import Counter
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from quorate.transport_sim.world.checker_state import InvariantError

from .clocks import DAY_S, Moment, Span

TTLS_S = (0.3, 1, 5, 3600, 3600, 2 * DAY_S, 60 * DAY_S)
TIMEOUT_S = 5.0


class Kind(Enum):
    """What a key is for."""

    OWN = "a user's key"
    LEASED = "a leased key"
    SMALL = "a small cached value"
    ACTIVE = "an active user's session"
    USED = "a session in use"
    UNUSED = "an unused session"
    PAGE = "a page"
    RESULT = "a task result"


EVICTABLE = frozenset((Kind.USED, Kind.UNUSED, Kind.PAGE, Kind.RESULT))


@dataclass
class Stored:
    """An acknowledged write.

    Attributes:
        gone_s: when a call that has missed it first returned.
    """

    kind: Kind
    value: bytes
    ttl_s: float | None
    span: Span
    gone_s: float | None = None


class Reading(NamedTuple):
    """The start of a call, and the writes that it must reflect."""

    began: Moment
    expected: dict[bytes, Stored]


class Keys:
    """Knows the last write of each key. A key is unknown during a write, and for good if that write fails.

    Attributes:
        evicted: by kind, the keys that have vanished before their time.
    """

    def __init__(self, clocks, seen):
        self.known = {}
        self.evicted = Counter()
        self._clocks = clocks
        self._seen = seen

    async def write(self, kind, values, ttl_s, call):
        """Await a call that stores these values."""
        began = self._clocks.now()
        for key in values:
            self.known.pop(key, None)
        await call
        span = self._clocks.note_write(began)
        self.known |= {key: Stored(kind, value, ttl_s, span) for key, value in values.items()}

    async def read(self, key, call):
        """Await a call that returns a key's value, and check the result."""
        reading = self.begin_reading([key])
        value = await call
        self.check_reading(reading, {key: value})
        return value

    async def audit(self, calls, prefix):
        """Check all keys with a prefix."""
        reading = self.begin_reading([key for key in self.known if key.startswith(prefix)])
        page = await calls.prefix(prefix, timeout=TIMEOUT_S)
        self.check_reading(reading, {item.key: item.value for item in page.items})

    def begin_reading(self, keys):
        return Reading(self._clocks.now(), {key: self.known[key] for key in keys if key in self.known})

    def check_reading(self, reading, values):
        for key, stored in reading.expected.items():
            if self.known.get(key) is stored:
                self.check(key, stored, reading.began, values.get(key))

    def check(self, key, stored, began, value):
        """Check what a call has found under a key. It began at a moment after the write, and returns now."""
        if value is None:
            self._check_absence(key, stored, began)
        elif value != stored.value:
            self._fail(key, stored, f"has the value {value[:40]!r}")
        elif stored.gone_s is not None and stored.gone_s < began.virtual_s:
            self._fail(key, stored, "has come back")
        elif stored.ttl_s is not None and stored.kind is not Kind.LEASED:
            if self._clocks.had_passed(stored.ttl_s, stored.span, began):
                self._fail(key, stored, "outlives its TTL")
        elif stored.ttl_s is not None and self._clocks.may_have_passed(stored.ttl_s + 10, stored.span.began):
            self._seen["leases that outlast a downtime"] += 1

    def may_have_expired(self, stored):
        if stored.ttl_s is None:
            return False
        if stored.kind is Kind.LEASED:
            return self._clocks.may_have_passed_in_log(stored.ttl_s, stored.span.began)
        return self._clocks.may_have_passed(stored.ttl_s, stored.span.began)

    def _check_absence(self, key, stored, began):
        if stored.gone_s is not None:
            return
        stored.gone_s = self._clocks.now().virtual_s
        if self.may_have_expired(stored):
            is_by_wall = not self._clocks.may_have_passed_in_log(stored.ttl_s, stored.span.began)
            if (
                is_by_wall
                and stored.kind not in EVICTABLE
                and self._clocks.had_passed(stored.ttl_s, stored.span, began)
            ):
                self._seen["keys that expire in a downtime"] += 1
                self._seen["keys that expire despite a wrong clock"] += bool(self._clocks.errors_s)
        elif stored.kind in EVICTABLE:
            self.evicted[stored.kind] += 1
            self._seen[f"evictions of {stored.kind.value}"] += 1
        else:
            self._fail(key, stored, "is lost")

    def _fail(self, key, stored, problem):
        age_s = self._clocks.now().wall_s - stored.span.ended.wall_s
        written = f"written {age_s:.3f} s ago, at {stored.span.ended.virtual_s:.4f}, with the TTL {stored.ttl_s}"
        raise InvariantError("C6", f"{stored.kind.value} {problem}: {key.decode()}, {written}")
