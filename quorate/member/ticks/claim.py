"""One attempt at a tick: a transaction claims it under a lease, and another records how it has ended."""

from __future__ import annotations

import math
from collections.abc import Callable
from enum import Enum, auto

from quorate.actors.errors import ResultNotKept, Unavailable
from quorate.actors.log import logger
from quorate.actors.runtime.loop import Stop
from quorate.client.store.lease_keepalive import LeaseKeepalive, now_s
from quorate.client.store.types import BaseLease, Item
from quorate.member.leadership import MAX_SLEEP_S
from quorate.member.schedule import Schedule
from quorate.raft.errors import NoEffect, OutcomeUnknown, QuorateError
from quorate.runtime.schedules import Progress

from .board import REQUEST_S, RETRY_S, TOKEN, Board, SharedToken

TTL_S = 10.0
RETURN_S = 1.0  # how long a function that is cut off has to return, before another process may have its tick
MAX_EXCUSES = 3  # a run that is lost to an outage or a newer token is free, until the tick has been cut off this often
PAUSES_S = (2.0, 4.0, 1.0)  # after each attempt that raises; the last one only shows whether a stop follows


class Ending(Enum):
    """How the call of a tick's function has ended."""

    SUCCEEDED = auto()
    RAISED = auto()
    STOPPED = auto()  # it has seen `lost`, or was cancelled, so it may have left work undone
    UNCALLED = auto()


