"""A member whose typed machine takes several election timeouts to capture stays a working member."""

import pytest

from tests.support.seeds import first_seed
from tests.typed.rollouts import new_shop

pytestmark = pytest.mark.contract("N11")


@pytest.fixture
def shop():
    with new_shop(snapshot_tail_entries=0) as shop:
        yield shop


def ask_for_snapshot(shop, id):
    shop.call("tip", 10)  # adds an entry, and nothing to the total
    shop.cluster.node(id).snapshots.goal = shop.cluster.node("n1").log.applied_index


def begin_long_capture(shop, id):
    cluster = shop.cluster
    cluster.slow_snapshots(id, 10 * cluster.election_timeout_ms)
    ask_for_snapshot(shop, id)
    host = cluster.host(id)
    cluster.run_until(lambda: host.slicer.is_resting)
    return host


def test_leader_keeps_its_term_through_long_captures(shop):
    term = shop.cluster.node("n1").term

    for _ in range(2):  # the second is known to be long
        leader = begin_long_capture(shop, "n1")
        shop.cluster.run_until(lambda leader=leader: leader.snapshot_index >= leader.node.snapshots.goal)

    assert leader.node.leads(term)


def test_follower_votes_and_stores_entries_during_a_capture(shop):
    follower = begin_long_capture(shop, "n2")
    applied_index = follower.node.log.applied_index

    shop.cluster.crash("n1")
    shop.cluster.elect("n3", without=["n2"])

    assert shop.call("pay", 100) == 180
    assert follower.node.log.applied_index == applied_index


def test_installed_snapshot_cancels_a_capture(shop):
    cluster = shop.cluster
    follower = begin_long_capture(shop, "n3")
    cluster.slow_snapshots("n3", 0)
    cluster.isolate("n3")
    shop.call("pay", 100)
    ask_for_snapshot(shop, "n1")
    cluster.run_until(lambda: cluster.node("n1").log.base_index > follower.node.log.last_index)

    cluster.heal()
    cluster.run_until(lambda: shop.machine("n3").total == 180)

    assert cluster._cluster.situations.reached["install-between-slices"] == 1
    assert not follower.slicer.is_resting


def test_member_recovers_from_a_write_that_is_torn_during_a_capture():
    def tears(seed):
        with new_shop(seed=seed) as shop:
            cluster = shop.cluster
            begin_long_capture(shop, "n3").disk.tearing = 1.0
            cluster.slow_snapshots("n3", 0)
            cluster.stall_disk("n3", 500)
            cluster.expect_success(*[cluster.propose() for _ in range(10)])
            shop.call("pay", 100)

            cluster.crash("n3")
            cluster.restart("n3")

            cluster.run_until(lambda: shop.machine("n3").total == 180)
            return cluster.faults["torn-write"]

    first_seed(tears)


def test_crash_and_end_of_the_run_leave_no_work_suspended():
    with new_shop() as shop:
        crashed, running = (begin_long_capture(shop, id).slicer for id in ("n2", "n3"))
        shop.cluster.crash("n2")
        assert running.is_resting
        assert not crashed.is_resting

    assert not running.is_resting
