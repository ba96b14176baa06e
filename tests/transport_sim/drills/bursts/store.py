"""Bursts of commands, queries, watches, snapshots and restores, which `CheckedStore` compares with the model."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

from quorate.raft.features import FEATURE_LEVEL, TIME_LEVEL
from quorate.raft.machines.errors import OutOfBounds
from quorate.raft.machines.kv import DONE
from quorate.raft.machines.kv_ranges import after_prefix
from quorate.transport_sim.workloads import queue_requests
from quorate.transport_sim.workloads.store import FIRST_COMMAND, CheckedStore, Oracle, small
from quorate.transport_sim.workloads.store_checks import WakingWatcher
from quorate.transport_sim.workloads.store_model import Command
from quorate.transport_sim.workloads.store_requests import (
    CACHE_KEYS,
    CLAIM,
    EVICTABLE_KEYS,
    KEYS,
    LIMITS,
    SESSIONS,
    StoreRequests,
)
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.rng import RandomSource

from . import refusals
from .damage import check_comparison, check_equal, chunked, refusal
from .footprint import check_footprint, check_tables

MAX_WATCHES = 3
_SPARE = {"_by_size": 8, "_freed_slots": 4 * queue_requests.MAX_JOBS, "_bounds": math.inf}


class Watch:
    """Polls a watcher as a node does: once it is woken, or after every change if it cannot wake anybody."""

    def __init__(self, watcher: Any) -> None:
        self._watcher = watcher
        self._can_wake = hasattr(watcher, "check_waiting")
        self._is_due = True
        self._is_woken = False
        self.is_open = True
        if self._can_wake:
            watcher.start_waking(self._wake)

    def _wake(self) -> None:
        if not self.is_open:
            raise InvariantError("C7", "a watch that has ended is woken")
        self._is_woken = True

    def poll(self, was_reset: bool) -> None:
        if self._can_wake and not (self._is_due or self._is_woken):
            self._watcher.check_waiting()
            return
        result = self._watcher()
        if result is None and self._is_woken and not was_reset and isinstance(self._watcher, WakingWatcher):
            raise InvariantError("C7", "a watch is woken by a change that does not concern it")
        self._is_woken = False
        self._is_due = result is not None
        if result is not None and result.outcome != DONE:
            self.close()

    def close(self) -> None:
        if self._can_wake and self.is_open:
            self._watcher.stop_waking()
        self.is_open = False


class StoreBurst:
    """One replica applies the commands. Now and then a lagging one restores its snapshot and takes over.

    Their snapshots must equal those of a store that has applied every entry, and has restored nothing.
    """

    steps = 36
    keys: Sequence[bytes] = KEYS[:6]
    is_cache = False
    quota_share = 0.5
    restore_share = 0.06
    time_shares: Sequence[float] = (0.0, 0.05, 0.2)  # of the entries; a burst draws one

    def __init__(self, rng: RandomSource) -> None:
        self._rng = rng
        self._oracle = oracle = Oracle(rng, is_small=True)
        oracle.level_5_from_ms = math.inf
        oracle.time_from_ms = 0
        oracle.is_cache = self.is_cache
        self._requests = StoreRequests(oracle, self.keys, rng.happens(self.quota_share))
        self._replica = CheckedStore(oracle, 1)
        self._unbroken = oracle.module.KeyValue()
        self._time_share = rng.pick(self.time_shares)
        self._term = 1
        self._watches: list[Watch] = []
        self._lagging: tuple[CheckedStore, list[Watch]] = CheckedStore(oracle, 1), []
        self._was_reset = False  # whether all watchers may have been woken since the last poll
        self._last_result = self._replica.store.read(b"")
        self._level = FEATURE_LEVEL
        self._now_ms = 1

    def step(self) -> None:
        rng = self._rng
        self._now_ms += rng.pick((0, 0, 1, 20, 50, 101))
        if not self._replica.expected.is_level_5:
            self._was_reset = True
        for store in self._replica, self._unbroken:
            store.__quorate_level__(self._level)
            store.pass_time(self._now_ms)
        if self._level >= TIME_LEVEL and rng.happens(self._time_share):
            self._set_time()
        self._replica.__quorate_awaits_time__(self._term + rng.happens(0.5))
        self._replica.due_ms()
        if rng.happens(0.2):
            self._watch()
        self._apply(self._command())
        if rng.happens(0.3):
            self._read()
        if rng.happens(self.restore_share):
            self._hand_over()
        elif rng.happens(0.1):
            self._replica.snapshot()  # begins one that is read slowly
        elif rng.happens(0.01):
            self._skip_numbers()
        if rng.happens(0.6):
            for watch in self._watches:
                watch.poll(self._was_reset)
            self._watches = [watch for watch in self._watches if watch.is_open]
            self._was_reset = False

    def finish(self) -> None:
        """Resume watches from anywhere in the past, and check that the replica has accumulated nothing."""
        for _ in range(5):
            revision = max(self._replica.expected.revision - self._rng.between(0, 45), 1)
            self._replica.watcher(self._oracle.encode(self._requests.changes(self._rng, revision)))()
        for watch in self._watches:
            watch.close()
        restored = CheckedStore(self._oracle, 1)
        restored.restore(self._replica.snapshot())
        self._check_unbroken(restored)
        self._replica.drop_snapshot()
        self._replica.read(self._oracle.encode(("range", b"", None, 1000)))
        check_footprint("C6", self._replica.store, restored.store, _SPARE)
        check_tables(small("kv").tables_of(restored.store), restored.store)
        restored.store._reset()
        check_footprint("C12", restored.store, self._oracle.module.KeyValue(), {})

    def _set_time(self) -> None:
        self._term += self._rng.happens(0.5)
        if self._replica.expected.clock is None:
            self._was_reset = True
        bounds = self._requests.bounds(self._rng)
        for store in self._replica, self._unbroken:
            store.__quorate_time__(self._term, *bounds)

    def _check_unbroken(self, replica: CheckedStore) -> None:
        found, expected = b"".join(replica.store.snapshot()), b"".join(self._unbroken.snapshot())
        check_equal("N4", "the snapshot of a restored replica", found, expected)

    def _command(self) -> Command:
        if self._rng.happens(0.03):
            return "transaction", (), (("put-ttl", self._rng.pick(self.keys), b"", 3_600_000),), ()
        return self._requests.command(self._rng, is_plain=False)

    def _query(self) -> Command:
        return ("get", self._rng.pick(self.keys)) if self._rng.happens(0.1) else self._requests.query(self._rng)

    def _blocking_query(self) -> Command:
        revision = self._replica.expected.revision + self._rng.pick((4, 1, 1, 1, -2, -6, -12, -20, -40))
        return self._requests.changes(self._rng, max(revision, 1))

    def _apply(self, command: Command) -> None:
        data = self._oracle.encode(command)
        result = self._replica.apply(data)
        check_equal("N4", "the result after a restore", result, self._unbroken.apply(data))
        check_comparison(result, self._last_result)
        self._last_result = result
        self._send_malformed(command, is_command=True)

    def _read(self) -> None:
        query = self._query()
        self._replica.read(self._oracle.encode(query))
        if query[0] != "get-used":  # its key has no length
            self._send_malformed(query, is_command=False)

    def _watch(self) -> None:
        query = self._blocking_query()
        watch = Watch(self._replica.watcher(self._oracle.encode(query)))
        watch.poll(was_reset=False)
        if watch.is_open:
            self._watches.append(watch)
        if len(self._watches) > MAX_WATCHES:
            self._watches.pop(0).close()
        self._send_malformed(query, is_command=False)

    def _send_malformed(self, request: Command, is_command: bool) -> None:
        size_bytes, budget_bytes, _ = self._replica.expected.eviction_usage
        if size_bytes <= budget_bytes and self._rng.happens(0.15):  # any command continues an eviction
            refusals.check_arguments(self._rng, request)
            refusals.check_requests(self._rng, self._replica.store, request, is_command)

    def _hand_over(self) -> None:
        rng = self._rng
        successor, watches = self._lagging
        if rng.happens(0.15):
            successor = self._replica.pickled()
            watches = []
        else:
            refusals.check_snapshots(rng, self._replica.store, self._replica.expected)
            successor.restore(chunked(rng, b"".join(self._replica.snapshot())))
        list(successor.snapshot())
        self._check_unbroken(successor)
        self._lagging = self._replica, self._watches
        self._replica = successor
        self._watches = watches
        self._was_reset = True

    def _skip_numbers(self) -> None:
        refusal("M14", "a skip beyond the last revision", OutOfBounds, self._replica.store.skip_numbers, 2**63)
        floor = self._rng.pick((0, 1000))
        for store in self._replica, self._unbroken:
            store.skip_numbers(10, floor)
        self._was_reset = True


class WideBurst(StoreBurst):
    """Many keys and leases, which fill several blocks of the store's indexes."""

    steps = 28
    keys = tuple(key + suffix for key in KEYS for suffix in (b"", b"x", b"\xff"))
    quota_share = 0.0

    def _command(self) -> Command:
        rng = self._rng
        present = list(self._replica.expected.items)
        if len(present) < 12:
            return "transaction", (), tuple(("put", rng.pick(self.keys), b"v", 0) for _ in range(8)), ()
        return ("delete", rng.pick(present)) if rng.happens(0.3) else super()._command()

    def _query(self) -> Command:
        prefix = self._rng.pick(self.keys)
        end = after_prefix(prefix)
        found = [key for key in self.keys if prefix <= key and (end is None or key < end)]
        check_equal("C6", f"the range of {prefix!r}", found, [key for key in self.keys if key.startswith(prefix)])
        return "range", prefix, self._rng.pick((end, None)), 1000


