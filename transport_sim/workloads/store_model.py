"""A model of the key-value store, short enough to be compared with the manual. It imports no product code.

States are immutable: a command returns a new state. Commands and queries are tuples:

    ("put", key, value)  ("get", key)  ("delete", key)  ("cas", key, expected, value)
    ("transaction", conditions, then, otherwise)
    ("grant", ttl_ms)  ("keep-alive", lease)  ("revoke", lease)
    ("delete-range", start, end, limit)  ("set-quota", quota, is_default)
    ("incr", key, amount, ttl_ms, creates, maximum)  ("set-ttl", key, ttl_ms)  ("set-budget", budget)
    ("hit" or "slide", key, period_ms, amount, limit)  ("use", key)  ("malformed", data)
    ("get-used", key)  ("usage",)  ("full-usage",)  ("leases", first, last, first_key)
    ("range", start, end, limit)  ("changes", key, is_prefix, revision[, flags])

A condition is ("value", key, value), ("revision", key, revision), ("absent", key, None) or ("present", key, None). An
operation of a transaction is ("put", key, value, lease), ("put-ttl", key, value, ttl_ms), ("get", key, None, 0) or
("delete", key, None, 0). `queue_model` has the requests for work queues, and `cache_model` the rules for
evictable keys and hits.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from functools import cache, cached_property, reduce
from importlib import import_module
from itertools import accumulate
from operator import attrgetter
from typing import Any, NamedTuple

from . import cache_model, queue_model

NO_QUOTA = 2**63 - 1
EVICTABLE = cache_model.ROOT
CLAIMS = b"quorate/scheduler/claims/"

Command = tuple[Any, ...]
Answer = tuple[str, Any]
"""The outcome and the value of a result."""
Change = tuple[int, bytes, bytes | None]
"""A revision, a key, and its new value; None if it was deleted."""


class Item(NamedTuple):
    """A key with its value, the revision of its last change, and its lease or 0."""

    key: bytes
    value: bytes
    revision: int
    lease: int


class Lease(NamedTuple):
    """A time to live, the last millisecond of log time at which the lease exists, and whether a put created it."""

    ttl_ms: int
    until_ms: int
    is_implicit: bool
    is_exempt: bool  # from the quota, because that put was of an evictable key
    lead_ms: int | None  # its deadline on the wall clock, less `until_ms`


class Clock(NamedTuple):
    """What the last `TIME` entry has said: how far the wall clock is ahead of log time, less the origin.

    While expired leases wait to be removed, `overdue_ms` is the log time, and `reached_ms` the highest wall time.
    """

    term: int
    origin_ms: int
    earliest_ms: int = 0
    latest_ms: int = 0
    overdue_ms: int = 0
    reached_ms: int = 0


class History(NamedTuple):
    """The changes that are not compacted.

    Attributes:
        first: the revision from which they are complete.
        checkpoints: from level 5 on, the first revision of each summary of changes, and the one after the last summary.
    """

    first: int = 2
    checkpoints: tuple[int, ...] = ()
    kept: tuple[Change, ...] = ()

    def add(self, change: Change, limits: Any) -> History:
        first, marks, kept = self.first, self.checkpoints, (*self.kept, change)
        recent = kept[bisect_left(kept, marks[-1:]) :]
        if marks and _exceed(recent, limits.MAX_CHANGES // 2 - 1, limits.MAX_BYTES // 2 - 1):
            marks = (*marks[-limits.MAX_SUMMARIES :], change[0] + 1)
        if _exceed(kept, limits.MAX_CHANGES, limits.MAX_BYTES):
            while _exceed(kept, limits._LEFT_CHANGES, limits._LEFT_BYTES):
                first, kept = kept[0][0] + 1, kept[1:]
        return History(first, marks, kept)


@dataclass(frozen=True)
class State:
    """The contents of a store.

    Attributes:
        limits: the modules of the store under test, from which the model takes only constants.
        is_level_5: whether an entry of feature level 5 or above has been applied.
        quota: in bytes; 0 until one is set, and `NO_QUOTA` once it is removed.
        revision: 0 until then, or until the first transaction or lease command.
        changes: every change since then, compacted or not.
        histories: one; or with a clock, a second for the evictable keys.
        evicts: whether an evictable key has been put at level 7, or their budget set.
        budget: for those keys, in bytes; 0 for the default.
        clock: None until the first `TIME` entry.
        swept: the last revision at which a command has removed an overdue key, in an atomic step before its own.
        all_uses_bytes: the sum of the sessions' sizes, over all their uses.
        uses: that sum at the last use of each session that has had one.
        tallies: the evictions and the losses of groups.
    """

    limits: Any
    items: Mapping[bytes, Item] = field(default_factory=dict)
    leases: Mapping[int, Lease] = field(default_factory=dict)
    last_lease: int = 0
    revision: int = 0
    changes: tuple[Change, ...] = ()
    histories: tuple[History, ...] = (History(),)
    is_level_5: bool = False
    quota: int = 0
    evicts: bool = False
    budget: int = 0
    evictions: int = 0
    clock: Clock | None = None
    swept: int = 0
    all_uses_bytes: int = 0
    uses: Mapping[bytes, int] = field(default_factory=dict)
    tallies: Mapping[bytes, tuple[int, int]] = field(default_factory=dict)

    def apply(self, command: Command, now_ms: int, is_level_7: bool = False) -> tuple[State, Answer]:
        """Return the state after a command at this log time, and its result."""
        if not self.is_level_5 and _needs_level_5(command):
            return self, ("invalid", None)
        if not is_level_7 and command[0] in ("incr", "set-ttl", "set-budget", *queue_model.COMMANDS):
            command = ("malformed", b"")
        if not self.clock and command[0] in ("hit", "slide", "use"):
            command = ("malformed", b"")
        if command[0] in queue_model.COMMANDS:
            queue = queue_model.Queue(self, command[1], now_ms)
            value = queue_model.COMMANDS[command[0]](queue, *command[2:])
            return queue.state._without_vacated()._evict(), ("done", value)
        return self._sweep(*_named_in(command))._apply_if_fits(command, now_ms, is_level_7)

    def _apply_if_fits(self, command: Command, now_ms: int, is_level_7: bool) -> tuple[State, Answer]:
        may_begin_to_evict = is_level_7 and not self.evicts and command[0] != "use"
        before = replace(self, evicts=True) if may_begin_to_evict else self
        state, answer = before._apply(command, now_ms)
        state = state._without_vacated()
        growth = state.used_bytes - before.used_bytes if self.quota else 0
        if growth > 0 and self.used_bytes + growth > self.quota:
            return self._evict(), ("invalid", None)
        changes = state.changes[len(self.changes) :]
        tried = state
        if command[0] in ("hit", "slide") and not command[3] and command[1] not in self.items:
            tried = state._put(command[1], bytes(1024))  # it asks whether a limit would fit
        if cache_model.exceeds_space(self, tried, (key for _, key, _ in tried.changes[len(self.changes) :])):
            refused = replace(self, tallies=cache_model.tallied(self, cache_model.LIMITS, 0, 1))
            return refused._evict(), ("invalid", None)
        written = [key for _, key, value in changes if value is not None]
        if before is not self and command[0] != "set-budget" and not any(map(state._is_evictable, written)):
            state = replace(state, evicts=self.evicts)
        return state._evict(), answer

    def limit(self, module: str, name: str) -> Any:
        """Return a constant of a module that the store under test imports lazily."""
        return getattr(_module(self.limits.__package__, module), name)

    def _without_vacated(self) -> State:
        in_use = {item.lease for item in self.items.values()}
        leases = {id: lease for id, lease in self.leases.items() if id in in_use or not lease.is_implicit}
        return self if len(leases) == len(self.leases) else replace(self, leases=leases)

    def _is_evictable(self, key: bytes) -> bool:
        return self.evicts and key.startswith(EVICTABLE)

    def _evict(self) -> State:
        state = self
        for _ in range(self.limits.kv_quota.MAX_EVICTIONS):
            size_bytes, budget, evictions = state.eviction_usage
            if size_bytes <= budget:
                break
            key, group, is_loss = cache_model.victim(state)
            tallies = cache_model.tallied(state, group, 1, is_loss) if self.clock else {}
            state = replace(state.delete(key), evictions=evictions + 1, tallies=tallies)._without_vacated()
        return state

    @property
    def budget_bytes(self) -> int:
        """The budget for evictable keys, which is also the size of the space for limits."""
        return self.budget or (64 * 2**20 if self.quota in (0, NO_QUOTA) else self.quota // 5)

    @cached_property
    def eviction_usage(self) -> tuple[int, int, int]:
        """The size of the evictable keys, their budget, and the number of evictions."""
        return sum(map(cache_model.charge, cache_model.groups(self).values())), self.budget_bytes, self.evictions

    def at_level_5(self) -> State:
        """Return the state in which the first entry of feature level 5 is applied."""
        if self.items and not self.revision:
            return replace(self._counting(), is_level_5=True, revision=2, histories=(History(3, (3,)),))
        histories = tuple(each._replace(checkpoints=(each.first,)) for each in self.histories)
        return replace(self._counting(), is_level_5=True, histories=histories)

    def at_time(self, term: int, earliest_ms: int, latest_ms: int) -> State:
        """Return the state that has adopted the bounds in a `TIME` entry, before anything expires by them."""
        clock = self.clock or Clock(term, latest_ms)
        origin_ms = clock.origin_ms
        if clock.overdue_ms and clock.overdue_ms + latest_ms - origin_ms + 60_000 < clock.reached_ms:
            return self.expire(clock.overdue_ms).at_time(term, earliest_ms, latest_ms)  # the clock was set back
        clock = clock._replace(term=term, earliest_ms=earliest_ms - origin_ms, latest_ms=latest_ms - origin_ms)
        return replace(self, clock=clock, histories=(*self.histories, History(2, (2,)))[:2])

    def awaits_time(self, term: int) -> bool:
        """Whether keys may have expired before a term began."""
        has_ttls = any(lease.is_implicit for lease in self.leases.values())
        return has_ttls and term != (self.clock.term if self.clock else 0)

    def _apply(self, command: Command, now_ms: int) -> tuple[State, Answer]:
        match command:
            case ("delete-range", start, end, limit):
                keys = [item.key for item in self._between(start, end)]
                state = self._sweep(keys[:limit], ())
                answer = sum(key in state.items for key in keys[:limit]), keys[limit] if keys[limit:] else None
                return reduce(State.delete, keys[:limit], state), ("done", answer)
            case ("set-quota", quota, is_default):
                return self if is_default and self.quota else replace(self, quota=quota or NO_QUOTA), ("done", None)
            case ("set-budget", budget):
                return replace(self, budget=budget or 0), ("done", None)
            case ("incr", *arguments):
                return self._increment(now_ms, *arguments)
            case ("set-ttl", key, ttl_ms) if key in self.items:
                return self.put_with_ttl(key, self.items[key].value, ttl_ms, now_ms), ("done", True)
            case ("set-ttl", _, _):
                return self, ("done", False)
            case ("hit", key, period_ms, amount, limit):
                window, result = cache_model.hit(self, now_ms, key, period_ms, amount, limit)
                return self if window is None else self.put_with_ttl(key, window, period_ms, now_ms), ("done", result)
            case ("slide", *arguments):
                return self._slide(now_ms, *arguments)
            case ("use", key):
                return self._use(key) if cache_model.wants_use(self, key) else self, ("done", None)
            case ("put", key, value):
                return self._put(key, value), ("done", None)
            case ("get", _):
                return self, self.read(command)
            case ("delete", key):
                return self.delete(key), ("done", self._value(key))
            case ("cas", key, expected, value) if self._value(key) == expected:
                return self._put(key, value), ("done", None)
            case ("cas", key, _, _):
                return self, ("conflict", self._value(key))
            case ("malformed", _):
                return self, ("invalid", None)
        return self._counting()._apply_counted(command, now_ms)

    def _apply_counted(self, command: Command, now_ms: int) -> tuple[State, Answer]:
        match command:
            case ("transaction", conditions, then, otherwise):
                holds = all(self._holds(*condition) for condition in conditions)
                return self._transact(holds, then if holds else otherwise, now_ms)
            case ("grant", ttl_ms):
                if sum(not lease.is_implicit for lease in self.leases.values()) == self.limits.kv_leases.MAX_LEASES:
                    return self, ("crowded", self.limits.kv_leases.MAX_LEASES)
                return self._grant(ttl_ms, now_ms, False), ("done", (self.last_lease + 1, ttl_ms))
            case ("keep-alive", lease) if lease in self.leases:
                return self.renew(lease, now_ms), ("done", (lease, self.leases[lease].ttl_ms))
            case ("keep-alive", lease):
                return self, ("no lease", lease)
            case ("revoke", lease):
                return self._end(lease), ("done", lease in self.leases)
        raise ValueError(f"{command!r} is not a command of the key-value store")

    def _slide(self, now_ms: int, key: bytes, period_ms: int, amount: int, limit: int) -> tuple[State, Answer]:
        window, result = cache_model.slide(self, now_ms, key, period_ms, amount, limit)
        if window is None:
            return self, ("done", result)
        value, ttl_ms = window
        if ttl_ms is None:
            return self._put(key, value, self.items[key].lease), ("done", result)
        return self.put_with_ttl(key, value, ttl_ms, now_ms), ("done", result)

    def _increment(
        self, now_ms: int, key: bytes, amount: int, ttl_ms: int, creates: bool, maximum: int | None
    ) -> tuple[State, Answer]:
        item = self.items.get(key)
        if item and not re.fullmatch(rb"-?[0-9]{1,19}", item.value):
            return self, ("conflict", item.value)
        total = amount + (int(item.value) if item else 0)
        if not (item or creates) or (maximum is not None and total > maximum):
            return self, ("done", None)
        if not -(2**63) <= total < 2**63:
            return self, ("invalid", None)
        if item:
            return self._put(key, b"%d" % total, item.lease), ("done", total)
        return self.put_with_ttl(key, b"%d" % total, ttl_ms, now_ms), ("done", total)

    def _use(self, key: bytes) -> State:
        total_bytes = self.all_uses_bytes + cache_model.charge([self.items[key]])
        return replace(self, all_uses_bytes=total_bytes, uses={**self.uses, key: total_bytes})

    def expire(self, now_ms: int, is_level_7: bool = False) -> State:
        """Return the state without the leases that have expired by this log time, or as many as one entry removes.

        Those that have expired by log time go first, then those that are past their deadline; the earliest first.
        """
        clock, leases = self.clock, self.leases.items()
        due = sorted((False, lease.until_ms, id) for id, lease in leases if lease.until_ms < now_ms)
        if clock:
            wall_ms = now_ms + clock.earliest_ms
            wall_ms = max(wall_ms, clock.reached_ms) if clock.overdue_ms else wall_ms
            alive = [(id, lease) for id, lease in leases if lease.lead_ms is not None and lease.until_ms >= now_ms]
            deadlines = [(True, lease.until_ms + (lease.lead_ms or 0), id) for id, lease in alive]
            due += sorted(each for each in deadlines if each[1] < wall_ms)
        state, work = self, 0
        while due and not ((is_level_7 or clock) and work >= self.limits.kv_leases.MAX_EXPIRED):
            is_by_wall, _, id = due.pop(0)
            keys = len(state.items)
            if is_by_wall and not self._follows_wall(id):
                state = replace(state, leases={**state.leases, id: state.leases[id]._replace(lead_ms=None)})
            else:
                state = state._end(id)
            work += 1 + keys - len(state.items)
        if not clock:
            return state
        return replace(state, clock=clock._replace(overdue_ms=now_ms if due else 0, reached_ms=wall_ms if due else 0))

    def _follows_wall(self, lease: int) -> bool:
        """Whether a lease may end before its TTL has passed in log time. Nothing like a lock does."""
        keys = [key for key, item in self.items.items() if item.lease == lease]
        has_job = any(key.startswith(queue_model.ROOT) and b"/" + queue_model.TAKEN in key for key in keys)
        return self.leases[lease].is_implicit and not has_job and not any(key.startswith(CLAIMS) for key in keys)

    def remaining_ms(self, id: int, now_ms: int) -> int:
        """Return the time until the last millisecond of a lease."""
        clock, lease = self.clock, self.leases[id]
        if not clock or lease.lead_ms is None or not self._follows_wall(id):
            return lease.until_ms - now_ms
        wall_ms = clock.reached_ms if clock.overdue_ms else now_ms + clock.earliest_ms
        return lease.until_ms - max(now_ms, wall_ms - lease.lead_ms)

    @cached_property
    def overdue(self) -> set[int]:
        """The leases that count as gone, with their keys, although no entry has removed them yet."""
        if not (self.clock and self.clock.overdue_ms):
            return set()
        now_ms = self.clock.overdue_ms
        return {id for id in self.leases if self._follows_wall(id) and self.remaining_ms(id, now_ms) < 0}

    def _sweep(self, keys: Sequence[bytes], leases: Sequence[int]) -> State:
        """Remove the overdue ones among the keys and leases that a command names."""
        named = [*(self.items[key].lease for key in keys if key in self.items), *leases]
        state = reduce(State._end, [id for id in named if id in self.overdue], self)
        return self if state is self else replace(state, swept=state.revision)

    def skip(self, count: int, floor: int) -> State:
        """Return the state of a cluster that was restored from a backup of this one."""
        revision = max(self._counting().revision + count, floor)
        state = replace(
            self._counting(),
            revision=revision,
            histories=(History(revision + 1),) * len(self.histories),
            last_lease=max(self.last_lease + count, floor),
            clock=self.clock and self.clock._replace(term=0),
        )
        return state.at_level_5() if self.is_level_5 else state

    @cached_property
    def due_ms(self) -> int | None:
        """The first log time at which `expire` has something to do; None if it never has."""
        clock, leases = self.clock, self.leases.values()
        if clock and clock.overdue_ms:
            return clock.overdue_ms
        ends = [lease.until_ms for lease in leases]
        if clock:
            ends += [each.until_ms + each.lead_ms - clock.earliest_ms for each in leases if each.lead_ms is not None]
        return min(ends) + 1 if ends else None

    @cached_property
    def used_bytes(self) -> int:
        """The size that counts against the quota."""
        items = [item for key, item in self.items.items() if not (self.evicts and key.startswith(EVICTABLE))]
        leases = [lease for lease in self.leases.values() if not lease.is_exempt]
        return sum(160 + len(item.key) + len(item.value) for item in items) + 512 * len(leases)

    def read(self, query: Command, now_ms: int = 0) -> Answer:
        """Answer any query but one for changes."""
        if query[0] == "usage":
            quota = None if self.quota in (0, NO_QUOTA) else self.quota
            return "done", (self.used_bytes, len(self.items), len(self.leases), quota)
        if query[0] == "full-usage":
            return "done", self.read(("usage",))[1] + self.eviction_usage
        if query[0] == "leases":
            return "done", self._listing(now_ms, *query[1:])
        if query[0] == "get":
            return "done", self._value(query[1])
        if query[0] == "get-used":
            value = self._value(query[1])
            if value is None:
                return "done", (None, False, 0)
            return "done", (value, cache_model.wants_use(self, query[1]), self._expiry_ms(query[1]))
        if query[0] == "queue-count":
            return "done", queue_model.Queue(self, query[1]).counts()
        if query[0] != "range":
            return "invalid", None
        return "done", (self.revision, *self._page(*query[1:]))

    def _page(self, start: bytes, end: bytes | None, limit: int) -> tuple[list[Item], bytes | None]:
        found: list[Item] = []
        free_bytes, skips = self.limits.kv_ranges.MAX_ANSWER_BYTES, self.limits._MAX_SKIPPED
        for item in self._between(start, end):
            if skips and item.lease in self.overdue:
                skips -= 1
            elif len(found) == limit or free_bytes <= 0 or not skips:
                return found, item.key
            else:
                found.append(item)
                free_bytes -= len(item.key + item.value)
        return found, None

    def _between(self, start: bytes, end: bytes | None) -> list[Item]:
        return [item for key, item in sorted(self.items.items()) if start <= key and (end is None or key < end)]

    def _listing(self, now_ms: int, first: int, last: int, first_key: bytes) -> tuple[list[Any], Any]:
        listed: list[Any] = []
        free_bytes = self.limits.kv_leases.MAX_LISTED_BYTES
        for id in sorted(id for id in self.leases if first <= id <= last):
            if free_bytes <= 0:
                return listed, (id, b"")
            if id in self.overdue:
                free_bytes -= 32
                continue
            ttl_ms = self.leases[id].ttl_ms
            keys = [item.key for item in self._between(first_key if id == first else b"", None) if item.lease == id]
            sizes = list(accumulate((32 + len(key) for key in keys), initial=32))
            count = bisect_left(sizes, free_bytes, 1)
            listed.append((id, ttl_ms, min(ttl_ms, max(0, self.remaining_ms(id, now_ms))), keys[:count]))
            if keys[count:]:
                return listed, (id, keys[count])
            free_bytes -= sizes[-1]
        return listed, None

    @cached_property
    def snapshot(self) -> dict[str, bytes]:
        """The sections of a snapshot, in order and by name. `raft.machines.kv_snapshot` describes the format."""
        items = sorted(self.items.values())
        if not self.revision:
            return {"keys": b"".join(_sized(item.key, 2) + _sized(item.value, 4) for item in items)}
        leases = [_numbers(id) + self._encoded(lease) for id, lease in sorted(self.leases.items())]
        sections = {
            "format or quota": self._head(),
            "leases": _numbers(self.last_lease, len(leases)) + b"".join(leases),
        }
        for name, (first, _, kept) in zip(("changes", "evictable changes"), self.histories, strict=False):
            changes = [_sized(key, 2) + (b"\0" if new is None else b"\1" + _sized(new, 4)) for _, key, new in kept]
            sections[name] = _numbers(first, len(changes)) + b"".join(changes)
        keys = [_sized(key, 2) + _sized(value, 4) + _numbers(revision, lease) for key, value, revision, lease in items]
        return sections | {"keys": _numbers(len(keys)) + b"".join(keys)}

    def _head(self) -> bytes:
        eviction = _numbers(self.budget, self.evictions) if self.evicts else b""
        if not self.clock:
            return bytes([0, 0, 2 + self.evicts]) + _numbers(self.quota) + eviction if self.is_level_5 else b"\0\0\1"
        if self.evicts:
            eviction += _numbers(self.all_uses_bytes, len(self.uses))
            eviction += b"".join(_sized(key, 2) + _numbers(at) for key, at in sorted(self.uses.items()))
            eviction += _numbers(len(self.tallies))
            eviction += b"".join(_sized(name, 2) + _numbers(*each) for name, each in sorted(self.tallies.items()))
        return b"\0\0\4" + _numbers(self.quota, *self.clock) + bytes([self.evicts]) + eviction

    def _encoded(self, lease: Lease) -> bytes:
        kind = bytes([lease.is_implicit + lease.is_exempt]) if self.is_level_5 else b""
        lead = _numbers(-(2**63) if lease.lead_ms is None else lease.lead_ms) if self.clock else b""
        return _numbers(lease.ttl_ms, lease.until_ms) + kind + lead

    def _counting(self) -> State:
        if self.revision:
            return self
        return replace(self, revision=1, items={key: item._replace(revision=1) for key, item in self.items.items()})

    def _value(self, key: bytes) -> bytes | None:
        item = self.items.get(key)
        return None if item is None or item.lease in self.overdue else item.value

    def _expiry_ms(self, key: bytes) -> int:
        lease, clock = self.leases.get(self.items[key].lease), self.clock
        if lease is None or clock is None or lease.lead_ms is None or not lease.is_implicit:
            return 0
        return clock.origin_ms + lease.until_ms + min(clock.earliest_ms, lease.lead_ms)

    def _holds(self, kind: str, key: bytes, operand: object) -> bool:
        item = self.items.get(key)
        if item is None:
            return kind == "absent" or (kind == "revision" and operand == 0)
        return kind == "present" or (kind, operand) in (("value", item.value), ("revision", item.revision))

    def _transact(self, holds: bool, operations: Sequence[Command], now_ms: int) -> tuple[State, Answer]:
        for kind, _, _, lease in operations:
            if kind == "put" and lease and lease not in self.leases:
                return self, ("no lease", lease)
        state, read_bytes = self, 0
        results: list[object] = []
        for kind, key, value, lease in operations:
            if kind == "get":
                results.append(state.items.get(key))
                read_bytes += len(key + (state._value(key) or b""))
            elif kind == "delete":
                results.append(key in state.items)
                state = state.delete(key)
            elif kind == "put-ttl":
                state = state.put_with_ttl(key, value, lease, now_ms)
                results.append([state.revision, state.last_lease])
            else:
                state = state._put(key, value, lease)
                results.append(state.revision)
        if read_bytes > self.limits.kv_transactions.MAX_ANSWER_BYTES:
            return self, ("invalid", None)
        return state, ("done", (holds, state.revision, results))

    def _grant(self, ttl_ms: int, now_ms: int, is_implicit: bool, is_exempt: bool = False) -> State:
        id = self.last_lease + 1
        lease = Lease(ttl_ms, now_ms + ttl_ms, is_implicit, is_exempt, self._lead_ms(is_implicit, now_ms))
        return replace(self, last_lease=id, leases={**self.leases, id: lease})

    def _lead_ms(self, is_implicit: bool, now_ms: int) -> int | None:
        """Return the lead of a lease that begins now: its TTL counts from the latest that the time can be."""
        clock = self.clock
        if not clock:
            return 0
        if not is_implicit:
            return None
        return max(clock.latest_ms, clock.reached_ms - now_ms) if clock.overdue_ms else clock.latest_ms

    def renew(self, id: int, now_ms: int) -> State:
        lease = self.leases[id]
        renewed = lease._replace(until_ms=now_ms + lease.ttl_ms, lead_ms=self._lead_ms(lease.is_implicit, now_ms))
        return replace(self, leases={**self.leases, id: renewed})

    def put_with_ttl(self, key: bytes, value: bytes, ttl_ms: int, now_ms: int) -> State:
        if not ttl_ms:
            return self._put(key, value)
        state = self._grant(ttl_ms, now_ms, True, self._is_evictable(key))
        return state._put(key, value, state.last_lease)

    def _end(self, lease: int) -> State:
        state = replace(self, leases={other: each for other, each in self.leases.items() if other != lease})
        for item in sorted(self.items.values()):
            if item.lease == lease:
                state = state.delete(item.key)
        return state

    def _put(self, key: bytes, value: bytes, lease: int = 0) -> State:
        item = Item(key, value, self.revision + 1 if self.revision else 0, lease)
        return self._changed(key, value, {**self.items, key: item})

    def delete(self, key: bytes) -> State:
        if key not in self.items:
            return self
        return self._changed(key, None, {other: item for other, item in self.items.items() if other != key})

    def _changed(self, key: bytes, value: bytes | None, items: Mapping[bytes, Item]) -> State:
        if not self.revision:
            return replace(self, items=items)
        change = self.revision + 1, key, value
        histories, part = list(self.histories), self.history_of(key)
        histories[part] = histories[part].add(change, self.limits.kv_history)
        changes = (*self.changes, change)
        state = replace(self, items=items, revision=change[0], changes=changes, histories=tuple(histories))
        if key not in self.uses:
            return state
        if value is not None:
            return state._use(key)
        return replace(state, uses={other: at for other, at in self.uses.items() if other != key})

    def history_of(self, key: bytes) -> int:
        """Return the index of the history that takes the changes of a key."""
        return int(self.clock is not None and key.startswith(EVICTABLE))


_FIELDS = [each.name for each in fields(State)]
_values_of = attrgetter(*_FIELDS)


def replace(state: State, **changes: object) -> State:
    """Like `dataclasses.replace`, which would take half of the model's time."""
    copy = object.__new__(State)
    vars(copy).update(zip(_FIELDS, _values_of(state), strict=True), **changes)
    return copy


