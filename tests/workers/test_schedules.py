"""Random runs of a schedule."""

import pytest

from tests.workers.schedules import Schedules
from tests.workers.workers import Workers
from tests.workloads import seen_in


@pytest.mark.contract("H13")
@pytest.mark.long
def test_ticks_run_as_their_policy_says_under_all_faults():
    seen = seen_in(range(80), Workers, Schedules)

    assert {"ticks skipped", "ticks that run again"} <= set(seen)
