"""When a leader writes its wall clock to the log."""

from types import SimpleNamespace

import pytest

from raft.members.wall_clock import MAX_DRIFT_MS, WallClock
from tests.raft.member import leading


@pytest.mark.contract("T6")
@pytest.mark.parametrize("step_ms", [0, MAX_DRIFT_MS, MAX_DRIFT_MS + 1, -MAX_DRIFT_MS - 1])
def test_leader_logs_its_clock_again_once_it_has_drifted(step_ms):
    leader = leading()
    readings = iter([1_000_000, 1_000_050 + step_ms])
    clock = WallClock(leader.node, SimpleNamespace(wall_ms=readings.__next__, seed=lambda: bytes(16)), is_needed=True)
    clock.settle(leader.now)
    before = leader.node.log.last_index

    clock.settle(leader.now + 50)

    assert leader.node.log.last_index - before == (abs(step_ms) > MAX_DRIFT_MS)
