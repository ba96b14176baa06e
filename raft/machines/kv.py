"""The built-in state machine: a key-value store with put, get, delete, compare-and-set, transactions and leases.

A get can be sent as a query, which needs no log entry, or applied as a command like the others. Other queries ask for a
range of keys, or wait for changes. `kv_queues` has the commands and queries for work queues, `kv_updates` the
increment, `kv_eviction` the keys that a cache uses, and `kv_deadlines` the wall clock.

From feature level 5 on, every store counts revisions, and has puts with a TTL, range deletion and a quota. Below that
level, or if another machine contains it and does not tell it the level, the store behaves as in release 0.1: it starts
counting at the first transaction or lease command, and until then its state and its snapshots are those of the earliest
releases. A new cluster begins with a transaction, so its revisions count from the first write at any level.
"""

from . import kv_history, kv_leases, kv_quota, kv_ranges, kv_snapshot, kv_transactions, result_codec
from .kv_commands import (
    CACHE_LEVEL,
    CAS,
    CHANGES,
    COUNTING_LEVEL,
    DELETE,
    DELETE_RANGE,
    EVICTABLE_ROOT,
    FULL_USAGE,
    GET,
    GET_USED,
    GRANT,
    KEEP_ALIVE,
    LEASES,
    LIMITS_ROOT,
    MAX_KEY_BYTES,
    MAX_VALUE_BYTES,
    PUT,
    PUT_WITH_TTL,
    QUEUE_LEVEL,
    QUEUE_PREFIX,
    QUEUE_ROOT,
    RANGE,
    REVOKE,
    TRANSACTION,
    UPDATE_PREFIX,
    USAGE,
    MalformedCommand,
    OutOfBounds,
    decode,
    encode_pairs,
    put_in,
)
from .kv_history import FIRST_REVISION, History
from .kv_leases import EXEMPT, GRANTED, IMPLICIT, Leases
from .kv_outcomes import COMPACTED as COMPACTED
from .kv_outcomes import CONFLICT as CONFLICT
from .kv_outcomes import CROWDED as CROWDED
from .kv_outcomes import DONE as DONE
from .kv_outcomes import INVALID as INVALID
from .kv_outcomes import NO_LEASE as NO_LEASE
from .kv_outcomes import Result as Result
from .kv_quota import KEY_OVERHEAD_BYTES, LEASE_OVERHEAD_BYTES, UNLIMITED, UNSET, size_of
from .kv_ranges import Order
from .kv_restore import Restored
from .kv_view import UNCOUNTED, View, revision_in
from .kv_watchers import Watcher

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from typing import Any

    from .kv_eviction import EvictableKeys
    from .kv_queues import Queues
    from .kv_transactions import Condition, Operation

_OUTCOMES = (DONE, CONFLICT, INVALID, NO_LEASE, CROWDED, COMPACTED)
_CODES = {outcome: bytes([code]) for code, outcome in enumerate(_OUTCOMES)}
_DONE = Result(DONE)  # the result of every put
_ENCODED_DONE = _CODES[DONE]

# The first command of a new cluster: a transaction without operations, which every release can apply.
_FIRST_COMMAND = kv_transactions.encode([(kv_transactions.ABSENT, b"quorate.new-cluster", None)], [], [])
# Indexed keys lie between `EVICTABLE_ROOT` and this. Two comparisons are faster than `startswith`.
_AFTER_QUEUES = QUEUE_ROOT[:-1] + b"0"
_MAX_PUT_BYTES = KEY_OVERHEAD_BYTES + MAX_KEY_BYTES + MAX_VALUE_BYTES
_MAX_SKIPPED = 4096  # overdue keys in one range query


