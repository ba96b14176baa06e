"""The key-value clients of random runs, and the history of the clients that use keys as registers."""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any

from actors.client.stale_read import StaleRead
from actors.errors import ResultNotKept, Unavailable
from raft.driver.requests import LEASE, LINEARIZABLE, STALE
from raft.errors import OutcomeUnknown
from raft.machines.kv import DONE, INVALID, Result
from transport_sim.histories.operation import CAS, DELETE, GET, PUT
from transport_sim.histories.recorder import Pending, Recorder
from transport_sim.histories.validation import REGISTER
from transport_sim.world.rng import RandomSource

from .requests import Request, SimClient
from .store import CheckedStore, Oracle
from .store_clients import StoreClients
from .store_model import Command
from .verdict import judge

MAX_OPERATIONS = 150
"""Maximum number of operations per process, which keeps the check of a long run fast."""

PROCESSES = 4
FINAL_READER = PROCESSES + 1  # the process number of the final reads
READERS = range(PROCESSES + 2, PROCESSES + 5)  # the process numbers of further readers, see `pipelining.py`

_OPERATIONS = (GET, GET, PUT, CAS, CAS, DELETE)

CONSISTENCIES = (LINEARIZABLE, LINEARIZABLE, LEASE, LEASE, STALE)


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
        history: all operations.
        clients: the processes.
        hostile_payload: see `HostileClient.payload`.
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
        self.hostile_payload = self._store_clients.hostile_payload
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

    def _work(self, client: SimClient) -> Generator[Request, Any, None]:
        number = int(client.name.removeprefix("_work"))
        for count in range(MAX_OPERATIONS):
            yield from self._do_one(client, number, f"{number}.{count}")
            yield client.sleep(client.rng.unit() * 2 * self.pause_s)

    def _do_one(self, client: SimClient, number: int, unique: str) -> Generator[Request, Any, None]:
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
    ) -> Generator[Request, Any, None]:
        operation = self.history.begin(number, op, key, value, expected)
        in_transaction = client.rng.happens(0.3) and client.now >= self._store_clients.counting_from_s
        arguments = [None if text is None else text.encode() for text in (key, value, expected)]
        data = self._oracle.encode((_transaction if in_transaction else _command)(op, *arguments))
        try:
            result = yield client.call(data, self._timeout_s, session=not client.rng.happens(self._sessionless))
        except Unavailable:
            operation.discard()
        except (OutcomeUnknown, ResultNotKept):
            pass  # with no end time, the operation may take effect at any later time, or never
        else:
            if result.outcome == INVALID:  # the store is full
                operation.discard()
            else:
                operation.end(_outcome(op, result, in_transaction))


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