@cache
def _module(package: str, name: str) -> Any:
    return import_module(f"{package}.{name}")


def _exceed(changes: Sequence[Change], count: int, size_bytes: int) -> bool:
    return len(changes) > count or sum(64 + len(key) + len(value or b"") for _, key, value in changes) > size_bytes


def _named_in(command: Command) -> tuple[list[bytes], list[int]]:
    """Return the keys and the leases that a command names."""
    match command:
        case ("transaction", conditions, then, otherwise):
            leases = [lease for kind, _, _, lease in (*then, *otherwise) if kind == "put"]
            return [each[1] for each in (*conditions, *then, *otherwise)], leases
        case ("keep-alive" | "revoke", lease):
            return [], [lease]
        case ("put" | "get" | "delete" | "cas" | "incr" | "set-ttl" | "hit" | "slide" | "use", key, *_):
            return [key], []
    return [], []


def _needs_level_5(command: Command) -> bool:
    if command[0] == "transaction":
        return any(operation[0] == "put-ttl" for operation in (*command[2], *command[3]))
    return command[0] in ("delete-range", "set-quota")


def _sized(data: bytes, width: int) -> bytes:
    return len(data).to_bytes(width, "big") + data


def _numbers(*numbers: int) -> bytes:
    return b"".join(number.to_bytes(8, "big", signed=number < 0) for number in numbers)
