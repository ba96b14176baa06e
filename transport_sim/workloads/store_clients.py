"""Client processes that exercise the store's other features: transactions, leases, ranges, the quota and watches.

`CheckedStore` checks every result on the member that computes it, so these processes only generate varied load.
"""

from __future__ import annotations

from collections.abc import Generator, Sequence
from contextlib import suppress
from typing import Any

from actors.client.stale_read import StaleRead
from actors.errors import ResultNotKept, Unavailable
from raft.driver.requests import LEASE, LINEARIZABLE, STALE
from raft.errors import OutcomeUnknown
from raft.machines.kv import COMPACTED, DONE
from raft.machines.kv_history import DETAILED, PREVIOUS
from transport_sim.world.rng import RandomSource

from .requests import Request, SimClient
from .store import Oracle
from .store_model import Command, Item

SHARE = 0.5  # share of runs with these processes, whose traffic makes a run about a fifth more expensive
MAX_OPERATIONS = 150  # per process
KEYS = (b"a", b"a/", b"a/1", b"a/2", b"a/3", b"a/\xff", b"a0", b"b/1", b"b/2", b"b/3", b"z", b"\xff")
PREFIXES = (b"", b"", b"a", b"a/", b"b/")
DELETED_RANGES = ((b"a", b"a/2"), (b"a/", b"a0"), (b"a", b"b0"), (b"z", None))  # none has keys of other workloads
QUIET = b"a/2/quiet"  # a key and prefix that nobody writes
TTLS_MS = (100, 100, 300, 1000)
QUOTA_SHARE = 0.3  # share of the runs with these processes in which they set quotas
QUOTAS = (1, 1, 2000, 4000, None, None, None)  # in bytes

Steps = Generator[Request, Any, Any]


class StoreClients:
    """Two writers and a watcher.

    Args:
        oracle: encodes commands and queries.
        pause_s: typical pause between two operations, in seconds.

    Attributes:
        clients: the processes; none in some runs.
        counting_from_s: until this time no client uses transactions or leases, so the store counts no revisions.
    """

    def __init__(self, rng: RandomSource, oracle: Oracle, pause_s: float) -> None:
        self.clients = [self._writer, self._writer, self._watcher] if rng.fork(" store").happens(SHARE) else []
        self.counting_from_s = rng.pick((0.0, 0.0, 0.0, 2.5))
        self._oracle = oracle
        self._pause_s = pause_s
        self._keys: Sequence[bytes] = rng.shuffle(KEYS)[: rng.pick((3, 6, len(KEYS), len(KEYS)))]
        self._leases = [1]  # the most recently granted leases; some have ended
        self._seen: dict[bytes, Item] = {}  # the latest range results, used to build conditions that hold
        self._values = 0
        self._sets_quotas = rng.fork(" quota").happens(QUOTA_SHARE)

    def _writer(self, client: SimClient) -> Steps:
        rng = client.rng
        for _ in range(MAX_OPERATIONS):
            with suppress(Unavailable, OutcomeUnknown, ResultNotKept):
                if rng.happens(0.2):
                    yield from self._read_range(client)
                elif rng.happens(0.05):
                    query = rng.pick(
                        (("usage",), ("leases", 0, 2**62, b""), ("leases", *[self._leases[-1]] * 2, b"a/"))
                    )
                    yield client.read(self._oracle.encode(query), rng.pick((LINEARIZABLE, STALE)), 1.0)
                elif self._sets_quotas and rng.happens(0.15):
                    yield self._call(client, ("set-quota", rng.pick(QUOTAS), rng.happens(0.2)))
                elif client.now < self.counting_from_s:
                    yield self._call(client, self._plain_command(rng))
                elif rng.happens(0.2):
                    yield from self._grant(client)
                else:
                    yield self._call(client, self._command(rng))
            yield client.sleep(rng.unit() * 2 * self._pause_s)

    def _call(self, client: SimClient, command: Command) -> Request:
        return client.call(self._oracle.encode(command), 2.0, session=client.rng.happens(0.5))

    def _read_range(self, client: SimClient) -> Steps:
        rng = client.rng
        query = ("range", rng.pick((*PREFIXES, *KEYS[::3])), rng.pick((None, rng.pick(KEYS))), rng.pick((1, 3, 1000)))
        answer = yield client.read(self._oracle.encode(query), rng.pick((LINEARIZABLE, LEASE, STALE)), 1.0)
        revision, items, _ = (answer.value if isinstance(answer, StaleRead) else answer).value
        self._seen.update((item[0], Item(*item)) for item in items)
        self._leases = [*self._leases, *(item[3] for item in items if item[3])][-3:]  # including those of TTLs
        return revision

    def _grant(self, client: SimClient) -> Steps:
        rng = client.rng
        granted = yield self._call(client, ("grant", rng.pick(TTLS_MS)))
        if granted.outcome != DONE:
            return
        lease, _ = granted.value
        self._leases = [*self._leases[-2:], lease]
        puts = tuple(("put", rng.pick(self._keys), self._value(rng), lease) for _ in range(rng.between(1, 4)))
        yield self._call(client, ("transaction", (), puts, ()))

    def _plain_command(self, rng: RandomSource) -> Command:
        key = rng.pick(self._keys)
        put = ("put", key, self._value(rng))
        cas = ("cas", key, self._seen[key].value if key in self._seen else None, self._value(rng))
        return rng.pick((put, put, put, cas, ("delete", key), ("delete", key), ("get", key), ("malformed", put)))

    def _command(self, rng: RandomSource) -> Command:
        kind = rng.unit()
        if kind < 0.2:
            return self._plain_command(rng)
        if kind < 0.28:
            return "delete-range", *rng.pick(DELETED_RANGES), rng.pick((1, 1, 2, 1000))
        if kind < 0.45:
            return rng.pick(("keep-alive", "keep-alive", "revoke")), rng.pick(self._leases)
        conditions = tuple(self._condition(rng) for _ in range(rng.between(0, 2)))
        then, otherwise = (tuple(self._operation(rng) for _ in range(rng.between(0, 4))) for _ in range(2))
        transaction = ("transaction", conditions, then, otherwise)
        return ("malformed", transaction) if rng.happens(0.03) else transaction

    def _condition(self, rng: RandomSource) -> Command:
        key = rng.pick(self._keys)
        item = self._seen.get(key, Item(key, b"", 0, 0))
        kind, operand = rng.pick(
            (("value", item.value), ("revision", item.revision), ("absent", None), ("present", None))
        )
        return kind, key, operand

    def _operation(self, rng: RandomSource) -> Command:
        key = rng.pick(self._keys)
        if rng.happens(0.5):
            return rng.pick(("get", "delete")), key, None, 0
        if rng.happens(0.25):
            return "put-ttl", key, self._value(rng), rng.pick(TTLS_MS)
        return "put", key, self._value(rng), rng.pick(self._leases) if rng.happens(0.3) else 0

    def _value(self, rng: RandomSource) -> bytes:
        self._values += 1
        return b"" if rng.happens(0.1) else b"%d" % self._values

    def _watcher(self, client: SimClient) -> Steps:
        """Watch one key or prefix after another, sometimes after a read, or so slowly that changes are compacted."""
        rng = client.rng
        revision = 1
        while True:
            is_prefix = rng.happens(0.7)
            key = rng.pick((*PREFIXES, QUIET) if is_prefix else (*self._keys, QUIET))
            flags = rng.pick((0, DETAILED, DETAILED | PREVIOUS))
            if rng.happens(0.3):
                with suppress(Unavailable):
                    revision = (yield from self._read_range(client)) + 1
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
