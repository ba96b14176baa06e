"""The seeds that hunt mutants of the guards. They are written as tests for `guard_hunter.py`; no tier collects them."""

import pytest

from tests.workloads import WORKLOADS, simulation


@pytest.mark.parametrize("workload", ["deploys", "releases"])
@pytest.mark.parametrize("number", range(20))
def test_seed(workload, number):
    simulation(number, WORKLOADS[workload]).run().check()
