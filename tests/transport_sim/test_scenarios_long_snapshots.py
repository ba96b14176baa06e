"""Slow snapshots that block their node (contract N9)."""

from itertools import pairwise

import pytest

from quorate import Simulation
from quorate.raft.changes import LEARNER, Change
from quorate.raft.driver.actor import Tick
from quorate.raft.events.observer import TransferBegun
from quorate.raft.messages import TimeoutNow
from quorate.transport_sim.checks.storage_rules import MAX_THRESHOLDS
from quorate.transport_sim.faults.backups import SnapshotReader
from tests.support.drills import SEEDS
from tests.support.scenario import Scenario
from tests.transport_sim.drills.drill import PROMPT_MS, TIMEOUT_MS, Call, Drill

pytestmark = pytest.mark.contract("N9")

SHORT_TIMEOUT_MS = 300
SETTINGS = {
    "election_timeout_ms": SHORT_TIMEOUT_MS,
    "heartbeat_interval_ms": 50,
    "snapshot_entries": 100,
    "snapshot_tail_entries": 5,
}
LONG_MS = 2 * SHORT_TIMEOUT_MS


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
            if leader == former or former is None or cluster.now_ms > until_ms + SHORT_TIMEOUT_MS // 2:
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
@pytest.mark.extended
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
        assert writer.longest_ms < SHORT_TIMEOUT_MS, "no member was missed"


@pytest.mark.extended
def test_long_snapshots_are_taken_while_a_voter_is_down():
    with Scenario(3, **SETTINGS) as cluster:
        cluster.elect("n1")
        cluster.crash("n3")
        for id in ("n1", "n2"):
            cluster.slow_snapshots(id, LONG_MS)
        writer = Writer(cluster)

        writer.write_for(20_000)

        assert min(snapshots(cluster, ["n1", "n2"])) > 300
        assert writer.longest_ms < LONG_MS + 5 * SHORT_TIMEOUT_MS
        assert not cluster.traffic.sent["TimeoutNow"], "nobody could take over"


def test_leader_that_crashes_during_a_snapshot_is_replaced():
    with Scenario(3, **SETTINGS) as cluster:
        cluster.elect("n1")
        cluster.slow_snapshots("n1", 5 * SHORT_TIMEOUT_MS)
        writer = Writer(cluster)
        cluster.run_until(lambda: writer.write_for(100) or cluster.host("n1").is_paused, 10_000)
        cluster.crash("n1")

        cluster.run_until(lambda: cluster.leader() not in (None, "n1"), 4 * SHORT_TIMEOUT_MS, what="another leader")
        cluster.slow_snapshots("n1", 0)


@pytest.mark.extended
def test_no_violation_with_random_faults_and_long_snapshots():
    long = 0
    for seed in range(10):
        simulation = Simulation(seed, 3, seconds=5)
        simulation.cluster.setting.long_snapshots = 0.5
        simulation.run().check()
        long += simulation.faults["long-snapshot"]
    assert long > 10


def _check_apart(drill: Drill, starts_ms: list[int], stall_ms: int) -> None:
    is_apart = all(b - a >= stall_ms for a, b in pairwise(sorted(starts_ms)))
    drill.require(is_apart, "N9", f"voters stall together, for {stall_ms} ms from {starts_ms}")


