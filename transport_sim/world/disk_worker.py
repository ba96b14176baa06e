"""Executes disk operations in order and in virtual time, like a data directory's I/O thread."""

from __future__ import annotations

import errno
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from quorate.raft.ready import Write
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.disk import SYNC

from .scheduler import Scheduler

if TYPE_CHECKING:
    from quorate.raft.storage.disk import Operations


RETRY_US = 1_000_000
"""Retry interval for a job that ran out of disk space."""


@dataclass(eq=False)
class Job:
    """A group of disk operations that runs as a unit.

    Attributes:
        operations: see `raft/storage/disk.py`.
        done: called when all operations have been executed.
        writes: the node's writes that these operations persist, in order.
        saved: the snapshot that these operations complete, with its content, or None.
        reads: whether the job also reads, which takes as long as a sync.
        give_up: called with the number of executed operations if the disk fills up. If None, the job waits for space.
    """

    operations: Operations
    done: Callable[[], object] = lambda: None
    writes: Sequence[Write] = ()
    saved: tuple[Snapshot, bytes] | None = None
    reads: bool = False
    give_up: Callable[[int], object] | None = None


class DiskWorker:
    """Runs a simulated disk's jobs in order.

    A job that runs out of space is either abandoned, or retried while later jobs wait.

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
        self._stalled_until_us = self.thaws_us = 0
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
        """Start no job before `until_us`; the running job is not delayed."""
        self._stalled_until_us = until_us

    def freeze(self, until_us: int) -> None:
        """Like `stall`, but the running job stops where it is."""
        now_us = self._scheduler.now_us
        self.thaws_us = until_us
        self._stalled_until_us = max(self._stalled_until_us, until_us)
        self._due_us = deque(due_us if due_us <= now_us else max(due_us, until_us) for due_us in self._due_us)

    def retime(self) -> None:
        """Reschedule the running job's remaining operations at the current disk speed, if that is faster."""
        if not self._due_us:
            return
        job, at_us = self.jobs[0], self._scheduler.now_us
        for number, operation in enumerate(job.operations[-len(self._due_us) :]):
            at_us = self._due_us[number] = min(self._due_us[number], at_us + self._lasts_us(operation[0]))
        self._scheduler.at(at_us, self._end, job)

    def interrupt(self, kind: str, share: float, action: Callable[[], None]) -> None:
        """Call `action` during the next job that has an operation of this kind, unless the power fails first.

        `share` (0 <= share < 1) is the fraction of the job's duration that passes before the call.
        """
        self._interrupts.append((kind, share, action))

    def finish(self) -> None:
        """Finish all jobs now, unless the disk fails or is full."""
        last = None
        while self.jobs and self.jobs[0] is not last:
            last = self.jobs[0]
            self._end(last)

    def power_off(self) -> list[Job]:
        """Execute due operations, then drop and return the unfinished jobs; the first may be partly executed."""
        try:
            while not self._has_failed and self._due_us and self._due_us[0] <= self._scheduler.now_us:
                self._next()
        except OSError:
            pass  # a disk error at the moment of the power loss goes unnoticed
        jobs = list(self.jobs)
        self.jobs.clear()
        self._due_us.clear()
        self._has_failed = False
        self._stalled_until_us = self.thaws_us = 0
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
        self._scheduler.at(at_us, self._end_unless_frozen, job)
        if self._interrupts:
            kinds = [operation[0] for operation in job.operations]
            for kind, share, action in self._interrupts:
                if kind in kinds:
                    self._scheduler.at(begin_us + int(share * (at_us - begin_us)), action)
            self._interrupts = [waiting for waiting in self._interrupts if waiting[0] not in kinds]

    def _end_unless_frozen(self, job: Job) -> None:
        if self._scheduler.now_us < self.thaws_us:
            self._scheduler.at(self.thaws_us, self._end_unless_frozen, job)
        else:
            self._end(job)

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
