"""A model of the key-value store, short enough to be compared with the manual. It imports no product code.

States are immutable: a command returns a new state. Commands and queries are tuples:

    ("put", key, value)  ("get", key)  ("delete", key)  ("cas", key, expected, value)
    ("transaction", conditions, then, otherwise)
    ("grant", ttl_ms)  ("keep-alive", lease)  ("revoke", lease)
    ("delete-range", start, end, limit)  ("set-quota", quota, is_default)
    ("incr", key, amount, ttl_ms, creates, maximum)  ("set-ttl", key, ttl_ms)  ("set-budget", budget)
    ("malformed", data)
    ("usage",)  ("full-usage",)  ("leases", first, last, first_key)
    ("range", start, end, limit)  ("changes", key, is_prefix, revision[, flags])

A condition is ("value", key, value), ("revision", key, revision), ("absent", key, None) or ("present", key, None). An
operation of a transaction is ("put", key, value, lease), ("put-ttl", key, value, ttl_ms), ("get", key, None, 0) or
("delete", key, None, 0). `queue_model` has the requests for work queues.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from functools import cached_property, reduce
from importlib import import_module
from itertools import accumulate
from operator import attrgetter
from typing import Any, NamedTuple

from . import queue_model

NO_QUOTA = 2**63 - 1
EVICTABLE = b"quorate/evictable/"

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


@dataclass(frozen=True)
class State:
    """The contents of a store.

    Attributes:
        limits: the modules of the store under test, from which the model takes only constants.
        is_level_5: whether an entry of feature level 5 or above has been applied.
        quota: in bytes; 0 until one is set, and `NO_QUOTA` once it is removed.
        revision: 0 until then, or until the first transaction or lease command.
        changes: every change since then, compacted or not.
        first_kept: the oldest revision that is not compacted.
        checkpoints: from level 5 on, the first revision of each summary of changes, and the one after the last summary.
        evicts: whether an evictable key has been put at level 7, or their budget set.
        budget: for those keys, in bytes; 0 for the default.
    """

    limits: Any
    items: Mapping[bytes, Item] = field(default_factory=dict)
    leases: Mapping[int, Lease] = field(default_factory=dict)
    last_lease: int = 0
    revision: int = 0
    changes: tuple[Change, ...] = ()
    first_kept: int = 2
    is_level_5: bool = False
    quota: int = 0
    checkpoints: tuple[int, ...] = ()
    evicts: bool = False
    budget: int = 0
    evictions: int = 0

    def apply(self, command: Command, now_ms: int, is_level_7: bool = False) -> tuple[State, Answer]:
        """Return the state after a command at this log time, and its result."""
        if not self.is_level_5 and _needs_level_5(command):
            return self, ("invalid", None)
        if not is_level_7 and command[0] in ("incr", "set-ttl", "set-budget", *queue_model.COMMANDS):
            command = ("malformed", b"")
        if command[0] in queue_model.COMMANDS:
            queue = queue_model.Queue(self, command[1], now_ms)
            value = queue_model.COMMANDS[command[0]](queue, *command[2:])
            return queue.state._without_vacated()._evict(), ("done", value)
        before = replace(self, evicts=True) if is_level_7 and not self.evicts else self
        state, answer = before._apply(command, now_ms)
        state = state._without_vacated()
        growth = state.used_bytes - before.used_bytes if self.quota else 0
        if growth > 0 and self.used_bytes + growth > self.quota:
            return self._evict(), ("invalid", None)
        written = [key for _, key, value in state.changes[len(self.changes) :] if value is not None]
        if before is not self and command[0] != "set-budget" and not any(map(state._is_evictable, written)):
            state = replace(state, evicts=self.evicts)
        return state._evict(), answer

    def limit(self, module: str, name: str) -> Any:
        """Return a constant of a module that the store under test imports lazily."""
        return getattr(import_module(f"{self.limits.__package__}.{module}"), name)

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
            groups: dict[bytes, list[Item]] = {}
            for item in state._evictable():
                name, slash, _ = item.key.removeprefix(EVICTABLE).partition(b"/")
                groups.setdefault(name + slash if slash else b"", []).append(item)
            largest = max((groups[name] for name in sorted(groups)), key=_charge)
            oldest = min(largest, key=lambda item: (item.revision, item.key))
            state = replace(state.delete(oldest.key), evictions=evictions + 1)._without_vacated()
        return state

    def _evictable(self) -> list[Item]:
        return [item for item in self.items.values() if item.key.startswith(EVICTABLE)] if self.evicts else []

    @cached_property
    def eviction_usage(self) -> tuple[int, int, int]:
        """The size of the evictable keys, their budget, and the number of evictions."""
        default = 64 * 2**20 if self.quota in (0, NO_QUOTA) else self.quota // 5
        return _charge(self._evictable()), self.budget or default, self.evictions

    def at_level_5(self) -> State:
        """Return the state in which the first entry of feature level 5 is applied."""
        state = replace(self._counting(), is_level_5=True)
        state = replace(state, revision=2, first_kept=3) if self.items and not self.revision else state
        return replace(state, checkpoints=(state.first_kept,))

    def _apply(self, command: Command, now_ms: int) -> tuple[State, Answer]:
        match command:
            case ("delete-range", start, end, limit):
                keys = [item.key for item in self._between(start, end)]
                answer = len(keys[:limit]), keys[limit] if keys[limit:] else None
                return reduce(State.delete, keys[:limit], self), ("done", answer)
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

    def expire(self, now_ms: int, is_level_7: bool = False) -> State:
        """Return the state without the leases that have expired by this log time, removing the earliest first."""
        state = self
        for until_ms, lease in sorted((each.until_ms, lease) for lease, each in self.leases.items()):
            removed = len(self.leases) + len(self.items) - len(state.leases) - len(state.items)
            if until_ms < now_ms and not (is_level_7 and removed >= self.limits.kv_leases.MAX_EXPIRED):
                state = state._end(lease)
        return state

    def skip(self, count: int, floor: int) -> State:
        """Return the state of a cluster that was restored from a backup of this one."""
        revision = max(self._counting().revision + count, floor)
        last_lease = max(self.last_lease + count, floor)
        state = replace(self._counting(), revision=revision, first_kept=revision + 1, last_lease=last_lease)
        return state.at_level_5() if self.is_level_5 else state

    @cached_property
    def due_ms(self) -> int | None:
        """The first log time at which a lease is gone; None without leases."""
        return min((lease.until_ms + 1 for lease in self.leases.values()), default=None)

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
        if query[0] == "queue-count":
            return "done", queue_model.Queue(self, query[1]).counts()
        if query[0] != "range":
            return "invalid", None
        _, start, end, limit = query
        found = self._between(start, end)
        sizes = list(accumulate(len(item.key + item.value) for item in found))
        limit = min(limit, bisect_left(sizes, self.limits.kv_ranges.MAX_ANSWER_BYTES) + 1)
        return "done", (self.revision, found[:limit], found[limit].key if found[limit:] else None)

    def _between(self, start: bytes, end: bytes | None) -> list[Item]:
        return [item for key, item in sorted(self.items.items()) if start <= key and (end is None or key < end)]

    def _listing(self, now_ms: int, first: int, last: int, first_key: bytes) -> tuple[list[Any], Any]:
        listed: list[Any] = []
        free_bytes = self.limits.kv_leases.MAX_LISTED_BYTES
        for id in sorted(id for id in self.leases if first <= id <= last):
            if free_bytes <= 0:
                return listed, (id, b"")
            ttl_ms, until_ms, *_ = self.leases[id]
            keys = [item.key for item in self._between(first_key if id == first else b"", None) if item.lease == id]
            sizes = list(accumulate((32 + len(key) for key in keys), initial=32))
            count = bisect_left(sizes, free_bytes, 1)
            listed.append((id, ttl_ms, min(ttl_ms, max(0, until_ms - now_ms)), keys[:count]))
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
        head = b"\0\0\2" + _numbers(self.quota) if self.is_level_5 else b"\0\0\1"
        if self.evicts:
            head = b"\0\0\3" + _numbers(self.quota, self.budget, self.evictions)
        leases = [
            _numbers(id, ttl_ms, until_ms) + (bytes([is_implicit + is_exempt]) if self.is_level_5 else b"")
            for id, (ttl_ms, until_ms, is_implicit, is_exempt) in sorted(self.leases.items())
        ]
        changes = [
            _sized(key, 2) + (b"\0" if value is None else b"\1" + _sized(value, 4))
            for _, key, value in self.changes[bisect_left(self.changes, (self.first_kept,)) :]
        ]
        keys = [_sized(key, 2) + _sized(value, 4) + _numbers(revision, lease) for key, value, revision, lease in items]
        return {
            "format or quota": head,
            "leases": _numbers(self.last_lease, len(leases)) + b"".join(leases),
            "changes": _numbers(self.first_kept, len(changes)) + b"".join(changes),
            "keys": _numbers(len(keys)) + b"".join(keys),
        }

    def _counting(self) -> State:
        if self.revision:
            return self
        return replace(self, revision=1, items={key: item._replace(revision=1) for key, item in self.items.items()})

    def _value(self, key: bytes) -> bytes | None:
        return self.items[key].value if key in self.items else None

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
        lease = Lease(ttl_ms, now_ms + ttl_ms, is_implicit, is_exempt)
        return replace(self, last_lease=id, leases={**self.leases, id: lease})

    def renew(self, lease: int, now_ms: int) -> State:
        renewed = self.leases[lease]._replace(until_ms=now_ms + self.leases[lease].ttl_ms)
        return replace(self, leases={**self.leases, lease: renewed})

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
        revision, first, marks, limits = self.revision + 1, self.first_kept, self.checkpoints, self.limits.kv_history
        changes = (*self.changes, (revision, key, value))

        def exceed(since: int, count: int, size_bytes: int) -> bool:
            kept = changes[since - revision - 1 :]
            return len(kept) > count or sum(64 + len(key) + len(value or b"") for _, key, value in kept) > size_bytes

        if marks and exceed(marks[-1], limits.MAX_CHANGES // 2 - 1, limits.MAX_BYTES // 2 - 1):
            marks = (*marks[-limits.MAX_SUMMARIES :], revision + 1)
        if exceed(first, limits.MAX_CHANGES, limits.MAX_BYTES):
            while exceed(first, limits._LEFT_CHANGES, limits._LEFT_BYTES):
                first += 1
        return replace(self, items=items, revision=revision, changes=changes, first_kept=first, checkpoints=marks)


_FIELDS = [each.name for each in fields(State)]
_values_of = attrgetter(*_FIELDS)


def replace(state: State, **changes: object) -> State:
    """Like `dataclasses.replace`, which would take half of the model's time."""
    copy = object.__new__(State)
    vars(copy).update(zip(_FIELDS, _values_of(state), strict=True), **changes)
    return copy


def _charge(evictable: list[Item]) -> int:
    return sum(672 + len(item.key) + len(item.value) for item in evictable)


def _needs_level_5(command: Command) -> bool:
    if command[0] == "transaction":
        return any(operation[0] == "put-ttl" for operation in (*command[2], *command[3]))
    return command[0] in ("delete-range", "set-quota")


def _sized(data: bytes, width: int) -> bytes:
    return len(data).to_bytes(width, "big") + data


def _numbers(*numbers: int) -> bytes:
    return b"".join(number.to_bytes(8, "big") for number in numbers)
