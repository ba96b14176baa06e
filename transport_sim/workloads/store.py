"""The state machine of random runs: the real `KeyValue`, with every answer and snapshot compared to `store_model`."""

from __future__ import annotations

import copy
import math
import pickle
from collections.abc import Callable, Iterable, Iterator
from functools import cache, partial
from importlib import import_module
from itertools import islice
from types import ModuleType
from typing import Any, cast

from quorate.raft.machines import (
    kv,
    kv_commands,
    kv_history,
    kv_leases,
    kv_queue_commands,
    kv_quota,
    kv_ranges,
    kv_transactions,
)
from quorate.raft.machines.kv import KeyValue, Result
from quorate.raft.machines.kv_updates import Hit, Increment, SetTtl, SlidingHit, Use
from quorate.raft.machines.session_commands import STORE_LEVEL
from quorate.raft.machines.side_store import FIRST_QUOTA_BYTES
from quorate.raft.machines.snapshot_reader import Reader
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.programs import MACHINES
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.small_limits import with_limits

from .cache_model import group_usage
from .queue_model import all_counts
from .store_checks import (
    CheckedRead,
    CheckedWatcher,
    Event,
    QueueWatcher,
    WakingWatcher,
    check_answer,
    events_between,
    is_refused,
)
from .store_model import Answer, Command, State

SMALL_LIMITS: dict[str, dict[str, object]] = {
    "kv_commands": {"PIECE_BYTES": 8},
    "kv_summary": {"MAX_RANGES": 3},
    "kv_history": {
        "MAX_CHANGES": 12,
        "_LEFT_CHANGES": 8,
        "MAX_REPORTED": 3,
        "MAX_BYTES": 920,
        "_LEFT_BYTES": 600,
        "MAX_REPORTED_BYTES": 160,
        "MAX_PREVIOUS_BYTES": 32,
        "MAX_SUMMARIES": 4,
    },
    "kv_ranges": {"_BLOCK": 2, "_RUN": 4, "_STEPS": 1, "_DEAD": 1, "_SHARE": 2, "MAX_ANSWER_BYTES": 120},
    "kv_sorted": {"_BLOCK": 2},
    "kv_leases": {"MAX_LEASES": 5, "MAX_LISTED_BYTES": 90, "MAX_EXPIRED": 2},
    "kv_transactions": {"MAX_ANSWER_BYTES": 34},
    "kv_quota": {"MAX_EVICTIONS": 2},
    "kv_eviction": {"_SPARE": 2, "SIZE_CLASSES": (0, 1, 24), "UNUSED_SHARE": 2, "USES_PER_BUDGET": 3, "MAX_GROUPS": 2},
    "kv_windows": {"EXACT_MARKS": 2, "SLICES": 8, "SLICES_WHEN_FULL": 2},
    "kv_queue_commands": {"MAX_BATCH": 4, "MAX_WAITED": 4},
    "kv_queue_index": {"RESERVE_BYTES": 4},
    "kv_queues": {"MAX_CLAIMED_BYTES": 5},
    "revocations": {"MAX_REVOKED": 3},
    "sections": {"FRAME_BYTES": 64},
    "state_digest": {"PIECE_BYTES": 64, "EVERY_BYTES": 128},
    "kv": {"_MAX_SKIPPED": 2},
}
"""With these, a dozen keys reach what otherwise takes thousands: compaction, split blocks, snapshots in many pieces."""
HOSTILE_SHARE = 0.5  # share of our own runs in which hostile clients use the store
CACHE_SHARE = 0.25  # share of those in which they also increment, change TTLs and write evictable keys
SETUP_SHARE = 0.25  # share of our own runs in which leaders set up the store
SMALL_SHARE = 0.8  # share of runs with reduced store limits; the others use the production limits
TIME_FROM_MS = (0, 0, 0, 1500, math.inf)  # see `Oracle.time_from_ms`

_SCAN = ("range", b"", None, 1000)
FIRST_COMMAND = ("transaction", (("absent", b"quorate.new-cluster", None),), (), ())
CONDITIONS = {
    "value": kv_transactions.VALUE,
    "revision": kv_transactions.REVISION,
    "absent": kv_transactions.ABSENT,
    "present": kv_transactions.PRESENT,
}
OPERATIONS = {
    "put": kv_commands.PUT,
    "put-ttl": kv_commands.PUT_WITH_TTL,
    "get": kv_commands.GET,
    "delete": kv_commands.DELETE,
}