class Claim:
    """One attempt at a tick, by this process.

    It lives on the member's loop. The function's thread or task may use the attributes, `is_lost` and `read_token`.

    Args:
        progress: the schedule's progress as the claim stores it.

    Attributes:
        revision: the store's revision at which the tick was claimed, which becomes `Tick.claim_token`.
        cut_off_s: when the grace period ends, once the member is stopping.
        interrupt: set by the runner. It wakes or cancels the function.
    """

    def __init__(self, schedule: Schedule, progress: Progress, board: Board) -> None:
        self.schedule = schedule
        self.progress = progress
        self.revision = 0
        self.cut_off_s = math.inf
        self.interrupt: Stop | None = None
        self.ending: Ending | None = None
        self._board = board
        self._calls = board.calls
        self._loop = board.calls.loop
        self._woken = self._loop.event()
        self._keepalive: LeaseKeepalive | None = None
        self._token: int | None = None  # once the function has read it
        self._is_outdated = False
        self._era = board.calls._dispatcher.era
        self._was_regained = False
        # Built now, because the board may have changed by the time that `run` begins.
        self._claiming = board.if_unchanged(schedule.key).if_absent(schedule.claim_key)

    @property
    def is_stopping(self) -> bool:
        return self.cut_off_s < math.inf

    @property
    def is_running(self) -> bool:
        return self._keepalive is not None and self.ending is None

    @property
    def has_expired(self) -> bool:
        return self._keepalive is not None and self._keepalive.lost

    def is_lost(self) -> bool:
        self._compare_token(self._board.shared)
        return self._is_outdated or self.has_expired or self._loop.now_s() >= self.cut_off_s

    def read_token(self) -> int:
        """Return `Tick.token`, and remember that the function has read it.

        From then on, a greater token makes the claim lost, since the function's writes may be rejected.
        """
        if self._token is None:
            latest = max(self._board.shared.token, self.progress.token)
            # Checked afterwards: once the claim is lost, the latest token may be that of the next attempt.
            self._token = self.progress.token if self.is_lost() else latest
        return self._token

    def stop(self, grace_s: float) -> None:
        """Cut the function off after this time, unless that is due earlier."""
        self.cut_off_s = min(self.cut_off_s, self._loop.now_s() + grace_s)
        self._woken.set()

    def end(self, ending: Ending) -> None:
        """Note that the function has returned."""
        self.ending = ending
        self._woken.set()

    async def run(self, call: Callable[[Claim], object]) -> None:
        """Claim the tick, have its function called, and record the outcome."""
        self._keepalive = await self._acquire()
        if self._keepalive is None:
            return
        try:
            if self.is_stopping:
                self.ending = Ending.UNCALLED
            else:
                await self._attempt(call)
            outcome = await self._outcome()
            was_recorded = await self._replace(outcome, is_last=True)
            if not was_recorded:
                await self._keepalive.stop(REQUEST_S)
        finally:
            self._keepalive.end()
            self._interrupt()

    async def _acquire(self) -> LeaseKeepalive | None:
        """Claim the tick, and return the keepalive of its lease; None if another process has changed the progress.

        Like any write, this returns only once this member has applied it (contract H3).
        """
        key = self.schedule.claim_key
        holder = self.progress.holder
        change = self._claiming.put(self.schedule.key, self.progress.encode())
        change.put(key, holder, ttl=TTL_S).get(key).otherwise().get(key)
        first_s = now_s()
        is_in_doubt = False
        while True:
            asked_s = now_s()
            try:
                outcome = await change.commit(REQUEST_S)
                break
            except QuorateError as error:
                if isinstance(error, NoEffect) and not is_in_doubt:
                    raise
                is_in_doubt = True
                await self._back_off(error)
        held = outcome.results[-1]
        if not isinstance(held, Item) or held.value != holder.encode():
            return None
        self.revision = held.revision
        return LeaseKeepalive(self._calls, BaseLease(held.lease, TTL_S), asked_s if outcome.succeeded else first_s)

    async def _attempt(self, call: Callable[[Claim], object]) -> None:
        stop_holding = self._loop.spawn(self._hold)
        try:
            call(self)
            await self._supervise()
            if self.ending is Ending.RAISED and not (self.is_stopping or await self._may_have_been_fenced()):
                await self._pause()
        finally:
            stop_holding()

    async def _hold(self) -> None:
        """Regain the lease after each outage, so that no other process takes over a tick that is still running."""
        while self._keepalive is not None:
            await self._keepalive.wait_lost(None)
            if not await self._regain():
                return

    async def _regain(self) -> bool:
        """Renew a lease that has run out by this process's clock; return whether the store still had it.

        It has after an outage, during which log time stands still. Nobody else can have had the tick then.
        """
        lapsed = self._keepalive
        if lapsed is None or now_s() < lapsed.until_s:
            return False
        while not self._era.is_over:
            asked_s = now_s()
            try:
                await self._calls.keep_alive(lapsed.lease.id, REQUEST_S)
            except (OutcomeUnknown, ResultNotKept, Unavailable) as error:
                await self._back_off(error)
            except QuorateError:
                break  # the lease has expired, or the member is closed
            else:
                lapsed.end()
                self._keepalive = LeaseKeepalive(self._calls, lapsed.lease, asked_s, self._era)
                self._was_regained = True
                return True
        return False

    async def _supervise(self) -> None:
        """Wait until the function has returned, or has ignored its cut-off."""
        loop = self._loop
        limit_s = self.schedule.warn_after
        warn_s = math.inf if limit_s is None else loop.now_s() + limit_s
        stop_refunding = None
        try:
            while self.ending is None and loop.now_s() < self.cut_off_s + RETURN_S:
                if self.is_stopping and stop_refunding is None:
                    stop_refunding = loop.spawn(self._refund)
                if self.is_lost():
                    self._interrupt()
                if loop.now_s() >= warn_s:
                    warn_s = math.inf
                    logger.warning("{} is still running after {:g} s, and later ticks wait for it", self, limit_s)
                await loop.wait(self._woken, min(MAX_SLEEP_S, max(0.0, warn_s - loop.now_s())))
                self._woken.clear()
        finally:
            if stop_refunding is not None:
                stop_refunding()

    async def _pause(self) -> None:
        """Keep the claim for a while after the function has raised, or until the member stops.

        The cause may have passed by the next attempt. Or it may be a stop: a program often closes the resources that
        its ticks use before it closes its member.
        """
        loop = self._loop
        pause_s = min(PAUSES_S[self.progress.attempts - 1], self.schedule.max_pause_s(self.progress))
        until_s = loop.now_s() + pause_s
        while not self.is_stopping and loop.now_s() < until_s:
            await loop.wait(self._woken, until_s - loop.now_s())
            self._woken.clear()

    async def _refund(self) -> None:
        """Store that this attempt does not count, since the member is stopping.

        This happens as the stop begins. By its end, the process may have been killed, or the majority may be gone.
        """
        await self._replace(self._refunded(), is_last=False)

    def _refunded(self) -> Progress:
        return self.progress._replace(attempts=self.progress.attempts - 1, cut_offs=self.progress.cut_offs + 1)

    async def _outcome(self) -> Progress:
        ending = self.ending
        if ending is Ending.UNCALLED:
            return self.progress._replace(is_running=False, attempts=self.progress.attempts - 1)
        if ending is Ending.SUCCEEDED:
            finished = self.schedule.finished(self.progress, has_failed=False)
            if not await self._may_have_been_fenced():
                return finished
        elif ending is Ending.RAISED and not (self.is_stopping or self._is_outdated):
            return self.progress._replace(is_running=False)
        unfinished = self._refunded() if await self._is_excused() else self.progress
        # A thread, a child process or a request may outlive the function, so its token must be fenced off too.
        has_current_token = self._token is not None and not self._is_outdated
        return unfinished._replace(is_running=ending is None or has_current_token)

    async def _is_excused(self) -> bool:
        """Whether an attempt that has not finished the tick costs nothing.

        A stop is always free. An outage or an outdated token is forgiven only a few times, because a tick that holds
        the GIL can itself cause either, and would then run for ever.
        """
        if self.is_stopping:
            return True
        if self.progress.cut_offs >= MAX_EXCUSES:
            return False
        return self._is_outdated or self._was_regained or await self._regain()

    async def _may_have_been_fenced(self) -> bool:
        """Whether the function has read a token that is outdated. This asks the store, since the board may lag."""
        while self._token is not None:
            try:
                self._compare_token(SharedToken.decode(await self._calls.get(TOKEN, REQUEST_S)))
                return self._is_outdated
            except QuorateError as error:
                await self._back_off(error)
        return False

    def _compare_token(self, shared: SharedToken) -> None:
        if self._token is not None and shared.token > self._token:
            self._is_outdated = True

    async def _replace(self, progress: Progress, *, is_last: bool) -> bool:
        """Store the progress, even if the lease has expired; return False if another process has moved on."""
        key = self.schedule.key
        expected = self.progress.encode()
        while True:
            change = self._calls.txn().if_value(key, expected).put(key, progress.encode())
            if is_last:
                change.delete(self.schedule.claim_key)
            try:
                outcome = await change.otherwise().get(key).commit(REQUEST_S)
            except QuorateError as error:
                await self._back_off(error)
                continue
            if outcome.succeeded:
                return True
            (found,) = outcome.results
            expected = self._refunded().encode()
            if not isinstance(found, Item) or found.value != expected:
                return False

    def _interrupt(self) -> None:
        interrupt = self.interrupt
        if interrupt is not None and self.ending is None:
            self.interrupt = None
            interrupt()

    async def _back_off(self, error: QuorateError) -> None:
        self._board.note_failure(error)
        await self._loop.sleep(RETRY_S)

    def __str__(self) -> str:
        return self.schedule.describe(self.progress)
