"""The key-value clients of random runs, and the history of the clients that use keys as registers."""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from typing import Any

from quorate.actors.client.stale_read import StaleRead
from quorate.actors.errors import ResultNotKept, Unavailable
from quorate.raft.config import Config
from quorate.raft.driver.requests import LEASE, LINEARIZABLE, STALE
from quorate.raft.errors import EntryTooLarge, OutcomeUnknown
from quorate.raft.machines.kv import COMPACTED, DONE, INVALID, Result
from quorate.raft.machines.session_commands import set_time
from quorate.transport_sim.faults.injector import MAX_PAUSE_US
from quorate.transport_sim.histories.budget import Budget, OutOfBudget
from quorate.transport_sim.histories.models import problem_of
from quorate.transport_sim.histories.operation import ADD, CAS, DELETE, GET, PUT, Operation
from quorate.transport_sim.histories.recorder import Pending, Recorder
from quorate.transport_sim.histories.search import Search
from quorate.transport_sim.histories.validation import COUNTER, REGISTER
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.rng import RandomSource

from . import malformed, queue_requests
from .requests import Request, SimClient
from .store import CheckedStore, Oracle
from .store_model import Command, State
from .store_requests import CACHE_KEYS, CLAIM, KEYS, StoreRequests

MAX_OPERATIONS = 150
"""Maximum number of operations per process, which keeps the check of a long run fast."""

PROCESSES = 4
FINAL_READER = PROCESSES + 1  # the process number of the final reads
READERS = range(PROCESSES + 2, PROCESSES + 5)  # the process numbers of further readers, see `pipelining.py`

_OPERATIONS = (GET, GET, PUT, CAS, CAS, DELETE)

CONSISTENCIES = (LINEARIZABLE, LINEARIZABLE, LEASE, LEASE, STALE)

SHARE = 0.2  # share of the runs without hostile payloads that have `StoreClients`, whose traffic is expensive
MAX_STATES = 200  # hostile clients stop using the store when the model has this many, which bounds their cost
MALFORMED_SHARE = 0.15
QUOTA_SHARE = 0.5  # share of the runs with `StoreClients` in which they set quotas
JUMP_SHARE = 0.15  # share of the bursts of hostile clients that begin with a `TIME` entry
QUEUE_SHARE = 0.25  # of the commands of `StoreClients`, in runs with queues
EXPIRING_SHARE = 0.04  # likewise, in hostile runs
COUNTER_KEY = "counter"
ADDERS = 3

Steps = Generator[Request, Any, Any]

MAX_CONFIGURATIONS = 20_000
"""Search budget per key; a key that exceeds it is undecided."""

MAX_MESSAGE_DELAY_S = 0.2
"""Maximum network delay, in addition to the part that is proportional to the election timeout."""


