"""A claimed job as its process knows it, and the rules for what becomes of it."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from quorate.actors.runtime.loop import Stop
from quorate.client.core import Era
from quorate.raft.machines.kv_queue_commands import DEAD, MAX_ERROR_BYTES, RETRY, Report

from .home import Home, Reply

MAX_BACKOFF_S = 3600.0
MAX_COUNT = 1_000_000_000


class Policy(NamedTuple):
    """The arguments of a `Queue` that concern its workers, and whether those are a `Pool` or callers of `take`."""

    name: str
    attempts: int
    backoff: float
    ttl: float
    grace: float
    warn_after: float | None
    is_pool: bool


@dataclass(eq=False)
class Claim:
    """One attempt at a job.

    Attributes:
        cutoffs: how often a graceful stop has cut the job off.
        context: the trace context of its put; empty if there was none.
        until_s: the time before which its lease cannot expire.
        holders: the thread and the task that run it.
        begin_by_s: when the job returns to the queue if its worker has not begun it; infinite once it has.
        on_cutoff: interrupts the job, if that is possible.
        reply: is sent once its outcome is stored, if a caller waits for that.
        is_in_doubt: whether its outcome may have been stored by a request that has failed.
        era: that of the cluster in which it was claimed.
    """

    home: Home
    ticket: int
    until_s: float
    id: bytes
    data: bytes
    attempt: int
    cutoffs: int
    token: int
    context: bytes = b""
    holders: tuple[object, ...] = ()
    begin_by_s: float = math.inf
    on_cutoff: Callable[[], object] | None = None
    timers: list[Stop] = field(default_factory=list)
    reply: Reply | None = None
    is_in_doubt: bool = False
    era: Era = field(default_factory=Era)
    _is_lost: bool = False

    @property
    def lost(self) -> bool:
        """Whether another worker may have the job. Once true, this stays true. Any thread may ask."""
        if self.home.now_s() >= self.until_s or self.home.is_inherited or self.era.is_over:
            self._is_lost = True  # latch it: a renewal may succeed concurrently
        return self._is_lost

    def lose(self) -> None:
        self._is_lost = True

    def report(self, state: int, *, is_refund: bool = False) -> Report:
        """Return a report on the job. With `is_refund`, this attempt does not count."""
        attempts = self.attempt - 1 if is_refund else self.attempt
        return Report(self.id, self.ticket, state, min(attempts, MAX_COUNT), min(self.cutoffs, MAX_COUNT))

    def failure_report(self, policy: Policy, problem: str, *, backs_off: bool = True) -> Report:
        """Return the report for a failed attempt: a retry, or a dead letter after the last one."""
        if self.attempt >= policy.attempts:
            report = self.report(DEAD)
            text = "".join(each if each.isprintable() else " " for each in problem[:MAX_ERROR_BYTES])
            report.error = text.encode()[:MAX_ERROR_BYTES].decode(errors="ignore").encode()
            return report
        report = self.report(RETRY)
        if backs_off:
            backoff_s = min(policy.backoff * 2 ** min(self.attempt - 1, 64), MAX_BACKOFF_S)
            report.delay_ms = math.ceil(1000 * backoff_s)
        return report


@dataclass(eq=False)
class Taker:
    """A thread or task that waits for a job. It has a `claim` once its reply is sent without an error."""

    reply: Reply
    holders: tuple[object, ...] = ()
    claim: Claim | None = None
