"""What a process does for its member once it has been told to stop (contract H15).

It cannot know when it will exit, nor whether it will be killed first. So it does all that `close` would do for the
cluster, except close: calls are served to the end.

1. It takes no more jobs or ticks, and no longer keeps its code in force.
2. If another worker of its server stays, this is a reload, and the member moves there.
3. Otherwise the host stops. The member hands its seat to a learner, and with it the leadership.
4. It lets requests and jobs drain. From then on it keeps its state saved, and leaves the lead to the other voters.
5. If the process is still there `LIVES_ON_S` after the last notice, it undoes all this.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from enum import Enum, auto
from typing import TYPE_CHECKING, Protocol

from quorate.actors.log import logger
from quorate.runtime.member import SPREAD_S

from .sharing.protocol import Pipe, Presence, Role

if TYPE_CHECKING:
    from quorate.client.dispatch import Workforce

    from .leadership import BaseJobs
    from .sharing.owner import Owner
    from .sharing.process import Process

POLL_S = 0.02
FORK_S = 2.0  # in a reload, gunicorn forks the new workers within this time before it stops the old ones
BOOT_S = 10.0  # how long an owner waits for a new worker that is still importing the application
REQUESTS_S = 5.0  # how long requests may drain; half of the shortest common grace period, that of `docker stop`
LAST_REQUESTS_SHARE = 0.8  # of `stop_timeout_ms`, if a last stop may follow; by default 2 s of `docker stop` are left
RETURN_S = 1.0  # how long leader-only jobs get to return, and finished jobs to be recorded
LIVES_ON_S = 120.0  # the longest common grace period, that of Amazon ECS


class Notice(Enum):
    """How a process has been told to stop."""

    TOLD = auto()  # the program has the signal, and exits when it likes
    MAY_VANISH = auto()  # once it gets the signal, it finishes its requests, and may then skip its exit handlers
    ENDS = auto()  # the signal will end it at once


class Listener(Protocol):
    """A member of a process that may be told to stop. The thread that watches for that calls these methods."""

    def notify(self, notice: Notice) -> None:
        """Begin the departure, and return at once."""

    def prepare(self, notice: Notice) -> None:
        """Return once the signal may be delivered, or a limit has passed."""


class Departure:
    """One process's steps, from the first notice until it ends or lives on. It runs on the member's loop.

    Args:
        workforce: returns the workers of the member's queues, if it has any.
        new_workers: returns the pids of the other workers that this one's master has forked in the last seconds.
    """

    def __init__(
        self,
        process: Process,
        jobs: BaseJobs,
        workforce: Callable[[], Workforce | None],
        new_workers: Callable[[float], set[int]],
    ) -> None:
        self.notice = Notice.TOLD
        self.is_over = False
        self._process = process
        self._jobs = jobs
        self._workforce = workforce
        self._new_workers = new_workers
        self._loop = process.launcher.loop
        self._began_s = self._loop.now_s()
        self._noticed_s = self._began_s  # when the last notice came
        self._worked_s = self._began_s  # when a tick or a queue's job was last seen running
        self._has_moved_member = False
        self._reported: Pipe | None = None  # the connection to the owner that knows that this process has drained
        self._prepared: Owner | None = None  # the owner whose member is ready for a kill

    def begin(self) -> None:
        process = self._process
        process.editions.is_stopping = True
        process.update_role()
        self._pause_work()
        self._loop.spawn(self._drain)
        self._loop.spawn(self._run)

    def add_notice(self, notice: Notice) -> None:
        """Count the time after which the process lives on from now, and act on the most urgent notice."""
        self._noticed_s = self._loop.now_s()
        if self.notice is not Notice.ENDS and notice is not Notice.TOLD:
            self.notice = notice

    async def until_prepared(self) -> None:
        """Wait until the work has drained, and the member is as ready for the signal as the `notice` requires."""
        while self._is_on and not (self._has_drained and (self.notice is Notice.ENDS or self._is_saved)):
            await self._loop.sleep(POLL_S)

    @property
    def _is_on(self) -> bool:
        return not self._process.is_over and self._loop.now_s() < self._noticed_s + LIVES_ON_S

    @property
    def _age_s(self) -> float:
        return self._loop.now_s() - self._began_s

    # Jobs

    async def _drain(self) -> None:
        while self._is_on:
            self._pause_work()
            self._report()
            await self._loop.sleep(POLL_S)

    def _report(self) -> None:
        """Tell another process that runs the member when this one has drained, since a last stop waits for that."""
        process = self._process
        has_requests = self._may_have_requests and not process.has_serving_child
        pipe = process.attachment.pipe
        if pipe is not self._reported and self._has_drained and not has_requests:
            self._reported = pipe
            process.attachment.tell("drained", process.rendezvous.roster.pid)

    def _pause_work(self) -> None:
        """Call this repeatedly, since a program that is still starting may yet declare work."""
        jobs = self._jobs
        workforce = self._workforce()
        jobs.pause_ticks()
        if workforce is not None:
            workforce.pause()
        if jobs.has_ticks or (workforce is not None and workforce.has_jobs):
            self._worked_s = self._loop.now_s()
        if not jobs.has_ticks and not jobs.is_retired:  # ticks may be using the tenure's token
            jobs.is_retired = True
            self._process.wake()

    @property
    def _may_have_requests(self) -> bool:
        """An open stream keeps a server from exiting until it is killed, so this goes by the clock."""
        settings = self._process.settings
        last_s = LAST_REQUESTS_SHARE * settings.stop_timeout_ms / 1000 if settings.bucket else 0.0
        return self.notice is Notice.TOLD and self._age_s < max(REQUESTS_S, last_s)

    @property
    def _has_drained(self) -> bool:
        workforce = self._workforce()
        if self._jobs.has_ticks or (workforce is not None and workforce.has_jobs):
            return False
        is_finishing = self._jobs.is_busy or (workforce is not None and workforce.has_pending_writes)
        return not is_finishing or self._loop.now_s() > self._worked_s + RETURN_S

    # The member

    async def _run(self) -> None:
        while self._is_on:
            owner = self._process.owner
            if owner is not None and self._runs(owner):
                await self._give_up(owner)
            await self._loop.sleep(POLL_S)
        self.is_over = True
        if not self._process.is_over:
            self._live_on()

    def _runs(self, owner: Owner) -> bool:
        """Whether this owner still runs the member, and has not begun to shut it down."""
        is_leaving = owner.successor is not None or owner.has_left or owner.runtime.actor is None
        return self._is_on and self._process.owner is owner and not is_leaving

    async def _give_up(self, owner: Owner) -> None:
        """Take steps 2 to 4, for as long as this owner runs the member."""
        runtime = owner.runtime
        await self._await_other_workers(owner)
        if not self._runs(owner):
            return
        has_stepped_aside = await runtime.membership.step_aside()
        await self._serve_until(owner, lambda: self.notice is not Notice.TOLD or self._age_s >= REQUESTS_S)
        if self._runs(owner):
            runtime.node.keep_saved(not has_stepped_aside)  # without a seat, its disk is not needed
        await self._serve_until(owner, lambda: self._has_drained and not self._may_have_requests)
        if self._runs(owner) and self.notice is not Notice.ENDS:  # or it is about to be closed, which does the same
            await runtime.hand_over()
            self._prepared = owner
        await self._serve_until(owner, lambda: False)

    async def _await_other_workers(self, owner: Owner) -> None:
        """Keep the seat for as long as another worker may take the member over."""
        process = self._process
        running_s = (process.launcher.clock.now_ms() - process.edition.since_ms) / 1000
        new = self._new_workers(min(FORK_S, running_s))
        while self._runs(owner):
            entered = {each.pid for each in process.rendezvous.roster.present()}
            booting = (new & self._new_workers(math.inf)) - entered if new else set()
            staying = self._staying_workers()
            confirmed = [each for each in staying if each.pid in new or self._age_s >= SPREAD_S]
            is_expected = bool(staying or booting) and self._age_s < BOOT_S
            owner.runtime.keeps_seat = is_expected and bool(confirmed or booting)
            if not is_expected:
                return
            self._move_member(owner, confirmed)
            await self._loop.sleep(POLL_S)

    async def _serve_until(self, owner: Owner, condition: Callable[[], bool]) -> None:
        while self._runs(owner) and not condition():
            if self._age_s >= SPREAD_S:
                self._move_member(owner, self._staying_workers())  # a reload may be slow to start them
            await self._loop.sleep(POLL_S)

    def _staying_workers(self) -> list[Presence]:
        """Return the other workers of this process's server that have not been told to stop."""
        if self._has_moved_member:
            return []  # the member has come back, so they do not take it
        roster = self._process.rendezvous.roster
        present = roster.present()
        parents = {each.parent for each in present if each.pid == roster.pid}
        return [each for each in present if each.parent in parents and each.role is not Role.STOPPING]

    def _move_member(self, owner: Owner, workers: list[Presence]) -> None:
        """Release the member if one of these workers has the same edition. One with another claims it by itself."""
        if any(each.edition.matches(owner.edition) for each in workers):
            self._has_moved_member = True
            owner.runtime.keeps_seat = True
            owner.hand_over(owner.edition)

    @property
    def _is_saved(self) -> bool:
        owner = self._process.owner
        if owner is None:
            return True
        is_overdue = self._loop.now_s() > self._worked_s + self._process.settings.stop_timeout_ms / 1000
        return owner is self._prepared and (is_overdue or not owner.runtime.node.needs_last_snapshot)

    def _live_on(self) -> None:
        process = self._process
        logger.warning(
            "member {} resumes its work, since its process still runs {:g} s after it was told to stop",
            process.settings.name,
            LIVES_ON_S,
        )
        process.editions.is_stopping = False
        process.update_role()
        if process.owner is not None:
            process.owner.runtime.resume()
        self._jobs.resume()
        workforce = self._workforce()
        if workforce is not None:
            workforce.unpause()
