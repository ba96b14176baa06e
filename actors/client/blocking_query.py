"""Blocking queries: wait, on any available node, until the state machine has something to report.

A node answers as soon as it has something to report. If it goes down or loses its leader, the client sends the query to
the next node. Each query carries the position from which to report changes, so no change is lost or reported twice.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.actors.errors import NodeStopped
from quorate.actors.runtime.forks import this_process
from quorate.actors.runtime.loop import PendingResult, TimedOut, run
from quorate.raft.driver.blocking_queries import StopWaiting, WaitFor
from quorate.raft.errors import Overloaded, RaftError, ReadFailed, TooManyReads
from quorate.raft.machines.session_commands import StoreBytes

from .deadline import BACK_OFF_S, MAX_BACK_OFF_S, Deadline
from .requester import LeaderTracker

if TYPE_CHECKING:
    from pykka import Future


class Waiter:
    """Sends one blocking query at a time, and waits until it is answered.

    Only one greenlet or task may wait at a time; any other may call `close` meanwhile. Waiting uses the event loop of
    `guide`.

    Args:
        members: returns the ids of the current members.
        submit: sends a request to one member. The future receives the result, or the error if the member cannot be
            reached.
        guide: tracks the leader, and signals when a retry may succeed.
        decode: decodes a node's answer into the result of the state machine.
        for_store: whether the queries are for the store beside the state machine.
    """

    def __init__(
        self,
        members: Callable[[], tuple[str, ...]],
        submit: Callable[[str, Any], Future[Any] | PendingResult],
        guide: LeaderTracker,
        decode: Callable[[Any], Any],
        for_store: bool = False,
    ) -> None:
        self._members = members
        self._submit = submit
        self._guide = guide
        self._decode = decode
        self._for_store = for_store
        self._member = ""  # the member queried last
        self._asked = 0  # the number of queries sent
        self._wait: WaitFor | None = None  # the query pending at that member
        self._reply: tuple[Exception | None, Any] = (None, None)
        self._loop = guide.loop
        self._replied = self._loop.event()
        self._closed = False
        self._call_in_loop: Callable[[Callable[[], object]], object] | None = None  # set by the first query
        self._process = this_process()

    @property
    def closed(self) -> bool:
        """Whether `close` was called."""
        return self._closed

    @property
    def is_in_process(self) -> bool:
        """False in a forked child, which must not touch the loop that it has inherited."""
        return self._process is this_process()

    def take_over(self, other: Waiter) -> None:
        """Send queries to the same state machine, or store, as another waiter."""
        self._decode, self._for_store = other._decode, other._for_store

    def ask(self, query: Any, timeout: float | None = None) -> Any:
        """Blocking version of `answer`, for callers on gevent."""
        return run(self.answer(query, timeout))

    async def answer(self, query: Any, timeout: float | None = None) -> Any:
        """Wait until the state machine has something to report, and return it.

        Args:
            query: a query that the machine's `watcher` understands. Repeat the same query until it is answered.
            timeout: seconds, 0 or more; no limit when None. On timeout the query stays pending at the node, and the
                next call resumes waiting for it.

        Returns:
            The result, or None on timeout or after `close`.

        Raises:
            InvalidConfig: the timeout is not a number of seconds.
            Overloaded, TooManyReads: every node has too many pending queries.
            Exception: any error of the state machine, and any other error that a retry would not fix.
        """
        deadline = None if timeout is None else Deadline(timeout, None, self._loop.now_s)
        pause_s = BACK_OFF_S
        while not self._closed:
            seen = self._guide.version
            refusals: list[Exception] = []
            for member in self._to_ask():
                error, result = await self._ask_one(member, query, deadline)
                if error is None:
                    if result is not None:
                        return self._decode(result)
                    if self._wait is not None or self._closed:
                        return None
                    break  # the query expired at the node with nothing to report: retry, leader first
                if not isinstance(error, (ReadFailed, NodeStopped, Overloaded)):
                    raise error
                refusals.append(error)
            else:
                if all(isinstance(refusal, (Overloaded, TooManyReads)) for refusal in refusals):
                    raise refusals[0]
                await self._guide.wait(seen, pause_s if deadline is None else min(pause_s, deadline.left_s))
                pause_s = min(2 * pause_s, MAX_BACK_OFF_S)
                if deadline is not None and not deadline.left_s:
                    return None
        return None

    def close(self) -> None:
        """Stop waiting. A pending `answer` returns None. Idempotent."""
        self._closed = True
        wait, self._wait = self._wait, None
        self._replied.set()
        if wait is not None:
            with suppress(RaftError):  # a closed cluster has no pending queries
                self._submit(self._member, partial(StopWaiting, wait))

    def close_soon(self) -> None:
        """Cancel the pending query when the event loop next runs. Never blocks, so a finalizer may call it."""
        if self._wait is not None and self._call_in_loop is not None and self.is_in_process:
            self._call_in_loop(self.close)

    def _to_ask(self) -> Iterator[str]:
        """Yield the members to ask, in order: the one with the pending query, the leader, the others."""
        if self._wait is not None:
            yield self._member
        members = self._members()
        leader = self._guide.first_reader()
        if leader in members:
            yield leader
        yield from [member for member in members if member != leader]

    async def _ask_one(self, member: str, query: Any, deadline: Deadline | None) -> tuple[Exception | None, Any]:
        """Return the reply of one member, or (None, None) on timeout; the query then stays pending."""
        if self._wait is None:
            await self._begin(member, query)
        if not await self._loop.wait(self._replied, None if deadline is None else deadline.left_s):
            return None, None
        self._wait = None
        reply, self._reply = self._reply, (None, None)  # it may be large, and the next query may be long in coming
        return reply

    async def _begin(self, member: str, query: Any) -> None:
        if self._for_store:
            query = StoreBytes(query)
        self._member = member
        self._reply = (None, None)
        self._replied.clear()
        if self._call_in_loop is None and hasattr(self._loop, "from_threads"):  # `GEVENT` is only a proxy of a `Loop`
            self._call_in_loop = self._loop.from_threads()  # only here are we certain to be in the loop's thread

        def request(_: Any) -> WaitFor:
            self._asked += 1
            self._wait = WaitFor(query, partial(self._on_reply, self._asked))
            return self._wait

        future = self._submit(member, request)
        if self._wait is None and not self._replied.is_set():
            try:
                await self._loop.outcome(future, 0)
            except (RaftError, TimedOut) as error:  # the member is down and did not receive the query
                self._reply = (error, None)
                self._replied.set()

    def _on_reply(self, number: int, error: Exception | None, result: Any) -> None:
        if number == self._asked and self._wait is not None:
            self._reply = (error, result)
            self._replied.set()
