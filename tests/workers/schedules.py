"""Schedules in the workers, on hosts whose wall clocks differ and jump (contract H13).

Some ticks raise, in one attempt or in all. Some ignore `lost`, and some write to a receiver that fences them and
the leader-only jobs with one field.
"""

from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from types import SimpleNamespace
from unittest.mock import patch

from quorate.member.schedule import POLICIES, Schedule
from quorate.member.ticks import claim, scheduler
from quorate.member.ticks.board import TOKEN
from quorate.member.ticks.runner import Ticks
from quorate.member.timetables import Every
from quorate.raft.machines import kv_commands, kv_ranges
from quorate.runtime.schedules import PREFIX, Progress
from quorate.transport_sim.workloads.member_ports import JobFailed
from quorate.transport_sim.world.checker_state import InvariantError
from tests.service.workload import Step, Workload
from tests.workers.workers import Workers

START_MS = 1_800_000_000_000
TTL_S = 2.5  # so that faults outlast it, and runs stay short
GRACE_S = 0.5
ATTEMPTS = 3
PAUSES_S = (0.1, 0.2, 0.05)


def declare(worker, wall_ms, functions, seconds, missed="one", grace=GRACE_S):
    """Do what `Member.every` does, for each of these functions by name."""
    ticks = Ticks(worker.jobs, worker.lifecycle, wall_ms, lambda: worker.name)
    for name, function in functions.items():
        ticks.add(Schedule(function, Every(seconds), wall_ms, name=name, missed=missed, grace=grace, warn_after=None))


@dataclass
class Run:
    worker: object
    name: str
    at_ms: int
    tick: object = field(repr=False)
    token: int | None = None  # if it has read one
    finished_s: float | None = None  # unless it raised, stopped early, or was fenced off
    returned_ms: int | None = None
    has_failed: bool = False

    @property
    def is_running(self):
        return self.worker.is_alive and self.returned_ms is None

    @property
    def is_lost(self):
        return self.tick.lost._claim.is_lost()  # `is_set` would count as the function's look


