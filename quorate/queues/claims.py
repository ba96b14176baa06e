"""A claimed job as its process knows it, and the rules for what becomes of it.

A start that ends without a report is a *crash*: the process has died, or has lost the job. Any job of that process may
be the cause, so a job's first crashes use no attempt. After those it is a *suspect*:

- A process runs one suspect at a time, which parts a job that kills its process from its neighbours.
- Its attempt is stored as failed just before it begins. So its crashes count, but not a crash while it only waits.
- Its lease doubles with each attempt, in case it only stalls its process, and would otherwise always be taken away.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from quorate.actors.runtime.loop import Stop
from quorate.client.core import Era
from quorate.raft.machines.kv_leases import MAX_TTL_MS
from quorate.raft.machines.kv_queue_commands import DEAD, MAX_ERROR_BYTES, RETRY, RUNNING, Report
from quorate.raft.machines.kv_queues import ABANDONED

from .home import Home, Reply

MAX_BACKOFF_S = 3600.0
MAX_COUNT = 1_000_000_000
FREE_CRASHES = 2  # with one, the jobs of any host that has died would have to run one by one
MAX_DOUBLINGS = 5  # of a suspect's lease


class Policy(NamedTuple):
    """The arguments of a `Queue` that concern its workers, and whether those are a `Pool` or callers of `take`."""

    name: str
    attempts: int
    backoff: float
    ttl: float
    grace: float
    warn_after: float | None
    is_pool: bool


class Tally(NamedTuple):
    """How a job's earlier starts have ended. The store keeps it as one number, in which 0.4 counts only the cutoffs."""

    failures: int
    crashes: int  # at most `FREE_CRASHES`
    cutoffs: int

    @classmethod
    def decode(cls, number: int) -> Tally:
        return cls(number >> 10, number >> 8 & 3, number & 255)

    def encode(self) -> int:
        return min(self.failures, MAX_COUNT >> 10) << 10 | self.crashes << 8 | min(self.cutoffs, 255)


@dataclass(eq=False)
class Claim:
    """One attempt at a job.

    Attributes:
        starts: the store's count of the job's claims, including this one. It exceeds `attempt` after a crash.
        context: the trace context of its put; empty if there was none.
        until_s: the time before which its lease cannot expire.
        is_prefetched: whether no worker had asked for it.
        took_s: how long a pool has taken to run it; infinite until then.
        holders: the thread and the task that run it.
        begin_by_s: when the job returns to the queue if its worker has not begun it; infinite once it has.
        on_stored: lets its worker begin, if that has to wait until the first report is stored.
        on_cutoff: interrupts the job, if that is possible.
        reply: is sent once its outcome is stored, if a caller waits for that.
        is_in_doubt: whether its outcome may have been stored by a request that has failed.
        is_stopping: whether its process has begun to stop.
        verdict: why the job is to become a dead letter as soon as it returns, if it is.
        era: that of the cluster in which it was claimed.
    """

    home: Home
    ticket: int
    until_s: float
    id: bytes
    data: bytes
    starts: int
    tally: Tally
    token: int
    context: bytes = b""
    is_prefetched: bool = False
    took_s: float = math.inf
    holders: tuple[object, ...] = ()
    begin_by_s: float = math.inf
    on_stored: Callable[[], object] | None = None
    on_cutoff: Callable[[], object] | None = None
    timers: list[Stop] = field(default_factory=list)
    reply: Reply | None = None
    is_in_doubt: bool = False
    is_stopping: bool = False
    verdict: str | None = None
    era: Era = field(default_factory=Era)
    _is_lost: bool = False

    @property
    def attempt(self) -> int:
        return self.tally.failures + 1

    @property
    def is_suspect(self) -> bool:
        return self.tally.crashes >= FREE_CRASHES

    def note_crash(self) -> bool:
        """Count a crash if the last start has ended without a report, and return whether it has."""
        if self.is_suspect or self.starts <= self.attempt:
            return False
        self.tally = self.tally._replace(crashes=self.tally.crashes + 1)
        if not self.is_suspect:
            self.starts = self.attempt  # so that the next crash shows
        return True

    @property
    def is_overdue(self) -> bool:
        """Whether its lease may have expired. Unless another worker takes the job, a renewal makes up for that."""
        return self.home.now_s() >= self.until_s

    @property
    def is_lost(self) -> bool:
        """Whether the job's result can no longer count. Once true, this stays true. Any thread may ask."""
        return self._is_lost or self.home.is_inherited or self.era.is_over

    def lose(self) -> None:
        self._is_lost = True

    def lose_if_overdue(self) -> bool:
        """Return `is_lost`, for a caller that will not finish a job which another worker may have."""
        if self.is_overdue:
            self.lose()
        return self.is_lost

    def report(self, state: int, *, is_refund: bool = False) -> Report:
        """Return a report on the job. With `is_refund`, this attempt does not count."""
        starts = self.starts - 1 if is_refund else self.starts
        return Report(self.id, self.ticket, state, min(starts, MAX_COUNT), self.tally.encode())

    def running_report(self, policy: Policy) -> Report:
        """Return the report that renews the lease, and says what a crash from now on would leave behind."""
        report = self.report(RUNNING, is_refund=self.is_stopping)
        if self.is_suspect and not self.is_stopping:
            report.attempts = min(self.starts + 1, MAX_COUNT)  # the store rewrites a record only if this changes
            report.tally = self._failed_tally()
            report.delay_ms = min(round(1000 * policy.ttl) << min(self.attempt, MAX_DOUBLINGS), MAX_TTL_MS)
        return report

    def refund_report(self, delay_s: float = 0.0) -> Report:
        """Return the report that puts the job back, without counting this attempt."""
        report = self.report(RETRY, is_refund=True)
        report.delay_ms = round(1000 * delay_s)
        return report

    def failure_report(self, policy: Policy, problem: str, *, backs_off: bool = True) -> Report:
        """Return the report for a failed attempt: a retry, or a dead letter after the last one."""
        if self.attempt >= policy.attempts:
            return self.dead_report(problem)
        report = self.report(RETRY)
        report.tally = self._failed_tally()
        if backs_off:
            backoff_s = min(policy.backoff * 2 ** min(self.attempt - 1, 64), MAX_BACKOFF_S)
            report.delay_ms = math.ceil(1000 * backoff_s)
        return report

    def dead_report(self, problem: str) -> Report:
        report = self.report(DEAD)
        report.attempts = self.attempt
        text = "".join(each if each.isprintable() else " " for each in problem[:MAX_ERROR_BYTES])
        report.error = text.encode()[:MAX_ERROR_BYTES].decode(errors="ignore").encode()
        return report

    def abandoned_report(self) -> Report:
        """Return the report for a suspect whose last attempt has crashed."""
        return Report(self.id, self.ticket, DEAD, self.tally.failures, self.tally.encode(), error=ABANDONED)

    def _failed_tally(self) -> int:
        return self.tally._replace(failures=self.tally.failures + 1).encode()


@dataclass(eq=False)
class Taker:
    """A thread or task that waits for a job. It has a `claim` once its reply is sent without an error."""

    reply: Reply
    holders: tuple[object, ...] = ()
    claim: Claim | None = None
