"""A model of evictable keys and rate limits, for `store_model`. It has no index: every answer scans the keys.

Each function takes a `store_model.State`. One with a `clock` tells caches, sessions and limits apart.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Mapping
from typing import Any

ROOT = b"quorate/evictable/"
LIMITS = b"limits/"
OVERHEAD_BYTES = 672

_WRAP = 2**48
_DIGITS = re.compile(rb"[0-9]{1,19}")


def charge(items: Iterable[Any]) -> int:
    """Return what evictable keys count for."""
    return sum(OVERHEAD_BYTES + len(item.key) + len(item.value) for item in items)


def groups(state: Any) -> dict[bytes, list[Any]]:
    """Return the items that count against the budget, by the name of their group with its slash, sorted."""
    found: dict[bytes, list[Any]] = {}
    for key, item in state.items.items() if state.evicts else ():
        if key.startswith(ROOT) and not (state.clock and key.startswith(ROOT + LIMITS)):
            found.setdefault(_group_of(key), []).append(item)
    return dict(sorted(found.items()))


def limits_bytes(state: Any) -> int:
    """Return what counts against the space for limits."""
    if not (state.evicts and state.clock):
        return 0
    return charge(item for key, item in state.items.items() if key.startswith(ROOT + LIMITS))


def exceeds_space(before: Any, after: Any, written: Iterable[bytes]) -> bool:
    """Whether a command that would change these keys is refused. One that concerns a known limit may take more."""
    limits = [key for key in written if key.startswith(ROOT + LIMITS)]
    if not (limits and before.evicts):
        return False
    space_bytes = before.budget_bytes * (2 if any(key in before.items for key in limits) else 1)
    return limits_bytes(after) > max(space_bytes, limits_bytes(before))


def victim(state: Any) -> tuple[bytes, bytes, bool]:
    """Return the next key to be evicted, its group, and whether it counts as a loss."""
    name, items = max(groups(state).items(), key=lambda group: charge(group[1]))
    kind = _kind_of(name) if state.clock else None
    if kind == b"cache":
        bounds = state.limit("kv_eviction", "SIZE_CLASSES")
        largest = max(len(item.value) for item in items)
        smaller = max((bound for bound in bounds if bound < largest), default=-1)
        items = [item for item in items if len(item.value) > smaller]
    unused = [item for item in items if item.key not in state.uses]
    if kind == b"sessions" and charge(unused) * state.limit("kv_eviction", "UNUSED_SHARE") <= charge(items):
        return min((item.key for item in items if item.key in state.uses), key=state.uses.get), name, True
    return min(unused, key=lambda item: (item.revision, item.key)).key, name, kind == b"tasks"


def wants_use(state: Any, key: bytes) -> bool:
    """Whether a reader should report that it has used a key."""
    is_session = key.startswith(ROOT) and _kind_of(_group_of(key)) == b"sessions"
    if not (state.clock and state.evicts and is_session and key in state.items):
        return False
    if key not in state.uses:
        return True
    since_bytes = state.all_uses_bytes - state.uses[key]
    return bool(since_bytes * state.limit("kv_eviction", "USES_PER_BUDGET") > state.budget_bytes)


def tallied(state: Any, name: bytes, evictions: int, losses: int) -> Mapping[bytes, tuple[int, int]]:
    """Return the counters after a group has lost something."""
    most = state.limit("kv_eviction", "MAX_GROUPS") * (2 if _kind_of(name) in (b"sessions", b"tasks") else 1)
    name = name if name in (*state.tallies, LIMITS) or len(state.tallies) < most else b""
    before = state.tallies.get(name, (0, 0))
    return {**state.tallies, name: (before[0] + evictions, before[1] + losses)}


def group_usage(state: Any, chosen: Container[bytes]) -> list[tuple[Any, ...]]:
    """Return the name, size, budget, evictions and losses of the groups.

    If they are many, only those with counters have a row, and a few that each member chooses for itself.
    """
    sizes = {name: charge(items) for name, items in groups(state).items()}
    most = state.limit("kv_eviction", "MAX_GROUPS")
    others = [name for name in sizes if name not in state.tallies]
    if len(sizes) > most:
        others = [name for name in others if name and name[:-1] in chosen][:most]
    rows = dict.fromkeys(state.tallies, 0)
    for name, size_bytes in sizes.items():
        row = name if name in (*others, *state.tallies) else b""
        rows[row] = rows.get(row, 0) + size_bytes
    if size_bytes := limits_bytes(state):
        rows[LIMITS] = size_bytes
    return sorted((name[:-1], rows[name], state.budget_bytes, *state.tallies.get(name, (0, 0))) for name in rows)


def hit(
    state: Any, now_ms: int, key: bytes, period_ms: int, amount: int, limit: int
) -> tuple[bytes | None, tuple[bool, int, int]]:
    """Return a window's new value, or None if the hit is refused; and the value of the result."""
    marks, present_ms = _window(state, key, now_ms)
    while marks[1:] and (present_ms - marks[1][0]) % _WRAP > period_ms:
        del marks[0]
    total = marks[-1][1]
    cost = (total - marks[0][1]) % _WRAP
    age_ms = (present_ms - marks[1][0]) % _WRAP if cost else 0
    earlier_cost, left_ms = _single_hits(state, key[: key.rfind(b"/") + 1], now_ms)
    if earlier_cost > 0:
        cost += earlier_cost
        age_ms = max(age_ms, period_ms - left_ms)
    if not amount or cost + amount > limit:
        return None, (False, cost, age_ms)
    slices = _slices(state, len(marks) - 1, period_ms)
    if marks[1:] and marks[-1][0] * slices // period_ms == present_ms * slices // period_ms:
        del marks[-1]
    marks.append((present_ms, total + amount))
    return b"".join((number % _WRAP).to_bytes(6) for mark in marks for number in mark), (True, cost + amount, age_ms)