@cache
def _small_store() -> ModuleType:
    return with_limits(kv, SMALL_LIMITS)


@cache
def small(name: str) -> Any:
    """Return a module of `raft.machines` with `SMALL_LIMITS`."""
    return import_module(f"{_small_store().__package__}.{name}")


def _exchange(name: bytes, *fields: Any) -> bytes:
    arguments: list[Any] = [*fields[:-1], [kv_queue_commands.Report(*report) for report in fields[-1]]]
    return kv_queue_commands.exchange(name, kv_queue_commands.Exchange(*arguments))


def _transaction(conditions: Iterable[Command], *branches: Iterable[Command]) -> bytes:
    then, otherwise = ([(OPERATIONS[kind], key, value, lease) for kind, key, value, lease in ops] for ops in branches)
    return kv_transactions.encode([(CONDITIONS[kind], key, arg) for kind, key, arg in conditions], then, otherwise)


_ENCODERS: dict[str, Callable[..., bytes]] = {
    "put": kv_commands.put,
    "get": kv_commands.get,
    "delete": kv_commands.delete,
    "cas": kv_commands.cas,
    "transaction": _transaction,
    "grant": kv_leases.grant,
    "keep-alive": kv_leases.keep_alive,
    "revoke": kv_leases.revoke,
    "delete-range": kv_ranges.delete_between,
    "set-quota": kv_quota.set_quota,
    "incr": lambda *fields: Increment(*fields).encode(),
    "set-ttl": lambda *fields: SetTtl(*fields).encode(),
    "hit": lambda *fields: Hit(*fields).encode(),
    "slide": lambda *fields: SlidingHit(*fields).encode(),
    "use": lambda key: Use(key).encode(),
    "get-used": lambda key: kv_commands.GET_USED + key,
    "set-budget": kv_quota.set_budget,
    "full-usage": lambda: kv_commands.FULL_USAGE,
    "usage": kv_commands.usage,
    "leases": kv_leases.listing,
    "malformed": bytes,
    "range": kv_ranges.between,
    "changes": kv_history.changes,
    "queue-add": kv_queue_commands.add,
    "queue-exchange": _exchange,
    "queue-cancel": kv_queue_commands.cancel,
    "queue-requeue": kv_queue_commands.requeue,
    "queue-count": kv_queue_commands.count,
    "queue-wait": kv_queue_commands.wait,
}


def encode(request: Command) -> bytes:
    """Encode a command or a query with the product's encoders."""
    return _ENCODERS[request[0]](*request[1:])


