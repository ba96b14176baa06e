"""The state machine of random runs: the real `KeyValue`, with every answer and snapshot compared to `store_model`."""

from __future__ import annotations

import copy
import math
import pickle
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from functools import cache, partial
from importlib import import_module
from itertools import islice
from types import ModuleType
from typing import Any, NamedTuple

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
from quorate.raft.machines.kv import COMPACTED, DONE, INVALID, KeyValue, Result
from quorate.raft.machines.kv_history import DETAILED, PREVIOUS
from quorate.raft.machines.kv_updates import Increment, SetTtl
from quorate.raft.machines.session_commands import STORE_LEVEL
from quorate.raft.machines.side_store import FIRST_QUOTA_BYTES
from quorate.raft.machines.snapshot_reader import Reader
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.programs import MACHINES
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.small_limits import with_limits

from .queue_model import Queue, all_counts
from .store_model import Answer, Command, State

SMALL_LIMITS = {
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
    "kv_eviction": {"_SPARE": 2},
    "kv_queue_commands": {"MAX_BATCH": 4, "MAX_WAITED": 4},
    "kv_queue_index": {"RESERVE_BYTES": 4},
    "kv_queues": {"MAX_CLAIMED_BYTES": 5},
    "revocations": {"MAX_REVOKED": 3},
    "sections": {"FRAME_BYTES": 64},
    "state_digest": {"PIECE_BYTES": 64, "EVERY_BYTES": 128},
}
"""With these, a dozen keys reach what otherwise takes thousands: compaction, split blocks, snapshots in many pieces."""
HOSTILE_SHARE = 0.5  # share of our own runs in which hostile clients use the store
CACHE_SHARE = 0.25  # share of those in which they also increment, change TTLs and write evictable keys
SETUP_SHARE = 0.25  # share of our own runs in which leaders set up the store
SMALL_SHARE = 0.8  # share of runs with reduced store limits; the others use the production limits

