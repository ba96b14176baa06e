"""Client processes that exercise the store's other features: transactions, leases, ranges, the quota and watches.

`CheckedStore` checks every result on the member that computes it, so these processes only generate varied load.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from typing import Any

from actors.errors import ResultNotKept, Unavailable
from raft.driver.requests import LEASE, LINEARIZABLE, STALE
from raft.errors import EntryTooLarge, OutcomeUnknown
from raft.machines.kv import COMPACTED, DONE
from raft.machines.kv_history import DETAILED, PREVIOUS
from transport_sim.world.rng import RandomSource

from . import malformed
from .requests import Request, SimClient
from .store import Oracle
from .store_model import Command, Item, State

SHARE = 0.2  # share of the runs without hostile payloads that have these processes, whose traffic is expensive
MAX_STATES = 200  # hostile clients stop using the store when the model has this many, which bounds their cost
MALFORMED_SHARE = 0.15
MAX_OPERATIONS = 150  # per process
KEYS = (b"a", b"a/", b"a/1", b"a/2", b"a/3", b"a/\xff", b"a0", b"b/1", b"b/2", b"b/3", b"z", b"\xff")
PREFIXES = (b"", b"", b"a", b"a/", b"b/")
DELETED_RANGES = ((b"a", b"a/2"), (b"a/", b"a0"), (b"a", b"b0"), (b"z", None))  # none has keys of other workloads
QUIET = b"a/2/quiet"  # a key and prefix that nobody writes
TTLS_MS = (100, 100, 300, 1000)
QUOTA_SHARE = 0.5  # share of the runs with these processes in which they set quotas
FREE_BYTES = (-200, 0, 2, 170, 400, 700, None, None)  # what a new quota leaves; None removes the quota

Steps = Generator[Request, Any, Any]


class StoreClients:
    """Writers and watchers. Where hostile clients write too, a second watcher replaces the second writer.

    Args:
        oracle: encodes commands and queries.
        clock: returns the time in seconds.
        pause_s: typical pause between two operations, in seconds.

    Attributes:
        clients: the processes; none in some runs.
        counting_from_s: until this time no client uses transactions or leases, so the store counts no revisions.
    """

    def __init__(self, rng: RandomSource, oracle: Oracle, clock: Callable[[], float], pause_s: float) -> None:
        self.clients = [self._writer, self._writer, self._watcher] if rng.fork(" store").happens(SHARE) else []
        if oracle.is_hostile:
            self.clients = [self._writer, self._watcher, self._watcher]
            oracle.probe = self._probe
        self.counting_from_s = rng.pick((0.0, 0.0, 0.0, 2.5))
        self._oracle = oracle
        self._pause_s = pause_s
        self._keys: Sequence[bytes] = rng.shuffle(KEYS)[: rng.pick((3, 6, len(KEYS), len(KEYS)))]
        self._clock = clock
        self._hostile = rng.fork(" hostile")
        self._values = 0
        self._sets_quotas = rng.fork(" quota").happens(QUOTA_SHARE)

    def hostile_payload(self) -> bytes | None:
        """Return a command for a hostile client. Under faults, these commit far more entries than the processes."""
        if not self._oracle.is_hostile or len(self._oracle.states) > MAX_STATES:
            return None
        return self._oracle.encode(self._damaged(self._hostile, self._command(self._hostile), malformed.COMMANDS))

    def _probe(self, rng: RandomSource, state: State) -> Command:
        changes = self._changes(rng, max(state.revision + 2 - rng.long_tailed(0, 8), 1))
        query = rng.pick((self._range(rng), self._query(rng), changes, changes))
        return self._damaged(rng, query, malformed.QUERIES)

    def _damaged(self, rng: RandomSource, request: Command, invalid: Sequence[bytes]) -> Command:
        """Sometimes return a malformed request instead. No valid request begins with another one."""
        if not rng.happens(MALFORMED_SHARE):
            return request
        data = self._oracle.encode(request)
        damaged = data[: rng.between(0, len(data) - 1)], data + b"\0"
        return "malformed", rng.pick(rng.pick((damaged, invalid)))

    def _writer(self, client: SimClient) -> Steps:
        rng, encode = client.rng, self._oracle.encode
        for _ in range(MAX_OPERATIONS):
            with suppress(Unavailable, OutcomeUnknown, ResultNotKept, EntryTooLarge):
                if rng.happens(0.25):
                    yield client.read(encode(self._query(rng)), rng.pick((LINEARIZABLE, LEASE, STALE)), 1.0)
                else:
                    yield client.call(encode(self._command(rng)), 2.0, session=rng.happens(0.5))
            yield client.sleep(rng.unit() * 2 * self._pause_s)

    def _range(self, rng: RandomSource) -> Command:
        return "range", rng.pick((*PREFIXES, *KEYS[::3])), rng.pick((None, rng.pick(KEYS))), rng.pick((1, 3, 1000))

    def _query(self, rng: RandomSource) -> Command:
        lease = self._lease(rng)
        leases = "leases", rng.pick((0, lease)), rng.pick((lease, 2**62)), rng.pick(PREFIXES)
        return rng.pick((self._range(rng), leases, leases, ("usage",)))

    def _changes(self, rng: RandomSource, revision: int) -> Command:
        is_prefix = rng.happens(0.6)
        key = rng.pick((*PREFIXES, QUIET) if is_prefix else (*self._keys, QUIET))
        return "changes", key, is_prefix, revision, rng.pick((0, DETAILED, DETAILED | PREVIOUS))

    def _lease(self, rng: RandomSource) -> int:
        """Return a lease that exists in the newest state of any member, or else the next one."""
        state = self._oracle.states[-1]
        return rng.pick((*state.leases, *state.leases, state.last_lease + 1))

    def _command(self, rng: RandomSource) -> Command:
        if self._sets_quotas and rng.happens(0.1):
            free, used = rng.pick(FREE_BYTES), self._oracle.states[-1].used_bytes
            return "set-quota", None if free is None else max(used + free, 1), rng.happens(0.2)
        kind, key = rng.unit(), rng.pick(self._keys)
        if kind < 0.25 or self._clock() < self.counting_from_s:
            put = "put", key, self._value(rng)
            cas = "cas", key, self._oracle.states[-1].read(("get", key))[1], self._value(rng)
            return rng.pick((put, put, put, cas, ("delete", key), ("delete", key), ("get", key)))
        if kind < 0.3:
            return "delete-range", *rng.pick(DELETED_RANGES), rng.pick((1, 1, 2, 1000))
        if kind < 0.42:
            return "grant", rng.pick(TTLS_MS)
        if kind < 0.54:
            return rng.pick(("keep-alive", "keep-alive", "revoke")), self._lease(rng)
        conditions = tuple(self._condition(rng) for _ in range(rng.between(0, 2)))
        then, otherwise = (tuple(self._operation(rng) for _ in range(rng.between(0, 4))) for _ in range(2))
        return "transaction", conditions, then, otherwise

    def _condition(self, rng: RandomSource) -> Command:
        key = rng.pick(self._keys)
        item = self._oracle.states[-1].items.get(key, Item(key, b"", 0, 0))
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

    def _watcher(self, client: SimClient) -> Steps:
        """Watch one key or prefix after another, sometimes after a read, or so slowly that changes are compacted."""
        rng = client.rng
        revision = 1
        while True:
            _, key, is_prefix, _, flags = self._changes(rng, revision)
            if rng.happens(0.3):
                with suppress(Unavailable):
                    revision = (yield client.read(self._oracle.encode(self._range(rng)), LEASE, 1.0)).value[0] + 1
            for _ in range(rng.between(1, 20)):
                query = ("changes", key, is_prefix, revision, flags)
                result = None
                with suppress(Unavailable):
                    result = yield client.wait(self._oracle.encode(query), 1.0)
                if result is not None and result.outcome == DONE:
                    revision = result.value[0]
                elif result is not None and result.outcome == COMPACTED:
                    revision = result.value
                yield client.sleep(rng.unit() * rng.pick((0, 1, 1, 10)) * self._pause_s)
