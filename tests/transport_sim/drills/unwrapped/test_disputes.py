"""Replicas differ, and their reports reach the leader one at a time (contract M16)."""

from unittest.mock import Mock

import pytest

from quorate.raft.errors import StateDiffers
from quorate.raft.members.state_comparison import DigestReport
from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.drills import SEEDS
from tests.transport_sim.drills.unwrapped.disputes import Disputes
from tests.transport_sim.drills.unwrapped.machines import Unnamed, Visits


@pytest.mark.contract("M16")
@pytest.mark.parametrize("seed", SEEDS)
def test_all_untyped_replicas_that_differ_are_reported_without_a_majority(seed):
    with Disputes.of(seed) as drill:
        leader, first, second = drill.begin_dispute(Unnamed)
        drill.compare(1, 2)
        drill.hear(first, 0, [leader, first])
        drill.hear(second, 0, [leader, first, second])
        drill.reconcile(verdicts=0)
        first.may_stop = StateDiffers
        drill.compare(1, 0)
        drill.hear(first, 0, [leader, first])
        drill.hear(second, 1, [first])


@pytest.mark.contract("M16")
@pytest.mark.parametrize("seed", SEEDS)
def test_leaders_typed_state_decides_without_a_majority(seed):
    """Without a majority, the leader's state decides, once all whom it hears have reported."""
    with Disputes.of(seed) as drill:
        leader, first, second = drill.begin_dispute(Visits)
        checksums = leader.sessions.typed.checksums
        checksums.report = logged = Mock(wraps=checksums.report)
        drill.compare(1, 2)
        drill.hear(first, 0, [])
        drill.hear(second, 1, [first, second])
        if leader.why_not_ready() or not first.why_not_ready() or logged.call_count != 1:
            raise InvariantError("M16", "a dispute is not logged once, or leaves the wrong members ready")
        drill.reconcile(verdicts=1)
        second.kill()
        drill.cluster.run(2)
        drill.compare(1, 0)
        drill.hear(first, 1, [first])
        drill.compare(0, 0)
        drill.hear(first, 1, [])


@pytest.mark.contract("M16")
@pytest.mark.parametrize("seed", SEEDS)
def test_difference_from_before_an_upgrade_is_forgotten_once_the_tables_agree(seed):
    """Tables replace digests at feature level 6."""
    with Disputes.of(seed) as drill:
        leader, first, second = drill.begin_dispute(Visits, 5)
        for host in leader, first:
            host.level = 6
            host.restart()
        drill.rest_under(leader)
        drill.compare(1, 0)
        drill.hear(first, 0, [leader, first])
        first.machine.total = 0
        drill.hold(DigestReport, first)
        second.level = 6
        second.restart()
        drill.settle()
        drill.compare(0, 0)
        drill.hear(first, 0, [])
