"""Random runs of a schedule."""

from itertools import count, islice

import pytest

from quorate import Simulation
from tests.workers.schedules import Schedules
from tests.workers.workers import Workers
from tests.workloads import check_reached


@pytest.mark.contract("H13")
@pytest.mark.long
def test_ticks_run_as_their_policy_says_under_all_faults():
    check_reached({"ticks skipped", "ticks that run again"}, 80, Workers, Schedules)


@pytest.mark.contract("H13")
@pytest.mark.long
def test_next_tick_begins_promptly_in_gentle_runs():
    runs = (Simulation(seed, 1, seconds=15, workloads=[Workers, Schedules]) for seed in count())
    gentle = (run for run in runs if run.service.plan.is_gentle and run.service.buffer_bytes > 10_000)
    slow = (run for run in gentle if Schedules(run.service)._interval_ms > 400)  # faster ticks leave no slack to judge

    for run in islice(slow, 9):
        run.run().check()
