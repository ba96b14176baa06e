"""The product's key-value calls, watches included, connected to a simulated cluster.

    client = RealClient("worker", cluster, oracle)
    client.loop.spawn(lambda: work(client.calls))

Anything written for an `AsyncClient` runs on `client.calls`, in virtual time. Only the sockets are replaced.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import TYPE_CHECKING, Any, cast

from actors.client.blocking_query import Waiter
from actors.client.deadline import Deadline
from actors.client.requester import Requester
from actors.client.session_client import SessionClient
from actors.client.store_level import wait_for_store
from actors.errors import ClusterClosed, ResultNotKept, Unavailable
from actors.runtime.loop import Loop, Stop
from quorate.client.dispatch import Core, Dispatcher, Runner
from quorate.client.kv_calls import AsyncKeyValueCalls
from raft.driver.requests import STALE
from raft.errors import OutcomeUnknown, RaftError, UsageError
from raft.machines import result_codec
from raft.machines.session_commands import StoreBytes
from transport_sim.world.loop import SimLoop
from transport_sim.world.machine import addressed
from transport_sim.world.scheduler import Scheduler

from .links import Links, decode_store, read
from .store import Oracle
from .store_decoding import meaning_of
from .waiting import Waiting

if TYPE_CHECKING:
    from transport_sim.cluster import Cluster

BACK_OFF_US = 500_000  # the longest pause of the client before it retries a read or a watch


class RealClient:
    """A simulated `quorate.client.dispatch.Core`, with the real calls on top. It is closed when the faults end.

    Args:
        oracle: the model that checks the store; None if there is none.

    Attributes:
        calls: the calls of an `AsyncClient`.
        loop: runs the client's tasks. An exception in a task fails the run.
        closed: whether `stop` was called.
        proposed, acknowledged, acknowledged_position, refused: see `Caller`.
    """

    waits = False  # `stop` abandons all requests

    def __init__(self, name: str, cluster: Cluster, oracle: Oracle | None) -> None:
        self.name = name
        self.loop = _ClientLoop(cluster.scheduler)
        self.calls = AsyncKeyValueCalls(Dispatcher(Runner(cast(Core, self))), cast(Loop, self.loop))
        self.closed = False
        self.proposed: list[bytes] = []
        self.acknowledged: list[tuple[bytes, object]] = []
        self.acknowledged_position = 0
        self.refused: list[bytes] = []
        self._oracle = oracle
        self._scheduler = cluster.scheduler
        self._reads = 0  # in flight
        self._read_failed_us: int | None = None
        self._is_beside = cluster.setting.application.has_side_store
        self._is_enabled = not self._is_beside
        self._links = links = Links(cluster, cluster.rng.fork(f"{name} links"))
        self._requester = Requester(lambda: links.members, links.submit, cluster.leadership)
        limits = cluster.setting.limits
        self._session = SessionClient(self._requester, limits, result_codec.decode, submit=links.send_to_leader)
        self._waiting = Waiting(
            cluster, cluster.rng.fork(f"{name} waits"), lambda: self.paused, self._announce, self._is_beside
        )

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

    def stop(self) -> None:
        """Close the client and cancel its tasks. Idempotent."""
        self.closed = True
        self.loop.cancel_all()

    # The part of `Core` that the key-value calls use

    def check_open(self) -> None:
        """Raise `ClusterClosed` after `stop`, so that the cleanup code of a cancelled task never waits."""
        if self.closed:
            raise ClusterClosed

    async def propose(self, command: bytes, deadline: Deadline, session: bool, store: bool = False) -> Any:
        """Apply a command exactly once, and return its result."""
        await self._find_store(deadline, store)
        self._announce(command)
        command = addressed(f"{self.name}-{len(self.proposed) + 1}", command)
        self.proposed.append(command)
        try:
            position, encoded = await self._session.ask(self._marked(command), deadline)
        except RaftError as error:
            if not isinstance(error, (OutcomeUnknown, ResultNotKept)):
                self.refused.append(command)
            raise
        self.acknowledged.append((command, position))
        self.acknowledged_position = max(self.acknowledged_position, position)
        return decode_store(encoded)

    async def read(
        self, query: bytes, deadline: Deadline, consistency: str, node: str | None, store: bool = False
    ) -> Any:
        """Serve a read at the given consistency."""
        await self._find_store(deadline, store)
        self._announce(query)
        self._reads += 1
        try:
            return await read(self._requester, self._marked(query), consistency, deadline, node)
        except Unavailable:
            self._read_failed_us = self._scheduler.now_us
            raise
        finally:
            self._reads -= 1

    async def read_stale(self, query: bytes, deadline: Deadline, node: str | None, store: bool = False) -> Any:
        """Serve a read from one member's local state."""
        return await self.read(query, deadline, STALE, node, store)

    async def waiter(self, deadline: Deadline, store: bool = False) -> Waiter:
        """Return `new_waiter()`."""
        await self._find_store(deadline, store)
        return self.new_waiter()

    def new_waiter(self) -> Waiter:
        """Return a waiter, which sends blocking queries."""
        return self._waiting.new_waiter()

    async def _find_store(self, deadline: Deadline, store: bool) -> None:
        if not store:
            raise UsageError("client.store has only the store's calls; use client.call, client.read and client.wait")
        if not self._is_enabled:
            await wait_for_store(self._requester, deadline)
            self._is_enabled = True

    def _marked(self, request: bytes) -> bytes:
        return StoreBytes(request) if self._is_beside else request

    def _announce(self, request: bytes) -> None:
        """Tell the store's model what a command or query means."""
        if self._oracle is not None and request not in self._oracle.meanings:
            meaning = meaning_of(bytes(request))
            assert self._oracle.encode(meaning) == request, f"{request!r} was decoded wrongly, as {meaning}"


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