class Workload:
    """Four processes that use a few keys as registers, one operation at a time, plus the `StoreClients`.

    Args:
        oracle: encodes commands and queries.
        clock: returns the time in seconds.
        allowance_s: seconds by which stale reads may be older than they report.
        drift_ppm: how slow the clocks that measure the age may be, in parts per million.

    Attributes:
        model: the model of the keys, one of `histories.MODELS`.
        keys: the key names.
        history: all operations on the registers.
        additions: those on a counter, which further processes increment if the store is used as a cache.
        clients: the processes.
        hostile_payload, hostile_time: see `HostileClient.payload` and `HostileClient.time_entry`.
        pause_s: typical pause of a process between two operations, in seconds.
        undecided: number of keys whose history took too long to check.
    """

    def __init__(
        self, rng: RandomSource, oracle: Oracle, clock: Callable[[], float], allowance_s: float, drift_ppm: int
    ) -> None:
        self.model = REGISTER
        self.keys = [f"{self.model}-{number}" for number in range(1, rng.pick((1, 3, 5)) + 1)]
        self.history = Recorder(clock, self.model)
        self.pause_s = rng.pick((0.02, 0.1, 0.3))
        self._timeout_s = rng.pick((None, None, 0.5, 2.0))
        self._sessionless = rng.pick((0.0, 0.2))  # share of the commands without a session
        self._oracle = oracle
        self._store_clients = StoreClients(rng, oracle, clock, max(self.pause_s, 0.1))
        self.clients = [*[self._work] * PROCESSES, *self._store_clients.clients]
        self.additions = Recorder(clock, COUNTER)
        if oracle.is_cache:
            self.clients += [self._add] * ADDERS
        self.hostile_payload = self._store_clients.hostile_payload
        self.hostile_time = self._store_clients.hostile_time
        self.undecided = 0
        self._allowance_s = allowance_s
        self._slowest = 1 - drift_ppm / 1_000_000

    def ended(self, store: CheckedStore) -> None:
        """Record the final state of a member and check the history.

        Args:
            store: the store of a member that has applied every entry.

        Raises:
            InvariantError: the history is not linearizable.
        """
        for key in self.keys:
            self.end_read(self.history.begin(FINAL_READER, GET, key), store.read(self.query(key)))
        self.undecided = judge(self.history.operations, self.model, self._allowance_s)
        if self._oracle.is_cache:
            total = store.read(self.query(COUNTER_KEY)).value
            self.additions.begin(FINAL_READER, GET, COUNTER_KEY).end(int(total or 0))
            self.undecided += judge(self.additions.operations, COUNTER, self._allowance_s)

    def query(self, key: str) -> bytes:
        """Return the query for the value of a register."""
        return self._oracle.encode(("get", key.encode()))

    def end_read(self, operation: Pending, answer: Any) -> Any:
        """Record the answer to a read, and return the value."""
        if not isinstance(answer, StaleRead):
            operation.end(_text(answer))
            return _text(answer)
        reported_s = answer.staleness_s
        # A node's clock measured the age, and may be slow; the history uses the true time.
        operation.end(_text(answer.value), age=None if reported_s is None else reported_s / self._slowest)
        return _text(answer.value)

    def _work(self, client: SimClient) -> Generator[Request, Any]:
        number = int(client.name.removeprefix("_work"))
        for count in range(MAX_OPERATIONS):
            yield from self._do_one(client, number, f"{number}.{count}")
            yield client.sleep(client.rng.unit() * 2 * self.pause_s)

    def _add(self, client: SimClient) -> Steps:
        number = int(client.name.removeprefix("_add"))
        for _ in range(MAX_OPERATIONS):
            amount = client.rng.between(1, 9)
            operation = self.additions.begin(number, ADD, COUNTER_KEY, amount)
            command = self._oracle.encode(("incr", COUNTER_KEY.encode(), amount, 0, True, None))
            result = yield from self._call(client, operation, command)
            if result is not None:
                operation.end(result.value)
            yield client.sleep(client.rng.unit() * 0.6)

    def _do_one(self, client: SimClient, number: int, unique: str) -> Generator[Request, Any]:
        rng = client.rng
        key = rng.pick(self.keys)
        op = rng.pick(_OPERATIONS)
        if op == CAS:  # read the expected value first, because a random one would hardly ever match
            expected = yield from self._read(client, number, key, rng.pick(CONSISTENCIES))
            yield from self._write(client, number, op, key, unique, expected)
        elif op == GET:
            yield from self._read(client, number, key, rng.pick(CONSISTENCIES))
        else:
            yield from self._write(client, number, op, key, None if op == DELETE else unique)

    def _read(self, client: SimClient, number: int, key: str, consistency: str) -> Generator[Request, Any, Any]:
        operation = self.history.begin(number, GET, key, consistency=consistency)
        try:
            value = yield client.read(self.query(key), consistency, self._timeout_s)
        except Unavailable:
            operation.discard()
            return None
        return self.end_read(operation, value)

    def _write(
        self, client: SimClient, number: int, op: str, key: str, value: Any, expected: Any = None
    ) -> Generator[Request, Any]:
        operation = self.history.begin(number, op, key, value, expected)
        in_transaction = client.rng.happens(0.3) and client.now >= self._store_clients.counting_from_s
        arguments = [None if text is None else text.encode() for text in (key, value, expected)]
        data = self._oracle.encode((_transaction if in_transaction else _command)(op, *arguments))
        result = yield from self._call(client, operation, data)
        if result is not None:
            operation.end(_outcome(op, result, in_transaction))

    def _call(self, client: SimClient, operation: Pending, data: bytes) -> Steps:
        """Return the result of a write, or None if it was refused or its outcome is unknown."""
        try:
            result = yield client.call(data, self._timeout_s, session=not client.rng.happens(self._sessionless))
        except Unavailable:
            operation.discard()
        except OutcomeUnknown, ResultNotKept:
            pass  # with no end time, the operation may take effect at any later time, or never
        else:
            if result.outcome != INVALID:
                return result
            operation.discard()  # the store is full, or its feature level is too low
        return None


