"""Schedules on one calm member, whose every call, request and log line must have a cause and be on time (H13).

`Schedules` checks safety amid random faults, where any delay has an excuse. Here ticks are rare, and idle time is
cheap, so that leases and timeouts have their real lengths.
"""

from asyncio import CancelledError
from collections import Counter
from contextlib import contextmanager
from functools import partial
from itertools import count
from unittest.mock import patch

from quorate.member.changes import Changes
from quorate.member.lifecycle import Lifecycle
from quorate.member.schedule import Schedule
from quorate.member.ticks import scheduler, steward
from quorate.member.ticks.board import CLAIMS, OFFERS, TOKEN, Offer, SharedToken
from quorate.member.ticks.runner import Ticks
from quorate.member.timetables import Every
from quorate.raft.errors import QuorateError
from quorate.raft.machines import kv_ranges
from quorate.runtime.schedules import PREFIX, Progress
from quorate.transport_sim.world.checker_state import InvariantError
from tests.crons.ports import HostJobs, TappedCalls, served
from tests.service.worker import Worker
from tests.service.workload import Workload
from tests.support.drills import happens_within
from tests.workers.schedules import START_MS
from tests.workers.scripts import drawn, result, until_ready
from tests.workers.user_log import UserLog

KEY = PREFIX + b"job"
INTERVAL_S = 1000
GRACE_S = 3
PROMPT_S = 0.08  # for a few writes
MIN_PAUSE_S = 0.4  # after a request has failed


def require(condition, otherwise):
    if not condition:
        raise InvariantError("H13", otherwise)


@contextmanager
def scheduling(seed):
    """Yield the workload, and a new program that has declared the schedule "job". Nothing may be left behind."""
    with drawn(seed, 1, Crons) as service:
        (crons,) = service.workloads
        yield crons, crons.launch("job")
        crons.clean_up()


class Program(Worker):
    def _create_member(self, settings):
        self.jobs = HostJobs(settings, self.loop)
        self.lifecycle = Lifecycle(settings, None, self.jobs, Changes(), lambda: None, self.ports)

    def on_over(self):
        if not self.is_closing:  # otherwise the process stays
            super().on_over()

    def _end_jobs(self):
        super()._end_jobs()
        while self.jobs.tasks:
            self.jobs.tasks.pop().coroutine.close()


class Call:
    """A call of a scheduled function, which lasts until a drill ends it. It swallows a cancellation, and returns."""

    def __init__(self, program, tick):
        self.program = program
        self.tick = tick
        self.has_returned = False
        self.swallows = (CancelledError,)
        self._outcome = program.loop.future()

    def end(self, error=None, *, after=None):
        """Have it raise an error, or return, at once or after awaiting a function."""
        self._outcome.answer(error, after)

    async def run(self):
        try:
            if last_step := await self.program.loop.outcome(self._outcome, None):
                await last_step()
        except self.swallows:
            pass
        finally:
            self.has_returned = True


