"""Group commit for puts: those that overlap in one process share a command.

A lone put is sent at once. Puts that arrive while it is in flight wait for its result. They then wait a little longer,
because the callers that have just got their result tend to put again. Without that pause, the threads would split into
several groups that take turns, each of which pays for a round of consensus.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from quorate.actors.client.deadline import Deadline
from quorate.actors.runtime.loop import Stop
from quorate.actors.tracing.context import CURRENT, TracedCall
from quorate.client.dispatch.background import BLOCKED, LATE_S
from quorate.raft.errors import OutcomeUnknown

from . import operations
from .home import Home, Reply
from .operations import Added, NewJob
from .stored import StoredJobs

MAX_PUTS = 64
MAX_VALUE_BYTES = 2048  # a larger job gains little, and is sent by itself
MIN_TIMEOUT_S = 1.0  # a put with a shorter timeout cannot afford to wait, and is sent by itself too
HOLD_S = 0.05  # how long puts wait for a command in flight
GATHER_S = 0.003


@dataclass
class _Put:
    job: NewJob
    deadline: Deadline
    reply: Reply
    call: TracedCall | None
    added: Added = b""


class Producer:
    """Serves the puts that have the same queue, limit and timeout."""

    def __init__(self, home: Home, name: str, limit: int) -> None:
        self._home = home
        self._name = name
        self._limit = limit
        self._waiting: list[_Put] = []
        self._expected = 1  # how many make the next batch complete
        self._stop_timer: Stop | None = None

    async def add(self, job: NewJob, deadline: Deadline) -> Added:
        """Do as `operations.add` does, for one job. Any thread may call this."""
        put = _Put(job, deadline, self._home.new_reply(), CURRENT.get())
        self._waiting.append(put)  # atomic
        if len(self._waiting) >= self._expected:  # otherwise a timer is set
            self._home.call(self._flush_if_complete)
        if not await put.reply.wait(deadline.timeout_s + LATE_S):
            raise OutcomeUnknown(BLOCKED)
        return put.added

    # On the home loop

    def _flush_if_complete(self) -> None:
        if len(self._waiting) >= self._expected:
            self._flush()

    def _flush(self) -> None:
        self._expect(1)  # first, so that a put which the loop below misses calls again
        while batch := self._waiting[:MAX_PUTS]:
            del self._waiting[: len(batch)]
            self._expect(MAX_PUTS, HOLD_S)
            self._home.loop.spawn(partial(self._send, batch))

    def _expect(self, count: int, within_s: float = 0.0) -> None:
        if self._stop_timer is not None:
            self._stop_timer()
        self._stop_timer = self._home.loop.call_later(within_s, self._flush) if count > 1 else None
        self._expected = count

    async def _send(self, batch: list[_Put]) -> None:
        # The leader's span can have only one parent, so it joins the first traced put.
        CURRENT.set(next((put.call for put in batch if put.job.context), None))
        failure = None
        try:
            jobs = StoredJobs(self._home.connect(), self._name)
            results = await operations.add(jobs, [put.job for put in batch], self._limit, batch[-1].deadline)
            for put, added in zip(batch, results, strict=True):
                put.added = added
        except Exception as error:
            failure = error
        self._expect(min(len(batch) + len(self._waiting), MAX_PUTS), GATHER_S)
        self._flush_if_complete()
        for put in batch:
            put.reply.send(failure)
