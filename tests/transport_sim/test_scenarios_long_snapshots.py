"""Slow snapshots that block their node (contract N9)."""

import pytest

from quorate import Simulation
from tests.support.scenario import Scenario

pytestmark = pytest.mark.contract("N9")

TIMEOUT_MS = 300
SETTINGS = {
    "election_timeout_ms": TIMEOUT_MS,
    "heartbeat_interval_ms": 50,
    "snapshot_entries": 100,
    "snapshot_tail_entries": 5,
}
LONG_MS = 2 * TIMEOUT_MS


class Writer:
    """Writes all the time, as clients do, and measures how long the cluster took no command at worst."""

    def __init__(self, cluster):
        self._cluster = cluster
        self._led = (None, 0)  # who led before, and until when
        self.longest_ms = 0
        self.is_strict = False  # from now on, as they know how long snapshots take

    def write_for(self, milliseconds):
        cluster = self._cluster
        end_ms = cluster.now_ms + milliseconds
        last_ms = cluster.now_ms
        while cluster.now_ms < end_ms:
            leader = cluster.leader()
            former, until_ms = self._led
            if leader == former or former is None or cluster.now_ms > until_ms + TIMEOUT_MS // 2:
                self._led = (leader, cluster.now_ms)
            elif self.is_strict:
                assert not cluster.host(former).is_paused, "its clients must still hear who leads"
            written = None if leader is None else cluster.propose(at=leader)
            cluster.runs_into(lambda written=written: written is not None and written.settled, 20)
            cluster.run(5)
            if written is not None and written.succeeded:
                self.longest_ms = max(self.longest_ms, cluster.now_ms - last_ms)
                last_ms = cluster.now_ms


def snapshots(cluster, ids):
    newest = [cluster.node(id).snapshots.newest for id in ids]
    return [0 if snapshot is None else snapshot.index for snapshot in newest]


@pytest.mark.parametrize(("nodes", "seed", "growth_percent"), [(3, 0, 0), (3, 1, 0), (3, 1, 50)])
@pytest.mark.long
def test_long_snapshots_cost_no_election_timeout(nodes, seed, growth_percent):
    with Scenario(nodes, seed=seed, snapshot_growth_percent=growth_percent, **SETTINGS) as cluster:
        ids = [f"n{number}" for number in range(1, nodes + 1)]
        cluster.elect("n1")
        for _ in range(150 if growth_percent else 0):  # a state that is large beside later commands
            cluster.propose(size=2000)
            cluster.run(5)
        writer = Writer(cluster)
        for id in ids:
            cluster.slow_snapshots(id, LONG_MS)
        writer.write_for(8_000)  # each learns how long they take
        before = snapshots(cluster, ids)
        writer.longest_ms = 0
        writer.is_strict = True

        writer.write_for(20_000)

        assert all(after > index + 400 for after, index in zip(snapshots(cluster, ids), before, strict=True))
        assert writer.longest_ms < TIMEOUT_MS, "no member was missed"


@pytest.mark.long
def test_snapshots_due_at_the_same_entry_are_taken_one_member_at_a_time():
    """As after a raise of the machine's version, when perhaps no more commands come."""
    with Scenario(3, **SETTINGS) as cluster:
        ids = ["n1", "n2", "n3"]
        cluster.elect("n1")
        for id in ids:
            cluster.slow_snapshots(id, LONG_MS)
        Writer(cluster).write_for(6_000)
        cluster.elect()
        goal = cluster.node("n1").log.last_index
        for id in ids:
            cluster.node(id).snapshots.goal = goal

        at_once = []
        end_ms = cluster.now_ms + 8 * LONG_MS
        while cluster.now_ms < end_ms:
            cluster.run(20)
            at_once.append(sum(cluster.host(id).is_paused for id in ids))

        assert min(snapshots(cluster, ids)) >= goal
        assert max(at_once) == 1


@pytest.mark.long
def test_long_snapshots_are_taken_while_a_voter_is_down():
    with Scenario(3, **SETTINGS) as cluster:
        cluster.elect("n1")
        cluster.crash("n3")
        for id in ("n1", "n2"):
            cluster.slow_snapshots(id, LONG_MS)
        writer = Writer(cluster)

        writer.write_for(20_000)

        assert min(snapshots(cluster, ["n1", "n2"])) > 300
        assert writer.longest_ms < LONG_MS + 5 * TIMEOUT_MS
        assert not cluster.traffic.sent["TimeoutNow"], "nobody could take over"


def test_leader_that_crashes_during_a_snapshot_is_replaced():
    with Scenario(3, **SETTINGS) as cluster:
        cluster.elect("n1")
        cluster.slow_snapshots("n1", 5 * TIMEOUT_MS)
        writer = Writer(cluster)
        cluster.run_until(lambda: writer.write_for(100) or cluster.host("n1").is_paused, 10_000)
        cluster.crash("n1")

        cluster.run_until(lambda: cluster.leader() not in (None, "n1"), 4 * TIMEOUT_MS, what="another leader")
        cluster.slow_snapshots("n1", 0)


@pytest.mark.long
def test_no_violation_with_random_faults_and_long_snapshots():
    long = 0
    for seed in range(10):
        simulation = Simulation(seed, 3, seconds=5)
        simulation.cluster.setting.long_snapshots = 0.5
        simulation.run().check()
        long += simulation.faults["long-snapshot"]
    assert long > 10