@pytest.mark.contract("N1")
@pytest.mark.parametrize("has_learner", [False, True])
@pytest.mark.parametrize("seed", SEEDS)
def test_each_voter_keeps_to_its_own_slot(seed, has_learner):
    """Make snapshots stall their members. Beside a learner, the two voters cannot spare their leader."""
    with Drill(seed, nodes=3, snapshot_entries=4) as drill:
        drill.start()
        stall_ms = drill.rng.between(TIMEOUT_MS // 4 + 10, TIMEOUT_MS // 3)
        voters = [drill.leader, *drill.rng.shuffle(drill.followers)]
        if has_learner:
            drill.leader.host.change([Change(voters.pop().host.id, LEARNER)], Call(drill))
        for server in drill.servers:
            server.host.snapshot_us = 1000 * stall_ms
        known = [len(server.saves) + 1 for server in voters]  # the first shows how long they take
        term = drill.leader.host.node.term
        max_entries = MAX_THRESHOLDS * drill.config.snapshot_entries
        for _ in range(max_entries + drill.config.snapshot_entries):
            drill.run(2 * TIMEOUT_MS // 3)
            drill.expect(lambda: drill.cluster.leader() is not None, "N9", "a transfer")
            drill.propose()
        for server in drill.servers:
            is_prompt = server in voters or len(server.saves) >= MAX_THRESHOLDS
            drill.require(is_prompt, "N1", "a learner, which no quorum needs, puts its snapshots off")
        starts_ms = []
        for server, count in zip(voters, known, strict=True):
            entries = [save.entry for save in server.saves[count - 1 :]]
            is_apt = 2 <= len(entries) <= 3 and all(b - a < max_entries for a, b in pairwise(entries))
            drill.require(is_apt, "N9", f"{server.host.id} does not keep to one slot: it saves the entries {entries}")
            is_free = has_learner or all(save.since_led_ms >= TIMEOUT_MS // 2 for save in server.saves[count:])
            drill.require(is_free, "N9", f"{server.host.id} stalls while clients take it for the leader")
            starts_ms += [save.at_ms for save in server.saves[count:]]
        _check_apart(drill, starts_ms, stall_ms)
        elections = drill.leader.host.node.term - term
        max_elections = 0 if has_learner else len(starts_ms) + 1  # a slot may end before its former leader can use it
        drill.require(elections <= max_elections, "N9", "snapshots cause a needless election")


@pytest.mark.parametrize("seed", SEEDS)
def test_voter_that_misses_its_slot_waits_for_the_next_unless_its_log_is_too_long(seed):
    """Write in bursts that jump far into a slot. A voter then waits for its next one, unless its log is too long."""
    with Drill(seed, nodes=2, snapshot_entries=2) as drill:
        drill.start()
        for server in drill.servers:
            server.host.snapshot_us = 1000 * TIMEOUT_MS // 3
        known = [len(server.saves) for server in drill.servers]
        max_entries = MAX_THRESHOLDS * drill.config.snapshot_entries
        for count in (6, 6, 3) * 7:  # one entry more than two slots, so each burst ends at every position
            drill.succeeded([drill.propose() for _ in range(count)], "N9", "a burst")
            drill.run(2 * TIMEOUT_MS // 3 + PROMPT_MS)
            longest = max(host.node.log.applied_index - host.snapshot_index for host in drill.cluster.hosts)
            drill.require(longest < max_entries, "N9", f"a member waits for its slot after {longest} entries")
        pairs = [
            pair for each, count in zip(drill.servers, known, strict=True) for pair in pairwise(each.saves[count:])
        ]
        entries = sorted(b.entry for a, b in pairs if b.entry - a.entry < max_entries)
        is_apart = all(b - a >= max_entries // 4 for a, b in pairwise(entries))
        drill.require(is_apart, "N9", f"voters leave each other less than half a slot: they save the entries {entries}")


@pytest.mark.contract("M15", "N12")
@pytest.mark.parametrize("seed", SEEDS)
def test_snapshots_due_at_the_same_entry_are_taken_one_member_at_a_time(seed):
    """Ask all members for a snapshot, as a new version does. Only their restores have shown that it will stall them."""
    with Drill(seed, nodes=2) as drill:
        stall_ms = drill.rng.between(TIMEOUT_MS // 4 + 10, TIMEOUT_MS // 3)
        hosts = drill.cluster.hosts
        for duration_ms in 0, stall_ms:
            for host in hosts:
                host.crash()
                host.restoring_us = host.snapshot_us = 1000 * duration_ms
            drill.start()
            drill.write()
            drill.run(PROMPT_MS)
            for host in hosts:
                host.node.snapshots.goal = host.node.log.applied_index
                host.tell(Tick())
            within_ms = PROMPT_MS + 3 * len(hosts) * duration_ms
            drill.expect(
                lambda: all(each.snapshot_index >= each.node.snapshots.goal for each in hosts),
                "M15",
                "a snapshot",
                within_ms,
            )
        _check_apart(drill, [server.saves[-1].at_ms for server in drill.servers], stall_ms)
        drill.run(2 * stall_ms)
        drill.write()
        drill.run(PROMPT_MS)
        reader = SnapshotReader(drill.cluster, hosts[-1], drill.rng)
        reader.copy(hosts[-1].node.log.applied_index)
        drill.expect(lambda: reader.is_done, "N12", "a copy, which has no slot to wait for,", stall_ms + PROMPT_MS)


@pytest.mark.parametrize("seed", SEEDS)
def test_leader_tries_one_transfer_before_its_snapshot_unless_the_quorum_needs_it(seed):
    """Ask a leader for long snapshots while its transfers fail, and then while a follower is down."""
    with Drill(seed, nodes=3) as drill:
        drill.start()
        server = drill.leader
        host = server.host
        host.snapshot_us = 1000 * TIMEOUT_MS // 3

        def count_transfers() -> int:
            drill.write()
            server.events.clear()
            goal = host.node.snapshots.goal = host.node.log.applied_index
            drill.expect(lambda: host.snapshot_index >= goal, "N9", "the leader's snapshot", 5 * TIMEOUT_MS)
            return sum(type(event) is TransferBegun for event in server.events)

        count_transfers()  # the first shows how long they take
        drill.cluster.network.hold([(host.id, each.host.id) for each in drill.followers], (TimeoutNow,))
        for _ in range(2):
            drill.require(count_transfers() == 1, "N9", "the leader does not try one transfer before its snapshot")
        drill.rng.pick(drill.followers).host.crash()
        drill.run(TIMEOUT_MS)
        drill.require(not count_transfers(), "N9", "a leader that the quorum needs hands over before its snapshot")
