"""A new store counts revisions from its first write and gets the default quota; an upgraded store gets no quota."""

import pytest

from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import put
from quorate.raft.machines.kv_quota import DEFAULT_BYTES, set_quota
from quorate.raft.messages import Append
from quorate.transport_sim.world.machine import sender_and_payload
from tests.support.scenario import Scenario

THREE = ("n1", "n2", "n3")
OLD, NEW = 4, FEATURE_LEVEL  # the feature levels of release 0.1 and of this one


def new_cluster(**settings):
    return Scenario(3, machine=KeyValue, sets_up=True, **settings)


def store(cluster, id):
    return cluster.host(id).machine.inner


def write(cluster, count):
    for number in range(count):
        cluster.expect_success(cluster.propose(payload=put(b"key %d" % number, b"value")))


def assert_every_write_was_counted(cluster, id):
    """Every put in these scripts has its own key, and an empty store is at revision 1."""
    assert store(cluster, id).revision == 1 + len(store(cluster, id)._values) > 1
    assert not store(cluster, id).has_uncounted_changes


def final_quotas(cluster):
    """Let every member lead at the new feature level, then return the quotas of all members."""
    cluster.run_until(lambda: all(cluster.node(id).features.level == NEW for id in THREE), what="the new level")
    for id in THREE:
        cluster.elect(id)
        cluster.expect_success(cluster.propose())
    cluster.recover()
    return {store(cluster, id).quota_bytes for id in THREE}


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("snapshots", [False, True])
def test_setup_with_a_member_that_starts_late(snapshots, restarts):
    with new_cluster(snapshot_entries=10 if snapshots else 10_000, snapshot_tail_entries=0) as cluster:
        cluster.crash("n3")
        leader = cluster.elect()
        write(cluster, 30)
        assert cluster.node(leader).features.level < NEW
        assert bool(cluster.node(leader).log.base_index) == snapshots
        assert_every_write_was_counted(cluster, leader)

        cluster.restart(*(THREE if restarts else ["n3"]))

        assert final_quotas(cluster) == {DEFAULT_BYTES}
        for id in THREE:
            assert_every_write_was_counted(cluster, id)


@pytest.mark.parametrize("events", range(0, 60, 4))
def test_new_store_is_set_up_although_leaders_crash(events):
    with new_cluster(seed=events) as cluster:
        for crash in range(2):
            cluster.run_until(cluster.leader)
            leader = cluster.leader()
            cluster.propose(payload=put(b"early %d" % crash, b"value"))
            cluster.run_events(events)
            cluster.restart(leader)
        cluster.elect()
        write(cluster, 1)

        assert final_quotas(cluster) == {DEFAULT_BYTES}
        for id in THREE:
            assert_every_write_was_counted(cluster, id)


@pytest.mark.parametrize("snapshots", [False, True])
def test_upgraded_store_gets_no_quota(snapshots):
    settings = {"snapshot_entries": 10 if snapshots else 10_000, "snapshot_tail_entries": 0}
    with new_cluster(programs=dict.fromkeys(THREE, OLD), **settings) as cluster:
        cluster.elect()
        write(cluster, 30)
        cluster.crash(*THREE)
        cluster.upgrade(*THREE, level=NEW)

        assert final_quotas(cluster) == {None}
        assert {store(cluster, id).revision for id in THREE} == {2}  # the old writes were not counted


@pytest.mark.parametrize("quota", [1_000_000, None])
def test_default_quota_never_replaces_the_operators(quota):
    with new_cluster() as cluster:
        cluster.crash("n3")
        cluster.elect("n1")
        cluster.restart("n3")
        cluster.run_until(lambda: cluster.configuration().feature_level == NEW)
        # The operator's command follows the entry that raises the level, but cannot commit together with it.
        raised_index = cluster.node("n1").log.last_index
        later = cluster.hold(Append, matches=lambda append: any(e.index > raised_index for e in append.entries))
        cluster.run_events(1)
        request = cluster.propose(payload=set_quota(quota))
        cluster.run_until(lambda: cluster.node("n1").features.level == NEW)
        cluster.run(10)
        cluster.release(later)
        cluster.expect_success(request)
        cluster.elect()
        senders = [sender_and_payload(command)[0] for command in cluster.host("n1").machine.commands]
        assert senders == ["setup", "script", "setup"]

        cluster.restart(*THREE)

        assert final_quotas(cluster) == {quota}