def _text(result: Result) -> str | None:
    return None if result.value is None else str(result.value, "ascii")


def _command(op: str, key: bytes | None, value: bytes | None, expected: bytes | None) -> Command:
    return {PUT: ("put", key, value), CAS: ("cas", key, expected, value), DELETE: ("delete", key)}[op]


def _transaction(op: str, key: bytes | None, value: bytes | None, expected: bytes | None) -> Command:
    conditions = (("absent" if expected is None else "value", key, expected),) if op == CAS else ()
    return "transaction", conditions, (("delete" if op == DELETE else "put", key, value, 0),), ()


def _outcome(op: str, result: Result, in_transaction: bool) -> bool | None:
    """Convert a result to its history form: whether a cas succeeded, or whether a deleted key existed."""
    if op == PUT:
        return None
    if in_transaction:
        holds, _, results = result.value
        return bool(holds if op == CAS else results[0])
    return result.outcome == DONE if op == CAS else result.value is not None


# Client processes that exercise the store's other features: transactions, leases, ranges, the quota and watches.
#
# `CheckedStore` checks every result on the member that computes it, so these processes only generate varied load.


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
        keys: Sequence[bytes] = rng.shuffle(KEYS)[: rng.pick((3, 6, len(KEYS), len(KEYS)))]
        if oracle.is_cache:
            keys = (*keys[:2], CLAIM, *rng.fork(" cache").pick(CACHE_KEYS))
        self._clock = clock
        self._hostile = rng.fork(" hostile")
        self._requests = StoreRequests(oracle, keys, rng.fork(" quota").happens(QUOTA_SHARE))

    def hostile_payload(self) -> bytes | None:
        """Return a command for a hostile client. Under faults, these commit far more entries than the processes."""
        if not self._oracle.is_hostile or len(self._oracle.states) > MAX_STATES:
            return None
        return self._oracle.encode(self._damaged(self._hostile, self._command(self._hostile), malformed.COMMANDS))

    def hostile_time(self) -> bytes | None:
        """Sometimes return a `TIME` entry by which the clocks have jumped."""
        if not self._oracle.is_hostile or len(self._oracle.states) > MAX_STATES:
            return None
        return set_time(*self._requests.bounds(self._hostile)) if self._hostile.happens(JUMP_SHARE) else None

    def _command(self, rng: RandomSource) -> Command:
        if self._oracle.has_queues and rng.happens(QUEUE_SHARE):
            return queue_requests.command(rng, self._oracle.states[-1], direct_share=0.1)
        is_plain = self._clock() < self.counting_from_s
        if self._oracle.is_hostile and not is_plain and rng.happens(EXPIRING_SHARE):
            return self._requests.expiring(rng)
        return self._requests.command(rng, is_plain)

    def _probe(self, rng: RandomSource, state: State) -> Command:
        changes = self._requests.changes(rng, max(state.revision + 2 - rng.long_tailed(0, 8), 1))
        query = rng.pick((self._requests.range_query(rng), self._requests.query(rng), changes, changes))
        return self._damaged(rng, query, malformed.QUERIES)

    def _damaged(self, rng: RandomSource, request: Command, invalid: Sequence[bytes]) -> Command:
        """Sometimes return a malformed request instead. Only a "get-used" begins with another valid request."""
        if not rng.happens(MALFORMED_SHARE) or request[0] == "get-used":
            return request
        data = self._oracle.encode(request)
        damaged = data[: rng.between(0, len(data) - 1)], data + b"\0"
        return "malformed", rng.pick(rng.pick((damaged, invalid)))

    def _writer(self, client: SimClient) -> Steps:
        rng, encode = client.rng, self._oracle.encode
        for _ in range(MAX_OPERATIONS):
            with suppress(Unavailable, OutcomeUnknown, ResultNotKept, EntryTooLarge):
                if rng.happens(0.25):
                    yield client.read(encode(self._requests.query(rng)), rng.pick((LINEARIZABLE, LEASE, STALE)), 1.0)
                else:
                    yield client.call(encode(self._command(rng)), 2.0, session=rng.happens(0.5))
            yield client.sleep(rng.unit() * 2 * self._pause_s)

    def _watcher(self, client: SimClient) -> Steps:
        """Watch one key or prefix after another, sometimes after a read, or so slowly that changes are compacted."""
        rng = client.rng
        revision = 1
        while True:
            _, key, is_prefix, _, flags = self._requests.changes(rng, revision)
            if rng.happens(0.3):
                with suppress(Unavailable):
                    revision = (
                        yield client.read(self._oracle.encode(self._requests.range_query(rng)), LEASE, 1.0)
                    ).value[0] + 1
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


