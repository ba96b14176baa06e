"""A worker's side of one job: it waits for a claim, decodes the value, and passes the outcome to its consumer."""

from __future__ import annotations

import math
import signal
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from traceback import format_exception_only, walk_tb
from typing import Any

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Unavailable
from quorate.actors.log import logger
from quorate.raft.errors import OutcomeUnknown, QuorateError
from quorate.typed.encoding import Misfit
from quorate.typed.kinds import Kind
from quorate.typed.payloads import read_payload

from .claims import Claim, Taker
from .consumer import CALL_S, Consumer
from .errors import JobLost
from .failures import one_line
from .home import Reply
from .relay import Relay


@dataclass(frozen=True)
class Job[T]:
    """A job that this worker has taken.

    Attributes:
        id: what `put` returned. It is the same in every attempt, so it can serve as an idempotency key.
        value: what was passed to `put`.
        attempt: 1 for the first attempt. One that a graceful stop has cut off does not count, nor do the first two
            that end with the death of their process.
        token: a fencing token, which increases each time a job is taken. Pass it with the job's writes, so that their
            receiver can reject those of an earlier attempt that is still running.
    """

    id: str
    value: T
    attempt: int
    token: int
    _keepalive: Claim = field(repr=False, compare=False)

    @property
    def lost(self) -> bool:
        """Whether another worker may have this job by now. If so, stop working on it.

        It becomes true when the job's lease ends, or when the job outlasts the `grace` period of a stop. A job that has
        seen it true is not marked done, since it may have stopped early. One that never asks is marked done unless
        another worker has taken it.
        """
        return self._keepalive.lose_if_overdue()


def decode(kind: Kind, data: bytes) -> tuple[Any, str]:
    """Return a value and "", or None and the reason why it cannot be decoded."""
    try:
        return read_payload(kind, data), ""
    except Exception as error:  # see `Kind.read`
        return None, f"cannot be decoded: {error.describe('value') if isinstance(error, Misfit) else one_line(error)}"


def is_stop_request(error: BaseException) -> bool:
    """Whether an error is Ctrl-C, or the `sys.exit` of a signal handler that has interrupted the job."""
    if not isinstance(error, SystemExit):
        return isinstance(error, KeyboardInterrupt)
    handlers = map(signal.getsignal, (signal.SIGTERM, signal.SIGINT))
    functions = [each.func if isinstance(each, partial) else each for each in handlers]
    codes = [getattr(function, "__code__", None) for function in functions]
    return any(frame.f_code in codes for frame, _ in walk_tb(error.__traceback__))


class Worker:
    """A thread or a task that takes one job at a time. `holders` identify it; see `Claim`."""

    def __init__(self, consumer: Consumer, kind: Kind, holders: tuple[object, ...], relay: Relay | None = None) -> None:
        self._relay = relay
        self._consumer = consumer
        self._home = consumer.home
        self._kind = kind
        self._holders = holders

    async def take(self, timeout: float | None) -> Job[Any]:
        """Wait for a job that this release can decode, or raise `QueueEmpty`. Pass it to `finish` or `submit`."""
        deadline = None if timeout is None else Deadline(timeout)
        while True:
            claim = self._consumer.prefetched.take() or await self._ask(deadline)
            try:
                claim.holders = self._holders
                claim.begin_by_s = math.inf
                value, problem = decode(self._kind, claim.data)
                if problem:
                    self._leave_to_others(claim, problem)
                elif claim.lose_if_overdue():  # this thread or loop has stalled
                    self._home.call(partial(self._consumer.put_back, claim))
                else:
                    return Job(claim.id.decode(), value, claim.attempt, claim.token, claim)
            except BaseException:
                self._home.call(partial(self._consumer.put_back, claim))
                raise

    async def finish(self, job: Job[Any], error: BaseException | None) -> None:
        """Like `submit`, but wait until the outcome is stored, unless the job was interrupted."""
        if self._home.is_inherited:
            return  # the job belongs to the parent process
        reply = self._home.new_reply()
        self.submit(job, error, reply)
        timeout_s = self._consumer.timeout_s
        if isinstance(error, Exception):
            with suppress(QuorateError):  # the job's own error matters more
                await reply.wait(timeout_s)
        elif error is None and not await reply.wait(timeout_s):
            raise OutcomeUnknown(f"the end of the job was not confirmed within {timeout_s:g} s")

    def submit(self, job: Job[Any], error: BaseException | None, reply: Reply | None = None) -> None:
        """Ask the consumer to mark the job done or, if `error` is given, to record the failed attempt.

        Raises:
            JobLost: the job has returned without an error, but this worker no longer holds it.
        """
        consumer = self._consumer
        claim = job._keepalive
        if error is None and claim.is_lost:
            # The job may have stopped early. The store may still have the lease, as log time pauses in an outage.
            self._home.call(partial(consumer.abandon, claim))
            raise JobLost(consumer.policy.name, job.id)
        if error is None:
            self._home.call(partial(consumer.finish, claim, None, reply))
            return
        problem = "".join(format_exception_only(error)).strip()
        if isinstance(error, RuntimeError) and "interpreter shutdown" in problem:
            # Executors and new threads fail before any exit handler runs, so the stop may not have begun yet.
            self._home.call(partial(consumer.postpone, claim, reply))
        elif isinstance(error, Exception) or consumer.policy.is_pool:
            self._home.call(partial(consumer.finish, claim, problem, reply))
        elif is_stop_request(error):
            self.give_back(job)
        elif isinstance(error, SystemExit):
            self._home.call(partial(consumer.finish, claim, problem, None, backs_off=False))
        else:
            self._home.call(partial(consumer.interrupt, claim, problem))

    def give_back(self, job: Job[Any]) -> None:
        """Return a job that the end of the program has interrupted."""
        self._home.call(partial(self._consumer.cut_off, job._keepalive))

    async def _ask(self, deadline: Deadline | None) -> Claim:
        taker = Taker(self._home.new_reply(), self._holders) if self._relay is None else self._relay.new_taker()
        try:
            self._home.call(partial(self._consumer.enter, taker))
            if self._relay is not None:
                taker = await self._relay.get()
            return await self._wait(taker, deadline)
        except BaseException:
            self._home.call(partial(self._consumer.withdraw, taker))
            raise

    async def _wait(self, taker: Taker, deadline: Deadline | None) -> Claim:
        if deadline is None:
            await taker.reply.wait(None)
        elif not deadline.left_s or not await taker.reply.wait(deadline.left_s):
            self._home.call(partial(self._consumer.time_out, taker))
            if not await taker.reply.wait(self._consumer.timeout_s + CALL_S):
                raise Unavailable("there was no answer", deadline.timeout_s, {}, "the claim of a job is overdue")
        assert taker.claim is not None
        return taker.claim

    def _leave_to_others(self, claim: Claim, problem: str) -> None:
        """Fail the attempt at a job that cannot be decoded. In a rolling deploy, the next release may get the retry."""
        self._home.call(partial(self._consumer.finish, claim, problem, None))
        logger.warning("job {} of the queue {!r} {}", claim.id.decode(), self._consumer.policy.name, problem)
