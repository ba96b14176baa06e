"""Random runs of a schedule."""

import pytest

from tests.workers.schedules import Schedules
from tests.workers.workers import Workers
from tests.workloads import check_reached


@pytest.mark.contract("H13")
@pytest.mark.long
def test_ticks_run_as_their_policy_says_under_all_faults():
    check_reached({"ticks skipped", "ticks that run again"}, 80, Workers, Schedules)
