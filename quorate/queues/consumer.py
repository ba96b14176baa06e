"""Claims, renews and finishes the jobs of one queue for all workers of a process.

A consumer has one request in flight. Whatever its workers finish or ask for meanwhile goes into the next, so more
workers mean fewer log entries per job. It claims jobs only when a worker waits; see also `prefetch`.

When a job arrives in an empty queue, a consumer in each process wakes up and tries to claim it. Each failed claim
wastes a log entry. So a consumer that loses the race *stands by*: when it is next woken, it pauses, and claims only if
a read still finds a job. That way, it wastes at most one claim for each that succeeds.
"""

from __future__ import annotations

import math
from collections import OrderedDict
from collections.abc import Callable, Iterable
from functools import partial
from itertools import count, islice, takewhile

from quorate.actors.errors import StoreFull, TookEffect, Unavailable
from quorate.actors.log import logger
from quorate.actors.runtime.loop import Event
from quorate.client.store.lease_keepalive import SAFE_TTL_FRACTION
from quorate.raft.errors import NoSpace, OutcomeUnknown, Overloaded, TooManyReads
from quorate.raft.machines.kv_queue_commands import DEAD, FINISHED, MAX_BATCH, RUNNING, Exchange, Report

from . import operations, stored
from .claims import MAX_COUNT, Claim, Policy, Taker, Tally
from .errors import JobLost, QueueEmpty
from .home import Home, Reply
from .prefetch import Prefetched
from .stored import Exchanged, StoredJobs
from .watch import ReadyWatch

CALL_S = 5.0  # the timeout of a request
RETRY_S = 0.5
POSTPONE_S = 1.0  # for a job that must not begin beside one that this process runs
LINGER_S = 0.02  # how long a busy pool that keeps up with its queue collects its next batch
RECHECK_S = 1.0  # how often a process that leaves the jobs to others asks whether it still should
MIN_STANDBY_S = 0.02
MAX_STANDBY_S = 0.5
INTERRUPTED_S = 2.0  # a stop within this time after an interruption counts as its cause

_TRANSIENT = (Unavailable, OutcomeUnknown, TookEffect, Overloaded, TooManyReads, StoreFull, NoSpace)


class Consumers:
    """What the consumers of one client share, from its start to its stop.

    Attributes:
        leaves_work_to_others: see `Dispatcher`.
        active: those that have workers or jobs, as an ordered set.
        held: the queue and the id of each job that they run.
        suspect: the one among those jobs that may be the cause of crashes, if any.
        is_stopping: whether a graceful stop has begun.
        closing_error: what `take` raises, once the stop is complete.
    """

    def __init__(self, home: Home, leaves_work_to_others: Callable[[str], bool]) -> None:
        self.home = home
        self.leaves_work_to_others = leaves_work_to_others
        self.active: dict[Consumer, None] = {}
        self.held: set[tuple[str, bytes]] = set()
        self.suspect: Claim | None = None
        self.is_stopping = False
        self.closing_error: Exception | None = None


