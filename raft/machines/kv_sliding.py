"""The sliding window of a rate limit, as the value of one key.

The value is the cost of the previous period and that of the current one, 6 bytes each. The key expires a period after
the current one ends, so its TTL says when that is. The previous cost counts for the share of a period that is left.
"""

from .kv_commands import PUT, PUT_WITH_TTL
from .kv_leases import GRANTED
from .kv_outcomes import DONE, Result
from .kv_windows import MAX_COST, is_number

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .kv_transactions import Operation
    from .protocols import UpdatedStore

_VALUE_BYTES = 12


def admit(
    store: "UpdatedStore", key: bytes, period_ms: int, amount: int, limit: int
) -> "tuple[Operation | None, Result]":
    """Return the put that adds a hit, if its window has room, and the result; see `kv_updates.SlidingHit`."""
    stored = _in_one_key(store, key)
    previous, current, ttl_ms = stored or _in_two_keys(store, key) or (0, 0, period_ms)
    has_ended = ttl_ms <= period_ms
    if has_ended:
        previous, current = current, 0
    left_ms = ttl_ms if has_ended else min(ttl_ms - period_ms, period_ms)
    if not amount or previous * left_ms // period_ms + current + amount > limit:
        return None, Result(DONE, (False, previous, current, left_ms))
    value = (previous << 48 | current + amount).to_bytes(_VALUE_BYTES, "big")
    result = Result(DONE, (True, previous, current + amount, left_ms))
    if stored and not has_ended:
        return (PUT, key, value, store._leases.of[key]), result
    return (PUT_WITH_TTL, key, value, left_ms + period_ms), result


def _in_one_key(store: "UpdatedStore", key: bytes) -> "tuple[int, int, int] | None":
    """Return both costs and the key's TTL. Any client may write the key, so it may hold no window."""
    value = store._value_of(key)
    ttl_ms = _ttl_ms(store, key)
    if value is None or len(value) != _VALUE_BYTES or ttl_ms is None:
        return None
    return int.from_bytes(value[:6], "big"), int.from_bytes(value[6:], "big"), ttl_ms


def _in_two_keys(store: "UpdatedStore", key: bytes) -> "tuple[int, int, int] | None":
    """Return the same for a window that `quorate.limits` has stored below level 8."""
    prefix = key[: key.rfind(b"/") + 1]
    starts = store._live_value_of(prefix + b"period")
    total = store._live_value_of(prefix + b"total")
    ttl_ms = _ttl_ms(store, prefix + b"period")
    if starts is None or total is None or ttl_ms is None:
        return None
    positions = starts.split(b" ", 2) + [total]
    if len(positions) != 3 or not all(map(is_number, positions)):
        return None
    previous, current, end = map(int, positions)
    return (current - previous) & MAX_COST, (end - current) & MAX_COST, ttl_ms


def _ttl_ms(store: "UpdatedStore", key: bytes) -> "int | None":
    lease = store._leases.by_id.get(store._leases.of.get(key, 0))
    if lease is None or lease.kind == GRANTED:
        return None
    left_ms: int = store._leases.remaining_ms(lease, store._now_ms)
    return max(left_ms, 0)