_SCAN = ("range", b"", None, 1000)
FIRST_COMMAND = ("transaction", (("absent", b"quorate.new-cluster", None),), (), ())
_PROMISES = {
    "queue-add": "Q1",
    "queue-cancel": "Q1",
    "queue-exchange": "Q2",
    "queue-requeue": "Q3",
    "queue-count": "Q4",
    "queue-wait": "Q3",
}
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
        derived: by state, what the first replica that took a snapshot there had derived from its contents.
        level_5_from_ms: the log time at which the store switches to feature level 5, unless the log does so earlier.
            Under faults, a cluster seldom hears from all members and raises its level in time.
        level_7_from_ms: likewise for level 7.
        meanings: maps encoded bytes to the model's command or query.
    """

    def __init__(self, rng: RandomSource, may_be_hostile: bool = False, is_small: bool = False) -> None:
        self.rng = rng
        self.is_hostile = may_be_hostile and rng.fork(" hostile").happens(HOSTILE_SHARE)
        self.is_cache = self.is_hostile and rng.fork(" counters").happens(CACHE_SHARE)
        self.sets_up = rng.fork(" setup").happens(SETUP_SHARE)
        self.probe: Callable[[RandomSource, State], Command] = lambda rng, state: _SCAN
        self.derived: dict[int, dict[str, int]] = {}
        self.module = _small_store() if is_small or rng.happens(SMALL_SHARE) else kv
        self.has_queues = self.is_cache and self.module is not kv  # a full-size reserve would dwarf all snapshots
        self.states = [State(self.module)]
        self.events: list[tuple[Event, ...]] = [()]
        self.scan_share = rng.pick((0.0, 0.1, 0.5))
        self.level_5_from_ms = rng.fork(" level").pick((0, 0, 1500, 3000, math.inf))
        self.level_7_from_ms = rng.fork(" level 7").pick((0, 0, 1000)) if self.is_cache else math.inf
        self.level_5_from_ms = min(self.level_5_from_ms, self.level_7_from_ms)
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

        A step is a command, ("at level 7", command), ("expire", is_level_7), ("level 5",) or ("skip", count, floor).
        """
        key = number, step, now_ms
        if key not in self._steps:
            state, answer = self.states[number], None
            if step[0] == "expire":
                state = state.expire(now_ms, step[1])
            elif step[0] == "level 5":
                state = state.at_level_5()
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
        _compare(meaning, result, expected)
        # Once per new state is enough, because replicas compare their encoded results.
        if self._number == known:
            self._check_encoding(result)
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
        due_ms = self.expected.due_ms
        if due_ms is not None and due_ms <= now_ms:
            self._step(("expire", self._level >= 7))
        if self.store.revision != self.expected.revision:
            found = f"{self.store.revision} instead of {self.expected.revision}"
            raise InvariantError("C6", f"at log time {now_ms} ms the store has revision {found}")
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

    def due_ms(self) -> int | None:
        """Return and check the log time at which the next lease expires."""
        due_ms = self.store.due_ms()
        expected_ms = self.expected.due_ms
        if expected_ms is not None and any(lease.is_exempt for lease in self.expected.leases.values()):
            expected_ms = min(expected_ms, self.now_ms + 60_000)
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
        result = self.store.read(query)
        _compare(meaning, result, self.expected.read(meaning, self.now_ms))
        return result

    def watcher(self, query: bytes) -> Callable[[], Result | None]:
        """Return the store's watcher, wrapped to check each result, including the decision to keep waiting."""
        meaning = self._oracle.meanings[query]
        if meaning[0] == "queue-wait":
            return QueueWatcher(self, meaning[1], self.store.watcher(query))
        if (
            self._level
            and self._has_uncounted
            and meaning[3] <= 1
            and _is_refused(self.expected, self.store.watcher(query))
        ):
            return self.store.watcher(query)
        # Some watchers hide that they can wake the node, so that it polls them as it does those of users' machines.
        return (WakingWatcher if self._oracle.rng.happens(0.8) else CheckedWatcher)(self, meaning)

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
        history, expected = self.store.history, self.expected
        names = "_bytes", "_previous_bytes", *(("_older_bytes", "_horizon") if expected.is_level_5 else ())
        found = {name: getattr(history, name) for name in names}
        known = self._oracle.derived.setdefault(self._number, found)
        if found != known or history._previous_bytes > expected.limits.kv_history.MAX_PREVIOUS_BYTES:
            raise InvariantError("N4", f"the history exceeds its limit, or counts {found} here and {known} elsewhere")
        checkpoints = *(summary.first for summary in history.summaries), history.checkpoint
        if expected.is_level_5 and checkpoints != expected.checkpoints:
            raise InvariantError("C7", f"the history has checkpoints {checkpoints} instead of {expected.checkpoints}")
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
                _compare(meaning, self.store.watcher(query)(), ("invalid", None))
        if self._slow_snapshot is not None:
            pieces = self._oracle.rng.pick((0, 1, 2, 4, 16))
            if len(list(islice(self._slow_snapshot, pieces))) < pieces:
                self._slow_snapshot = None

    def _checked_snapshot(self, which: str) -> Iterator[bytes]:
        return _checked_pieces(self._number, self.store.snapshot(), self.expected, which)


def _compare(command: Command, result: Result | None, expected: Answer | None) -> None:
    found = result and (result.outcome, result.value)
    if found != expected:
        promise = _PROMISES.get(command[0], "C6")
        raise InvariantError(promise, f"the store answers {command} with {found} instead of {expected}")


