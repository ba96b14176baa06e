"""A schedule in every worker, on hosts whose wall clocks differ and jump (contract H13)."""

from dataclasses import dataclass
from functools import partial

from quorate.member.schedule import GRACE_S, POLICIES, Schedule
from quorate.member.timetables import Every
from quorate.transport_sim.service.workload import Workload
from quorate.transport_sim.workloads.member_ports import JobFailed
from quorate.transport_sim.world.checker_state import InvariantError

START_MS = 1_800_000_000_000


@dataclass
class Run:
    worker: object
    at_ms: int
    token: int
    finished_s: float | None = None  # unless its tenure ended first
    returned_ms: int | None = None


class Schedules(Workload):
    def __init__(self, service):
        super().__init__(service)
        rng = service.rng.fork("schedules")
        self._missed = rng.pick(POLICIES)
        self._interval_ms = rng.pick((250, 700))
        self._offsets_ms = {site: rng.pick((0, 0, -300, 300)) for site in service.sites.values()}
        self._runs = []
        self._ending_ms = None
        self._readings = set()  # each worker's latest due tick, whenever it has read its clock
        self._jumped_s = 0

    def begin(self, worker):
        timetable = Every(self._interval_ms / 1000)
        tick = partial(self._tick, worker)
        schedule = Schedule(
            tick, timetable, "job", self._missed, worker.jobs, worker.calls, partial(self._read, worker)
        )
        worker.jobs.add(schedule)

    def before_step(self):
        rng = self.service.step_rng.fork(" schedules")
        site = rng.pick(list(self._offsets_ms))
        jump_ms = rng.pick((-600, 1500))
        if "clock-jump" in self.service.plan.kinds and rng.strikes("clock-jump", 0.15):
            self._offsets_ms[site] += jump_ms
            self._jumped_s = self.service.now_s()
        if rng.happens(0.5):  # so that the fault strikes around a claim or a record
            site = self._runs[-1].worker.site if self._runs else site
            self.service.run(-self._wall_ms(site) % self._interval_ms / 1000)

    def why_not_done(self):
        self._ending_ms = self._ending_ms or min(map(self._wall_ms, self._offsets_ms))
        return None if max(self._finished(), default=0) > self._ending_ms else "the schedule has not caught up"

    def check(self):
        finished = self._finished()
        ticks = range(min(finished), max(finished), self._interval_ms)
        owed = {run.at_ms for run in self._runs if run.at_ms < max(finished)}
        if skipped := owed.union(ticks if self._missed == "all" else ()) - finished:
            raise InvariantError("H13", f"the ticks {sorted(skipped)} never finished, with missed={self._missed}")
        self.service.seen["ticks skipped"] += len(set(ticks) - finished)

    def _finished(self):
        return {run.at_ms for run in self._runs if run.finished_s}

    def _wall_ms(self, site):
        return START_MS + int(1000 * self.service.now_s()) + self._offsets_ms[site]

    def _read(self, worker):
        now_ms = self._wall_ms(worker.site)
        self._readings.add(now_ms - now_ms % self._interval_ms)
        return now_ms

    async def _tick(self, worker, tick):
        run = Run(worker, round(1000 * tick.at.timestamp()), tick.token)
        worker.service.log(f"{worker} runs the tick {run.at_ms - START_MS} with the token {tick.token}")
        self._check_start(run)
        self._runs.append(run)
        await worker.jobs.pause(tick, 0 if self.service.is_ending else worker.rng.pick((0, 0, 0.05, 0.05, 0.9)))
        run.finished_s = None if tick.lost else self.service.now_s()
        run.returned_ms = self._wall_ms(worker.site)
        worker.reach("job")
        if worker.rng.happens(0.1):
            raise JobFailed

    def _check_start(self, run):
        self.service.seen["ticks"] += 1
        if run.at_ms > max(self._readings) or (self._missed != "all" and run.at_ms not in self._readings):
            raise InvariantError("H13", f"{run} is early, or was never the latest that was due")
        for other in self._runs:
            if other.token == run.token and (other.returned_ms is None or other.at_ms >= run.at_ms):
                raise InvariantError("H13", f"{run} overlaps or repeats {other}")
            if other.at_ms == run.at_ms:
                self.service.seen["ticks that run again"] += 1
                if other.finished_s and not self._may_be_unrecorded(other):
                    raise InvariantError("H13", f"{run} repeats {other} without a failure")
        before = next((other for other in reversed(self._runs) if other.token == run.token), None)
        if before is not None and before.finished_s > self._jumped_s:
            self._check_policy(before, run)

    def _check_policy(self, before, run):
        """Compare two ticks of one tenure. Only in a gentle run does the next begin promptly."""
        interval_ms = self._interval_ms
        free_ms = before.returned_ms
        latest_ms = free_ms - free_ms % interval_ms
        first_ms = {"all": 0, "one": latest_ms, "none": free_ms + -free_ms % interval_ms}[self._missed]
        first_ms = max(first_ms, before.at_ms + interval_ms)
        is_prompt = (
            self.service.plan.is_gentle
            and self.service.buffer_bytes > 10_000
            and 0 < free_ms - latest_ms < interval_ms - 400
        )
        if run.at_ms < first_ms or (is_prompt and run.at_ms > first_ms):
            raise InvariantError("H13", f"{run} follows {before}, with missed={self._missed}")

    def _may_be_unrecorded(self, run):
        has_waited = self.service.now_s() >= run.finished_s + GRACE_S - 1
        return has_waited and (not run.worker.is_open or not self.service.plan.is_gentle)
