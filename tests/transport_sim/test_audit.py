"""What nodes report to their callers and observers is checked against the actual state."""

import pytest

from quorate.raft.changes import LEARNER, REMOVED, Change
from tests.support.scenario import Scenario


@pytest.mark.contract("M1")
def test_two_membership_changes_in_one_batch_both_succeed():
    with Scenario(3) as cluster:
        cluster.elect("n1")
        leader = cluster.node("n1")
        first = cluster.change(Change("n3", LEARNER))
        cluster.run_until(lambda: leader.configuration.learners == ("n3",))
        cluster.pause("n1", 100)
        cluster.run(50)  # the others' answers wait
        second = cluster.change(Change("n3", REMOVED))

        cluster.expect_success(first, second)
