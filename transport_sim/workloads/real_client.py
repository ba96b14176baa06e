"""The real client: the product's retries, sessions and key-value calls, connected to a simulated cluster.

    client = RealClient("worker", cluster, oracle)
    client.loop.spawn(lambda: work(client.calls))

Anything written for an `AsyncClient` runs on `client.calls`, in virtual time. Only the sockets are replaced.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, cast

from quorate.actors.client.blocking_query import Waiter
from quorate.actors.client.deadline import Deadline
from quorate.actors.client.requester import Requester
from quorate.actors.client.session_client import SessionClient, Started
from quorate.actors.errors import ClusterClosed, ResultNotKept, Unavailable
from quorate.actors.runtime.loop import Loop, Stop
from quorate.client.core import Era
from quorate.client.dispatch import Dispatcher
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.raft.driver.requests import Propose
from quorate.raft.errors import OutcomeUnknown, RaftError, UsageError
from quorate.raft.machines import (
    kv_commands,
    kv_history,
    kv_leases,
    kv_ranges,
    kv_transactions,
    kv_updates,
    result_codec,
)
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.session_commands import CLOSING_LEVEL, StoreBytes, close, plain
from quorate.raft.machines.session_table import APPLIED
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.agreement import Answer
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.loop import SimLoop
from quorate.transport_sim.world.scheduler import Scheduler

from .ledger import Ledger
from .links import Done, Links, decode_store, read
from .requests import Call, Query
from .store import CONDITIONS, OPERATIONS, Oracle
from .store_model import Command
from .waiting import Waiting

BACK_OFF_US = 500_000  # the longest pause of the client before it retries a read or a watch
NO_TIMEOUT_S = 1e6  # longer than any run
OVERDUE_S = 0.5  # after its deadline, when a read counts as hung
FAST_PATH = 0.5  # share of the clients, and of pipelined commands, that try the known leader without the `Requester`
FOLLOWER_READS = 0.6  # share of the queries that try the leader last
ONLY_STORE = "client.store has only the store's calls; use client.call, client.read and client.wait"

_CONDITION_NAMES = {code: name for name, code in CONDITIONS.items()}
_OPERATION_NAMES = {code: name for name, code in OPERATIONS.items()}
_LEASE_COMMANDS = {kv_commands.GRANT: "grant", kv_commands.KEEP_ALIVE: "keep-alive", kv_commands.REVOKE: "revoke"}


class RealClient(Ledger):
    """A simulated `quorate.client.core.Core`, with the real calls on top. It is closed when the faults end.

    Args:
        oracle: the model that checks the store; None if there is none.
        harsh: see `Links`.

    Attributes:
        calls: the calls of an `AsyncClient`.
        loop: runs the client's tasks. An exception in a task fails the run.
        closed: whether `stop` was called.
        in_flight: the requests of `call`, `query` and `send_all`, each with what `stop` does to it.
    """

    def __init__(self, name: str, cluster: Cluster, oracle: Oracle | None = None, *, harsh: bool = False) -> None:
        super().__init__(name)
        self.loop = _ClientLoop(cluster.scheduler)
        self.calls = AsyncKeyValueCalls(Dispatcher(cast(Any, self)), cast(Loop, self.loop))
        self.closed = False
        self.era = Era()
        self.in_flight: dict[object, Callable[[], None]] = {}
        self._cluster = cluster
        self._rng = rng = cluster.rng.fork(f"{name} calls")
        self._decode = Capabilities(cluster.setting.application.example).decode_result
        self._oracle = oracle
        self._scheduler = cluster.scheduler
        self._reads: list[Deadline] = []  # of the reads in flight
        self._read_failed_us: int | None = None
        self._is_beside = cluster.setting.application.has_side_store
        self._links = links = Links(cluster, rng.fork(" link"), harsh=harsh)
        self._requester = Requester(lambda: links.members, links.submit, cluster.leadership)
        fast_path = links.send_to_leader if harsh or rng.happens(FAST_PATH) else None
        self._session = SessionClient(self._requester, cluster.setting.limits, result_codec.decode, submit=fast_path)
        self._waiting = Waiting(
            cluster, cluster.rng.fork(f"{name} waits"), lambda: self.paused, self._announce, self._is_beside
        )

    @property
    def waits(self) -> bool:
        """Whether a request that outlasts `stop` is in flight."""
        return bool(self.in_flight)

    @property
    def members(self) -> tuple[str, ...]:
        return self._links.members

    @property
    def retries(self) -> int:
        """How often a command was resent after an attempt with an unknown outcome."""
        return self._links.retries

    @property
    def paused(self) -> bool:
        """Whether all requests are held back."""
        return self._links.paused

    @paused.setter
    def paused(self, paused: bool) -> None:
        self._links.paused = paused

    def is_connected(self, revision: int) -> bool:
        """Whether nothing keeps this client from knowing the store at a revision.

        It waits for no read and no retry, and all its watches are at responsive members that have the revision.
        """
        failures_us = [each for each in (self._read_failed_us, self._waiting.failed_us) if each is not None]
        if self.paused or self._reads or any(self._scheduler.now_us - each <= BACK_OFF_US for each in failures_us):
            return False
        return all(
            host.actor is not None
            and host.starts == starts
            and host.actor.last_message is None
            and not (host.is_witness or host.machine.is_restoring)
            and host.machine.store.expected.revision >= revision
            for host, starts in self._waiting.pending.values()
        )

    def check_deadlines(self) -> None:
        """Raise `InvariantError` if a read hangs. Call this before `stop`, which would cancel the read."""
        if not all(deadline.overdue_in_s(OVERDUE_S) for deadline in self._reads):
            raise InvariantError("L1", f"a read of {self.name} is still pending after its deadline")

    def stop(self) -> None:
        """Close the client, and cancel its tasks and unsent commands. Idempotent."""
        self.closed = True
        self.loop.cancel_all()
        for stop in list(self.in_flight.values()):
            stop()

    def deadline(self, timeout_s: float | None) -> Deadline:
        return Deadline(NO_TIMEOUT_S if timeout_s is None else timeout_s, None, self.loop.now_s)

    def close_session(self) -> None:
        """Close the session, even with commands in flight."""
        leader = self._cluster.leadership.leader()
        if leader is not None and self._cluster.host(leader).feature_level >= CLOSING_LEVEL:
            session = self._session.leave()
            if session is not None:
                self._links.send_to_leader([Propose(close(session), lambda error, reply: None)])

    # Requests that the healed cluster must answer, even after `stop`

    def call(self, request: Call, done: Done, store: bool = False) -> None:
        """Apply a command to the machine or the store; `done` receives the error or the result."""
        self._start(self.new_command(request.command), request.timeout, request.session, store, done)

    def query(self, request: Query, done: Done, store: bool = False) -> None:
        """Read from the machine or the store; `done` receives the error, maybe the machine's own, or the result."""
        # A real client prefers the leader, but any member may serve it, so the machine is tested on all of them.
        self._links.shuffle()
        query = self._marked(request.query) if store else request.query
        ask = partial(read, self._requester, query, request.consistency, leader_last=self._rng.happens(FOLLOWER_READS))
        self._spawn(object(), partial(ask, self.deadline(request.timeout)), Exception, done)

    def send_all(self, commands: Sequence[bytes], timeout_s: float) -> None:
        """Send commands without a payload, some of them as one batch, as a pipeline does."""

        def done(command: bytes, error: Exception | None, encoded: Any) -> None:
            del self.in_flight[command]
            if error is None:
                self._acknowledge(command, result_codec.decode(encoded))
            else:
                self._failed(command, error)

        self.in_flight.update(dict.fromkeys(commands, lambda: None))
        batch = [command for command in commands if self._rng.happens(FAST_PATH)]
        sent = self._session.start_all([Started(command, timeout_s, partial(done, command)) for command in batch])
        for command in commands:
            if command not in batch[:sent]:
                self._start(command, timeout_s, True, False, lambda error, result: None)

    def _start(self, command: bytes, timeout_s: float | None, session: bool, store: bool, done: Done) -> None:
        def cancel_unsent() -> None:  # it might wait forever for a session
            if session and command not in self._links.sent:
                cancel()
                del self.in_flight[command]
                self.refused.append(command)
                done(Unavailable("the run ended before the command was sent", timeout_s or 0.0, {}), None)

        apply = partial(self._apply, command, self.deadline(timeout_s), session, store)
        cancel = self._spawn(command, apply, RaftError, done)
        self.in_flight[command] = cancel_unsent

    def _spawn(self, key: object, ask: Callable[[], Awaitable[Any]], expected: type[Exception], done: Done) -> Stop:
        """Start a request. An error that is not `expected` fails the run."""

        async def run() -> None:
            error, result = None, None
            try:
                result = await ask()
            except InvariantError:
                raise
            except expected as raised:
                error = raised
            del self.in_flight[key]
            done(error, result)

        self.in_flight[key] = lambda: None
        return self._cluster.loop.spawn(run)

    async def _apply(self, command: bytes, deadline: Deadline, session: bool, store: bool) -> Any:
        payload = self._marked(command) if store else command
        try:
            if session:
                answer = await self._session.ask(payload, deadline)
            else:
                reply = await self._requester.ask(partial(Propose, plain(payload)), deadline)
                if reply.outcome != APPLIED:
                    raise InvariantError("C1", f"{command!r} got the reply {reply!r}")
                answer = result_codec.decode(reply.value) if type(payload) is StoreBytes else reply.value
        except RaftError as error:
            self._failed(command, error)
            raise
        if isinstance(answer, Answer):  # outside a session, the machine's result is not encoded
            self._acknowledge(command, answer.position)
            return answer.value
        position, encoded = (answer, None) if isinstance(answer, int) else answer
        self._acknowledge(command, position)
        return None if encoded is None else (decode_store if store else self._decode)(encoded)

    def _failed(self, command: bytes, error: Exception) -> None:
        if not isinstance(error, RaftError):
            raise error  # a pipeline reports every exception as a command's outcome
        if not isinstance(error, (OutcomeUnknown, ResultNotKept)):
            self.refused.append(command)

    # The part of `Core` that the key-value calls use

    def check_open(self) -> None:
        """Raise `ClusterClosed` after `stop`, so that the cleanup code of a cancelled task never waits."""
        if self.closed:
            raise ClusterClosed

    async def propose(self, command: bytes, deadline: Deadline, session: bool) -> Any:
        """Apply a command exactly once, and return its result."""
        command = self._route(command)
        self._announce(command)
        return await self._apply(self.new_command(command), deadline, True, True)

    async def read(self, query: bytes, deadline: Deadline, consistency: str, node: str | None) -> Any:
        """Serve a read at the given consistency."""
        query = self._route(query)
        self._announce(query)
        self._reads.append(deadline)
        try:
            return await read(self._requester, self._marked(query), consistency, deadline, node)
        except Unavailable:
            self._read_failed_us = self._scheduler.now_us
            raise
        finally:
            self._reads.remove(deadline)

    async def machine_waiter(self, deadline: Deadline) -> Waiter:
        raise UsageError(ONLY_STORE)

    async def store_waiter(self, deadline: Deadline) -> Waiter:
        return self._waiting.new_waiter()

    def _route(self, request: bytes) -> bytes:
        if type(request) is not StoreBytes:
            raise UsageError(ONLY_STORE)
        return bytes(request)

    def _marked(self, request: bytes) -> bytes:
        return StoreBytes(request) if self._is_beside else request

    def _announce(self, request: bytes) -> None:
        """Tell the store's model what a command or query means."""
        if self._oracle is not None and request not in self._oracle.meanings:
            meaning = meaning_of(bytes(request))
            if self._oracle.encode(meaning) != request:
                raise InvariantError("C6", f"{request!r} was decoded wrongly, as {meaning}")


