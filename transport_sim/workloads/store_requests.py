"""Random commands and queries for the store, as the tuples of `store_model`."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.raft.machines.kv_history import DETAILED, PREVIOUS
from quorate.transport_sim.world.rng import RandomSource

from .store import Oracle
from .store_model import CLAIMS, EVICTABLE, Command, Item

KEYS = (b"a", b"a/", b"a/1", b"a/2", b"a/3", b"a/\xff", b"a0", b"b/1", b"b/2", b"b/3", b"z", b"\xff")
PREFIXES = (b"", b"", b"a", b"a/", b"b/")
DELETED_RANGES = ((b"a", b"a/2"), (b"a/", b"a0"), (b"a", b"b0"), (b"z", None))  # none has keys of other workloads
QUIET = b"a/2/quiet"  # a key and prefix that nobody writes
TTLS_MS = (100, 100, 300, 1000)
FREE_BYTES = (-200, 0, 2, 170, 400, 700, None, None)  # what a new quota leaves; None removes the quota
EVICTABLE_KEYS = tuple(EVICTABLE + name for name in (b"p/1", b"p/2", b"p/3", b"p/4/", b"s/1", b"s/2", b"x", b"y"))
BUDGETS = (1, 1400, 2100, 2100, 2800, 3500, None)  # such a key takes about 700 bytes
PAGES = tuple(EVICTABLE + name for name in (b"cache/1", b"cache/2", b"cache/3", b"cache:b/1", b"tasks/1", b"x"))
SESSIONS = tuple(EVICTABLE + name for name in (b"sessions/1", b"sessions/2", b"sessions/3", b"sessions/4", b"tasks/1"))
LIMITS = tuple(EVICTABLE + b"limits/" + name for name in (b"a/window", b"b/window", b"a/total", b"a/used/1"))
CACHE_KEYS = (EVICTABLE_KEYS, PAGES, SESSIONS, LIMITS, (*PAGES[:2], *SESSIONS[:2], *LIMITS[:2]))
"""A run draws one of these, since keys compete only if there are few others."""
CLAIM = CLAIMS + b"tick"  # its TTL counts log time alone
JUMPS_MS = (-(10**9), -400, -60, 0, 60, 150, 400, 400, 2000, 10**9)
SPREADS_MS = (0, 0, 0, 30, 500)


class StoreRequests:
    """Draws requests for some keys, which fit the oracle's newest state."""

    def __init__(self, oracle: Oracle, keys: Sequence[bytes], sets_quotas: bool) -> None:
        self._oracle = oracle
        self._keys = keys
        self._sets_quotas = sets_quotas
        self._values = 0
        self._sessions = [key for key in keys if key in SESSIONS]
        self._windows = [key for key in keys if key in LIMITS[:2]]

    def bounds(self, rng: RandomSource) -> tuple[int, int]:
        """Return the bounds for a `TIME` entry after a downtime, or after clocks were set in either direction."""
        clock = self._oracle.states[-1].clock
        earliest_ms = rng.pick(JUMPS_MS) + (clock.origin_ms + clock.earliest_ms if clock else 0)
        return earliest_ms, earliest_ms + rng.pick(SPREADS_MS)

    def range_query(self, rng: RandomSource) -> Command:
        return "range", rng.pick((*PREFIXES, *KEYS[::3])), rng.pick((None, rng.pick(KEYS))), rng.pick((1, 3, 1000))

    def query(self, rng: RandomSource) -> Command:
        if self._oracle.is_cache and rng.happens(0.3):
            return "get-used", rng.pick(self._keys)
        lease = self._lease(rng)
        leases = "leases", rng.pick((0, lease)), rng.pick((lease, 2**62)), rng.pick(PREFIXES)
        usage = "full-usage" if self._oracle.is_cache and rng.happens(0.5) else "usage"
        return rng.pick((self.range_query(rng), leases, leases, (usage,)))

    def changes(self, rng: RandomSource, revision: int) -> Command:
        is_prefix = rng.happens(0.6)
        prefixes = (*PREFIXES, QUIET, b"!", *((b"quorate/", EVICTABLE + b"s") if self._oracle.is_cache else ()))
        key = rng.pick(prefixes if is_prefix else (*self._keys, QUIET))
        return "changes", key, is_prefix, revision, rng.pick((0, DETAILED, DETAILED | PREVIOUS))

    def _lease(self, rng: RandomSource) -> int:
        """Return a lease that exists in the newest state of any member, or else the next one."""
        state = self._oracle.states[-1]
        return rng.pick((*state.leases, *state.leases, state.last_lease + 1))

    def _cache_command(self, rng: RandomSource) -> Command:
        if rng.happens(0.15):
            return "set-budget", rng.pick(BUDGETS)
        key = rng.pick(self._keys)
        if rng.happens(0.05 + 0.12 * len(self._sessions)):
            key = rng.pick((*self._sessions, key))
            return ("use", key) if key in self._oracle.states[-1].items else ("put", key, self._value(rng))
        if rng.happens(0.5 if self._windows else 0.1):
            key = rng.pick((*self._windows * 3, key))
            name, period_ms = rng.pick((("hit", 100), ("hit", 300), ("slide", 300), ("hit", 1000)))
            return name, key, period_ms, rng.pick((0, 1, 1, 1, 2, 2**47)), rng.pick((3, 9, 2**48 - 1))
        ttl_ms = rng.pick((0, 0, *TTLS_MS))
        if rng.happens(0.3):
            return "set-ttl", key, ttl_ms
        amount = rng.pick((1, 1, 1, 0, -7, 2**63 - 1, -(2**63)))
        return "incr", key, amount, ttl_ms, rng.happens(0.8), rng.pick((None, None, None, 0, 1, 2))

    def command(self, rng: RandomSource, is_plain: bool) -> Command:
        """Return a command. If it is plain, it does not make the store count revisions."""
        if self._oracle.is_cache and rng.happens(0.5):
            return self._cache_command(rng)
        if self._sets_quotas and rng.happens(0.1):
            free, used = rng.pick(FREE_BYTES), self._oracle.states[-1].used_bytes
            return "set-quota", None if free is None else max(used + free, 1), rng.happens(0.2)
        kind, key = rng.unit(), rng.pick(self._keys)
        if kind < 0.25 or is_plain:
            put = "put", key, self._value(rng)
            cas = "cas", key, self._oracle.states[-1].read(("get", key))[1], self._value(rng)
            stale = "cas", key, rng.pick((None, b"")), b"0" * 20  # too long to be incremented
            return rng.pick((put, put, put, cas, stale, ("delete", key), ("delete", key), ("get", key)))
        if kind < 0.3:
            return "delete-range", *rng.pick(DELETED_RANGES), rng.pick((1, 1, 2, 1000))
        if kind < 0.42:
            return "grant", rng.pick(TTLS_MS)
        if kind < 0.54:
            return rng.pick(("keep-alive", "keep-alive", "revoke")), self._lease(rng)
        conditions = tuple(self._condition(rng) for _ in range(rng.between(0, 2)))
        then, otherwise = (tuple(self._operation(rng) for _ in range(rng.between(0, 4))) for _ in range(2))
        return "transaction", conditions, then, otherwise

    def expiring(self, rng: RandomSource) -> Command:
        """Return a command after which more keys expire together than one entry removes."""
        ttl_ms = rng.pick(TTLS_MS)
        return "transaction", (), tuple(("put-ttl", key, b"2", ttl_ms) for key in rng.shuffle(self._keys)[:8]), ()

    def _condition(self, rng: RandomSource) -> Command:
        key = rng.pick(self._keys)
        item = rng.pick(self._oracle.states[-3:]).items.get(key, Item(key, b"", 0, 0))
        kind, operand = rng.pick(
            (("value", item.value), ("revision", item.revision), ("absent", None), ("present", None))
        )
        return kind, key, operand

    def _operation(self, rng: RandomSource) -> Command:
        key = rng.pick(self._keys)
        if rng.happens(0.4):
            return rng.pick(("get", "delete")), key, None, 0
        if rng.happens(0.25):
            return "put-ttl", key, self._value(rng), rng.pick(TTLS_MS)
        return "put", key, self._value(rng), self._lease(rng) if rng.happens(0.4) else 0

    def _value(self, rng: RandomSource) -> bytes:
        self._values += 1
        return (b"%d" % self._values).ljust(rng.pick((0, 0, 0, 30))) if rng.happens(0.9) else b""