def slide(
    state: Any, now_ms: int, key: bytes, period_ms: int, amount: int, limit: int
) -> tuple[tuple[bytes, int | None] | None, tuple[bool, int, int, int]]:
    """Like `hit`, for a sliding window. Its new value comes with a TTL, or with None if the key keeps its own."""
    item = state.items.get(key)
    is_stored = _has_ttl(state, item) and len(item.value) == 12
    if is_stored:
        previous, current = divmod(int.from_bytes(item.value), _WRAP)
        left_ms = max(state.remaining_ms(item.lease, now_ms), 0) - period_ms
    else:
        previous, current, left_ms = _running_total(state, key[: key.rfind(b"/") + 1], now_ms, period_ms)
    if left_ms <= 0:
        previous, current, left_ms, is_stored = current, 0, left_ms + period_ms, False
    left_ms = min(left_ms, period_ms)
    if not amount or previous * left_ms // period_ms + current + amount > limit:
        return None, (False, previous, current, left_ms)
    value = previous.to_bytes(6) + (current + amount).to_bytes(6)
    return (value, None if is_stored else left_ms + period_ms), (True, previous, current + amount, left_ms)


def _running_total(state: Any, folder: bytes, now_ms: int, period_ms: int) -> tuple[int, int, int]:
    """Return the costs of a sliding window from below level 8, and the time until its period ends, or ended."""
    _, starts = state.read(("get", folder + b"period"))
    _, total = state.read(("get", folder + b"total"))
    item = state.items.get(folder + b"period")
    positions = [*(starts or b"").split(b" "), total or b""]
    if not (_has_ttl(state, item) and len(positions) == 3 and all(map(_DIGITS.fullmatch, positions))):
        return 0, 0, period_ms
    previous, current, end = map(int, positions)
    left_ms = max(state.remaining_ms(item.lease, now_ms), 0) - period_ms
    return (current - previous) % _WRAP, (end - current) % _WRAP, left_ms


def _has_ttl(state: Any, item: Any) -> bool:
    lease = item and state.leases.get(item.lease)
    return bool(lease and lease.is_implicit)


def _window(state: Any, key: bytes, now_ms: int) -> tuple[list[tuple[int, int]], int]:
    """Return the time and the running total of each mark, and the present on their scale."""
    item = state.items.get(key)
    lease = item and state.leases.get(item.lease)
    if not (lease and lease.is_implicit and 0 < len(item.value) <= 2**20 - 12) or len(item.value) % 12:
        return [(0, 0)], 0
    marks = [divmod(int.from_bytes(item.value[at : at + 12]), _WRAP) for at in range(0, len(item.value), 12)]
    return marks, marks[-1][0] + lease.ttl_ms - state.remaining_ms(item.lease, now_ms)


def _slices(state: Any, marks: int, period_ms: int) -> int:
    """Return the number of slices in a period. The hits in one share a mark."""
    if state.evicts and limits_bytes(state) + OVERHEAD_BYTES > state.budget_bytes:
        return int(state.limit("kv_windows", "SLICES_WHEN_FULL"))
    return state.limit("kv_windows", "SLICES") if marks >= state.limit("kv_windows", "EXACT_MARKS") else period_ms


def _single_hits(state: Any, folder: bytes, now_ms: int) -> tuple[int, int]:
    """Return the cost of the hits that have a key each, as below level 8, and the time left to the oldest."""
    _, total = state.read(("get", folder + b"total"))
    _, (_, oldest, _) = state.read(("range", folder + b"used/", folder + b"used0", 1))
    if not (oldest and oldest[0].lease and _DIGITS.fullmatch(total or b"")):
        return 0, 0
    position = oldest[0].key.removeprefix(folder + b"used/")
    if not _DIGITS.fullmatch(position):
        return 0, 0
    return int(total) - int(position), state.remaining_ms(oldest[0].lease, now_ms)


def _group_of(key: bytes) -> bytes:
    name, slash, _ = key.removeprefix(ROOT).partition(b"/")
    return name + slash if slash else b""


def _kind_of(group: bytes) -> bytes:
    return group[:-1].partition(b":")[0]
