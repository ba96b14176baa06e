"""Histories of concurrent clients under faults are linearizable."""

import pytest

from tests.contract.histories import History
from tests.contract.workload import work


@pytest.mark.contract("C3", "L1")
def test_history_is_linearizable_when_the_leader_is_killed(cluster, key):
    history = History(cluster)

    def kill_and_restart():
        leader = cluster.wait_for_leader()
        cluster.kill(leader)
        cluster.wait_for_leader(other_than=leader)
        cluster.restart(leader)

    work(cluster, history, key, kill_and_restart)
    history.check()


@pytest.mark.contract("C3", "L1")
def test_history_is_linearizable_when_the_leader_temporarily_cannot_send(cluster, key):
    history = History(cluster)

    def silence_and_heal():
        leader = cluster.wait_for_leader()
        cluster.silence(leader)
        cluster.wait_for_leader(other_than=leader)
        cluster.heal()

    work(cluster, history, key, silence_and_heal)
    history.check()
