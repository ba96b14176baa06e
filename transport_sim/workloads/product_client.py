"""A client that uses the real `SessionClient` for concurrent commands, and the real `Requester` for reads."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from actors.client.deadline import Deadline
from actors.client.requester import Requester
from actors.client.session_client import SessionClient, Started
from actors.errors import ResultNotKept, Unavailable
from raft.driver.requests import Propose
from raft.errors import OutcomeUnknown, RaftError
from raft.machines import result_codec
from raft.machines.session_commands import CLOSING_LEVEL, close
from transport_sim.world.rng import RandomSource

from .key_reader import KeyReader
from .links import Links

if TYPE_CHECKING:
    from actors.runtime.loop import Stop
    from transport_sim.cluster import Cluster

    from .workload import Workload

LONG_TIMEOUT_S = 60.0  # finite, because the cluster keeps the replies to all commands after a pending one
LEAVES = (0.0, 0.02, 0.2)  # probability of replacing the session with commands in flight, as a restart does
FAST_PATH = 0.5  # share of the commands that take the fast path, which needs no coroutine


class ProductClient:
    """Sends commands without waiting for earlier answers, and records the results.

    Args:
        name: part of every command, which makes it unique.
        mean_pause_us: typical time between two commands.
        workload: the workload whose keys it reads.

    Attributes:
        proposed: every command; each may be applied at most once.
        acknowledged: the commands that succeeded, each with its result.
        acknowledged_position: the highest of these results.
        refused: the commands that had no effect, according to their errors.
        reader: sends reads concurrently.
    """

    def __init__(self, name: str, cluster: Cluster, rng: RandomSource, mean_pause_us: int, workload: Workload) -> None:
        self.proposed: list[bytes] = []
        self.acknowledged: list[tuple[bytes, object]] = []
        self.acknowledged_position = 0
        self.refused: list[bytes] = []
        self._name = name
        self._scheduler = cluster.scheduler
        self._rng = rng
        self._mean_pause_us = mean_pause_us
        self._padding = rng.pick((0, 0, 50, 200))
        self._max_pending = rng.pick((1, 8, 32))
        self._timeout_s = rng.pick((LONG_TIMEOUT_S, LONG_TIMEOUT_S, 0.5, 5.0))
        self._departures = rng.fork("leaves")
        self._leaves = self._departures.pick(LEAVES)
        self._loop = cluster.loop
        self._cluster = cluster
        self._links = links = Links(cluster, rng.fork("links"), harsh=True)
        client = Requester(lambda: links.members, links.submit, cluster.leadership)
        self._session = SessionClient(client, cluster.setting.limits, result_codec.decode, submit=links.send_to_leader)
        self.reader = KeyReader(client, self._links, rng.fork("reads"), workload)
        self._in_flight: dict[bytes, Stop | None] = {}  # each command with the function that cancels it
        self._stopped = False
        self._again()

    @property
    def waits(self) -> bool:
        """Whether a command or a read is in flight."""
        return bool(self.reader.waiting or self._in_flight)

    @property
    def retries(self) -> int:
        """How often a command was resent after an attempt with an unknown outcome."""
        return self._links.retries

    @property
    def paused(self) -> bool:
        """Whether all requests are held back, retries included."""
        return self._links.paused

    @paused.setter
    def paused(self, paused: bool) -> None:
        self._links.paused = paused

    def stop(self) -> None:
        """Stop sending, and cancel unsent commands; all other commands will still be answered."""
        self._stopped = True
        self.reader.stop()
        for command, stop in list(self._in_flight.items()):
            if stop is not None and command not in self._links.sent:
                stop()
                self._ended(command, Unavailable("the run ended before the command was sent", 0.0, {}), None)

    def _again(self) -> None:
        self._scheduler.after(self._rng.long_tailed(0, self._mean_pause_us), self._act)

    def _act(self) -> None:
        if self._stopped:
            return
        if not self.paused:
            if self._departures.happens(self._leaves):
                self._leave()
            batch: list[Started] = []
            for _ in range(self._rng.pick((1, 1, 1, 8))):
                if len(self._in_flight) < self._max_pending and self._rng.acts("command"):
                    padding = b"." * self._rng.between(0, self._padding)
                    self._propose(f"{self._name}-{len(self.proposed) + 1}".encode() + padding, batch)
            sent = self._session.start_all(batch)
            for each in batch[sent:]:
                self._spawn(each.command)
        self._again()

    def _leave(self) -> None:
        """Close the session, even with commands in flight."""
        leader = self._cluster.leadership.leader()
        if leader is not None and self._cluster.host(leader).feature_level >= CLOSING_LEVEL:
            session = self._session.leave()
            if session is not None:
                self._links.send_to_leader([Propose(close(session), lambda error, reply: None)])

    def _propose(self, command: bytes, batch: list[Started]) -> None:
        self.proposed.append(command)
        self._in_flight[command] = None
        if self._rng.happens(FAST_PATH):

            def done(error: Exception | None, encoded: Any) -> None:
                self._ended(command, error, None if error is not None else result_codec.decode(encoded))

            batch.append(Started(command, self._timeout_s, done))
        else:
            self._spawn(command)

    def _spawn(self, command: bytes) -> None:
        self._in_flight[command] = self._loop.spawn(partial(self._ask, command))

    async def _ask(self, command: bytes) -> None:
        try:
            position = await self._session.ask(command, Deadline(self._timeout_s, None, self._loop.now_s))
        except RaftError as error:
            self._ended(command, error, None)
        else:
            self._ended(command, None, position)

    def _ended(self, command: bytes, error: Exception | None, position: Any) -> None:
        del self._in_flight[command]
        if error is None:
            self.acknowledged.append((command, position))
            self.acknowledged_position = max(self.acknowledged_position, position)
        elif not isinstance(error, (OutcomeUnknown, ResultNotKept)):
            self.refused.append(command)