class CacheBurst(StoreBurst):
    """Increments, changes of TTLs, hits, uses, and evictable keys."""

    is_cache = True
    time_shares = (0.0, 0.1, 0.1, 0.3)

    def __init__(self, rng: RandomSource) -> None:
        self.keys = (KEYS[0], b"quorate/other", *rng.pick(CACHE_KEYS))
        super().__init__(rng)


class DowntimeBurst(StoreBurst):
    """More keys expire at once than an entry removes, so that requests meet overdue ones."""

    keys = (*KEYS[:4], CLAIM, SESSIONS[0], *LIMITS)
    is_cache = True
    quota_share = 0.2
    time_shares = (0.3,)

    def _command(self) -> Command:
        return super()._command() if len(self._replica.expected.leases) > 2 else self._requests.expiring(self._rng)


class WindowBurst(StoreBurst):
    """Hits so close together that a window grows large, and that some are exactly a period old."""

    steps = 24
    keys = LIMITS[:2]
    is_cache = True
    quota_share = 0.0
    time_shares = (0.3,)

    def _command(self) -> Command:
        rng = self._rng
        if rng.happens(0.1):
            return super()._command()
        return "hit", self.keys[0], rng.pick((100, 101, 102, 121)), rng.between(1, 2), rng.pick((4, 99, 99))


