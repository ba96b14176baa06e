"""The capture for a comparison of a large state is stored as the member's snapshot."""

import pytest

from quorate import Machine, command
from quorate.raft.driver.idle_snapshots import IdleSnapshots
from tests.deploys.releases import Releases
from tests.support.scenario import Scenario

pytestmark = pytest.mark.contract("N12")


class Numbers(Machine):
    numbers: list[int]

    @command
    def add(self, count: int) -> None:
        self.numbers += range(count)


@pytest.mark.parametrize(("count", "is_stored"), [(3000, True), (3, False)])
def test_comparison_stores_only_a_large_state(monkeypatch, count, is_stored):
    monkeypatch.setattr(IdleSnapshots, "is_enabled", False)
    settings = {"snapshot_entries": 10_000, "snapshot_growth_percent": 50, "snapshot_chunk_bytes": 1000}
    with Scenario(3, machine=Releases(Numbers), **settings) as cluster:
        cluster.elect("n1")
        cluster.run(2_000)  # the feature level rises
        cluster.expect_success(cluster.propose(payload=Numbers._typed.calls["add"].encode((count,), {})))
        index = cluster.node("n1").log.applied_index
        for host in cluster.hosts:
            host.actor.behaviour.snapshots.hurry(index)
        cluster.run_until(lambda: all(host.snapshot_index >= index for host in cluster.hosts))
        digests = [host.replay.sessions.state for host in cluster.hosts]

        compared = cluster.node("n1").propose(digests[0].command(), cluster.node("n1").now)
        cluster.run(1_000)

        assert {(each.index, each.value is not None) for each in digests} == {(compared, True)}
        assert {host.snapshot_index == compared for host in cluster.hosts} == {is_stored}
