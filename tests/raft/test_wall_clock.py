"""When a leader writes its wall clock to the log."""

from types import SimpleNamespace

import pytest

from quorate.raft.machines.machine_version import MachineVersion
from quorate.raft.members.machine_versions import MachineVersions
from quorate.raft.members.wall_clock import MAX_DRIFT_MS, WallClock
from tests.raft.member import Member, leading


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


@pytest.mark.contract("M15")
def test_new_cluster_begins_at_the_newest_version_even_if_the_clock_is_logged_first():
    leader = Member("a", "abc")
    leader.lead()
    node = leader.node
    version = MachineVersion(SimpleNamespace(name="shop", version=2, use_version=lambda version: None))
    clock = WallClock(node, SimpleNamespace(wall_ms=lambda: 1_000_000, seed=lambda: bytes(16)), is_needed=True)

    clock.settle(leader.now)  # as when a proposal arrives in the batch that wins the election
    MachineVersions(node, version).settle(leader.now)

    assert node.log.entry(node.log.last_index).data == version.command(2)
