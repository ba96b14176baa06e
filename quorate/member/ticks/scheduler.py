"""The one timer of a process's schedules. It looks at the board and the clock, and starts what each schedule needs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from itertools import count
from typing import TYPE_CHECKING, Protocol

from quorate.actors.log import logger
from quorate.actors.runtime.loop import Stop
from quorate.client.dispatch import Dispatcher
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.client.store.transactions import AsyncTransaction
from quorate.member.schedule import Schedule
from quorate.raft.errors import QuorateError
from quorate.runtime.schedules import Progress

from .board import OFFERS, REQUEST_S, RETRY_S, TOKEN, Board, Offer, SharedToken
from .claim import Claim
from .ranking import Ranking

if TYPE_CHECKING:
    from quorate.member.sharing.process import Process

MAX_ATTEMPTS = 3
LOOK_S = 1.0  # how often it looks at the wall clock, which may jump
POLL_S = 0.1  # the same, while it waits for its member or for another process
JUMP_MS = 5000
MIN_CHALLENGE_S = 1.0  # how long the preferred process may leave work undone
MAX_CHALLENGE_S = 16.0  # the limit of that wait, if it is alive but has another clock or timetable
CONFIRM_S = 3.0  # how long ticks wait for the leader to confirm their token, which a daemon never does
RECORD_S = 2.0  # how long a stop waits for the store, once no function runs
WITHDRAW_S = 0.25  # the same, if there is only the offer to delete


class Host(Protocol):
    """What the scheduler needs of the host program's side; see `Runner`."""

    schedules: dict[str, Schedule]
    wall_ms: Callable[[], int]

    def can_call(self) -> bool: ...
    def calling(self) -> list[str]: ...
    def is_eager(self) -> bool: ...
    def call(self, claim: Claim) -> None: ...


@dataclass
class _Sighting:
    """This process's timers for one schedule. They are reset whenever the stored progress changes."""

    progress: Progress | None
    idle_until_ms: int = 0
    needed_s: float | None = None  # since when the schedule has been waiting for some process to act
    challenge_after_s: float = MIN_CHALLENGE_S
    retry_s: float = 0.0


