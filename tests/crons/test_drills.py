"""The drills of schedules, in several orders."""

import pytest

from tests.crons.crons import Crons
from tests.workloads import simulation


@pytest.mark.long
@pytest.mark.contract("H13")
@pytest.mark.parametrize("seed", range(3))
def test_drills_pass(seed):
    simulation(seed, Crons).run().check()