class _ClientLoop(SimLoop):
    """A loop that keeps track of its tasks: the garbage collector must not be the one to cancel them."""

    def __init__(self, scheduler: Scheduler) -> None:
        super().__init__(scheduler)
        self._stops: list[Stop] = []

    def spawn(self, function: Callable[[], Coroutine[Any, Any, None]]) -> Stop:
        stop = super().spawn(function)
        self._stops.append(stop)
        return stop

    def from_threads(self) -> Callable[[Callable[[], None]], object]:
        """Return a function that schedules calls, as `Loop.from_threads` does."""
        return self.call_next

    def cancel_all(self) -> None:
        """Cancel all tasks, including those that are started meanwhile."""
        while self._stops:
            with suppress(ClusterClosed):
                self._stops.pop()()


def meaning_of(request: bytes) -> Command:
    """Return the command or query that `Oracle.encode` turns into these bytes."""
    code = request[0]
    if code in _LEASE_COMMANDS:
        return _LEASE_COMMANDS[code], kv_leases.decode(request)
    if code == kv_commands.RANGE:
        return "range", *kv_ranges.decode(request)
    if code == kv_commands.DELETE_RANGE:
        return "delete-range", *kv_ranges.decode(request)
    if code == kv_commands.LEASES:
        return "leases", *kv_leases.decode_listing(request)
    if code == kv_commands.USAGE:
        return ("usage",)
    if request == kv_commands.FULL_USAGE:
        return ("full-usage",)
    if request.startswith(kv_commands.GET_USED):
        return "get-used", request.removeprefix(kv_commands.GET_USED)
    if request.startswith(kv_commands.UPDATE_PREFIX):
        update = kv_updates.decode(request)
        if isinstance(update, kv_updates.SetTtl):
            return "set-ttl", update.key, update.ttl_ms
        if isinstance(update, kv_updates.Hit):
            name = "slide" if isinstance(update, kv_updates.SlidingHit) else "hit"
            return name, update.key, update.ttl_ms, update.amount, update.limit
        if isinstance(update, kv_updates.Use):
            return "use", update.key
        return "incr", update.key, update.amount, update.ttl_ms, update.creates, update.maximum
    if code == kv_commands.CHANGES:
        key, flags, revision = kv_history.decode(request)
        return "changes", key, bool(flags & kv_history.PREFIX), revision, flags & ~kv_history.PREFIX
    if code == kv_commands.TRANSACTION:
        conditions, *branches = kv_transactions.decode(request)
        return (
            "transaction",
            tuple((_CONDITION_NAMES[kind], *rest) for kind, *rest in conditions),
            *(tuple((_OPERATION_NAMES[kind], *rest) for kind, *rest in branch) for branch in branches),
        )
    command = kv_commands.decode(request)
    if code == kv_commands.CAS:
        return "cas", command.key, command.expected, command.value
    if code == kv_commands.PUT:
        return "put", command.key, command.value
    return _OPERATION_NAMES[code], command.key
