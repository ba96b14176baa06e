"""The reports of mutants distinguish drills from random steps by the failure's message."""

from unittest.mock import patch

import pytest

from tests.crons.crons import Crons
from tests.deploys.drills.procedures import Canaries
from tests.workers.apps import Apps
from tests.workers.workers import Workers
from tests.workloads import simulation


@pytest.mark.parametrize(
    ("workloads", "method"), [([Workers, Apps], "_drill"), ([Crons], "launch"), ([Canaries], "_drill")]
)
def test_failure_names_its_drill_once(workloads, method):
    with patch.object(workloads[-1], method, side_effect=KeyError("planted")):
        message = simulation(0, *workloads).run().violation.message

    assert message.count("in the drill") == 1
    assert "planted" in message
