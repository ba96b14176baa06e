"""Schedules in the simulator: random runs, and scripted ones with the default timeouts."""

from functools import partial

import pytest

from quorate.member.ticks.board import OFFERS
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

    async def _tick(self, worker, tick):
        self.runs.append((worker, tick))
        await worker.loop.sleep(self.seconds)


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


@pytest.mark.long
def test_ticks_run_as_their_policy_says_under_all_faults():
    wanted = {"skipped", "that run again", "given up", "on a follower", "that are fenced off"}
    check_reached({"attempts that a stop gives back", *(f"ticks {each}" for each in wanted)}, 50, Workers, Schedules)
