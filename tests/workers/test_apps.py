"""The shipped `Member` on simulated threads, under random faults."""

import pytest

from tests.workers.apps import Apps
from tests.workers.workers import Workers
from tests.workloads import simulation


@pytest.mark.long
@pytest.mark.contract("H1", "H2", "H5", "H9", "H11", "H12", "H13")
@pytest.mark.parametrize("seed", range(5))
def test_apps_recover_from_random_faults(seed):
    simulation(seed, Workers, Apps).run().check()
