"""The service runs mix all workloads."""

from tests.seeds import MIXES
from tests.workloads import WORKLOADS


def test_every_workload_leads_some_runs():
    assert {name for leaders, _ in MIXES for name in leaders.split()} == set(WORKLOADS)
