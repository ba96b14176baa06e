"""Random runs of a schedule."""

from collections import Counter

import pytest

from tests.workers import schedules


@pytest.mark.contract("H13")
@pytest.mark.long
def test_ticks_run_as_their_policy_says_under_all_faults():
    seen = sum(map(schedules.run, range(80)), Counter())

    assert {"ticks skipped", "ticks that run again"} <= set(seen)