class Scheduler:
    """Runs on the member's loop, from a start of the member to its stop."""

    def __init__(self, host: Host, process: Process, id: str, started_ms: int) -> None:
        self.claims: dict[str, Claim] = {}
        self._host = host
        self._process = process
        self._loop = process.launcher.loop
        self._woken = self._loop.event()
        self._board = Board(AsyncKeyValueCalls(Dispatcher(process.core, self._loop), self._loop), self.wake)
        self._offer = Offer(True, started_ms, OFFERS + id.encode(), frozenset())
        self._holders = (f"{id}/{number}" for number in count(1))
        self._tasks: dict[bytes, Stop] = {}  # by the key that they are about
        self._sightings: dict[str, _Sighting] = {}
        self._is_stopping = False
        self._looked_ms = host.wall_ms()
        self._able_since_ms = self._looked_ms  # ticks that were due before this count as missed
        self._unconfirmed: dict[tuple[SharedToken, int], float] = {}  # since when; at most one, with the term

    def wake(self) -> None:
        self._woken.set()

    def stop(self) -> None:
        """Claim no more ticks, and begin the grace period of those that run."""
        self._is_stopping = True
        for claim in self.claims.values():
            claim.stop(claim.schedule.grace if self._host.can_call() else 0.0)
        self.wake()

    async def run(self) -> None:
        """Return once a stop is complete, or the member is over."""
        process = self._process
        process.moved.add(self.wake)
        try:
            while not (self._is_stopping or process.is_over):
                await self._sleep(self._look())
            await self._drain()
        finally:
            process.moved.discard(self.wake)
            for stop in list(self._tasks.values()):
                stop()

    async def _drain(self) -> None:
        now_s = self._loop.now_s
        key = self._offer.key
        if key in self._board.offers and not self._process.why_not_ready():
            self._commit(key, self._board.calls.txn().delete(key))
        until_s = now_s() + (RECORD_S if self.claims else WITHDRAW_S)
        while (self.claims or key in self._tasks) and not self._process.is_over:
            if any(claim.is_running and now_s() < claim.cut_off_s for claim in self.claims.values()):
                until_s = now_s() + RECORD_S
            if now_s() >= until_s:
                return
            await self._sleep(POLL_S)

    async def _sleep(self, seconds: float) -> None:
        await self._loop.wait(self._woken, seconds)
        self._woken.clear()

    def _look(self) -> float:
        """Start what is due; return when to look again."""
        now_ms = self._host.wall_ms()
        is_able = self._prepare()
        if not is_able or abs(now_ms - self._looked_ms) >= JUMP_MS:
            self._able_since_ms = now_ms
            self._sightings.clear()
        self._looked_ms = now_ms
        if not is_able:
            return POLL_S

        schedules = self._host.schedules.copy()  # any thread may add one
        ranking = self._rank(schedules)
        next_ms = now_ms + 1000 * LOOK_S
        for name, schedule in schedules.items():
            found = self._board.progress.get(name)
            sighting = self._sightings.get(name)
            if sighting is None or sighting.progress is not found:
                sighting = self._sightings[name] = _Sighting(found)
            if now_ms >= sighting.idle_until_ms:
                if schedule.claim_key in self._board.values or schedule.key in self._tasks:
                    continue  # the end of either wakes this loop
                self._advance(schedule, sighting, ranking)
            is_idle = now_ms < sighting.idle_until_ms
            next_ms = min(next_ms, sighting.idle_until_ms if is_idle else now_ms + 1000 * POLL_S)
        return (next_ms - now_ms) / 1000

    def _prepare(self) -> bool:
        """Follow the member; return whether this process can run ticks."""
        process = self._process
        if process.why_not_ready() or process.failure or not (process.leases_ticks and self._host.can_call()):
            return False
        self._start(b"", self._board.follow)
        return self._board.is_loaded

    def _rank(self, schedules: dict[str, Schedule]) -> Ranking:
        """Keep this process's offer up to date, and return the current ranking.

        The offer omits a schedule whose function still runs here after losing its claim, so that another can run it.
        """
        stuck = [name for name in self._host.calling() if name not in self.claims or self.claims[name].has_expired]
        self._offer = self._offer._replace(is_eager=self._host.is_eager(), names=frozenset(schedules).difference(stuck))
        ranking = Ranking(self._board, self._offer)
        if change := ranking.update():
            self._commit(self._offer.key, change, pause_s=POLL_S)
        return ranking

    def _advance(self, schedule: Schedule, sighting: _Sighting, ranking: Ranking) -> None:
        """Take the next step of an unclaimed schedule, if one is due and this process is preferred for it."""
        now_s = self._loop.now_s()
        if now_s < sighting.retry_s or schedule.name in self._host.calling():
            return
        found = sighting.progress
        planned = schedule.plan(found, self._looked_ms, self._able_since_ms)
        if planned == found and not planned.has_begun and self._looked_ms < planned.next_ms:
            sighting.idle_until_ms = planned.next_ms
            return
        if sighting.needed_s is None:
            sighting.needed_s = now_s
        waited_s = now_s - sighting.needed_s

        if found is not None:
            if not ranking.is_preferred(schedule.name):
                if waited_s >= sighting.challenge_after_s:
                    sighting.challenge_after_s = waited_s + min(2 * waited_s, MAX_CHALLENGE_S)
                    self._commit(OFFERS, ranking.challenge(schedule.name))
                return
            if planned != found and not ranking.is_stored:
                return  # a process with another timetable would change it back

        if planned != found:
            self._store_plan(schedule, found, planned)
        elif planned.is_running or planned.attempts >= MAX_ATTEMPTS:
            self._recover(schedule, planned)
        elif self._is_token_confirmed():
            self._claim(schedule, planned)
        else:
            return
        sighting.retry_s = now_s + RETRY_S  # unless the board shows a change before

    def _store_plan(self, schedule: Schedule, found: Progress | None, planned: Progress) -> None:
        warning = ""
        if found is not None and found.when == planned.when and planned.next_ms < found.next_ms:
            warning = f"the clock has gone back by hours, so the schedule {schedule.name} restarts from the new time"
        change = self._board.if_unchanged(schedule.key).put(schedule.key, planned.encode())
        self._commit(schedule.key, change, warning)

    def _recover(self, schedule: Schedule, found: Progress) -> None:
        """Clean up after an attempt that has ended without a result, and give the tick up if that was its last.

        The attempt may still be running somewhere, so this raises the shared token to have its writes rejected.
        """
        board = self._board
        change = board.if_unchanged(schedule.key, TOKEN).if_absent(schedule.claim_key)
        if found.is_running:
            change.put(TOKEN, SharedToken(board.token() + 1).encode())
        progress = found._replace(is_running=False)
        if found.attempts >= MAX_ATTEMPTS:
            progress = schedule.finished(found, has_failed=True)
            # Log before the write, since this process may never learn its outcome.
            logger.error(
                "giving up {} after {} attempts; if no process has logged an exception for it, check whether its "
                "process runs out of memory, is blocked by code that holds the GIL, or loses contact with the "
                "majority. If it reads tick.token, it is also interrupted whenever the leader-only jobs move, which "
                "tick.claim_token avoids",
                schedule.describe(found),
                found.attempts,
            )
        self._commit(schedule.key, change.put(schedule.key, progress.encode()))

    def _is_token_confirmed(self) -> bool:
        """Whether the current leader has confirmed the shared token, or has had `CONFIRM_S` to do so.

        A new leader may raise the token, and a tick that had begun with the old one would have to run again.
        """
        shared = self._board.shared
        term = self._process.term
        if shared.term >= term:
            return True
        if (shared, term) not in self._unconfirmed:
            self._unconfirmed = {(shared, term): self._loop.now_s()}
            self._process.wake()  # an owner may not have noticed the first schedule yet
        return self._loop.now_s() >= self._unconfirmed[shared, term] + CONFIRM_S

    def _claim(self, schedule: Schedule, found: Progress) -> None:
        progress = found._replace(
            next_ms=schedule.due_ms(found, self._looked_ms),
            token=self._board.token(),
            has_begun=True,
            is_running=True,
            holder=next(self._holders),
            attempts=found.attempts + 1,  # counted in advance, in case the tick kills its process
        )
        claim = Claim(schedule, progress, self._board)
        if found.cut_offs > 1:
            logger.warning(
                "{} has been cut off {} times before it could finish; unless outages did that, raise the schedule's "
                "grace, or declare it only in a process that lives longer. If it reads tick.token, use "
                "tick.claim_token instead",
                claim,
                found.cut_offs,
            )

        async def run() -> None:
            try:
                await claim.run(self._host.call)
            finally:
                del self.claims[schedule.name]

        self.claims[schedule.name] = claim
        self._start(schedule.key, run)

    def _commit(self, key: bytes, change: AsyncTransaction, warning: str = "", pause_s: float = 0.0) -> None:
        """Start a write. A pause after it gives the board time to show it."""

        async def commit() -> None:
            outcome = await change.commit(REQUEST_S)
            if outcome.succeeded and warning:
                logger.warning("{}", warning)
            await self._loop.sleep(pause_s)

        if not change.is_empty:
            self._start(key, commit)

    def _start(self, key: bytes, step: Callable[[], Awaitable[object]]) -> None:
        """Run a step as a task, unless one is running for that key."""

        async def run() -> None:
            try:
                await step()
            except QuorateError as error:
                self._board.note_failure(error)
                await self._loop.sleep(RETRY_S)
            finally:
                del self._tasks[key]
                self.wake()

        if key not in self._tasks:
            self._tasks[key] = self._loop.spawn(run)
