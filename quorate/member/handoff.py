"""Hands calls from any thread to the member's core on the background thread, in batches (ADR 67).

A command or a linearizable read needs neither a greenlet nor a timer there, unless its first attempt fails.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Coroutine
from functools import partial
from typing import Any

import gevent
from gevent import get_hub

from actors.client.deadline import Deadline
from actors.client.in_time import BLOCKED
from actors.errors import TookEffect, Unavailable
from actors.runtime import background
from actors.runtime.loop import run
from quorate.client.node_connection import ANSWER_S
from raft.driver.requests import LINEARIZABLE
from raft.errors import OutcomeUnknown, RaftError
from transport_zmq.errors import ClientClosed
from transport_zmq.wire.rows import BATCH_ITEMS

from .core import MemberCore


class Call:
    """A command or a linearizable read, as a `session_client.Startable`. Subclasses wake the caller.

    Attributes:
        coroutine: if set, the call runs this method of the core instead, in a greenlet.
    """

    coroutine: Coroutine[Any, Any, Any] | None = None
    greenlet: Any = None
    is_abandoned = False

    def __init__(self, core: MemberCore, command: bytes, deadline: Deadline, is_read: bool, is_for_store: bool) -> None:
        self.core = core
        self.command = command
        self.deadline = deadline
        self.timeout = deadline.timeout_s
        self.is_read = is_read
        self.is_for_store = is_for_store

    def finish(self, error: Exception | None, result: Any) -> None:
        """Pass the outcome to the caller. Called once, on the background thread."""
        raise NotImplementedError

    def done(self, error: Exception | None, encoded: Any) -> None:
        """Take the answer to a request that was sent without a greenlet."""
        core, result = self.core, None
        took_effect = not self.is_read and (error is None or isinstance(error, TookEffect))
        if error is None:
            try:
                result = (core.decode_store if self.is_for_store else core.decode)(encoded)
            except Exception as problem:  # a user's `decode_result` may raise anything
                error = problem
        if took_effect and not core.links.is_caught_up:
            core.when_applied(self.deadline, lambda behind: self.finish(behind or error, result))
        else:
            self.finish(error, result)


class Handoff:
    """The queue of calls for one core. Create it on the background thread; any thread may use it."""

    def __init__(self, core: MemberCore) -> None:
        self.core = core
        self._queue: deque[Call] = deque()
        self._is_closed = False
        self._bell: Any = get_hub().loop.async_()
        self._bell.start(self._take)

    def submit(self, call: Call) -> None:
        """Queue a call; raise `MemberClosed` after `close`."""
        self._queue.append(call)
        self._bell.send()  # this wakes the thread only if no wake-up is pending
        if self._is_closed and self._withdraw(call):
            raise self.core.why_closed()

    def abandon(self, call: Call) -> RaftError:
        """Stop a call that its caller no longer waits for, and return the error that says what may have happened."""
        call.is_abandoned = True
        call.timeout = 0.0  # if its first attempt fails, the session makes only one more
        is_withdrawn = self._withdraw(call)
        if call.greenlet is not None:
            background.spawn(partial(call.greenlet.kill, block=False))
        if is_withdrawn or call.is_read:
            return Unavailable("there was no answer", call.deadline.timeout_s, {}, BLOCKED)
        return OutcomeUnknown(BLOCKED)

    def close(self) -> None:
        """Fail all calls, and close the core. Runs on the background thread."""
        self._is_closed = True
        self._bell.stop()  # not closed, because another thread may be about to ring it
        self.core.close()
        self._take()

    def _withdraw(self, call: Call) -> bool:
        try:
            self._queue.remove(call)
        except ValueError:
            return False
        _discard(call)
        return True

    def _take(self) -> None:
        core, queue = self.core, self._queue
        commands: list[Call] = []
        queries: list[Call] = []
        for _ in range(len(queue)):  # no more, since callers may add calls as fast as they are taken
            try:
                call = queue.popleft()
            except IndexError:  # one was withdrawn meanwhile
                break
            if self._is_closed:
                _discard(call)
                call.finish(core.why_closed(), None)
            # Without a greenlet, nothing would notice a timeout shorter than `ANSWER_S`.
            elif call.coroutine is None and call.timeout >= ANSWER_S and core.route(call):
                (queries if call.is_read else commands).append(call)
            else:
                self._spawn(call)
        for start in range(0, len(commands), BATCH_ITEMS):
            batch = commands[start : start + BATCH_ITEMS]
            for call in batch[core.start_commands(batch) :]:
                self._spawn(call)
        if queries:
            for call in queries[core.start_queries(queries, self._spawn) :]:
                self._spawn(call)

    def _spawn(self, call: Call) -> None:
        call.greenlet = gevent.spawn(self._run, call)

    def _run(self, call: Call) -> None:
        if call.is_abandoned:
            _discard(call)
            return
        try:
            result = run(call.coroutine or self._request(call))
        except ClientClosed:
            call.finish(self.core.why_closed(), None)
        except Exception as error:
            call.finish(error, None)
        else:
            call.finish(None, result)

    def _request(self, call: Call) -> Coroutine[Any, Any, Any]:
        command = bytes(call.command)  # undoes `MemberCore.route`
        if call.is_read:
            return self.core.read(command, call.deadline, LINEARIZABLE, None, call.is_for_store)
        return self.core.propose(command, call.deadline, True, call.is_for_store)


def _discard(call: Call) -> None:
    if call.coroutine is not None:
        call.coroutine.close()  # avoids the warning "never awaited"
