"""Random runs of a service that one-off processes and guests visit."""

import pytest

from tests.workers.programs import Calls, Jobs
from tests.workers.visitors import VISITING, Visitors
from tests.workloads import check_reached


@pytest.mark.contract("H11", "H12")
@pytest.mark.parametrize("count", [12, pytest.param(500, marks=pytest.mark.extended)])
@pytest.mark.long
def test_visitors_cause_no_deploy_and_no_outage(count):
    wanted = {f"a worker visits as {who} that is {kind}" for who in ("a guest", "a command") for kind in VISITING}

    check_reached(wanted, count, Visitors, Calls, Jobs)