class Oracle:
    """The states of the model in one run, shared by all replicas, so that each step is computed once.

    States are numbered, and replicas that took the same steps have the same number. They form a tree, because a cluster
    that is restored from another one continues differently.

    Attributes:
        module: the `kv` module under test.
        states: the states by number; 0 is the empty store.
        events: for each state, the events that led to it.
        is_hostile: whether hostile clients use the store.
        is_cache: whether they use it as a cache too.
        has_queues: whether they use its work queues too.
        sets_up: whether leaders set up the store.
        scan_share: share of the commands after which a replica answers a query from `probe`.
        probe: returns a query for a state; by default for all keys, which forces the replica to sort them.
        derived: by state and history, what the first replica that took a snapshot there had derived from its contents.
        level_5_from_ms: the log time at which the store switches to feature level 5, unless the log does so earlier.
            Under faults, a cluster seldom hears from all members and raises its level in time.
        level_7_from_ms: likewise for level 7.
        time_from_ms: the log time before which the store misses its `TIME` entries, like one with an earlier log.
        meanings: maps encoded bytes to the model's command or query.
    """

    def __init__(self, rng: RandomSource, may_be_hostile: bool = False, is_small: bool = False) -> None:
        self.rng = rng
        self.is_hostile = may_be_hostile and rng.fork(" hostile").happens(HOSTILE_SHARE)
        self.is_cache = self.is_hostile and rng.fork(" counters").happens(CACHE_SHARE)
        self.sets_up = rng.fork(" setup").happens(SETUP_SHARE)
        self.probe: Callable[[RandomSource, State], Command] = lambda rng, state: _SCAN
        self.derived: dict[tuple[int, int], dict[str, int]] = {}
        self.module = _small_store() if is_small or rng.happens(SMALL_SHARE) else kv
        self.has_queues = self.is_cache and self.module is not kv  # a full-size reserve would dwarf all snapshots
        self.states = [State(self.module)]
        self.events: list[tuple[Event, ...]] = [()]
        self.scan_share = rng.pick((0.0, 0.1, 0.5))
        self.level_5_from_ms = rng.fork(" level").pick((0, 0, 1500, 3000, math.inf))
        self.level_7_from_ms = rng.fork(" level 7").pick((0, 0, 1000)) if self.is_cache else math.inf
        self.level_5_from_ms = min(self.level_5_from_ms, self.level_7_from_ms)
        self.time_from_ms = rng.fork(" time").pick(TIME_FROM_MS)
        self.meanings: dict[bytes, Command] = {}
        self._steps: dict[tuple[int, Command, int], tuple[int, Answer | None]] = {}

    def versions(self) -> list[Callable[[], CheckedStore]]:
        """Return a factory for each version of the store, oldest first. They all behave alike."""
        return [partial(CheckedStore, self, version) for version in range(1, MACHINES + 1)]

    def side_store(self) -> CheckedStore:
        """Return a store to run beside another machine, set up like `raft.machines.side_store.new_store`."""
        store = CheckedStore(self, 1)
        store.__quorate_level__(STORE_LEVEL)
        store.apply(self.encode(("set-quota", FIRST_QUOTA_BYTES, True)))
        self.encode(("usage",))  # the query with which clients wait for the feature level
        return store

    def encode(self, command: Command) -> bytes:
        """Encode a command or a query, and remember what it means."""
        encoded = encode(command)
        self.meanings.setdefault(encoded, command)
        return encoded

    def step(self, number: int, step: Command, now_ms: int) -> tuple[int, Answer | None]:
        """Return the state after a step, and any result.

        A step is a command, ("at level 7", command), ("expire", is_level_7), ("level 5",), ("skip", count, floor) or
        ("time", term, earliest_ms, latest_ms).
        """
        key = number, step, now_ms
        if key not in self._steps:
            state, answer = self.states[number], None
            if step[0] == "expire":
                state = state.expire(now_ms, step[1])
            elif step[0] == "level 5":
                state = state.at_level_5()
            elif step[0] == "time":
                state = state.at_time(*step[1:])
            elif step[0] == "skip":
                state = state.skip(*step[1:])
            elif step[0] == "at level 7":
                state, answer = state.apply(step[1], now_ms, True)
            else:
                state, answer = state.apply(step, now_ms)
            self._steps[key] = len(self.states), answer
            self.events.append(self.events[number] + events_between(self.states[number], state))
            self.states.append(state)
        return self._steps[key]

    def contents_at(self, revision: int, prefix: bytes) -> list[dict[bytes, bytes]]:
        """Return the keys with a prefix, and their values, at a revision: once for each cluster that has reached it."""
        found = []
        for (parent, step, _), (number, _) in self._steps.items():
            before, after = self.states[parent], self.states[number]
            if before.revision < revision <= after.revision and step[0] != "skip":
                values: dict[bytes, bytes | None] = {key: item.value for key, item in before.items.items()}
                values |= {key: value for at, key, value in after.changes[len(before.changes) :] if at <= revision}
                found.append({k: v for k, v in values.items() if v is not None and k.startswith(prefix)})
        return found

    def was_overdue(self, key: bytes, value: bytes) -> bool:
        """Whether a key with this value has counted as gone before the revision that deletes it."""
        items = ((state.items.get(key), state.overdue) for state in self.states)
        return any(item and item.value == value and item.lease in overdue for item, overdue in items)


