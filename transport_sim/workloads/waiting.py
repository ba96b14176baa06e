"""Blocking queries of client processes, through the real `actors.client.blocking_query.Waiter`."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from quorate.actors.client.blocking_query import Waiter
from quorate.actors.errors import NodeStopped
from quorate.actors.runtime.loop import PendingResult
from quorate.raft.driver.blocking_queries import StopWaiting, WaitFor
from quorate.raft.errors import ReadFailed
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.rng import RandomSource

from .links import PAUSED_US, Done, decode_store
from .requests import Wait

CONNECTION_US = 300_000  # time until a client notices that its node has crashed


class Waiting:
    """Sends the blocking queries of one client. Nothing is sent while `is_paused()`.

    Args:
        announce: called with each query before it is sent.
        for_store: whether the queries are for the store beside the machine.

    Attributes:
        pending: the queries that were sent, or are about to be sent, each with its node and the node's start count.
        failed_us: when a node last refused a query or was down; None if never.
    """

    def __init__(
        self,
        cluster: Cluster,
        rng: RandomSource,
        is_paused: Callable[[], bool],
        announce: Callable[[Any], None] = lambda query: None,
        for_store: bool = False,
    ) -> None:
        self._for_store = for_store
        self.pending: dict[WaitFor, tuple[Host, int]] = {}
        self.failed_us: int | None = None
        self._announce = announce
        self._scheduler = cluster.scheduler
        self._loop = cluster.loop
        self._leadership = cluster.leadership
        self._is_paused = is_paused
        self._hosts = {host.id: host for host in rng.shuffle(cluster.hosts)}
        self._waiter: Waiter | None = None

    def new_waiter(self) -> Waiter:
        """Return a waiter. Any number of them may wait at once."""
        decode = decode_store if self._for_store else lambda answer: answer
        return Waiter(lambda: tuple(self._hosts), self._submit, self._leadership, decode, self._for_store)

    def ask(self, request: Wait, done: Done) -> None:
        """Wait until the machine's `watcher` answers; `done` receives the error or the answer."""
        self._waiter = self.new_waiter()
        self._loop.spawn(partial(self._wait, self._waiter, request, done))

    def stop(self) -> None:
        """Stop waiting; a pending query is never answered."""
        waiter, self._waiter = self._waiter, None
        self.pending.clear()
        if waiter is not None:
            waiter.close()

    async def _wait(self, waiter: Waiter, request: Wait, done: Done) -> None:
        error, answer = None, None
        try:
            answer = await waiter.answer(request.query, request.timeout)
        except InvariantError:
            raise
        except Exception as problem:
            error = problem
        if self._waiter is waiter:
            self.stop()
            done(error, answer)

    def _submit(self, member: str, request: Callable[[Any], WaitFor | StopWaiting]) -> PendingResult:
        outcome = self._loop.future()
        host = self._hosts[member]
        if host.actor is None:
            self.failed_us = self._scheduler.now_us
            outcome.answer(NodeStopped(member), None)
            return outcome
        message = request(lambda error, result: None)
        if isinstance(message, WaitFor):
            self._announce(message.query)
            self.pending[message] = host, host.starts
            message.reply = partial(self._replied, message, message.reply)
            self._scheduler.after(CONNECTION_US, self._watch_for_crash, host, host.starts, message)
        else:
            self.pending.pop(message.wait, None)
        self._send(host, message)
        return outcome

    def _send(self, host: Host, message: WaitFor | StopWaiting) -> None:
        if self._is_paused():
            self._scheduler.after(PAUSED_US, self._send, host, message)
        else:
            host.tell(message)

    def _watch_for_crash(self, host: Host, starts: int, message: WaitFor) -> None:
        """Fail a query whose node has crashed: messages in its mailbox are never answered."""
        if message not in self.pending:
            return
        if host.actor is None or host.starts != starts:
            message.reply(ReadFailed(f"{host.id} is down"), None)
        else:
            self._scheduler.after(CONNECTION_US, self._watch_for_crash, host, starts, message)

    def _replied(self, message: WaitFor, reply: Done, error: Exception | None, result: Any) -> None:
        if isinstance(error, InvariantError):
            raise error  # a violation; the node would otherwise report it as a query error
        if error is not None:
            self.failed_us = self._scheduler.now_us
        self.pending.pop(message, None)
        reply(error, result)