class QueueBurst(StoreBurst):
    """Producers and workers."""

    steps = 28
    direct_share = 0.0
    restore_share = 0.04

    def _command(self) -> Command:
        rng = self._rng
        state = self._replica.expected
        if rng.happens(0.06):
            return "set-quota", rng.pick((None, state.used_bytes + rng.between(1, 1800))), False
        return queue_requests.command(rng, state, self.direct_share)

    def _query(self) -> Command:
        return "queue-count", self._rng.pick(queue_requests.NAMES)

    def _blocking_query(self) -> Command:
        return queue_requests.wait(self._rng)

    def _apply(self, command: Command) -> None:
        super()._apply(command)
        self._replica.check_queues()


class SharedQueueBurst(QueueBurst):
    """Other clients write to the queues' keys too."""

    steps = 36
    direct_share = 0.5


class UpgradeBurst(StoreBurst):
    """A store that begins as in release 0.1, and whose feature level rises."""

    steps = 14
    keys = (*KEYS[:4], EVICTABLE_KEYS[0], SESSIONS[0], LIMITS[0], b"quorate/queues/q/jobs/ready/ab")
    restore_share = 0.15
    time_shares = (0.0, 0.4, 0.4)

    def __init__(self, rng: RandomSource) -> None:
        super().__init__(rng)
        self._level = 1
        for store in self._replica, self._unbroken:
            store.__quorate_level__(1)
        self._watch()
        if rng.happens(0.2):
            self._replica.__quorate_setup__(1, True)
            self._apply(FIRST_COMMAND)

    def step(self) -> None:
        if self._rng.happens(0.12):
            self._level = 5 if self._level < 5 else FEATURE_LEVEL
        super().step()
        self._replica.__quorate_setup__(self._level, False)

    def _blocking_query(self) -> Command:
        """Prefer watches that are waiting for any change when the level rises."""
        *_, flags = query = super()._blocking_query()
        return self._rng.pick((query, ("changes", b"", True, self._replica.expected.revision + 1, flags)))

    def _command(self) -> Command:
        rng = self._rng
        state = self._replica.expected
        if rng.happens(0.15):
            level_7 = ("set-ttl", KEYS[0], 100), ("set-budget", 700), queue_requests.command(rng, state, 0.0)
            return rng.pick((FIRST_COMMAND, *level_7, ("hit", LIMITS[0], 100, 1, 2), ("use", SESSIONS[0])))
        return self._requests.command(rng, is_plain=not state.revision and rng.happens(0.8))


def run(kind: type[StoreBurst], rng: RandomSource) -> None:
    """Run one burst."""
    burst = kind(rng)
    for _ in range(kind.steps):
        burst.step()
    burst.finish()


def run_upgrades(rng: RandomSource) -> None:
    """Run a few short bursts, since a store passes each level only once."""
    for _ in range(3):
        run(UpgradeBurst, rng)