# Checks a run's history: it must be linearizable (contract C3), and stale reads must be no older than reported.


def judge(operations: Sequence[Operation], model: str, allowance_s: float) -> int:
    """Check a history, key by key.

    Args:
        allowance_s: seconds by which stale reads may be older than they report.

    Returns:
        The number of keys that could not be decided within `MAX_CONFIGURATIONS`.

    Raises:
        InvariantError: no order explains the history of a key.
    """
    by_key: dict[str, list[Operation]] = {}
    for operation in operations:
        by_key.setdefault(operation.key, []).append(operation)
    undecided = 0
    for key in sorted(by_key):
        search = Search(problem_of(by_key[key], model, allowance_s), Budget(MAX_CONFIGURATIONS))
        try:
            outcome = search.run()
        except OutOfBudget:
            undecided += Exemption.UNDECIDED_HISTORY.covers()
            continue
        if outcome.order is None:
            assert outcome.stuck_at is not None
            raise InvariantError("C3", _explanation(key, model, by_key[key], outcome.stuck_at.operation))
    return undecided


def _explanation(key: str, model: str, operations: Sequence[Operation], stuck: Operation) -> str:
    return (
        f"the {len(operations)} operations on key {key!r} ({model}) are not linearizable: "
        f"every order fails at {shown(stuck)}"
    )


def shown(operation: Operation) -> str:
    """Return a readable description of an operation."""
    asked = [] if operation.op in (GET, DELETE) else [repr(operation.value)]
    if operation.op == CAS:
        asked.insert(0, repr(operation.expected))
    end = "…" if operation.end is None else f"{operation.end:.6f}"
    returned = "" if operation.end is None else f" = {operation.result!r}"
    strength = "" if operation.consistency == "linearizable" else f"{operation.consistency} "
    age = "" if operation.age is None else f", at most {operation.age:g} s old"
    call = f"{strength}{operation.op}({', '.join(asked)}){returned}"
    return f"{call} of process {operation.process} ({operation.start:.6f} to {end} s{age})"


def allowance_s(config: Config) -> float:
    """Return the number of seconds by which a stale read may exceed its reported age.

    A follower measures the age from the time when it handles a heartbeat, which may have been delayed by the network or
    a pause. The heartbeat may also come from a leader that was deposed within the last election timeout. `ages.py`
    checks the reported staleness without these effects.
    """
    unnoticed_ms = config.election_timeout_ms
    late_ms = config.election_timeout_ms  # lease attacks delay by 3/4 of this; clocks jump back by 1/4
    return (unnoticed_ms + late_ms) / 1000 + 2 * MAX_PAUSE_US / 1e6 + MAX_MESSAGE_DELAY_S
