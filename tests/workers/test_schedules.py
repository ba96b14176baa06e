"""Schedules in the simulator: random runs, and scripted ones with the default timeouts."""

from functools import partial

import pytest

from quorate.member.ticks.board import OFFERS
from quorate.raft.errors import QuorateError
from quorate.runtime.schedules import schedules_in
from quorate.transport_sim.workloads.member_ports import JobFailed
from tests.workers.releases import First, Second
from tests.workers.schedules import START_MS, Schedules, declare
from tests.workers.scripts import result, scripted, start, until_ready
from tests.workers.workers import Workers
from tests.workloads import check_reached

pytestmark = pytest.mark.contract("H13")


class Fleet:
    """Workers with one schedule. `runs` has each call's worker and tick."""

    def __init__(self, service):
        self.service = service
        self.runs = []
        self.seconds = 0  # that a call takes
        self.then = None  # what it awaits afterwards, given its worker and its tick

    def start(self, host="n1", release=First, every=1, ahead_ms=0, **options):
        worker = start(self.service.sites[host], release)
        wall_ms = lambda: START_MS + ahead_ms + int(1000 * self.service.now_s())  # noqa: E731
        declare(worker, wall_ms, {"job": partial(self._tick, worker)}, every, **options)
        return worker

    def next(self):
        count = len(self.runs)
        self.service.expect("H13", lambda: len(self.runs) == count and "no tick begins")
        return self.runs[count]

    def workers_during(self, seconds):
        self.runs.clear()
        self.service.run(seconds)
        return {worker for worker, _ in self.runs}

    def attempts_at(self, tick):
        """Wait for a later tick, and return the `attempt` of each run of this one."""
        self.service.expect("H13", lambda: self.runs[-1][1].at <= tick.at and "no later tick begins", 120)
        return [each.attempt for _, each in self.runs if each.at == tick.at]

    def outage(self, seconds):
        """Cut all members off from each other."""
        self.service.network.partition(*([id] for id in self.service.sites))
        self.service.run(seconds)
        self.service.network.heal()

    @property
    def status(self):
        (shown,) = schedules_in(self.service.cluster.leader().machine.store)
        return shown

    async def _tick(self, worker, tick):
        self.runs.append((worker, tick))
        await worker.loop.sleep(self.seconds)
        if self.then is not None:
            await self.then(worker, tick)


async def fail(worker, tick):
    raise JobFailed


async def write(worker, tick):
    try:
        await worker.calls.put(f"done/{tick.at}", "")
    except QuorateError:
        raise JobFailed from None


def start_everywhere(fleet, **options):
    for host in fleet.service.sites:
        fleet.start(host, **options)
    until_ready(fleet.service)


@pytest.fixture
def fleet(request):
    with scripted(getattr(request, "param", 1), machine=First) as service:
        yield Fleet(service)


@pytest.mark.parametrize(("missed", "later_s"), [("all", 1), ("one", 3), ("none", 4)])
def test_ticks_during_a_long_run_follow_the_policy(fleet, missed, later_s):
    fleet.start(missed=missed)
    fleet.next()
    fleet.seconds = 3.5
    _, long = fleet.next()
    _, following = fleet.next()

    assert (following.at - long.at).total_seconds() == later_s


@pytest.mark.parametrize("end", ["close", "kill"])
def test_latest_process_with_the_code_in_force_runs_the_ticks(fleet, end):
    shell, older, newest = (fleet.start() for _ in range(3))
    fleet.start(release=Second)
    fleet.next()
    assert fleet.workers_during(3.5) == {newest}  # until between two ticks

    getattr(newest, end)()

    assert fleet.workers_during(4) == {older}
    assert len(result(shell, shell.calls.prefix(OFFERS)).items) == 1


def test_master_leaves_work_to_a_worker_for_as_long_as_it_has_one(fleet):
    master = fleet.start(ahead_ms=500)  # so it seems to have started last
    master.is_master = True
    worker = fleet.start()
    fleet.next()
    assert fleet.workers_during(3.5) == {worker}  # until between two ticks
    assert [each.lifecycle.leaves_work_to_others() for each in (master, worker)] == [True, False]

    worker.kill()

    assert fleet.workers_during(4) == {master}


@pytest.mark.parametrize("fleet", [3], indirect=True)
def test_tick_outlasts_the_leader_and_keeps_its_token(fleet):
    service = fleet.service
    for site in service.sites.values():
        start(site, First)
    until_ready(service)
    leader = service.cluster.leader().id
    fleet.seconds = 12
    fleet.start(min(service.sites.keys() - {leader}))
    _, first = fleet.next()
    token = first.token

    service.sites[leader].lose_power()

    _, second = fleet.next()
    assert (second.at > first.at, second.token) == (True, token)