class Crons(Workload):
    """Runs alone.

    Attributes:
        owner: runs the member, and only the first tick.
        sent: counts the requests by kind, and the readings of the wall clock.
    """

    @classmethod
    def prepare(cls, plan, rng):
        plan.config = {"election_timeout_ms": 4000, "heartbeat_interval_ms": 1000}
        plan.is_deployed = False

    def __init__(self, service):
        super().__init__(service)
        self.run = service.run
        self.log = UserLog(service)
        self.sent = Counter()
        self.offset_ms = 86_400_000  # all schedules have a tick at `START_MS`, so the clock must not go back to that
        self.owner = None
        (self._site,) = service.deployed_sites
        self._site.worker_type = Program
        self._calls = []  # that no drill has expected yet
        self._claim_token = 0
        self._fates = {}
        self._failed_s = {}
        service.buffer_bytes = 1 << 17
        service.pipe_us = 100
        service.enter_context(patch.object(steward, "SystemWall", lambda: self))
        for module in (scheduler, steward):
            service.enter_context(patch.object(module, "AsyncKeyValueCalls", partial(TappedCalls, self._tap)))

    def start(self):
        self.owner = self.launch("job")
        self.finish_tick(self.begin_tick(self.owner))
        self.clean_up()

    def clean_up(self):
        self._fates.clear()
        programs = self._site.workers
        self.run(0.55)
        for program in programs:
            self.stop(program)
        self.stay_quiet(1.1, readings=0)
        self.log.require_empty("H13")
        require(not result(self.owner, self.owner.calls.leases()), "a lease is left behind")
        for program in programs:
            require(not program.jobs.tasks, f"{program} leaves a task behind")
            if program is not self.owner:
                program.kill()
        for key in [*self.stored(PREFIX), *self.stored(OFFERS)]:
            self.write(key, None)

    # Actions

    def launch(self, *names, **options):
        program = self._site.start()
        ids = (f"{program}-{number}" for number in count())
        program.ticks = Ticks(program.jobs, program.lifecycle, self._read_clock, ids.__next__)
        until_ready(self.service)
        for name in names:
            self.declare(program, name, **options)
        self.run(0.3)
        return program

    def declare(self, program, name, seconds=INTERVAL_S, missed="one"):
        async def function(tick):
            call = Call(program, tick)
            self._calls.append(call)
            await call.run()

        options = {"name": name, "missed": missed, "grace": GRACE_S, "warn_after": None}
        program.ticks.add(Schedule(function, Every(seconds), self.wall_ms, **options))

    def write(self, key, value):
        calls = self.owner.calls
        self._complete(self.owner, partial(calls.put, key, value.encode()) if value else partial(calls.delete, key))

    def inject(self, kind, fates):
        """Decide what becomes of the next requests of a kind."""
        self._fates[kind] = iter(fates)

    def make_due(self):
        """Set the clock forward, and run until just before the next tick."""
        ahead_ms = self.service.step_rng.between(1200, 1800)
        self.offset_ms += self.progress.next_ms - ahead_ms - self.wall_ms()
        self.run((ahead_ms - 2) / 1000)

    def begin_tick(self, program):
        self.make_due()
        return self.expect_call(program)

    def finish_tick(self, call, after_s=0):
        call.end()
        self.expect("a record", lambda: self.progress.last_ms == 1000 * call.tick.at.timestamp(), after_s)
        require(not self.progress.has_failed, f"a tick that has returned leaves {self.progress}")
        require(not self.stored(CLAIMS), "a claim outlasts its tick")
        self.run(PROMPT_S)

    def stop(self, program, after_s=0, slack_s=0):
        self._complete(program, program.jobs.drain_ticks, after_s, slack_s)

    def _complete(self, program, function, after_s=0, slack_s=0):
        results = []

        async def run():
            results.append(await function())

        program.loop.spawn(run)
        self.expect(f"the return of a call in {program}", lambda: results, after_s, slack_s)

    # Observations

    def stored(self, prefix):
        query = kv_ranges.between(prefix, kv_ranges.after_prefix(prefix), 100)
        _, items, _ = self._site.host.machine.store.read(query).value
        return {key: value for key, value, *_ in items}

    @property
    def progress(self):
        return Progress.decode(self.stored(KEY).get(KEY))

    @property
    def shared(self):
        return SharedToken.decode(self.stored(TOKEN).get(TOKEN))

    @property
    def offers(self):
        return sorted(Offer.decode(*item) for item in self.stored(OFFERS).items())

    def expect(self, what, has_happened, after_s=0, slack_s=0):
        """Require that something happens after this time, or up to `slack_s` later."""
        if after_s:
            self.run(after_s - PROMPT_S)
            require(not has_happened(), f"{what} comes before {after_s} s have passed")
            slack_s += PROMPT_S
        is_on_time = happens_within(self.service, slack_s + PROMPT_S, has_happened)
        require(is_on_time, f"{what} is overdue, and was expected after {after_s} s")

    def expect_call(self, program, after_s=0, slack_s=0, *, attempt=1):
        self.expect(f"a tick in {program}", lambda: self._calls, after_s, slack_s)
        call = self._calls.pop()
        require((call.program, call.tick.attempt) == (program, attempt), f"{call.program} runs {call.tick}")
        require(call.tick.claim_token > self._claim_token, f"the claim token of {call.tick} has not grown")
        self._claim_token = call.tick.claim_token
        return call

    def expect_lines(self, words, times=1):
        self.log.take("H13", words, times, times)

    @contextmanager
    def sending(self, **limits):
        """Require that a block causes at most so many requests of these kinds."""
        before = self.sent.copy()
        yield
        sent = self.sent - before
        require(all(sent[kind] <= limit for kind, limit in limits.items()), f"{sent} exceeds {limits}")

    def stay_quiet(self, seconds, **limits):
        before = self.sent.copy()
        with self.sending(**limits):
            self.run(seconds)
        unexpected = (self.sent - before).keys() - {"readings", *limits}
        require(not unexpected, f"requests are sent without a cause: {sorted(unexpected)}")
        require(not self._calls, "a function is called without a cause")

    # Ports

    def wall_ms(self):
        return START_MS + int(1000 * self.service.now_s()) + self.offset_ms

    def _read_clock(self):
        self.sent["readings"] += 1
        return self.wall_ms()

    async def _tap(self, calls, kind, send):
        now_s = self.service.now_s
        self.service.log(f"request: {kind}")
        self.sent[kind] += 1
        if kind != "lease" and (calls, kind) in self._failed_s:
            require(now_s() - self._failed_s[calls, kind] > MIN_PAUSE_S, f"a failed {kind} request is repeated at once")
        fate = next(self._fates.get(kind, iter(())), served)
        try:
            return await fate(calls.loop, send)
        except QuorateError:
            self._failed_s[calls, kind] = now_s()
            raise