def _checked_pieces(number: int, pieces: Iterable[bytes], state: State, which: str) -> Iterator[bytes]:
    yield number.to_bytes(4, "big")
    read = []
    for piece in pieces:
        read.append(piece)
        yield piece
    rest = b"".join(read)
    for name, section in state.snapshot.items():
        if name == "keys" and state.is_level_5:
            rest = rest[-len(section) :]  # the history's details are checked through the watchers of restored replicas
        if not rest.startswith(section) or (name == "keys" and rest != section):
            raise InvariantError("N4", f"a snapshot {which} has the wrong {name} section, at revision {state.revision}")
        rest = rest[len(section) :]
    # Each key has at least a byte, so this many fill a piece. Their lengths and numbers do not count.
    sizes = sorted(32 + len(item.key + item.value) for item in state.items.values())
    if sizes and len(read[-1]) > sum(sizes[-state.limit("kv_commands", "PIECE_BYTES") :]):
        raise InvariantError("N11", f"a snapshot {which} encodes {len(read[-1])} bytes of keys in one step")


def _is_refused(state: State, poll: Callable[[], Result | None]) -> bool:
    """Whether a watch after a read at revision 0 is refused. It must be if a key was written before counting began."""
    result = poll()
    if result is not None and result.outcome == COMPACTED:
        return True
    if any(item.revision <= 1 for item in state.items.values()):
        raise InvariantError("C7", "a watch from revision 1 silently omits changes that have no revision")
    return False


# Checks the store's watchers against the model (contract C7).


class Event(NamedTuple):
    """A change with its details. `step` identifies the atomic step that made it; None below feature level 5."""

    revision: int
    key: bytes
    value: bytes | None
    previous: bytes | None
    step: int | None


def events_between(before: State, after: State) -> tuple[Event, ...]:
    """Return the events of the step that led from one state of the model to another."""
    events = []
    written: dict[bytes, bytes | None] = {}
    for revision, key, value in after.changes[len(before.changes) :]:
        previous = written.get(key, before.items[key].value if key in before.items else None)
        events.append(Event(revision, key, value, previous, before.revision if after.is_level_5 else None))
        written[key] = value
    return tuple(events)


class CheckedWatcher:
    """Checks each result of a watcher, including the decision to keep waiting. It is polled after every change."""

    def __init__(self, replica: CheckedStore, query: Command) -> None:
        self._replica = replica
        self._query = query
        self._flags: int = query[4] if query[4:] else 0
        self._watcher = self._new_watcher()

    def _new_watcher(self) -> Any:
        return self._replica.store.watcher(encode(self._query))

    def __call__(self) -> Result | None:
        result: Result | None = self._watcher()
        self._check(result)
        if result is not None and result.outcome == DONE:  # the next call continues from there
            self._query = *self._query[:3], result.value[0], self._flags
        return result

    def _check(self, result: Result | None) -> None:
        state, events = self._replica.expected, self._replica.events
        _, key, is_prefix, start = self._query[:4]
        since = events[bisect_left(events, (start,)) :]
        pending = [event for event in since if event.key == key or (is_prefix and event.key.startswith(key))]
        if result is None:
            if pending:
                raise self._violation(f"keeps waiting, and misses {pending}")
        elif result.outcome == DONE:
            stop, found = result.value
            if not start < stop <= max(state.revision, 1) + 1:
                raise self._violation(f"returns {stop} as the next revision, which is out of range")
            expected = [change for change in self._changes(pending) if change[0] < stop]
            if found != expected:
                raise self._violation(f"gets {found} instead of {expected}")
            sizes = [64 + sum(len(part or b"") for part in change[1:4]) for change in found]
            limits = state.limits.kv_history
            if len(found) > limits.MAX_REPORTED or sum(sizes[:-1]) >= limits.MAX_REPORTED_BYTES:
                raise self._violation(f"gets {found}, which is too much for one response")
            is_full = len(found) == limits.MAX_REPORTED or sum(sizes) >= limits.MAX_REPORTED_BYTES
            if not found and (pending or self._is_known_quiet(state.checkpoints[-2:])):
                raise self._violation("gets a progress response that it does not need")
            has_jumped = any(to >= start for to in self._replica.jumps)
            if len(found) < len(pending) and not (is_full or Exemption.REPLACED_HISTORY.covers(has_jumped)):
                raise self._violation(f"gets only {found}, although more would fit")
            if self._flags & PREVIOUS and any(is_last is None for *_, is_last in found):
                raise self._violation("gets previous values from before they were recorded")
        elif (result.outcome, result.value) == (COMPACTED, state.first_kept) and start < state.first_kept:
            if not pending and self._is_known_quiet(state.checkpoints):
                raise self._violation("is compacted, although the summaries show that its key has not changed")
        elif not (self._flags & PREVIOUS and pending and self._lacks_previous(pending[0], since, result)):
            raise self._violation(f"gets {result} instead of the changes it is watching for")

    def _is_known_quiet(self, checkpoints: tuple[int, ...]) -> bool:
        """Whether the summaries between these checkpoints must show that nothing has changed for this watch."""
        _, key, is_prefix, start = self._query[:4]
        if not checkpoints or start < checkpoints[0]:
            return False
        # A summary may confuse a prefix with the keys around it.
        return not is_prefix or all(event.key[: len(key)] > key for event in self._replica.events)

    def _changes(self, pending: list[Event]) -> list[tuple[Any, ...]]:
        if not self._flags & DETAILED:
            return [event[:3] for event in pending]
        last_of_step = {event.step: event for event in pending}
        return [
            (
                *event[:3],
                event.previous if self._flags & PREVIOUS else None,
                None if event.step is None else last_of_step[event.step] is event,
            )
            for event in pending
        ]

    def _lacks_previous(self, event: Event, since: tuple[Event, ...], result: Result) -> bool:
        """Whether the store may report with this error that it does not have an event's previous value."""
        if event.step is None:
            return result.outcome == INVALID
        size_bytes = sum(len(later.previous or b"") for later in since if later.revision >= event.revision)
        is_over_budget = size_bytes > self._replica.kept_previous_bytes
        return is_over_budget and result.outcome == COMPACTED and result.value > event.revision

    def _violation(self, what: str) -> InvariantError:
        return InvariantError("C7", f"at revision {self._replica.expected.revision}, {self._query} {what}")


