"""Snapshots of large states: fewer of them, and members begin theirs at different entries (contract N10)."""

import pytest

from quorate.transport_sim.checks.storage_rules import AMORTIZED_THRESHOLDS
from tests.support.drills import SEEDS
from tests.support.scenario import Scenario
from tests.transport_sim.drills.drill import PROMPT_MS, Drill

pytestmark = pytest.mark.contract("N10")

IDS = ["n1", "n2", "n3"]
SETTINGS = {"snapshot_entries": 20, "snapshot_tail_entries": 5, "snapshot_growth_percent": 50}


def write(cluster, commands, size=100):
    """Write commands, which make up the whole state; return which entries each member's snapshots cover."""
    taken = {id: {} for id in IDS}
    longest = 0
    for _ in range(commands):
        cluster.propose(size=size)
        cluster.run(3)
        for id in IDS:
            node = cluster.node(id)
            newest = node.snapshots.newest
            if newest is not None:
                taken[id][newest.index] = True
            longest = max(longest, node.log.last_index - node.log.base_index)
    return {id: list(indexes) for id, indexes in taken.items()}, longest


def test_growing_state_is_snapshotted_less_often_and_by_one_member_at_a_time():
    with Scenario(3, **SETTINGS) as cluster:
        cluster.elect("n1")

        taken, longest = write(cluster, 600)

        for indexes in taken.values():
            assert 4 <= len(indexes) <= 12, "30 without regard to the size of the state"
            assert indexes[-1] - indexes[-2] >= 100
        begun = [index for indexes in taken.values() for index in indexes]
        assert len(set(begun)) == len(begun), "no two members begin at the same entry"
        assert longest <= 8 * 20 + 5 + 5, "the log stays bounded"


def test_explicit_snapshot_threshold_applies_regardless_of_state_size():
    with Scenario(3, snapshot_entries=20, snapshot_tail_entries=5) as cluster:
        cluster.elect("n1")

        taken, _ = write(cluster, 300)

        for indexes in taken.values():
            assert max(after - before for before, after in zip(indexes, indexes[1:], strict=False)) <= 22


def test_restarted_member_remembers_its_snapshot_size():
    with Scenario(3, **SETTINGS) as cluster:
        cluster.elect("n1")
        write(cluster, 300)
        cluster.crash(*IDS)
        cluster.restart(*IDS)
        before = {id: cluster.node(id).snapshots.newest.index for id in IDS}
        cluster.elect()

        taken, _ = write(cluster, 50)

        for id in IDS:
            assert all(index == before[id] or index - before[id] >= 50 for index in taken[id])


def all_take_one(cluster):
    """As after a raise of the machine's version."""
    for id in IDS:
        cluster.node(id).snapshots.goal = cluster.node(id).log.last_index
    cluster.run(500)


def test_simultaneous_snapshots_of_a_large_state_become_staggered_again():
    with Scenario(3, **SETTINGS) as cluster:
        cluster.elect("n1")
        write(cluster, 30, size=10_000)
        all_take_one(cluster)

        taken, _ = write(cluster, 200)

        first, second, third = sorted(indexes[1] for indexes in taken.values())
        assert min(second - first, third - second) > 3


@pytest.mark.long
def test_log_stays_bounded_when_large_commands_follow_many_small_commands():
    with Scenario(3, snapshot_entries=100, snapshot_bytes=20_000, snapshot_growth_percent=1000) as cluster:
        cluster.elect("n1")
        write(cluster, 10, size=10_000)
        all_take_one(cluster)
        write(cluster, 400, size=0)

        for _ in range(8):
            write(cluster, 1, size=100_000)
            cluster.run(100)
            assert all(cluster.node(id).log.applied_bytes < 8 * 20_000 for id in IDS)


@pytest.mark.contract("N1")
def test_tail_of_the_log_holds_a_quarter_of_the_snapshot_bytes():
    with Scenario(3, snapshot_bytes=20_000, snapshot_tail_entries=1000) as cluster:
        cluster.elect("n1")

        write(cluster, 70, size=1000)

        for node in map(cluster.node, IDS):
            tail = range(node.log.base_index + 1, node.snapshots.newest.index + 1)
            assert 4000 < sum(node.log.entry(index).size_bytes for index in tail) <= 5000


@pytest.mark.contract("N1")
@pytest.mark.parametrize("seed", SEEDS)
def test_log_grows_with_the_state_up_to_a_limit(seed):
    """Let a sole member's state outgrow the threshold in bytes. Its log follows, up to a limit."""
    with Drill(seed, snapshot_bytes=4000, snapshot_growth_percent=50) as drill:
        drill.start()
        server = drill.leader
        host = server.host
        log = host.node.log
        threshold_bytes = drill.config.snapshot_bytes
        stall_ms = drill.rng.between(5, PROMPT_MS // 2)
        host.snapshot_us = 1000 * stall_ms
        state_bytes = log_bytes = 0
        while state_bytes < 4 * AMORTIZED_THRESHOLDS * threshold_bytes:
            covered = host.snapshot_index
            size_bytes = threshold_bytes // drill.rng.pick((2, 2, 8))
            drill.write(drill.command(size_bytes=size_bytes))
            drill.run(PROMPT_MS)
            log_bytes += size_bytes
            if host.snapshot_index == covered:
                due_bytes = min(max(state_bytes // 2, threshold_bytes), AMORTIZED_THRESHOLDS * threshold_bytes)
                drill.require(
                    log_bytes < due_bytes, "N10", f"no snapshot of {state_bytes} bytes follows {log_bytes} more"
                )
                continue
            log_bytes = 0
            state_bytes = len(host.disk.snapshots[-1][1])
            tail_bytes = sum(len(log.entry(index + 1).data) for index in range(log.base_index, host.snapshot_index))
            is_apt = 4 * tail_bytes <= threshold_bytes and (tail_bytes or 4 * size_bytes > threshold_bytes)
            drill.require(is_apt, "N1", f"the log keeps {tail_bytes} bytes from before the snapshot")
            last = server.actor.snapshots
            assert last is not None
            is_true = (last.size_bytes, last.stall_ms) == (
                state_bytes,
                stall_ms,
            ) and stall_ms <= last.duration_ms <= PROMPT_MS
            drill.require(is_true, "O1", "the status misstates the size or the duration of the last snapshot")