class KeyValue:
    """A map from bytes to bytes. Its commands are encoded by `kv_commands` and the other `kv_*` modules.

    Attributes:
        revision: `FIRST_REVISION` plus the number of changes since the store started counting revisions; 0 until then.
    """

    name = "KeyValue"
    version = 1
    comparable = True

    _entry_level = 0  # the feature level of the current entry; unlike `_level`, `__init__` and `restore` leave it alone
    _work_queues: "Queues | None" = None  # until a queue is used
    _on_evictable: "Callable[[Iterable[bytes]], None] | None" = None  # see `kv_cache.CacheView`

    def use_version(self, version: int) -> None:
        """Do nothing: the store has only one version."""

    def __init__(self) -> None:
        self.revision = 0
        # Each value is suffixed with the revision of its last change (see `kv_view`), because a second table would take
        # more memory.
        self._values: dict[bytes, bytes] = {}
        self._order = Order(self._values)
        self._leases = Leases()
        self._history = History(FIRST_REVISION + 1)
        self._views: list[View] = []  # snapshots that are being read
        self._replace_queues(None)
        self._now_ms = 0
        self._level = 0  # the highest feature level so far; 0 if the store was never told
        self._key_bytes = 0  # what the keys and values count for, see `kv_quota`
        self._quota_bytes = UNSET
        self._evictable: EvictableKeys | None = None  # until the first is written, or their budget is set
        # Snapshots do not record these two, so they may differ between members and must not affect any command.
        self._is_new_cluster = False
        self._has_uncounted_changes = False

    # Usage

    @property
    def used_bytes(self) -> int:
        """The size of the keys, values and leases, as it counts against the quota."""
        key_bytes = self._key_bytes
        if self._evictable is not None:
            key_bytes -= self._evictable.key_bytes
        leases = len(self._leases) - self._leases.counts[EXEMPT]
        return key_bytes + LEASE_OVERHEAD_BYTES * leases

    @property
    def lease_count(self) -> int:
        """The number of leases, including those of keys with a TTL."""
        return len(self._leases)

    @property
    def quota_bytes(self) -> "int | None":
        """The size beyond which the store refuses to grow; None if it has no quota."""
        return None if self._quota_bytes in (UNSET, UNLIMITED) else self._quota_bytes

    def eviction_usage(self) -> "tuple[int, int, int]":
        """Return the size of the evictable keys, their budget, and the number of evictions so far."""
        evictable = self._evictable
        if evictable is None:
            return 0, kv_quota.default_budget(self.quota_bytes), 0
        return evictable.size_bytes, self._budget_of(evictable), evictable.evictions

    def group_usage(self) -> "list[tuple[bytes, int, int, int, int]]":
        """Return the name, size, budget, evictions and losses of the groups of evictable keys, sorted.

        Losses are evicted sessions that were in use, evicted results of tasks, and refused writes of rate limits. The
        empty name stands for keys without a group, and for groups beyond the largest and the first to lose keys.
        """
        return [] if self._evictable is None else self._evictable.usage(self._budget_of(self._evictable))

    def _quota_usage(self) -> "tuple[int, int, int, int | None]":
        return self.used_bytes, len(self._values), self.lease_count, self.quota_bytes

    def _budget_of(self, evictable: "EvictableKeys") -> int:
        return evictable.budget_bytes or kv_quota.default_budget(self.quota_bytes)

    def queue_counts(self) -> "list[tuple[bytes, int, int, int, int, int]]":
        """Return each work queue's name with its `QueueIndex.counts`, sorted."""
        return [] if self._work_queues is None else self._work_queues.counts()

    # Hooks for `SessionMachine`

    def __quorate_level__(self, level: int) -> None:
        """Adopt the feature level of the next entry. The store never returns to a lower level."""
        self._entry_level = level
        self._level = max(self._level, level)
        if level >= COUNTING_LEVEL and not self.revision:
            # Skipping a revision marks the uncounted changes as compacted, also in later snapshots.
            self.revision = FIRST_REVISION + 1 if self._values else FIRST_REVISION
            self._replace_history(History(self.revision + 1))
        if level >= COUNTING_LEVEL:
            self._history.record_details()

    def __quorate_time__(self, term: int, earliest_ms: int, latest_ms: int) -> None:
        """Adopt the bounds in a `TIME` entry. The first such entry switches on what feature level 8 has changed."""
        from .kv_deadlines import TimedLeases  # it imports the queues

        if not isinstance(self._leases, TimedLeases):
            self.__quorate_level__(max(self._entry_level, COUNTING_LEVEL))
            self._leases = TimedLeases.succeeding(self._leases, latest_ms)
            self._history.set_evictable_apart()
            if self._evictable is not None:
                self._evictable.tell_kinds_apart()
        self._history.transaction = 0
        while self._leases.must_catch_up(latest_ms):
            self._expire()
        self._leases.set_time(term, earliest_ms, latest_ms)
        self._expire()

    def __quorate_awaits_time__(self, term: int, query: "bytes | None" = None) -> bool:
        """Whether keys may have expired before this term began: any, or those that bear on the answer to a query."""
        leases = self._leases
        if leases.term == term or len(leases) == leases.counts[GRANTED]:
            return False
        if query is None or query[:1] == bytes([LEASES]) or query[:2] == QUEUE_PREFIX:
            return True
        keys = [query[2:] if query[:2] == GET_USED else query[3:]]  # a get has the key's length before it
        if query[:1] == bytes([RANGE]):
            keys = [item[0] for item in (KeyValue.read(self, query).value or (0, []))[1]]
        return any(leases.by_id[leases.of[key]].kind != GRANTED for key in keys if key in leases.of)

    def __quorate_setup__(self, level: int, is_first: bool) -> "bytes | None":
        """Return the command that the leader should propose to set up a new cluster, or None."""
        if type(self).apply is not KeyValue.apply:
            return None  # the subclass may not expect commands that its clients never send
        if is_first:
            return _FIRST_COMMAND
        if self._is_new_cluster and self._quota_bytes == UNSET and level >= COUNTING_LEVEL:
            return kv_quota.set_quota(kv_quota.DEFAULT_BYTES, True)
        return None

    # Commands

    def apply(self, command: bytes) -> Result:
        """Apply a command and return its result. Never raises, whatever the bytes are.

        For a transaction, the result's value holds whether the conditions held, the store's revision, and a list of
        operation results. A put returns the revision, a put with a TTL a list of the revision and the lease, a get the
        item (as in `read`) or None, and a delete whether the key existed. For a grant or keep-alive, the value is the
        lease's id and TTL. For a revoke, it is whether the lease existed. For a range deletion, it is the number of
        deleted keys and the first key that is left, or None.
        """
        self._history.transaction = 0
        put = put_in(command)
        is_roomy = self._evictable is None and not 0 < self._quota_bytes < self._key_bytes + _MAX_PUT_BYTES
        if put is not None and is_roomy and not self._leases.by_id:
            self._put(put[0], put[1])  # the hot path: no lease can end, and any put fits
            result = _DONE
        elif put is not None:
            self._end_overdue(put[:1])
            result = self._put_if_fits(put[0], put[1])
        else:
            try:
                result = self._apply_other(command)
            except MalformedCommand as error:
                result = Result(INVALID, None, str(error))
        if self._evictable is not None:
            self._evict_from(self._evictable)
        if self._leases.vacated:
            self._leases.end_vacated()
        return result

    def _can_put_all(self, count: int, size_bytes: int) -> bool:
        """Whether `_put_all` may take these puts: they certainly fit, and concern no lease and no watcher."""
        most_bytes = self._key_bytes + count * KEY_OVERHEAD_BYTES + size_bytes + _MAX_PUT_BYTES
        if self._leases.by_id or self._history.index.watchers or 0 < self._quota_bytes < most_bytes:
            return False
        limits_bytes = 0 if self._evictable is None else self._evictable.limits_bytes
        limits_bytes += count * (KEY_OVERHEAD_BYTES + LEASE_OVERHEAD_BYTES) + size_bytes
        return self._leases.clock is None or limits_bytes <= self.eviction_usage()[1]

    def _put_all(self, pairs: "list[tuple[bytes, bytes]]") -> None:
        """Store keys and values, as if each pair were a command."""
        history, put = self._history, self._put
        for key, value in pairs:
            history.transaction = 0
            put(key, value)
            if self._evictable is not None:
                self._evict_from(self._evictable)

    def _apply_other(self, command: bytes) -> Result:
        if command[:2] == QUEUE_PREFIX and self._entry_level >= QUEUE_LEVEL:
            return self._get_queues().apply(self, command)
        if self._entry_level >= CACHE_LEVEL:
            if command[:2] == UPDATE_PREFIX:
                return self._apply_update(command)
            if command.startswith(kv_quota.BUDGET_PREFIX):
                budget_bytes = kv_quota.decode_budget(command)
                self._get_evictable().budget_bytes = budget_bytes
                return _DONE
        if command and TRANSACTION <= command[0] <= REVOKE:
            return self._apply_counted(command)
        if command and self._level >= COUNTING_LEVEL:
            if command[0] == DELETE_RANGE:
                return Result(DONE, self._delete_range(*kv_ranges.decode(command)))
            if command.startswith(kv_quota.PREFIX):
                quota_bytes, is_default = kv_quota.decode(command)
                if not is_default or self._quota_bytes == UNSET:
                    self._quota_bytes = quota_bytes
                return _DONE
        decoded = decode(command)
        operation, key = decoded.operation, decoded.key
        self._end_overdue([key])
        held = self._value_of(key)
        if operation == CAS and held != decoded.expected:
            return Result(CONFLICT, held)
        if operation == CAS:
            return self._put_if_fits(key, decoded.value)  # type: ignore[arg-type]
        if operation == DELETE and held is not None:
            self._delete(key)
        return Result(DONE, held)

    def _apply_update(self, command: bytes) -> Result:
        from . import kv_updates  # imported lazily, like the queues

        update = kv_updates.decode(command, self._is_level_8())
        self._end_overdue([update.key])
        put, result = update.resolve(self)
        if put is not None:
            refusal = self._refusal_of([put])
            if refusal is not None:
                return refusal
            self._operate(*put)
        return result

    def _put_if_fits(self, key: bytes, value: bytes) -> Result:
        # The exact growth is costly, so it is computed only close to the quota.
        leases_bytes = LEASE_OVERHEAD_BYTES * len(self._leases.by_id)
        most_bytes = self._key_bytes + leases_bytes + KEY_OVERHEAD_BYTES + len(key) + len(value)
        if 0 < self._quota_bytes < most_bytes or (self._evictable is not None and key.startswith(LIMITS_ROOT)):
            refusal = self._refusal_of([(PUT, key, value, 0)])
            if refusal is not None:
                return refusal
        self._put(key, value)
        return _DONE

    def _refusal_of(self, operations: "list[Operation]") -> "Result | None":
        """Return the result of operations that do not fit the quota, or the space for limits; else None."""
        refusal = self._refusal(self._growth_bytes(operations)) if self._quota_bytes else None
        if refusal is not None or self._evictable is None:
            return refusal
        problem = self._evictable.refusal(operations, self._budget_of(self._evictable))
        return None if problem is None else Result(INVALID, None, problem)

    def _refusal(self, growth_bytes: int) -> "Result | None":
        """Return the result of a write that would grow the store beyond its quota; None if the write may proceed."""
        if growth_bytes > 0 and 0 < self._quota_bytes < self.used_bytes + growth_bytes:
            return Result(INVALID, None, kv_quota.problem(self.used_bytes, growth_bytes, self._quota_bytes))
        return None

    def _growth_bytes(self, operations: "list[Operation]") -> int:
        """Return by how much these operations would change `used_bytes`."""
        last_writes = {operation[1]: operation for operation in operations if operation[0] != GET}
        growth_bytes = 0
        moved: dict[int, int] = {}  # by how much the number of keys of each lease changes
        for operation, key, value, lease in last_writes.values():
            if not self._is_evictable(key):
                growth_bytes += size_of(key, value) - size_of(key, self._value_of(key))
                if operation == PUT_WITH_TTL:
                    growth_bytes += LEASE_OVERHEAD_BYTES
            if operation == PUT and lease:
                moved[lease] = moved.get(lease, 0) + 1
            if key in self._leases.of:
                moved[self._leases.of[key]] = moved.get(self._leases.of[key], 0) - 1
        for id, change in moved.items():
            if self._leases.by_id[id].kind == IMPLICIT and len(self._leases.by_id[id].keys) + change == 0:
                growth_bytes -= LEASE_OVERHEAD_BYTES
        return growth_bytes

    def _delete_range(self, start: bytes, end: "bytes | None", limit: int) -> "tuple[int, bytes | None]":
        keys: list[bytes] = []
        for key in self._order.since(start):
            if len(keys) > limit or (end is not None and key >= end):
                break
            keys.append(key)
        next_key = keys.pop() if len(keys) > limit else None
        self._end_overdue(keys)
        keys = [key for key in keys if key in self._values]
        for key in keys:
            self._delete(key)
        return len(keys), next_key

    def pass_time(self, now_ms: int) -> None:
        """Remove the leases that have expired at this log time, and delete their keys."""
        if self._level < self._entry_level:  # a subclass has reset the store; switch again, as after a restore
            self.__quorate_level__(self._entry_level)
        self._now_ms = now_ms
        # Snapshots do not record an open transaction, and a subclass's own commands may not go through `apply`.
        self._history.transaction = 0
        if self._leases.by_id or self._leases.overdue_ms:
            self._expire()

    def _expire(self) -> None:
        is_paced = self._entry_level >= kv_leases.PACED_LEVEL
        for key in self._leases.expire(self._now_ms, is_paced):
            self._delete(key)

    def _end_overdue(self, keys: "Iterable[bytes]", ids: "Iterable[int]" = ()) -> None:
        """Before a command sees these keys and leases, remove those that have expired."""
        leases = self._leases
        if leases.overdue_ms:
            for id in [leases.of.get(key, 0) for key in keys] + list(ids):
                if leases.is_overdue(id):
                    for key in leases.end(id) or ():
                        self._delete(key)
            self._history.transaction = 0

    def due_ms(self) -> "int | None":
        """Return the log time at which the store needs an entry, for a lease to expire; None if it has no lease."""
        due_ms = self._leases.due_ms
        if due_ms is not None and due_ms <= self._now_ms:
            return self._now_ms + 1  # the last entry has left some over, and a leader stamps each due time only once
        return due_ms

    def _apply_counted(self, command: bytes) -> Result:
        """Apply a command that needs revisions; the first such command starts revision counting."""
        operation = command[0]
        if operation == TRANSACTION:
            parts = kv_transactions.decode(command, self._level >= COUNTING_LEVEL)
            if self.revision <= FIRST_REVISION and command == _FIRST_COMMAND and not self._values:
                self._is_new_cluster = True
            self._count()
            return self._transact(*parts)
        number = kv_leases.decode(command)
        self._count()
        leases = self._leases
        if operation == GRANT:
            if leases.counts[GRANTED] >= kv_leases.MAX_LEASES:
                return Result(CROWDED, kv_leases.MAX_LEASES)
            return self._refusal(LEASE_OVERHEAD_BYTES) or Result(DONE, (leases.grant(number, self._now_ms), number))
        self._end_overdue((), [number])
        if operation == KEEP_ALIVE:
            ttl_ms = leases.keep_alive(number, self._now_ms)
            if self._on_evictable and ttl_ms and leases.by_id[number].kind == EXEMPT:
                self._on_evictable(leases.by_id[number].keys)
            return Result(NO_LEASE, number) if ttl_ms is None else Result(DONE, (number, ttl_ms))
        keys = leases.end(number)
        for key in keys or ():
            self._delete(key)
        return Result(DONE, keys is not None)

    def _count(self) -> None:
        if not self.revision:
            self.revision = FIRST_REVISION

    def _transact(self, conditions: "list[Condition]", then: "list[Operation]", otherwise: "list[Operation]") -> Result:
        if self._leases.overdue_ms:
            keys = [each[1] for each in conditions] + [each[1] for each in then + otherwise]
            self._end_overdue(keys, [each[3] for each in then + otherwise if each[0] == PUT])
        holds = all(self._holds(*condition) for condition in conditions)
        operations = then if holds else otherwise
        for kind, _, _, lease in operations:
            if kind == PUT and lease and lease not in self._leases:
                return Result(NO_LEASE, lease)
        size_bytes = self._answer_bytes(operations)
        if size_bytes > kv_transactions.MAX_ANSWER_BYTES:
            problem = (
                f"its gets would return {size_bytes} bytes; at most {kv_transactions.MAX_ANSWER_BYTES} are allowed"
            )
            return Result(INVALID, None, problem)
        refusal = self._refusal_of(operations)
        if refusal is not None:
            return refusal
        done = [self._operate(*operation) for operation in operations]
        return Result(DONE, (holds, self.revision, done))

    def _holds(self, kind: int, key: bytes, operand: "bytes | int | None") -> bool:
        if kind == kv_transactions.REVISION:
            return self._revision_of(key) == operand
        if kind == kv_transactions.VALUE:
            return self._value_of(key) == operand
        return (key not in self._values) == (kind == kv_transactions.ABSENT)

    def _answer_bytes(self, operations: "list[Operation]") -> int:
        """Return the total size of the keys and values that the gets among these operations would return."""
        size_bytes = 0
        written: dict[bytes, bytes | None] = {}
        for operation, key, value, _ in operations:
            if operation != GET:
                written[key] = value
            else:
                stored = len(self._values.get(key, UNCOUNTED)) - 8
                size_bytes += len(key) + (len(written[key] or b"") if key in written else stored)
        return size_bytes

    def _operate(self, operation: int, key: bytes, value: "bytes | None", lease: int) -> object:
        if operation == GET:
            return self._item(key) if key in self._values else None
        if operation == DELETE:
            is_there = key in self._values
            if is_there:
                self._delete(key)
            return is_there
        assert value is not None
        self._put(key, value)
        if operation == PUT_WITH_TTL:
            kind = EXEMPT if self._is_evictable(key) else IMPLICIT
            self._leases.attach(key, self._leases.grant(lease, self._now_ms, kind))
            return [self.revision, self._leases.last]
        if lease:
            self._leases.attach(key, lease)
        return self.revision

    def _put(self, key: bytes, value: bytes) -> None:
        if self._views:
            self._keep(key)
        held = self._values.get(key)
        if held is None:
            self._order.add(key)
            self._key_bytes += KEY_OVERHEAD_BYTES + len(key) + len(value)
        else:
            self._key_bytes += len(value) + 8 - len(held)
        if not self.revision:
            if not self._has_uncounted_changes:
                self._has_uncounted_changes = True
                self._history.wake_all()
            self._values[key] = value + UNCOUNTED
        else:
            self.revision += 1
            self._values[key] = value + self.revision.to_bytes(8, "big")
            self._history.add(key, value, held and held[:-8])
            if key in self._leases.of:
                self._leases.detach(key)
        if EVICTABLE_ROOT <= key < _AFTER_QUEUES:
            self._update_indexes(key, held, 1 if held is None else 0)

    def _delete(self, key: bytes) -> None:
        if self._views:
            self._keep(key)
        held = self._values.pop(key)
        self._key_bytes -= KEY_OVERHEAD_BYTES + len(key) + len(held) - 8
        self._order.remove(key)
        if self.revision:
            self.revision += 1
            self._history.add(key, None, held[:-8])
            self._leases.detach(key)
        if EVICTABLE_ROOT <= key < _AFTER_QUEUES:
            self._update_indexes(key, held, -1)

    def _update_indexes(self, key: bytes, before: "bytes | None", change: int) -> None:
        """Follow a write, which has changed the number of keys by `change`."""
        if key >= QUEUE_ROOT:
            self._get_queues().follow(key, change)
        elif self._is_evictable(key):
            if self._on_evictable:
                self._on_evictable((key,))
            if self._evictable is not None:
                self._evictable.follow(key, before)
            elif change >= 0:  # a key may also expire, and then a restored store may not know the level yet
                self._get_evictable()

    def _is_evictable(self, key: bytes) -> bool:
        return key.startswith(EVICTABLE_ROOT) and (self._evictable is not None or self._entry_level >= CACHE_LEVEL)

    def _get_evictable(self) -> "EvictableKeys":
        if self._evictable is None:
            from .kv_eviction import EvictableKeys  # imported lazily, because most stores have no cache

            self._evictable = EvictableKeys(self._values, UNSET, 0, self._leases.clock and (0, {}, {}))
            self._evictable.adopt(self._order.since(EVICTABLE_ROOT))  # also those from a lower level
        return self._evictable

    def _evict_from(self, evictable: "EvictableKeys") -> None:
        evictable.evict(self._budget_of(evictable), self._delete)

    def _are_limits_full(self) -> bool:
        return self._evictable is not None and self._evictable.are_limits_full(self._budget_of(self._evictable))

    def _wants_use(self, key: bytes) -> bool:
        evictable = self._evictable
        return evictable is not None and key in self._values and evictable.wants_use(key, self._budget_of(evictable))

    def _use(self, key: bytes) -> None:
        if self._wants_use(key):
            self._get_evictable().use(key)
            if self._on_evictable:
                self._on_evictable((key,))

    def _renew_lease_of(self, key: bytes) -> bool:
        """Renew a key's lease, and return whether it has one."""
        return self._leases.keep_alive(self._leases.of.get(key, 0), self._now_ms) is not None

    def _is_level_8(self) -> bool:
        return self._leases.clock is not None  # see `__quorate_time__`

    def _get_queues(self) -> "Queues":
        if self._work_queues is None:
            from .kv_queues import Queues  # likewise

            self._work_queues = Queues(self._values)
        return self._work_queues

    def _keep(self, key: bytes) -> None:
        """Copy on write: save a key's old state for the snapshots that are being read."""
        for view in tuple(self._views):  # a garbage collection may close one at any moment
            view.keep(key)

    def _value_of(self, key: bytes) -> "bytes | None":
        held = self._values.get(key)
        return held and held[:-8]

    def _live_value_of(self, key: bytes) -> "bytes | None":
        """Like `_value_of` for a query, which cannot remove an overdue key."""
        held = self._values.get(key)
        if held is None or (self._leases.overdue_ms and self._leases.is_overdue(self._leases.of.get(key, 0))):
            return None
        return held[:-8]

    def _revision_of(self, key: bytes) -> int:
        held = self._values.get(key)
        return 0 if held is None or not self.revision else revision_in(held)

    def _item(self, key: bytes) -> "tuple[bytes, bytes, int, int]":
        return key, self._values[key][:-8], self._revision_of(key), self._leases.of.get(key, 0)

    # Queries

    def read(self, query: bytes) -> Result:
        """Answer a query. Never raises, whatever the bytes are.

        For `kv_commands.get`, the result's value is that of the key. For `kv_ranges.between`, it holds the store's
        revision, a list of items, and the first key that was left out (None if there is none). Each item is a key, its
        value, the revision of its last change, and its lease (0 for none). For `kv_leases.listing`, see `Leases.page`.
        For `kv_commands.usage`, it holds `used_bytes`, the numbers of keys and of leases, and `quota_bytes`. For
        `FULL_USAGE`, `eviction_usage` follows. For `GET_USED`, it holds the value, whether to send a `Use`, and
        `Leases.expiry_ms`. For `kv_history.changes`, see `watcher`.
        """
        try:
            if query and query[0] == RANGE:
                return Result(DONE, self._range(*kv_ranges.decode(query)))
            if query and query[0] == LEASES:
                first, last, first_key = kv_leases.decode_listing(query)
                return Result(DONE, self._leases.page(first, last, first_key, self._now_ms))
            if query and query[0] == CHANGES:
                return Watcher(self, *kv_history.decode(query)).report()
            if len(query) == 1 and query[0] == USAGE:
                return Result(DONE, self._quota_usage())
            if query == FULL_USAGE:
                return Result(DONE, self._quota_usage() + self.eviction_usage())
            if query and query[:2] == GET_USED:
                value = self._live_value_of(query[2:])
                hints = (False, 0) if value is None else (self._wants_use(query[2:]), self._leases.expiry_ms(query[2:]))
                return Result(DONE, (value,) + hints)
            if query and query[:2] == QUEUE_PREFIX:
                return self._get_queues().read(query)
            decoded = decode(query)
        except MalformedCommand as error:
            return Result(INVALID, None, str(error))
        if decoded.operation != GET:
            return Result(INVALID, None, "only a get is a query; what changes the store is a command")
        return Result(DONE, self._live_value_of(decoded.key))

    def _range(self, start: bytes, end: "bytes | None", limit: int) -> "tuple[int, list[Any], bytes | None]":
        items: list[Any] = []
        size_bytes = skipped = 0
        leases = self._leases
        for key in self._order.since(start):
            if end is not None and key >= end:
                break
            if leases.overdue_ms and skipped < _MAX_SKIPPED and leases.is_overdue(leases.of.get(key, 0)):
                skipped += 1
                continue
            if len(items) == limit or size_bytes >= kv_ranges.MAX_ANSWER_BYTES or skipped == _MAX_SKIPPED:
                return self.revision, items, key
            items.append(self._item(key))
            size_bytes += len(key) + len(items[-1][1])
        return self.revision, items, None

    def watcher(self, query: bytes) -> "Callable[[], Result | None]":
        """Return a function that evaluates a query encoded by `kv_history.changes` each time it is called.

        The function returns None while there is nothing to report. Otherwise the result's value holds the revision to
        resume from and a list of changes, each with its revision, key and value (None for a deletion). With the flag
        `DETAILED`, each also has its previous value and whether it is the last of its transaction (None if unknown). An
        empty list is a progress response: the client must advance its revision to stay able to resume. If changes that
        may match are gone, the result is `COMPACTED` with the oldest revision still available.
        """
        try:
            if query and query[:2] == QUEUE_PREFIX:
                return self._get_queues().watcher(self, query)
            if not query or query[0] != CHANGES:
                raise MalformedCommand("only changes can be waited for")
            key, flags, revision = kv_history.decode(query)
        except MalformedCommand as error:
            refused = Result(INVALID, None, str(error))
            return lambda: refused
        return Watcher(self, key, flags, revision)

    @property
    def has_uncounted_changes(self) -> bool:
        """Whether a watch from the first revision would silently omit changes. False if the level was never told."""
        return self._has_uncounted_changes and self._level > 0

    @property
    def history(self) -> History:
        """The latest changes; empty until the store counts revisions."""
        return self._history

    def items(self) -> "list[tuple[bytes, bytes]]":
        """Return all keys and values, sorted by key."""
        return [(key, held[:-8]) for key, held in sorted(self._values.items())]

    def __len__(self) -> int:
        return len(self._values)

    def __getstate__(self) -> "dict[str, Any]":
        return dict(self.__dict__, _views=[], _on_evictable=None)  # a copy has no open snapshots, and no readers

    # Encoding

    def encode_result(self, result: Result) -> bytes:
        """Return a result as bytes, so that it can be kept for a client that retries.

        The first byte is the outcome. It is followed by nothing, by 0 and the value, by 1 and the problem, or by 2 and
        a non-bytes value encoded by `result_codec`.
        """
        if result is _DONE:
            return _ENCODED_DONE
        code = _CODES[result.outcome]
        value = result.value
        if type(value) is bytes:
            return code + b"\x00" + value
        if value is not None:
            return code + b"\x02" + result_codec.encode(value)
        return code if result.problem is None else code + b"\x01" + result.problem.encode()

    def decode_result(self, data: bytes) -> Result:
        """Decode the output of `encode_result`."""
        if data == _ENCODED_DONE:
            return _DONE
        outcome = _OUTCOMES[data[0]]
        if len(data) == 1:
            return Result(outcome)
        if data[1] == 2:
            return Result(outcome, result_codec.decode(data[2:]))
        return Result(outcome, data[2:]) if data[1] == 0 else Result(outcome, None, data[2:].decode())

    def snapshot(self) -> "Iterable[bytes]":
        """Return the current contents as an iterable of bytes. Later commands do not affect it.

        Until the store counts revisions, the format is that of the earliest releases.
        """
        view = View(self._order, self._values, self._leases.of, self._views)
        if not self.revision:
            return encode_pairs(view.pairs())
        quota_bytes = self._quota_bytes if self._level >= COUNTING_LEVEL else None
        evictable = self._evictable
        eviction = None
        if evictable is not None:
            eviction = evictable.budget_bytes, evictable.evictions, self._leases.clock and evictable.records()
        return kv_snapshot.encode(self._leases, self._history, len(self._values), view.items(), quota_bytes, eviction)

    def restore(self, chunks: "Iterable[bytes]") -> None:
        """Replace the contents with a snapshot, which may be split into chunks anywhere.

        Raises:
            MalformedCommand: the bytes are not a snapshot; the contents are unchanged.
        """
        restored = Restored(chunks)
        # The format says on which side of the switch the snapshot was taken.
        self._level = min(self._level, COUNTING_LEVEL - 1) if restored.quota_bytes is None else COUNTING_LEVEL
        self.revision = restored.revision
        self._quota_bytes = restored.quota_bytes or UNSET
        self._key_bytes = restored.key_bytes
        self._has_uncounted_changes = restored.has_uncounted_changes
        self._values = restored.values
        self._order.close()
        self._order = restored.order
        self._leases = restored.leases
        self._evictable = restored.evictable
        self._replace_history(restored.history)
        self._replace_queues(restored.queues)
        self._views = []  # existing views keep the old contents, which no longer change

    def skip_numbers(self, count: int, floor: int = 0) -> None:
        """Skip revisions and lease ids, see `protocols.NumberingMachine`; all changes so far count as compacted.

        Raises:
            OutOfBounds: too few revisions or lease ids are left.
        """
        newest = max(self.revision, self._leases.last)
        if newest > kv_transactions.MAX_NUMBER - count:
            allowed = f"at most {kv_transactions.MAX_NUMBER - count}"
            raise OutOfBounds("newest revision or lease id", str(newest), allowed)
        self._count()
        self.revision = max(self.revision + count, floor)
        self._leases.last = max(self._leases.last + count, floor)
        history = History(self.revision + 1, self._history.is_detailed)
        if self._leases.clock is not None:
            history.evictable = History(history.first, True)
            self._leases.term = 0  # the new cluster counts its own
        self._replace_history(history)

    def _reset(self) -> None:
        """Become a new store that was never told a level."""
        history = self._history
        KeyValue.__init__(self)
        history.wake_all()

    def _replace_history(self, history: History) -> None:
        replaced, self._history = self._history, history
        replaced.wake_all()

    def _replace_queues(self, queues: "Queues | None") -> None:
        if self._work_queues is not None:
            self._work_queues.wake_all()
        self._work_queues = queues


def tables_of(store: object) -> "list[object]":
    """Return the large parts of a store, so that a caller can free them gradually once `restore` has replaced them."""
    if not isinstance(store, KeyValue):
        return []
    return [store._values, store._order, store._leases, store._evictable, store._work_queues]