class WakingWatcher(CheckedWatcher):
    """A `CheckedWatcher` that is polled only when the store wakes it."""

    _waiting_since: int | None = None  # the number of the replica's `jumps` when the watcher was last polled

    def __call__(self) -> Result | None:
        result = super().__call__()
        jumps, start = self._replica.jumps, self._query[3]
        may_be_behind = self._waiting_since is None or any(to >= start for to in jumps[self._waiting_since :])
        if self._is_compacted(result) and not may_be_behind:
            raise self._violation("is compacted while it waits: its next revision was discarded")
        self._waiting_since = len(jumps) if result is None else None
        return result

    def start_waking(self, wake: Callable[[], None]) -> None:
        self._watcher.start_waking(wake)

    def stop_waking(self) -> None:
        self._watcher.stop_waking()

    def check_waiting(self) -> None:
        """Check that the watcher has missed nothing, and that its client could resume if it lost this member."""
        self._check(None)
        if self._is_compacted(self._new_watcher()()):
            raise self._violation("got no progress response, and could not resume on another member")

    def _is_compacted(self, result: Result | None) -> bool:
        # A watch from revision 1 is also refused once a change has been made without a revision.
        return result is not None and result.outcome == COMPACTED and self._query[3] > 1


class QueueWatcher:
    """Checks each result of a watcher that waits for a job in one of some queues."""

    def __init__(self, replica: CheckedStore, names: tuple[bytes, ...], watcher: Any) -> None:
        self._replica = replica
        self._names = names
        self._watcher = watcher
        self.start_waking = watcher.start_waking
        self.stop_waking = watcher.stop_waking

    def __call__(self) -> Result | None:
        result: Result | None = self._watcher()
        self._check(result)
        return result

    def check_waiting(self) -> None:
        """Check that the watcher has missed no job."""
        self._check(None)

    def _check(self, result: Result | None) -> None:
        ready = sorted({name for name in self._names if Queue(self._replica.expected, name).ready()})
        _compare(("queue-wait", self._names), result, (DONE, ready) if ready else None)
