"""The moving window of a rate limit, as the value of one key that expires with its last hit.

The value is a list of *marks*: a time, and the running total of the cost up to it, 6 bytes each. The first mark only
says what has left the window. Times count from the window's first hit, and the key's TTL tells how long ago the last
one was. So a window follows whichever clock the TTL does.

A large window shares one mark among the hits of a short *slice* of its period. They then leave with the last of them,
which bounds the size and errs on the strict side.
"""

from .kv_commands import LIMITS_ROOT, MAX_VALUE_BYTES, PUT, PUT_WITH_TTL
from .kv_leases import GRANTED
from .kv_outcomes import DONE, Result

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .kv_transactions import Operation
    from .protocols import UpdatedStore

# These decide which hits are admitted, so changing them takes a new feature level.
EXACT_MARKS = 1024  # a window with fewer marks gives each millisecond its own
SLICES = 256
SLICES_WHEN_FULL = 16  # for every window, while the space for limits is full
NEW_LIMIT_BYTES = 1024  # a value of this size needs as much space as a new limit of any strategy

MAX_COST = (1 << 48) - 1  # totals and times wrap around beyond this
_MARK = 12
_MAX_BYTES = MAX_VALUE_BYTES - _MARK  # far beyond any window; no snapshot can hold a value that is too long


def admit(
    store: "UpdatedStore", key: bytes, period_ms: int, amount: int, limit: int
) -> "tuple[Operation | None, Result]":
    """Return the put that adds a hit, if its window has room, and the result; see `kv_updates.Hit`."""
    marks, now_ms = _window_of(store, key)
    first = _first_since(marks, now_ms, period_ms)
    total = _total_at(marks, len(marks) - _MARK)
    cost = (total - _total_at(marks, first - _MARK)) & MAX_COST
    age_ms = (now_ms - _time_at(marks, first)) & MAX_COST if cost else 0
    earlier_cost, earlier_left_ms = _in_single_keys(store, key)
    if earlier_cost:
        cost += earlier_cost
        age_ms = max(age_ms, period_ms - earlier_left_ms)
    if not amount or cost + amount > limit:
        return None, Result(DONE, (False, cost, age_ms))
    end = len(marks)
    if end > first and _shares_mark(store, (end - first) // _MARK, _time_at(marks, end - _MARK), now_ms, period_ms):
        end -= _MARK
    mark = ((now_ms & MAX_COST) << 48 | (total + amount) & MAX_COST).to_bytes(_MARK, "big")
    put = PUT_WITH_TTL, key, marks[first - _MARK : end] + mark, period_ms
    return put, Result(DONE, (True, cost + amount, age_ms))


def refusal_of_new_limit(store: "UpdatedStore", key: bytes) -> "Result | None":
    """Return the refusal that a first hit would get, if a limit has no key yet and their space is full."""
    if not key.startswith(LIMITS_ROOT) or store._value_of(key) is not None:
        return None
    refusal: Result | None = store._refusal_of([(PUT, key, bytes(NEW_LIMIT_BYTES), 0)])
    return refusal


def _window_of(store: "UpdatedStore", key: bytes) -> "tuple[bytes, int]":
    """Return a key's marks and the present on their scale. Any client may write the key, so it may hold no window."""
    marks = store._value_of(key)
    lease = store._leases.by_id.get(store._leases.of.get(key, 0))
    if not marks or len(marks) % _MARK or len(marks) > _MAX_BYTES or lease is None or lease.kind == GRANTED:
        return bytes(_MARK), 0
    elapsed_ms = lease.ttl_ms - store._leases.remaining_ms(lease, store._now_ms)
    return marks, _time_at(marks, len(marks) - _MARK) + elapsed_ms


def _first_since(marks: bytes, now_ms: int, period_ms: int) -> int:
    """Return the offset of the first mark that is in the window, or the end."""
    low = 1
    high = len(marks) // _MARK
    while low < high:
        middle = low if low < 3 else (low + high) // 2  # most hits drop one mark, or none
        if (now_ms - _time_at(marks, middle * _MARK)) & MAX_COST > period_ms:
            low = middle + 1
        else:
            high = middle
    return low * _MARK


def _shares_mark(store: "UpdatedStore", count: int, last_ms: int, now_ms: int, period_ms: int) -> bool:
    if store._are_limits_full():
        return last_ms * SLICES_WHEN_FULL // period_ms == now_ms * SLICES_WHEN_FULL // period_ms
    if count >= EXACT_MARKS:
        return last_ms * SLICES // period_ms == now_ms * SLICES // period_ms
    return last_ms == now_ms


def _in_single_keys(store: "UpdatedStore", key: bytes) -> "tuple[int, int]":
    """Return the cost of the hits that `quorate.limits` has stored below level 8, and the time left to the oldest."""
    prefix = key[: key.rfind(b"/") + 1]
    total = store._live_value_of(prefix + b"total")
    if total is None or not is_number(total):
        return 0, 0
    _, found, next_key = store._range(prefix + b"used/", prefix + b"used0", 1)
    if not found and next_key is not None:  # thousands are overdue, and this one may be too
        found = [(next_key, b"", 0, store._leases.of.get(next_key, 0))]
    for used, _, _, id in found:
        position = used[len(prefix) + 5 :]
        if id and is_number(position):
            left_ms = store._leases.remaining_ms(store._leases.by_id[id], store._now_ms)
            return max(int(total) - int(position), 0), max(left_ms, 0)
    return 0, 0


def is_number(digits: bytes) -> bool:
    """Whether these are the decimal digits of a position in a running total."""
    return len(digits) <= 19 and digits.isdigit()


def _time_at(marks: bytes, at: int) -> int:
    return int.from_bytes(marks[at : at + 6], "big")


def _total_at(marks: bytes, at: int) -> int:
    return int.from_bytes(marks[at + 6 : at + _MARK], "big")