class CheckedStore:
    """A `KeyValue` that raises `InvariantError` when it diverges from the model.

    Its snapshot is the number of the model's state, followed by the store's own snapshot.

    Attributes:
        store: the store under test.
        expected: the model's state, which the store must equal.
        now_ms: the log time of the last applied entry.
        jumps: the revisions that the store has jumped ahead to, by being restored or renumbered.
        kept_previous_bytes: how many bytes of the latest previous values are certain to be kept.
    """

    name = KeyValue.name
    comparable = KeyValue.comparable

    def __init__(self, oracle: Oracle, version: int) -> None:
        self.version = version
        self.jumps: list[int] = []
        self.kept_previous_bytes = oracle.module.kv_history.MAX_PREVIOUS_BYTES * 15 // 16
        self.expected = oracle.states[0]
        self._oracle = oracle
        self._number = 0
        self._level = 0
        self._is_new = False
        self._has_uncounted = False  # whether it may have had changes without a revision
        self.now_ms = 0
        self.store: KeyValue = oracle.module.KeyValue()
        self._slow_snapshot: Iterator[bytes] | None = None
        self.encode_result = self.store.encode_result
        self.decode_result = self.store.decode_result

    @property
    def used_bytes(self) -> int:
        return self.store.used_bytes

    @property
    def quota_bytes(self) -> int | None:
        return self.store.quota_bytes

    def use_version(self, version: int) -> None:
        """Check that this member supports the active machine version."""
        if version > self.version:
            raise InvariantError("M15", "a version that the members cannot follow is in force")

    def __quorate_level__(self, level: int) -> None:
        """Pass on the feature level of the next entry."""
        self.store.__quorate_level__(level)
        self._level = level
        if level >= 5 and not self.expected.is_level_5:
            before = self.expected
            self._number, _ = self._oracle.step(self._number, ("level 5",), 0)  # a restored replica has no log time
            self.expected = self._oracle.states[self._number]
            self._note_jump(before)

    def __quorate_time__(self, term: int, earliest_ms: int, latest_ms: int) -> None:
        """Pass on the bounds in a `TIME` entry, and check what expires by them."""
        if self.now_ms >= self._oracle.time_from_ms:
            self.store.__quorate_time__(term, earliest_ms, latest_ms)
            self._step(("time", term, earliest_ms, latest_ms))
            self._expire()

    def __quorate_awaits_time__(self, term: int, query: bytes | None = None) -> bool:
        """Return and check whether reads must wait for a `TIME` entry."""
        awaits = self.store.__quorate_awaits_time__(term)
        if awaits != self.expected.awaits_time(term):
            raise InvariantError("C6", f"in term {term}, the store is wrong about whether it awaits the time")
        awaits = awaits and self.store.__quorate_awaits_time__(term, query)
        return awaits and (self.expected.clock is not None or not self._oracle.time_from_ms)

    def __quorate_setup__(self, level: int, is_first: bool) -> bytes | None:
        """Return and check the setup command that is due. Only a new cluster gets the default quota."""
        needs_quota = self._is_new and level >= 5 and not self.expected.quota
        due = FIRST_COMMAND if is_first else ("set-quota", kv_quota.DEFAULT_BYTES, True) if needs_quota else None
        command = self.store.__quorate_setup__(level, is_first)
        if command != (due and self._oracle.encode(due)):
            raise InvariantError("C6", f"the store asks for the setup command {command!r} instead of {due}")
        return command

    def apply(self, command: bytes) -> Result:
        """Apply a command and check its result."""
        meaning = self._oracle.meanings[command]
        if meaning == FIRST_COMMAND and self.expected.revision <= 1 and not self.expected.items:
            self._is_new = True
        if self.now_ms >= self._oracle.level_7_from_ms and self.expected.is_level_5:
            self.__quorate_level__(7)
        result = self.store.apply(command)
        known = len(self._oracle.states)
        expected = self._step(("at level 7", meaning) if self._level >= 7 else meaning)
        check_answer(meaning, result, expected)
        # Once per new state is enough, because replicas compare their encoded results.
        if self._number == known:
            self._check_encoding(result)
            self._check_groups()
        if not self.expected.revision and self.expected.items:
            self._has_uncounted = True
        self._check_usage()
        self._probe()
        return result

    def _check_encoding(self, result: Result) -> None:
        decoded = self.decode_result(self.encode_result(result))
        if decoded != result or repr(decoded) != repr(result):
            raise InvariantError("C6", f"{result} does not survive its encoding")

    def check_queues(self) -> None:
        """Check what the store reports about its work queues."""
        found = self.store.queue_counts()
        if found != (expected := all_counts(self.expected)):
            raise InvariantError("Q4", f"the store counts the jobs as {found} instead of {expected}")

    def pickled(self) -> CheckedStore:
        """Return a replica with a copy of the store, which has no watchers and no open snapshots."""
        replica = copy.copy(self)
        replica.store = pickle.loads(pickle.dumps(self.store))
        replica.jumps = []
        replica._slow_snapshot = None
        return replica

    def drop_snapshot(self) -> None:
        """Abandon the snapshot that is being read slowly, if there is one."""
        self._slow_snapshot = None

    def pass_time(self, now_ms: int) -> None:
        """Advance log time, and check that the store deletes as many keys as the model."""
        if now_ms >= self._oracle.level_5_from_ms and not self.expected.is_level_5:
            self.__quorate_level__(5)
        if now_ms >= self._oracle.level_7_from_ms:
            self.__quorate_level__(7)
        self.now_ms = now_ms
        self.store.pass_time(now_ms)
        self._expire()

    def _expire(self) -> None:
        due_ms = self.expected.due_ms
        if due_ms is not None and due_ms <= self.now_ms:
            self._step(("expire", self._level >= 7))
        if self.store.revision != self.expected.revision:
            found = f"{self.store.revision} instead of {self.expected.revision}"
            raise InvariantError("C6", f"at log time {self.now_ms} ms the store has revision {found}")
        self._check_usage()

    def _check_usage(self) -> None:
        """Check that no lease has outlived its TTL or, if a put created it, its keys; and that the size is right."""
        store, expected = self.store, self.expected
        if store.lease_count != len(expected.leases):
            found = f"{store.lease_count} leases instead of {len(expected.leases)}"
            raise InvariantError("C6", f"at log time {self.now_ms} ms the store has {found}")
        if store.used_bytes != expected.used_bytes:
            raise InvariantError("C6", f"the store counts {store.used_bytes} bytes instead of {expected.used_bytes}")
        if store.eviction_usage() != expected.eviction_usage:
            found = f"{store.eviction_usage()} instead of {expected.eviction_usage}"
            raise InvariantError("C6", f"the evictable keys' size, budget and evictions are {found}")

    def _check_groups(self) -> None:
        found = self.store.group_usage()
        expected = group_usage(self.expected, [name for name, *_ in found])
        if found != expected:
            raise InvariantError("C6", f"the groups of evictable keys are {found} instead of {expected}")

    def due_ms(self) -> int | None:
        """Return and check the log time at which the next lease expires."""
        due_ms = self.store.due_ms()
        expected_ms = self.expected.due_ms if self.expected.leases else None
        if expected_ms is not None:
            expected_ms = max(expected_ms, self.now_ms + 1)
        if due_ms != expected_ms:
            raise InvariantError("C6", f"the next lease expires at {due_ms} ms instead of {expected_ms} ms")
        return due_ms

    def skip_numbers(self, count: int, floor: int = 0) -> None:
        """Skip revisions and lease ids."""
        self.store.skip_numbers(count, floor)
        before = self.expected
        # A freshly restored replica has no log time yet, and must reach the same state.
        self._number, _ = self._oracle.step(self._number, ("skip", count, floor), 0)
        self.expected = self._oracle.states[self._number]
        self._note_jump(before)

    @property
    def last_numbers(self) -> dict[str, int]:
        """The last number of each kind that was issued or skipped."""
        return {"revision": self.expected.revision, "lease id": self.expected.last_lease}

    @property
    def events(self) -> tuple[Event, ...]:
        """All events so far, according to the model."""
        return self._oracle.events[self._number]

    def read(self, query: bytes) -> Result:
        """Answer a query and check the answer."""
        # An embedded member looks for schedules with a range query of its own.
        meaning = self._oracle.meanings.get(query) or ("range", *kv_ranges.decode(query))
        if meaning[0] == "changes":
            is_checked = not self._misses_uncounted(query)
            return cast(Result, CheckedRead(self, meaning)()) if is_checked else self.store.read(query)
        result = self.store.read(query)
        check_answer(meaning, result, self.expected.read(meaning, self.now_ms))
        return result

    def watcher(self, query: bytes) -> Callable[[], Result | None]:
        """Return the store's watcher, wrapped to check each result, including the decision to keep waiting."""
        meaning = self._oracle.meanings[query]
        if meaning[0] == "queue-wait":
            return QueueWatcher(self, meaning[1], self.store.watcher(query))
        if self._misses_uncounted(query):
            return self.store.watcher(query)
        # Some watchers hide that they can wake the node, so that it polls them as it does those of users' machines.
        return (WakingWatcher if self._oracle.rng.happens(0.8) else CheckedWatcher)(self, meaning)

    def _misses_uncounted(self, query: bytes) -> bool:
        """Whether a query for changes is refused, because some that it asks for have no revision."""
        may_miss = self._level and self._has_uncounted and self._oracle.meanings[query][3] <= 1
        return bool(may_miss) and is_refused(self.expected, self.store.watcher(query))

    def snapshot(self) -> Iterator[bytes]:
        """Return a snapshot that is checked once it has been read to the end.

        A simulated disk reads a snapshot at once, but a real one reads it while commands are applied. To cover that
        case, a second snapshot is taken here and read a few chunks at a time, after each command.
        """
        self._check_bookkeeping()
        if self._slow_snapshot is None:
            self._slow_snapshot = self._checked_snapshot("that was read while commands were applied")
        return self._checked_snapshot("of the store")

    def _check_bookkeeping(self) -> None:
        """Check the summaries, and that what one replica counts incrementally equals what a restored one computes."""
        expected = self.expected
        names = "_bytes", "_previous_bytes", *(("_older_bytes", "_horizon") if expected.is_level_5 else ())
        for part, history in enumerate(self.store.history.parts_for(b"", True)):
            found = {name: getattr(history, name) for name in names}
            known = self._oracle.derived.setdefault((self._number, part), found)
            if found != known or history._previous_bytes > expected.limits.kv_history.MAX_PREVIOUS_BYTES:
                raise InvariantError("N4", f"a history exceeds its limit, or counts {found} here and {known} elsewhere")
            checkpoints = *(summary.first for summary in history.summaries), history.checkpoint
            if expected.is_level_5 and checkpoints != (due := expected.histories[part].checkpoints):
                raise InvariantError("C7", f"a history has checkpoints {checkpoints} instead of {due}")
            index = history.index
            if not index.watchers and (index._by_key or index._by_prefix or index._lengths):
                raise InvariantError("C7", "watches that have ended remain in the index")

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Restore the store. `SnapshotMachine` takes a snapshot right afterwards, which checks the restored state."""
        reader = Reader(chunks)
        self._number = int.from_bytes(reader.take(4), "big")
        before, self.expected = self.expected, self._oracle.states[self._number]
        self.store.restore(reader.rest())
        revisions = [item.revision for item in self.expected.items.values()]
        self._has_uncounted = not self.expected.revision or 1 in revisions
        self.check_queues()
        self._check_groups()
        self._note_jump(before)

    def _note_jump(self, before: State) -> None:
        if self.expected.revision > max(before.revision, 1):
            self.jumps.append(self.expected.revision)

    def _step(self, step: Command) -> Answer | None:
        self._number, answer = self._oracle.step(self._number, step, self.now_ms)
        self.expected = self._oracle.states[self._number]
        return answer

    def _probe(self) -> None:
        if self._oracle.rng.happens(self._oracle.scan_share):
            meaning = self._oracle.probe(self._oracle.rng, self.expected)
            query = self._oracle.encode(meaning)
            self.read(query)
            if meaning[0] == "changes":
                self.watcher(query)()
            elif meaning[0] == "malformed":
                check_answer(meaning, self.store.watcher(query)(), ("invalid", None))
        if self._slow_snapshot is not None:
            pieces = self._oracle.rng.pick((0, 1, 2, 4, 16))
            if len(list(islice(self._slow_snapshot, pieces))) < pieces:
                self._slow_snapshot = None

    def _checked_snapshot(self, which: str) -> Iterator[bytes]:
        return _checked_pieces(self._number, self.store.snapshot(), self.expected, which)


def _checked_pieces(number: int, pieces: Iterable[bytes], state: State, which: str) -> Iterator[bytes]:
    yield number.to_bytes(4, "big")
    read = []
    for piece in pieces:
        read.append(piece)
        yield piece
    rest = b"".join(read)
    for name, section in state.snapshot.items():
        # The details that follow a history's changes are checked through the watchers of restored replicas.
        if name == "keys" and state.is_level_5:
            rest = rest[-len(section) :]
        elif name == "evictable changes":
            rest = rest[rest.find(section) :]
        if not rest.startswith(section) or (name == "keys" and rest != section):
            raise InvariantError("N4", f"a snapshot {which} has the wrong {name} section, at revision {state.revision}")
        rest = rest[len(section) :]
    # Each key has at least a byte, so this many fill a piece. Their lengths and numbers do not count.
    sizes = sorted(32 + len(item.key + item.value) for item in state.items.values())
    if sizes and len(read[-1]) > sum(sizes[-state.limit("kv_commands", "PIECE_BYTES") :]):
        raise InvariantError("N11", f"a snapshot {which} encodes {len(read[-1])} bytes of keys in one step")
