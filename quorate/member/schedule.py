"""A leader-only job that calls a function at the ticks of a timetable, and keeps its progress in the store (H13).

It claims each tick before the call, and records the end afterwards, both by compare-and-set. The claim stops a deposed
leader from running a tick that its successor has had, and tells that successor to wait for a record that is on its way.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import TYPE_CHECKING, TypeGuard, cast

from quorate.actors.log import logger
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.raft.errors import InvalidConfig, QuorateError
from quorate.runtime.schedules import MAX_SCHEDULES, PREFIX, Progress

from .leadership import AnyLead, BaseJobs, Job, Lost, Routine

if TYPE_CHECKING:
    from .async_leadership import AsyncLost
    from .timetables import Cron, Every

POLICIES = ("one", "all", "none")
REQUEST_S = 5.0
GRACE_S = 5.0  # how long a tenure waits for the end of a tick that an earlier one has claimed
POLL_S = 0.1
RETRY_S = 0.5
LOOK_S = 1.0  # how often it looks at the wall clock, which may jump
JUMP_MS = 5000
CORRECTION_MS = 3 * 3_600_000  # a clock that goes back further than this was wrong before
MAX_NAME = 200


class Tick:
    """The argument of a function that `Member.cron` or `Member.every` calls.

    Attributes:
        at: when the tick was due, in the schedule's time zone. It is the same if the tick runs again.
        token, lost: as in `Lead`. A tick runs again if `lost` is set before the function returns.
    """

    def __init__(self, at: datetime, token: int, lost: Lost) -> None:
        self.at = at
        self.token = token
        self.lost = lost

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.at.isoformat()}, token={self.token})"


class AsyncTick(Tick):
    """A `Tick` for `AsyncMember`, whose `lost` is that of an `AsyncLead`."""

    lost: AsyncLost  # type: ignore[assignment]


class Schedule(Routine):
    """One decorated function. `missed` is one of `POLICIES`."""

    def __init__(
        self,
        function: Job,
        timetable: Cron | Every,
        name: str | None,
        missed: str,
        jobs: BaseJobs,
        calls: AsyncKeyValueCalls,
        wall_ms: Callable[[], int],
    ) -> None:
        jobs.check(function, "schedule", "tick")
        if name is None:
            name = getattr(function, "__name__", None)
        taken = [each.name for each in jobs.routines]
        if not _is_valid_name(name) or name in taken:
            raise InvalidConfig("name", name, f"at most {MAX_NAME} characters that no other schedule has; pass name=")
        if len(taken) >= MAX_SCHEDULES:
            raise InvalidConfig("schedule", name, f"one of at most {MAX_SCHEDULES}; put delayed jobs into a Queue")
        if missed not in POLICIES:
            raise InvalidConfig("missed", missed, '"one", "all" or "none"')
        self.name = name
        self._key = PREFIX + name.encode()
        self._function = function
        self._timetable = timetable
        self._missed = missed
        self._jobs = jobs
        self._calls = calls
        self._wall_ms = wall_ms
        self._problem = ""  # the kind of error that was last logged

    async def run(self, lead: AnyLead) -> None:
        """Run the ticks of one tenure. Each round reads the progress again, since another tenure may change it."""
        idle_since_ms = self._wall_ms()  # ticks that were due before this count as missed
        grace_s = GRACE_S
        while not lead.lost:
            try:
                stored = await self._calls.get(self._key, REQUEST_S)
                found = Progress.decode(stored)
                if grace_s > 0 and _belongs_to_another(found, lead.token):
                    grace_s -= POLL_S
                    await self._jobs.pause(lead, POLL_S)
                    continue
                planned = self._plan(found, idle_since_ms)
                if planned != found:
                    own_plan = planned._replace(token=lead.token)
                    await self._calls.cas(self._key, stored, own_plan.encode(), REQUEST_S)
                    continue  # whether or not that has succeeded, the next round reads what is stored
                is_due = await self._wait_for(planned, lead)
                if is_due:
                    was_claimed = await self._run_tick(stored, planned, lead)
                    if not was_claimed:
                        continue
                idle_since_ms = self._wall_ms()
                self._problem = ""
            except QuorateError as error:
                await self._back_off(lead, error)
                idle_since_ms = self._wall_ms()

    def _plan(self, found: Progress | None, idle_since_ms: int) -> Progress:
        """Return the progress with the tick to wait for, given this deploy's timetable and this host's clock."""
        timetable = self._timetable
        now_ms = self._wall_ms()
        if found is None:
            return Progress(timetable.text, timetable.after(now_ms))
        if found.has_begun:
            return found  # a tick that has begun is never skipped
        next_ms = found.next_ms
        if found.when != timetable.text and next_ms > now_ms:
            # A deploy has changed the timetable. A tick that was already due under the old one still runs.
            next_ms = timetable.after(max(now_ms, found.last_ms))
        if next_ms > timetable.after(now_ms + CORRECTION_MS):
            logger.warning("the clock has gone back by hours, so the schedule {} begins again from now", self.name)
            next_ms = timetable.after(now_ms)
        missed_before_ms = min(idle_since_ms, now_ms)
        if self._missed == "none" and next_ms < missed_before_ms:
            next_ms = timetable.after(missed_before_ms - 1)
        if next_ms == found.next_ms and next_ms <= now_ms:
            return found  # the stored tick is due, and keeps the timetable that it came from
        return found._replace(when=timetable.text, next_ms=next_ms)

    async def _wait_for(self, planned: Progress, lead: AnyLead) -> bool:
        """Wait until the tick is due; return False if the tenure ends, or if the clock jumps."""
        before_ms = self._wall_ms()
        while not lead.lost:
            now_ms = self._wall_ms()
            if abs(now_ms - before_ms) >= JUMP_MS:
                return False
            before_ms = now_ms
            if planned.has_begun or now_ms >= planned.next_ms:
                return True
            await self._jobs.pause(lead, min(LOOK_S, (planned.next_ms - now_ms) / 1000))
        return False

    async def _run_tick(self, stored: bytes | None, planned: Progress, lead: AnyLead) -> bool:
        """Claim a tick, run it, and record the outcome; return False if the progress has changed meanwhile."""
        at_ms = planned.next_ms
        if self._missed != "all" and not planned.has_begun:
            at_ms = max(at_ms, self._timetable.latest(self._wall_ms()))  # of several that are due, only the latest runs
        claim = planned._replace(next_ms=at_ms, token=lead.token, has_begun=True, is_running=True)
        was_claimed = await self._calls.cas(self._key, stored, claim.encode(), REQUEST_S)
        if not was_claimed:
            return False
        outcome = claim._replace(is_running=False)  # unless the tick finishes, the next tenure runs it again
        try:
            if not lead.lost:
                tick = self._new_tick(at_ms, lead)
                error = await self._jobs.attempt(self._function, tick)
                if not lead.lost:  # otherwise it may have stopped early
                    outcome = self._finished(claim, has_failed=error is not None)
                if error is not None:
                    self._jobs.report(self, error, f"its tick was due at {tick.at.isoformat()}")
            await self._record(claim, outcome, lead)
        except self._jobs.cancellation:
            # One more try, or the next tenure would wait `GRACE_S` for this record.
            await self._record(claim, outcome, lead, is_last=True)
            raise
        return True

    def _new_tick(self, at_ms: int, lead: AnyLead) -> Tick:
        kind = Tick if isinstance(lead.lost, Lost) else AsyncTick
        return kind(self._timetable.moment(at_ms), lead.token, cast(Lost, lead.lost))

    def _finished(self, claim: Progress, *, has_failed: bool) -> Progress:
        """Return the progress after the claimed tick. An exception finishes it too, so it holds up no later one."""
        timetable = self._timetable
        at_ms = claim.next_ms
        since_ms = at_ms
        if claim.when != timetable.text:
            since_ms = max(at_ms, self._wall_ms())  # a new timetable has missed nothing yet
        return Progress(timetable.text, timetable.after(since_ms), claim.token, last_ms=at_ms, has_failed=has_failed)

    async def _record(self, claim: Progress, outcome: Progress, lead: AnyLead, *, is_last: bool = False) -> None:
        """Replace the claim. This keeps trying during the tenure, which would otherwise run the tick again."""
        while True:
            try:
                await self._calls.cas(self._key, claim.encode(), outcome.encode(), REQUEST_S)
                return
            except QuorateError as error:
                if is_last or lead.lost:
                    return
                await self._back_off(lead, error)

    async def _back_off(self, lead: AnyLead, error: QuorateError) -> None:
        """The store has failed a request. Log each kind of error once, and pause before the next try."""
        if not lead.lost and self._problem != type(error).__name__:
            self._problem = type(error).__name__
            logger.warning("the schedule {} waits, because it cannot store its progress: {}", self.name, error)
        await self._jobs.pause(lead, RETRY_S)


def _is_valid_name(name: object) -> TypeGuard[str]:
    return isinstance(name, str) and name.isprintable() and 0 < len(name) <= MAX_NAME


def _belongs_to_another(found: Progress | None, token: int) -> bool:
    """Whether an earlier tenure may still record its tick, or a later one has begun, so that this one is ending."""
    if found is None or found.token == token:
        return False
    return found.is_running or found.token > token
