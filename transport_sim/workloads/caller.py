"""Runs the commands and reads of a client process through the real `Requester` and `SessionClient`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from actors.client.deadline import Deadline
from actors.client.requester import Requester
from actors.client.session_client import SessionClient
from actors.client.store_level import wait_for_store
from actors.errors import ResultNotKept, Unavailable
from raft.driver.requests import Propose
from raft.errors import OutcomeUnknown, RaftError
from raft.machines import result_codec
from raft.machines.session_commands import StoreBytes, plain
from raft.machines.session_table import APPLIED
from transport_sim.world.machine import addressed
from transport_sim.world.rng import RandomSource

from .links import Done, Links, decode_store, read
from .requests import Call, Query

if TYPE_CHECKING:
    from transport_sim.cluster import Cluster

NO_TIMEOUT_S = 1e6  # longer than any run
FAST_PATH = 0.5  # share of callers that try the known leader before using the `Requester`
FOLLOWER_READS = 0.6  # share of reads that try the leader last


class Caller:
    """Executes one request at a time, and records the outcomes for the checks at the end of a run.

    Args:
        for_store: whether the requests are for the store beside the machine; call `wait_for_store` first.

    Attributes:
        proposed: every command; each may be applied at most once.
        acknowledged: the commands that returned a result, each with its position among all applied commands.
        acknowledged_position: the highest of these positions.
        refused: the commands that had no effect, according to their errors.
        waits: whether a request is in flight.
    """

    def __init__(self, name: str, cluster: Cluster, rng: RandomSource, for_store: bool = False) -> None:
        self.proposed: list[bytes] = []
        self.acknowledged: list[tuple[bytes, object]] = []
        self.acknowledged_position = 0
        self.refused: list[bytes] = []
        self.waits = False
        self._name = name
        self._loop = cluster.loop
        self._rng = rng
        self._for_store = for_store
        decode = getattr(cluster.setting.application.example, "decode_result", result_codec.decode)
        self._decode = decode_store if for_store else decode
        self._links = links = Links(cluster, rng.fork(" link"))
        self._requester = Requester(lambda: links.members, links.submit, cluster.leadership)
        fast_path = links.send_to_leader if rng.happens(FAST_PATH) else None
        self._session = SessionClient(self._requester, cluster.setting.limits, result_codec.decode, submit=fast_path)
        self._cancel_unsent: Callable[[], None] = lambda: None

    @property
    def retries(self) -> int:
        """How often a command was resent after an attempt with an unknown outcome."""
        return self._links.retries

    async def wait_for_store(self) -> None:
        """Wait until the cluster has enabled the store, however long that takes."""
        while True:
            with suppress(Unavailable):
                return await wait_for_store(self._requester, Deadline(1.0, None, self._loop.now_s))

    def call(self, request: Call, done: Done) -> None:
        """Apply a command; `done` receives the error or the result."""
        command = addressed(f"{self._name}-{len(self.proposed) + 1}", request.command)
        self.proposed.append(command)

        def finished(error: Exception | None, result: Any) -> None:
            if error is not None and not isinstance(error, (OutcomeUnknown, ResultNotKept)):
                self.refused.append(command)
            done(error, result)

        def cancel_unsent() -> None:
            if request.session and command not in self._links.sent:
                cancel()
                self.waits = False
                finished(Unavailable("the run ended before the command was sent", request.timeout or 0.0, {}), None)

        cancel = self._spawn(partial(self._apply, command, request.session), request.timeout, RaftError, finished)
        self._cancel_unsent = cancel_unsent

    def read(self, request: Query, done: Done) -> None:
        """Read from the state machine; `done` receives the error, which may be the machine's own, or the result."""
        # A real client prefers the leader, but any member may serve it, so the machine is tested on all of them.
        self._links.shuffle()
        leader_last = self._rng.happens(FOLLOWER_READS)
        query = StoreBytes(request.query) if self._for_store else request.query
        ask = partial(read, self._requester, query, request.consistency, leader_last=leader_last)
        self._spawn(ask, request.timeout, Exception, done)
        self._cancel_unsent = lambda: None

    def stop(self) -> None:
        """Cancel an unsent command, which might wait forever for a session. Other requests will still be answered."""
        if self.waits:
            self._cancel_unsent()

    async def _apply(self, command: bytes, in_session: bool, deadline: Deadline) -> Any:
        payload = StoreBytes(command) if self._for_store else command
        if in_session:
            position, encoded = await self._session.ask(payload, deadline)
            result = self._decode(encoded)
        else:
            reply = await self._requester.ask(partial(Propose, plain(payload)), deadline)
            assert reply.outcome == APPLIED, f"C1: {command!r} got the reply {reply!r}"
            if self._for_store:
                position, encoded = result_codec.decode(reply.value)
                result = self._decode(encoded)
            else:
                position, result = reply.value.position, reply.value.value
        self.acknowledged.append((command, position))
        self.acknowledged_position = position
        return result

    def _spawn(
        self, ask: Callable[[Deadline], Awaitable[Any]], timeout_s: float | None, expected: type[Exception], done: Done
    ) -> Callable[[], object]:
        """Start a request and return a function that cancels it. An error that is not `expected` fails the run."""

        async def run() -> None:
            error, result = None, None
            try:
                result = await ask(Deadline(NO_TIMEOUT_S if timeout_s is None else timeout_s, None, self._loop.now_s))
            except expected as raised:
                error = raised
            self.waits = False
            done(error, result)

        self.waits = True
        return self._loop.spawn(run)
