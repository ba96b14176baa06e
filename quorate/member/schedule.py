"""A declared `Schedule`, which computes its next tick, and the `Tick` that its function gets. `ticks/` runs them."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import TYPE_CHECKING

from quorate.raft.errors import InvalidConfig
from quorate.runtime.schedules import PREFIX, Progress

from .leadership import Job, Lost
from .ticks.board import CLAIMS

if TYPE_CHECKING:
    from .async_leadership import AsyncLost
    from .timetables import Cron, Every

POLICIES = ("one", "all", "none")
CORRECTION_MS = 3 * 3_600_000  # if the clock goes back further than this, its earlier time is taken to have been wrong
MAX_NAME = 200
MAX_SECONDS = 366 * 86_400


class Tick:
    """One due time of a schedule: the argument of a function that `Member.cron` or `Member.every` calls.

    Attributes:
        at: when the tick was due, in the schedule's time zone. It is the same if the tick runs again, so it can serve
            as an idempotency key.
        lost: an event with the methods `is_set()` and `wait(timeout)`. It is set when another process may get the tick,
            for example because this one has lost contact with the cluster. A function that sees it set should return,
            and the tick then runs again.
        claim_token: a fencing token that grows with each run. The receiver of the function's writes must keep the
            highest one for each schedule separately, and must not compare it with `token`.
        attempt: which attempt at this tick this is, from 1 to 3.
    """

    def __init__(
        self, at: datetime, token: int | Callable[[], int], lost: Lost, *, claim_token: int = 0, attempt: int = 1
    ) -> None:
        self.at = at
        self.lost = lost
        self.claim_token = claim_token
        self.attempt = attempt
        self._token = token

    @property
    def token(self) -> int:
        """A fencing token that all ticks share with the `while_leader` jobs.

        Use it if the receiver has a single field for several schedules or jobs, and otherwise use `claim_token`. If a
        greater token is issued after the function has read this one, its writes may be rejected. So `lost` is then set,
        and the tick runs again.
        """
        return self._token() if callable(self._token) else self._token

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.at.isoformat()}, attempt={self.attempt})"


class AsyncTick(Tick):
    """A `Tick` for `AsyncMember`. Its task is cancelled when `lost` is set, and `lost.wait` is a coroutine."""

    lost: AsyncLost  # type: ignore[assignment]


class Schedule:
    """One decorated function, with the arguments of `Member.cron`."""

    def __init__(
        self,
        function: Job,
        timetable: Cron | Every,
        wall_ms: Callable[[], int],
        *,
        name: str | None,
        missed: str,
        grace: float,
        warn_after: float | None,
    ) -> None:
        if name is None:
            name = getattr(function, "__name__", None)
        if not (isinstance(name, str) and name.isprintable() and 0 < len(name) <= MAX_NAME):
            raise InvalidConfig("name", name, f"1 to {MAX_NAME} printable characters; pass name=")
        if missed not in POLICIES:
            raise InvalidConfig("missed", missed, '"one", "all" or "none"')
        if type(grace) not in (int, float) or not 0 <= grace <= MAX_SECONDS:
            raise InvalidConfig("grace", grace, "a number of seconds, from 0 to a year")
        if warn_after is not None and (type(warn_after) not in (int, float) or not warn_after > 0):
            raise InvalidConfig("warn_after", warn_after, "a number of seconds above 0, or None")
        self.name = name
        self.key = PREFIX + name.encode()
        self.claim_key = CLAIMS + name.encode()
        self.function = function
        self.timetable = timetable
        self.grace = grace
        self.warn_after = warn_after
        self._missed = missed
        self._wall_ms = wall_ms

    def plan(self, found: Progress | None, now_ms: int, able_since_ms: int) -> Progress:
        """Return the progress that should be stored, whose `next_ms` is the next tick to run.

        Args:
            found: the stored progress, which an earlier deploy may have written with another timetable.
            now_ms: this host's wall clock.
            able_since_ms: since when this process could have run ticks. Those that were due earlier count as missed.
        """
        timetable = self.timetable
        if found is None:
            return Progress(timetable.text, timetable.after(now_ms))
        if found.has_begun:
            return found  # a tick that has begun is never skipped
        next_ms = found.next_ms
        if found.when != timetable.text and next_ms > now_ms:
            # A deploy has changed the timetable. A tick that was already due under the old one still runs.
            next_ms = timetable.after(max(now_ms, found.last_ms))
        if next_ms > timetable.after(now_ms + CORRECTION_MS):
            next_ms = timetable.after(now_ms)
        missed_before_ms = min(able_since_ms, now_ms)
        if self._missed == "none" and next_ms < missed_before_ms:
            next_ms = timetable.after(missed_before_ms - 1)
        if next_ms == found.next_ms and next_ms <= now_ms:
            return found  # the stored tick is due, and keeps the timetable that it came from
        return found._replace(when=timetable.text, next_ms=next_ms)

    def due_ms(self, planned: Progress, now_ms: int) -> int:
        """Return the tick to run, now that the planned one is due."""
        if self._missed != "all" and not planned.has_begun:
            return max(planned.next_ms, self.timetable.latest(now_ms))  # of several that are due, only the latest runs
        return planned.next_ms

    def max_pause_s(self, claim: Progress) -> float:
        """Return how long the claimed tick may wait for its next attempt, since later ticks wait for it.

        If all of those will run, it may take a whole interval. Otherwise it must be over before the next one is due.
        """
        following_ms = self.timetable.after(claim.next_ms)
        if self._missed == "all":
            return (following_ms - claim.next_ms) / 1000
        return max(0, following_ms - self._wall_ms()) / 2 / 1000

    def finished(self, claim: Progress, *, has_failed: bool) -> Progress:
        """Return the progress after the claimed tick. One that is given up has failed, and lets later ones run."""
        timetable = self.timetable
        now_ms = self._wall_ms()
        since_ms = claim.next_ms
        if self._missed == "none" or claim.when != timetable.text:  # a new timetable has missed nothing yet
            since_ms = max(since_ms, now_ms - 1)
        return Progress(
            timetable.text,
            timetable.after(since_ms),
            claim.token,
            last_ms=claim.next_ms,
            has_failed=has_failed,
            succeeded_ms=claim.succeeded_ms if has_failed else now_ms,
            failed_ms=claim.next_ms if has_failed else claim.failed_ms,
            failures=claim.failures + has_failed,
        )

    def describe(self, progress: Progress) -> str:
        """Name the pending tick, for the log."""
        return f"the tick {self.timetable.moment(progress.next_ms).isoformat()} of the schedule {self.name}"
