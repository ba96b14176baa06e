"""Executes disk operations in virtual time and in order, like the thread of a data directory."""

from __future__ import annotations

import errno
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from raft.ready import Write
from raft.snapshot import Snapshot
from raft.storage.disk import SYNC

from .scheduler import Scheduler

if TYPE_CHECKING:
    from raft.storage.disk import Operations


RETRY_US = 1_000_000
"""Interval at which a job without space is retried."""


@dataclass(eq=False)
class Job:
    """Operations that belong together.

    Attributes:
        operations: see `raft/storage/disk.py`.
        done: called when all are executed.
        writes: the writes that they store, in order.
        saved: the snapshot that they complete, with its content, or None.
        reads: whether the job also reads, which takes as long as a sync.
        give_up: called with the number of executed operations if there is no space for the rest. None to wait for
            space.
    """

    operations: Operations
    done: Callable[[], object] = lambda: None
    writes: Sequence[Write] = ()
    saved: tuple[Snapshot, bytes] | None = None
    reads: bool = False
    give_up: Callable[[int], object] | None = None


class DiskWorker:
    """Runs jobs in order. A job that runs out of space is either abandoned, or retried while all others wait.

    A job's operations take effect when it completes or the power fails; the disk is not observed in between.

    Args:
        lasts_us: returns the duration of an operation.
        carry_out: executes an operation; raises `OSError` if the disk fails.
        failed: called with that error; nothing more is executed until `power_off`.

    Attributes:
        jobs: the unfinished jobs; the first one is running.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        lasts_us: Callable[[str], int],
        carry_out: Callable[[tuple[Any, ...]], None],
        failed: Callable[[OSError], None],
    ) -> None:
        self.jobs: deque[Job] = deque()
        self._scheduler = scheduler
        self._lasts_us = lasts_us
        self._carry_out = carry_out
        self._failed = failed
        self._has_failed = False
        self._due_us: deque[int] = deque()  # completion times of the running job's remaining operations
        self._stalled_until_us = 0
        self._interrupts: list[tuple[str, float, Callable[[], None]]] = []

    @property
    def is_free(self) -> bool:
        """Whether a new job would start at once."""
        return not self.jobs and not self._has_failed and self._stalled_until_us <= self._scheduler.now_us

    def do(self, job: Job) -> None:
        """Queue a job."""
        self.jobs.append(job)
        if len(self.jobs) == 1:
            self._begin()

    def stall(self, until_us: int) -> None:
        """Start no job before a time; the running one is not delayed."""
        self._stalled_until_us = until_us

    def retime(self) -> None:
        """Shorten the rest of the running job to what it would take at the current speed."""
        if not self._due_us:
            return
        job, at_us = self.jobs[0], self._scheduler.now_us
        for number, operation in enumerate(job.operations[-len(self._due_us) :]):
            at_us = self._due_us[number] = min(self._due_us[number], at_us + self._lasts_us(operation[0]))
        self._scheduler.at(at_us, self._end, job)

    def interrupt(self, kind: str, share: float, action: Callable[[], None]) -> None:
        """Call `action` during the next job that has an operation of this kind, unless the power fails first.

        The call comes after the fraction 0 <= share < 1 of the job's duration.
        """
        self._interrupts.append((kind, share, action))

    def finish(self) -> None:
        """Finish all jobs now, unless the disk fails or is full."""
        last = None
        while self.jobs and self.jobs[0] is not last:
            last = self.jobs[0]
            self._end(last)

    def power_off(self) -> list[Job]:
        """Execute what is due, drop the rest, and return the unfinished jobs; the first may be executed in part."""
        try:
            while not self._has_failed and self._due_us and self._due_us[0] <= self._scheduler.now_us:
                self._next()
        except OSError:
            pass  # a disk error at the moment of the power loss goes unnoticed
        jobs = list(self.jobs)
        self.jobs.clear()
        self._due_us.clear()
        self._has_failed = False
        self._stalled_until_us = 0
        self._interrupts = []
        return jobs

    def _begin(self) -> None:
        job = self.jobs[0]
        begin_us = at_us = max(self._scheduler.now_us, self._stalled_until_us)
        if job.reads:
            at_us += self._lasts_us(SYNC)
        for operation in job.operations:
            at_us += self._lasts_us(operation[0])
            self._due_us.append(at_us)
        self._scheduler.at(at_us, self._end, job)
        if self._interrupts:
            kinds = [operation[0] for operation in job.operations]
            for kind, share, action in self._interrupts:
                if kind in kinds:
                    self._scheduler.at(begin_us + int(share * (at_us - begin_us)), action)
            self._interrupts = [waiting for waiting in self._interrupts if waiting[0] not in kinds]

    def _end(self, job: Job) -> None:
        if self._has_failed or not self.jobs or self.jobs[0] is not job:
            return  # there was a power loss in the meantime
        try:
            while self._due_us:
                self._next()
        except OSError as error:
            if error.errno != errno.ENOSPC:
                self._has_failed = True
                self._failed(error)
            elif job.give_up is None:
                self._scheduler.after(RETRY_US, self._end, job)
            else:
                give_up, number = job.give_up, len(job.operations) - len(self._due_us)
                self._due_us.clear()
                self._leave(lambda: give_up(number))
            return
        self._leave(job.done)

    def _leave(self, report: Callable[[], object]) -> None:
        self.jobs.popleft()
        if self.jobs:
            self._begin()
        report()

    def _next(self) -> None:
        operations = self.jobs[0].operations
        self._carry_out(operations[len(operations) - len(self._due_us)])
        self._due_us.popleft()