class Consumer:
    """Its methods belong to the home loop, and never block. Its task runs only while there is something to do."""

    def __init__(self, group: Consumers, watch: ReadyWatch, policy: Policy) -> None:
        self.group = group
        self.home = group.home
        self.policy = policy
        self.timeout_s = max(policy.ttl, CALL_S)  # of an exchange
        self.prefetched = Prefetched(self.home.now_s)  # they are also in `_running`
        self._watch = watch
        self._woken: Event | None = None  # while the task runs
        self._takers: OrderedDict[Taker, None] = OrderedDict()
        self._late: dict[Taker, None] = {}  # the takers whose time is up
        self._running: OrderedDict[Claim, float] = OrderedDict()  # when each is due for renewal, earliest first
        self._interrupted: dict[Claim, str] = {}
        self._reports: dict[Claim, Report] = {}  # until the store has answered them
        self._tickets = count(stored.random.getrandbits(63))
        self._open_ticket: int | None = None  # of a claim that is in flight, or whose result was lost
        self._has_ready = False  # as far as is known
        self._look_at_s = math.inf
        self._is_standby = False
        self._standby_s = MIN_STANDBY_S
        self._has_warned = False  # since the last job

    @property
    def has_jobs(self) -> bool:
        return bool(self._running)

    @property
    def has_pending_writes(self) -> bool:
        return bool(self._reports) or self._open_ticket is not None

    # Workers

    def enter(self, taker: Taker) -> None:
        """Queue a worker for the next job."""
        for claim in list(self._interrupted):
            if claim.holders == taker.holders:  # the worker wants another job, so it was not stopping
                self._count_interruption(claim)
        self._takers[taker] = None
        self._serve_prefetched()
        self.wake()

    def time_out(self, taker: Taker) -> None:
        """Have a worker raise `QueueEmpty`, unless the store has a job for it now."""
        if taker in self._takers:
            self._late[taker] = None
            self.wake()

    def withdraw(self, taker: Taker) -> None:
        """Forget a worker that no longer waits, and return the job that it has not begun."""
        self._answer([taker])
        if taker.claim is not None:
            self.put_back(taker.claim)
        self.wake()

    def put_back(self, claim: Claim) -> None:
        """Return a job that has not begun."""
        if claim in self._running:
            self._end(claim, claim.refund_report())

    def finish(self, claim: Claim, problem: str | None, reply: Reply | None, *, backs_off: bool = True) -> None:
        """Mark a job done, or record the problem with which its attempt has failed."""
        if claim not in self._running:
            if reply is not None:
                reply.send(JobLost(self.policy.name, claim.id.decode()))
            return
        claim.reply = reply
        self.prefetched.note_job(claim.took_s)
        if claim.verdict is not None:
            self._end(claim, claim.dead_report(claim.verdict))
        elif problem is None:
            self._end(claim, claim.report(FINISHED))
        elif self.group.is_stopping:  # the stop may have closed what the job needs, so the error does not count
            self.cut_off(claim)
        else:
            self._end(claim, claim.failure_report(self.policy, problem, backs_off=backs_off))

    def abandon(self, claim: Claim) -> None:
        """Let a job's lease expire."""
        if claim in self._running:
            self._end(claim, None)

    def postpone(self, claim: Claim, reply: Reply | None) -> None:
        """Retry a job soon, without counting this attempt."""
        if claim in self._running:
            claim.reply = reply
            self._end(claim, claim.refund_report(RETRY_S))

    def interrupt(self, claim: Claim, problem: str) -> None:
        """End an attempt that was cancelled.

        A program may cancel a job because it is stopping, or because the job has exceeded a time limit. Only the latter
        should use an attempt. So this waits for `INTERRUPTED_S`, to see whether a stop follows.
        """
        if self.group.is_stopping:
            self.cut_off(claim)
        elif claim in self._running:
            self._interrupted[claim] = problem
            claim.timers.append(self.home.loop.call_later(INTERRUPTED_S, partial(self._count_interruption, claim)))

    # Stopping

    def stop(self, caller: object, grace_s: float = math.inf) -> None:
        """Begin the grace period. `caller` is the thread or task that waits for the stop, and so cannot run a job."""
        grace_s = min(grace_s, self.policy.grace)
        self._return_prefetched()
        for claim in list(self._running):
            claim.is_stopping = True
            if claim.on_stored is not None:
                self._end(claim, claim.refund_report())
            elif caller in claim.holders or claim in self._interrupted:
                self.cut_off(claim)
            else:
                # Store now that this attempt does not count. Before the grace period ends, the process may be killed,
                # or the majority may be gone.
                self._reports[claim] = claim.running_report(self.policy)
                claim.timers.append(self.home.loop.call_later(grace_s, partial(self.cut_off, claim)))
        self.wake()

    def cut_off(self, claim: Claim) -> None:
        """Return a job to the queue, without counting this attempt."""
        if claim not in self._running:
            return
        cutoffs = claim.tally.cutoffs + 1
        claim.tally = claim.tally._replace(cutoffs=cutoffs)
        self._end(claim, claim.refund_report())
        if claim.on_cutoff is not None:
            claim.on_cutoff()
        if cutoffs > 1:
            self._warn(claim.id, f"was cut off by {cutoffs} stops; raise the queue's grace, or split the job")

    def wake(self) -> None:
        if self.group.closing_error is not None:
            self._give_up(self.group.closing_error)
        if self._woken is not None:
            self._woken.set()
        elif self._has_work():
            self._woken = self.home.loop.event()
            self.group.active[self] = None
            self.home.loop.spawn(partial(self._serve, self._woken))

    # The task

    def _has_work(self) -> bool:
        return bool(self._takers) or self.has_jobs or self.has_pending_writes

    async def _serve(self, woken: Event) -> None:
        while self._has_work():
            woken.clear()
            try:
                await self._step(woken)
            except Exception as error:
                await self._recover(error)
        self._woken = None
        del self.group.active[self]
        self._watch.discard(self._on_ready)

    async def _step(self, woken: Event) -> None:
        if self.prefetched.until_s <= self.home.now_s():
            self._return_prefetched()
        self._queue_renewals()
        late = list(self._late)  # only a request that begins after their deadline can refuse them
        wanted = self._wanted()
        if self.has_pending_writes or (wanted and self._has_ready):
            await self._exchange(wanted)
        elif wanted and (late or self._look_at_s <= self.home.now_s()):
            self._has_ready = await operations.has_ready(self._jobs(), CALL_S)
            self._look_at_s = math.inf
        elif not late:
            await self._idle(woken, wanted)
            return
        if late and (self.group.is_stopping or not self._has_ready):
            self._answer([taker for taker in late if taker.claim is None], QueueEmpty(self.policy.name))

    def _wanted(self) -> int:
        """Return how many jobs to claim."""
        if self.group.is_stopping or self._open_ticket is not None:
            return 0
        if self.policy.is_pool and self.group.leaves_work_to_others(self.policy.name):
            return 0
        return min(len(self._takers), MAX_BATCH)

    async def _idle(self, woken: Event, wanted: int) -> None:
        now_s = self.home.now_s()
        until_s = min(next(iter(self._running.values()), math.inf), self.prefetched.until_s)
        if self._takers and not self.group.is_stopping:
            if not self._has_ready and self._look_at_s == math.inf:
                self._watch.add(self._on_ready, self.policy.name)
            else:
                until_s = min(until_s, self._look_at_s if wanted else now_s + RECHECK_S)
        await self.home.loop.wait(woken, None if until_s == math.inf else max(until_s - now_s, 0.001))

    def _on_ready(self, is_certain: bool) -> None:
        if is_certain and self._is_standby:
            self._look_at_s = self.home.now_s() + self._standby_s * stored.random.uniform(0.5, 1)
        elif is_certain and self._takers:
            self._has_ready = True
        else:
            self._look_at_s = self.home.now_s()
        self.wake()

    def _queue_renewals(self) -> None:
        """Once a renewal is due, queue it with those that will be soon."""
        now_s = self.home.now_s()
        if next(iter(self._running.values()), math.inf) > now_s:
            return
        soon_s = now_s + self.policy.ttl / 6
        for claim in list(takewhile(lambda claim: self._running[claim] <= soon_s, self._running)):
            self._running[claim] = now_s + self.policy.ttl / 3
            self._running.move_to_end(claim)
            if claim.begin_by_s <= now_s:  # its thread or loop has stalled
                self._end(claim, claim.refund_report())
            elif not claim.is_lost:
                self._reports[claim] = claim.running_report(self.policy)

    async def _exchange(self, wanted: int) -> None:
        policy = self.policy
        sent = dict(islice(self._reports.items(), MAX_BATCH))
        is_undo = self._open_ticket is not None
        ticket = next(self._tickets) if self._open_ticket is None else self._open_ticket
        if wanted:
            self._open_ticket = ticket
        ttl_ms = round(1000 * policy.ttl)
        prefetch = self.prefetched.wanted if wanted else 0
        request = Exchange(stored.wall_ms(), ticket, ttl_ms, MAX_COUNT, wanted, is_undo, list(sent.values()), prefetch)
        asked_s = self.home.now_s()
        try:
            result = await operations.exchange(self._jobs(), request, self.timeout_s)
        except Exception as error:
            for claim, report in sent.items():
                claim.is_in_doubt = report.state != RUNNING
            if (sent or is_undo) and not isinstance(error, _TRANSIENT):
                self._drop_jobs(error)
            raise
        self._open_ticket = None
        self._has_ready = result.has_ready
        self._look_at_s = math.inf
        until_s = asked_s + SAFE_TTL_FRACTION * policy.ttl  # see `LeaseKeepalive`
        for (claim, report), is_accepted in zip(sent.items(), result.accepted, strict=True):
            self._on_answer(claim, report, bool(is_accepted), until_s)
        for number, (id, data, starts, tally, token, context) in enumerate(result.claimed):
            claim = Claim(self.home, ticket, until_s, id, data, starts, Tally.decode(tally), token, context)
            claim.era = self.home.era
            claim.is_prefetched = number >= wanted
            self._accept(claim, asked_s)
        self._serve_prefetched()
        self._adjust_standby(result, was_only_claim=bool(wanted) and not sent)
        if result.stray_key is not None:
            await self._refuse(stored.stray_key_error(result.stray_key))
        elif policy.is_pool and 1 < len(result.claimed) < wanted and not result.has_ready:
            await self.home.loop.sleep(LINGER_S)

    def _on_answer(self, claim: Claim, report: Report, is_accepted: bool, until_s: float) -> None:
        if self._reports.get(claim) is report:  # otherwise a newer one is waiting
            del self._reports[claim]
        if report.state == RUNNING:
            if is_accepted:
                claim.until_s = until_s
            else:
                claim.lose()
            self._let_begin(claim)
            return
        if report.state == DEAD and (is_accepted or claim.is_in_doubt):
            self._warn_of_dead_letter(claim.id, report.error)
        if report.state == FINISHED and not is_accepted and self.group.is_stopping:
            self._reports[claim] = claim.refund_report()  # this report may have replaced the refund
        error: Exception | None = None
        if not is_accepted and claim.is_in_doubt:
            error = OutcomeUnknown("the job's outcome was sent, but its result did not arrive")
        elif not is_accepted:
            error = JobLost(self.policy.name, claim.id.decode())
        if claim.reply is not None:
            claim.reply.send(error)
        elif isinstance(error, JobLost) and report.state == FINISHED:
            logger.warning("{}", error)

    def _accept(self, claim: Claim, asked_s: float) -> None:
        has_crashed = claim.note_crash()
        if (report := self._reason_not_to_run(claim)) is not None:
            self._reports[claim] = report
            return
        self.group.held.add((self.policy.name, claim.id))
        if claim.is_suspect:
            self.group.suspect = claim
        self._has_warned = False
        self._running[claim] = asked_s + self.policy.ttl / 3
        if (limit_s := self.policy.warn_after) is not None:
            warn = partial(self._warn, claim.id, f"is still running after {limit_s:g} s, the queue's warn_after")
            claim.timers.append(self.home.loop.call_later(limit_s, warn))
        if claim.is_prefetched:
            self.prefetched.add(claim)
        else:
            self._hand_out(claim, must_store=has_crashed or claim.is_suspect)

    def _hand_out(self, claim: Claim, *, must_store: bool = False) -> None:
        taker, _ = self._takers.popitem(last=False)
        self._late.pop(taker, None)
        taker.claim = claim
        claim.holders = taker.holders
        claim.on_stored = taker.reply.send
        if must_store:
            self._reports[claim] = claim.running_report(self.policy)  # the job may kill this process at once
        else:
            self._let_begin(claim)

    def _serve_prefetched(self) -> None:
        while self._takers and (claim := self.prefetched.take()) is not None:
            self._hand_out(claim)

    def _return_prefetched(self) -> None:
        for claim in self.prefetched.clear():
            self.put_back(claim)

    def _reason_not_to_run(self, claim: Claim) -> Report | None:
        """Return the report with which a new claim ends at once, if it does."""
        group = self.group
        if group.is_stopping or claim.lose_if_overdue() or not (self._takers or claim.is_prefetched):
            return claim.refund_report()
        if claim.is_suspect and claim.attempt > self.policy.attempts:
            return claim.abandoned_report()
        if (self.policy.name, claim.id) in group.held or (claim.is_suspect and group.suspect is not None):
            return claim.refund_report(POSTPONE_S)
        return None

    def _let_begin(self, claim: Claim) -> None:
        if claim.on_stored is not None:
            begin, claim.on_stored = claim.on_stored, None
            claim.begin_by_s = self.home.now_s() + self.policy.ttl / 6
            begin()

    def _adjust_standby(self, result: Exchanged, *, was_only_claim: bool) -> None:
        if result.claimed:
            self._is_standby = False
            self._standby_s = max(self._standby_s / 2, MIN_STANDBY_S)
        elif was_only_claim and not result.has_ready:
            self._is_standby = True
            self._standby_s = min(2 * self._standby_s, MAX_STANDBY_S)

    # Errors

    async def _recover(self, error: Exception) -> None:
        if isinstance(error, _TRANSIENT):
            self._answer(list(self._late), error)
            await self._pause(error)
        else:
            await self._refuse(error)

    async def _refuse(self, error: Exception) -> None:
        """Pass a lasting error to the callers of `take`. A pool has no caller, so it keeps trying."""
        if not self.policy.is_pool:
            self._answer(list(self._takers), error)
        await self._pause(error)

    async def _pause(self, error: Exception) -> None:
        if self._takers and not (self._has_warned or self.home.has_failed):
            self._has_warned = True
            logger.warning("still waiting for a job of the queue {!r}: {}", self.policy.name, error)
        if self._has_work():
            await self.home.loop.sleep(min(RETRY_S, self.policy.ttl / 20))

    def _give_up(self, error: Exception) -> None:
        self._drop_jobs(error)
        self._answer(list(self._takers), error)

    def _drop_jobs(self, error: Exception) -> None:
        """Forget all claims. Their jobs return to the queue when their leases expire."""
        self.prefetched.clear()
        for claim in list(self._running):
            self._release(claim)
        for claim in self._reports:
            if claim.reply is not None:
                claim.reply.send(OutcomeUnknown(f"the job's outcome was not confirmed: {error}"))
        self._reports.clear()
        self._open_ticket = None

    # Bookkeeping

    def _jobs(self) -> StoredJobs:
        return StoredJobs(self.home.connect(), self.policy.name)

    def _answer(self, takers: Iterable[Taker], error: Exception | None = None) -> None:
        for taker in takers:
            self._takers.pop(taker, None)
            self._late.pop(taker, None)
            taker.reply.send(error)

    def _count_interruption(self, claim: Claim) -> None:
        self.finish(claim, self._interrupted[claim], None, backs_off=False)

    def _end(self, claim: Claim, report: Report | None) -> None:
        self._release(claim)
        if report is not None:
            self._reports[claim] = report
        self.wake()

    def _release(self, claim: Claim) -> None:
        claim.lose()
        self._let_begin(claim)  # its worker finds it lost, and asks for another
        del self._running[claim]
        self.group.held.remove((self.policy.name, claim.id))
        if self.group.suspect is claim:
            self.group.suspect = None
        self._interrupted.pop(claim, None)
        while claim.timers:
            claim.timers.pop()()

    def _warn_of_dead_letter(self, id: bytes, error: bytes) -> None:
        self._warn(id, f"is a dead letter: {error.decode()}")

    def _warn(self, id: bytes, what: str) -> None:
        logger.warning("job {} of the queue {!r} {}", id.decode(), self.policy.name, what)