class Schedules(Workload):
    def __init__(self, service):
        super().__init__(service)
        rng = service.rng.fork("schedules")
        self._missed = rng.pick(POLICIES)
        self._interval_ms = rng.pick((500, 900))
        self._offsets_ms = {site: rng.pick((0, 0, -300, 300)) for site in service.sites.values()}
        self._runs = {"common": [], "rare": []}
        self._rare_share = rng.pick((0, 0, 0.5))  # of the workers, which declare the second schedule
        self._declared = {}
        self._given_up = set()
        self._doomed = set()  # the ticks that raise in every further attempt
        self._ending_ms = None
        self._readings = set()  # each worker's latest due tick, whenever it has read its clock
        self._jumped_s = 0
        self._highest_token = 0
        self._stored_token = None
        self._leads = {}
        self._special = None  # what a step has the ticks of "common" do instead
        self._is_fenced = rng.happens(0.5)
        service.enter_context(patch.multiple(claim, TTL_S=TTL_S, PAUSES_S=PAUSES_S))
        log = SimpleNamespace(error=self._note_giving_up, warning=lambda *_: None)
        service.enter_context(patch.object(scheduler, "logger", log))

    def begin(self, worker):
        names = ["common", "rare"] if worker.rng.happens(self._rare_share) else ["common"]
        functions = {name: partial(self._tick, worker, name) for name in names}
        declare(worker, partial(self._read, worker), functions, self._interval_ms / 1000, self._missed)
        self._declared[worker] = [] if worker.is_guest else names
        if self._is_fenced:
            worker.jobs.add(partial(self._lead, worker))

    # Steps

    def steps(self):
        workloads = self.service.plan.workloads
        is_calm = Workers in workloads and not any(each.has_harsh_steps for each in workloads)
        if not is_calm or self.service.buffer_bytes <= 10_000:  # these steps rely on prompt writes
            return []
        poison = [Step("crash", self._poison)] if self.service.step_rng.fork(" poison").happens(0.2) else []
        return [Step("rolling-restart", self._stop_holder), *poison]

    def before_step(self):
        rng = self.service.step_rng.fork(" schedules")
        site = rng.pick(list(self._offsets_ms))
        jump_ms = rng.pick((-600, 1500))
        if "clock-jump" in self.service.plan.kinds and rng.strikes("clock-jump", 0.15):
            self._offsets_ms[site] += jump_ms
            self._jumped_s = self.service.now_s()
        if rng.happens(0.5):  # so that the fault strikes around a claim or a record
            runs = self._runs["common"]
            site = runs[-1].worker.site if runs else site
            self.service.run(-self._wall_ms(site) % self._interval_ms / 1000)

    def _stop_holder(self):
        """Close a worker during a long tick. Its attempt must come back, unless the member is disturbed meanwhile."""
        service = self.service
        held = []

        async def hold(run):
            self._special = None
            held.append(run)
            await run.tick.lost.wait()

        service.settle()
        self._special = hold
        service.expect("H13", lambda: not held and "no tick begins")
        (run,) = held
        worker = run.worker
        leader = service.cluster.leader()
        if not worker.is_open or run.is_lost or leader is None:
            return
        before = (leader, leader.starts, worker.site.holder)
        worker.close()
        for _ in range(20):
            service.run(0.05)
            if before != (service.cluster.leader(), leader.starts, worker.site.holder) or not worker.is_alive:
                return
            stored = Progress.decode(leader.machine.store.read(kv_commands.get(PREFIX + b"common")).value)
            if stored.attempts < run.tick.attempt or not stored.holder.startswith(f"{worker}/"):
                service.seen["attempts that a stop gives back"] += 1
                return
            if not stored.is_running:
                raise InvariantError("H13", f"a graceful stop has used an attempt of {run}: {stored}")

    def _poison(self):
        """Have one tick kill each worker that runs it."""
        service = self.service
        runs = []

        async def kill(run):
            runs.append(run)
            if run.at_ms != runs[0].at_ms:
                self._special = None
            elif len(runs) > ATTEMPTS:
                raise InvariantError("H13", f"a tick is not given up: {runs}")
            else:
                run.worker.kill()
                await run.tick.lost.wait()

        def why_not_over():
            service.settle()
            return self._special and "the schedule does not get past a tick that kills"

        service.settle()
        self._special = kill
        service.expect("H13", why_not_over, 60)

    # Programs

    def _wall_ms(self, site):
        return START_MS + int(1000 * self.service.now_s()) + self._offsets_ms[site]

    def _read(self, worker):
        now_ms = self._wall_ms(worker.site)
        self._readings.add(now_ms - now_ms % self._interval_ms)
        return now_ms

    def _write(self, token):
        """The receiver: return whether it accepts a write."""
        self._highest_token = max(self._highest_token, token)
        return token == self._highest_token

    async def _lead(self, worker, lead):
        self._leads[worker] = lead
        self._write(lead.token)

    async def _tick(self, worker, name, tick):
        service = self.service
        rng = worker.rng
        run = Run(worker, name, round(1000 * tick.at.timestamp()), tick)
        special = self._special if name == "common" else None
        if self._is_fenced and not special and rng.happens(0.5):
            run.token = tick.token
        service.log(f"{worker} runs {name} {run.at_ms - START_MS}: attempt {tick.attempt}, token {run.token}")
        self._check_start(run)
        self._runs[name].append(run)
        seconds = 0 if service.is_ending else rng.pick((0, 0, 0.05, 0.05, 0.3, 1.1, 2))
        is_complete = True
        if special:
            await special(run)
            is_complete = not tick.lost
        elif rng.happens(0.5):
            is_complete = not await tick.lost.wait(seconds)
        else:
            await worker.loop.sleep(seconds)
        if run.token is not None and not self._write(run.token):
            service.seen["ticks that are fenced off"] += 1
            is_complete = False
        if not service.is_ending and rng.happens(0.05):
            self._doomed.add((name, run.at_ms))
        run.has_failed = (name, run.at_ms) in self._doomed or rng.happens(0.1)
        run.finished_s = service.now_s() if is_complete and not run.has_failed else None
        run.returned_ms = self._wall_ms(worker.site)
        worker.reach("job")
        if run.has_failed:
            raise JobFailed

    # Checks

    def _note_giving_up(self, message, tick, attempts):
        _, _, at, *_, name = tick.split()
        self._given_up.add((name, round(1000 * datetime.fromisoformat(at).timestamp())))
        self.service.seen["ticks given up"] += 1
        if attempts != ATTEMPTS:
            raise InvariantError("H13", message.format(tick, attempts))

    def _ended(self, name):
        finished = {run.at_ms for run in self._runs[name] if run.finished_s}
        return finished | {at_ms for each, at_ms in self._given_up if each == name}

    def why_not_done(self):
        self._ending_ms = self._ending_ms or min(map(self._wall_ms, self._offsets_ms))
        for worker in self.service.workers:
            lead = self._leads.get(worker)
            if lead is not None and not lead.lost and lead.token < self._highest_token:
                return f"ticks have fenced off the leader-only job of {worker}"
            for name in self._declared.get(worker, ["common"]):
                if max(self._ended(name), default=0) <= self._ending_ms:
                    return f"the schedule {name} has not caught up"
        return self._why_token_changes()

    def _why_token_changes(self):
        leader = self.service.cluster.leader()
        if leader is None or leader.is_witness:
            return "no member with a store leads"
        before = self._stored_token
        _, self._stored_token, _ = leader.machine.store.read(kv_ranges.between(TOKEN, TOKEN + b"\0", 1)).value
        return before != self._stored_token and "the shared token is written again and again"

    def check(self):
        for name, runs in self._runs.items():
            ended = self._ended(name)
            last_ms = max(ended, default=0)
            ticks = range(min(ended, default=0), last_ms, self._interval_ms)
            owed = {run.at_ms for run in runs if run.at_ms < last_ms}
            if skipped := owed.union(ticks if self._missed == "all" else ()) - ended:
                raise InvariantError("H13", f"{name} never finished {sorted(skipped)}, with missed={self._missed}")
            self.service.seen["ticks skipped"] += len(set(ticks) - ended)
            self._check_failures(name)

    def _check_failures(self, name):
        """The store shows each tick that it has got past, although no run has finished it."""
        store = self.service.cluster.leader().machine.store
        stored = Progress.decode(store.read(kv_commands.get(PREFIX + name.encode())).value)
        if stored is None:
            return
        runs = [run for run in self._runs[name] if run.at_ms <= stored.last_ms]
        failed = {run.at_ms for run in runs} - {run.at_ms for run in runs if run.finished_s}
        given_up = {at_ms for each, at_ms in self._given_up if each == name}
        if not len(failed) <= stored.failures <= len(given_up) or stored.failed_ms < max(failed, default=0):
            raise InvariantError("H13", f"{name} has failed at {sorted(failed)}, but stores {stored}")

    def _check_start(self, run):
        service = self.service
        site = run.worker.site
        runs = self._runs[run.name]
        service.seen["ticks" if service.cluster.leader() is site.host else "ticks on a follower"] += 1
        if run.at_ms > max(self._readings) or (self._missed != "all" and run.at_ms not in self._readings):
            raise InvariantError("H13", f"{run} is early, or was never the latest that was due")
        has_state = site.runtime is not None and site.runtime.node.has_replayed and not site.host.is_witness
        if has_state and site.holder is run.worker and site.host.machine.store.revision < run.tick.claim_token:
            raise InvariantError("H13", f"{run} begins before its process has applied its claim")
        for other in runs:
            if other.is_running and (other.worker is run.worker or not other.is_lost):
                raise InvariantError("H13", f"{run} overlaps {other}")
            if other.is_running and run.token and other.token and run.token <= other.token:
                raise InvariantError("H13", f"{run} does not fence off {other}")
        if runs:
            self._check_sequence(runs[-1], run)

    def _check_sequence(self, before, run):
        service = self.service
        if run.at_ms < before.at_ms or run.tick.claim_token <= before.tick.claim_token:
            raise InvariantError("H13", f"{run} goes back behind {before}")
        if run.at_ms == before.at_ms:
            service.seen["ticks that run again"] += 1
            is_undisturbed = service.plan.is_gentle and service.buffer_bytes > 10_000 and before.worker.is_open
            if before.finished_s and is_undisturbed and before.token is None:
                raise InvariantError("H13", f"{run} repeats {before} without a failure")
            if before.has_failed:
                service.seen["ticks that raise and run again"] += 1
                if is_undisturbed and before.token is None and run.tick.attempt <= before.tick.attempt:
                    raise InvariantError("H13", f"{before} has raised without using an attempt")
        elif before.worker is run.worker and (before.finished_s or 0) > self._jumped_s:
            self._check_policy(before, run)

    def _check_policy(self, before, run):
        """Compare two ticks of one worker. A host whose clock is behind may have claimed the second one first."""
        free_ms = before.returned_ms - self._offsets_ms[run.worker.site] + min(self._offsets_ms.values())
        first_ms = {"all": 0, "one": free_ms - free_ms % self._interval_ms, "none": free_ms}[self._missed]
        if run.at_ms < first_ms and (before.name, before.at_ms) not in self._given_up:
            raise InvariantError("H13", f"{run} follows {before}, with missed={self._missed}")