def test_kill_during_the_grace_period_costs_no_attempt(fleet):
    fleet.seconds = 100
    start(fleet.service.sites["n1"], First)
    worker = fleet.start(grace=15)
    _, first = fleet.next()
    worker.close()
    fleet.service.run(1)
    worker.kill()
    fleet.start()

    _, second = fleet.next()
    assert (second.at, second.attempt) == (first.at, 1)
    assert second.token > first.token


def test_leaders_job_follows_the_token_of_a_tick_that_is_taken_over(fleet):
    leads = []

    async def job(lead):
        leads.append(lead)

    fleet.seconds = 100
    fleet.start().jobs.add(job)
    worker = fleet.start()
    _, first = fleet.next()
    assert first.token == leads[-1].token

    worker.kill()

    _, second = fleet.next()
    assert (second.at, second.attempt) == (first.at, 2)
    assert first.token < second.token == leads[-1].token


@pytest.mark.parametrize("fleet", [3], indirect=True)
@pytest.mark.parametrize("outage_s", [7, 40])
def test_tick_that_raises_in_an_outage_uses_one_attempt(fleet, outage_s):
    fleet.seconds = 0.5
    fleet.then = write
    start_everywhere(fleet, every=3, missed="all")
    _, tick = fleet.next()

    fleet.outage(outage_s)

    assert fleet.attempts_at(tick) == [1, 2]
    assert fleet.status["failures"] == 0


@pytest.mark.parametrize("fleet", [3], indirect=True)
def test_process_that_lives_through_an_outage_keeps_its_tick(fleet):
    fleet.seconds = 45
    start_everywhere(fleet)
    _, tick = fleet.next()

    fleet.outage(15)

    assert fleet.attempts_at(tick) == [1]


@pytest.mark.parametrize("fleet", [3], indirect=True)
def test_tick_that_an_outage_cuts_off_uses_no_attempt_three_times(fleet):
    """The limit ends a tick that causes the outage itself."""
    fleet.then = lambda worker, tick: tick.lost.wait()
    start_everywhere(fleet)
    attempts = [fleet.next()[1].attempt]

    for _ in range(4):
        fleet.outage(12)
        attempts.append(fleet.next()[1].attempt)

    assert attempts == [1, 1, 1, 1, 2]


def test_attempts_outlast_a_failure_of_five_seconds(fleet):
    fleet.then = fail
    fleet.start(every=20)
    _, tick = fleet.next()
    fleet.service.run(5)
    fleet.then = None

    assert fleet.attempts_at(tick) == [1, 2, 3]
    assert fleet.status["failures"] == 0


@pytest.mark.parametrize("missed", ["one", "none"])
def test_pauses_between_attempts_do_not_cost_the_next_tick(fleet, missed):
    fleet.then = fail
    fleet.start(every=2, missed=missed)
    _, tick = fleet.next()

    assert fleet.attempts_at(tick) == [1, 2, 3]
    assert (fleet.runs[-1][1].at - tick.at).total_seconds() == 2


def test_tick_that_is_given_up_stays_visible_after_later_ones_succeed(fleet):
    fleet.then = fail
    fleet.start(missed="all")
    _, tick = fleet.next()
    fleet.service.expect("H13", lambda: not fleet.status["failed"] and "the tick is not given up")
    fleet.then = None

    fleet.service.run(5)

    assert fleet.attempts_at(tick) == [1, 2, 3]
    status = fleet.status
    assert (status["failed"], status["failures"], status["last_failed"]) == (False, 1, tick.at.isoformat())


@pytest.mark.parametrize("attempt", [1, 3])
def test_tick_that_raises_just_before_its_process_stops_uses_no_attempt(fleet, attempt):
    """A program may close what its ticks use before it closes its member."""
    fleet.then = fail
    start(fleet.service.sites["n1"], First)
    worker = fleet.start(every=20)
    for _ in range(attempt):
        _, tick = fleet.next()
    fleet.service.run(0.3)
    worker.close()
    fleet.start(every=20)

    _, again = fleet.next()
    assert (again.at, again.attempt) == (tick.at, attempt)


def test_tick_that_raises_leaves_the_shared_token_alone(fleet):
    tokens = []

    async def read_token_and_fail(worker, tick):
        tokens.append(tick.token)
        raise JobFailed

    fleet.then = read_token_and_fail
    fleet.start()
    _, tick = fleet.next()

    assert fleet.attempts_at(tick) == [1, 2, 3]
    assert len(set(tokens)) == 1


@pytest.mark.long
def test_ticks_run_as_their_policy_says_under_all_faults():
    wanted = {
        "skipped",
        "that run again",
        "that raise and run again",
        "given up",
        "on a follower",
        "that are fenced off",
    }
    check_reached({"attempts that a stop gives back", *(f"ticks {each}" for each in wanted)}, 50, Workers, Schedules)
