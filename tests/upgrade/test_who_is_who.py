"""Clusters that move, lose disks and are restored while some members run the previous release.

That release cannot diagnose these cases and may need upgrading before the cluster recovers, but no data is lost.
"""

import pytest

from quorate.raft.features import FEATURE_LEVEL
from tests.support.daemon_cluster import IDS
from tests.support.operated import DISK_LOST, LONG_AFTER_S, Cluster, has_run, quorate
from tests.support.waiting import until

HALVES = pytest.mark.parametrize("old", [("n1",), ("n3",), ("n1", "n3")], ids=" and ".join)


@pytest.fixture
def mixed(old, released, tmp_path, closing):
    """Three members that are ready, and hold what was written; those that are `old` run the released program."""
    cluster = Cluster(tmp_path, closing, dict.fromkeys(old, released))
    cluster.start()
    cluster.write()
    cluster.ready()
    return cluster


def replace(cluster, id):
    """Replace a member as the docs say, with today's program where that must be."""
    cluster.command("member", "remove", id)
    cluster.lose_disk(id)
    cluster.wait_to_join(id)
    add(cluster, id)


def add(cluster, *ids):
    """Add members. Where nobody else runs the released program, the cluster has gone on to the next feature level."""
    for id in ids:
        if cluster.programs.keys() == {id}:
            others = [member for member in cluster.members.values() if member.id != id and member.runs]
            until(lambda others=others: FEATURE_LEVEL in [one.status["feature_level"] for one in others], "the level")
            place = cluster.members[id].client_address
            refusal = cluster.command("member", "add", id, "--client-endpoint", place, code=5)
            assert f"its version supports feature levels up to 1, and the cluster is at {FEATURE_LEVEL}" in refusal
            cluster.kill(id)
            del cluster.programs[id]
            cluster.wait_to_join(id)
        cluster.add(id)


@HALVES
def test_members_start_late_and_all_restart_on_the_other_version(old, released, tmp_path, closing):
    cluster = Cluster(tmp_path, closing, dict.fromkeys(old, released))
    if "n3" not in old:  # without a pin, the two would raise the level, and n1 would have to be upgraded
        cluster.members["n3"] = cluster.member("n3", cluster.ports("n3"), cluster.peers, "--feature-level", "1")
    cluster.start("n3", "n2")
    cluster.write()
    cluster.ready("n3", "n2")
    has_run(cluster.members["n2"], LONG_AFTER_S)
    cluster.start("n1")
    cluster.ready()

    cluster.kill()
    cluster.programs = dict.fromkeys(set(IDS) - set(old), released)
    cluster.start()
    cluster.ready()


@HALVES
def test_member_of_either_version_is_replaced_after_disk_loss(mixed):
    for id in ("n1", "n2"):
        mixed.lose_disk(id)
        mixed.start(id)
        mixed.why_not(id, DISK_LOST, "refused")
        replace(mixed, id)
        mixed.ready()


@HALVES
def test_wiped_mixed_version_members_do_not_bootstrap_an_empty_cluster(mixed):
    mixed.lose_disk("n1", "n2")
    mixed.start("n1", "n2")
    mixed.why_not("n2", DISK_LOST)
    has_run(mixed.members["n1"], LONG_AFTER_S)
    mixed.nobody_ready()

    # The survivor goes on alone, whichever program runs it.
    mixed.kill()
    mixed.lose_disk("n1", "n2")
    mixed.wait_to_join("n1", "n2")
    mixed.recover("n3")
    mixed.start("n3")
    mixed.ready("n3")
    add(mixed, "n1", "n2")
    mixed.ready()


@HALVES
def test_moved_members_keep_their_data_and_reconnect_after_moving_back(mixed):
    home = [mixed.ports(id) for id in IDS]
    mixed.stop()
    mixed.move()
    mixed.start()
    for member in mixed.members.values():  # one that is stopped while it starts exits with 143
        has_run(member, LONG_AFTER_S)
    mixed.nothing_missing()

    # With today's program all of them are found where they are.
    mixed.stop()
    mixed.programs = {}
    mixed.start()
    mixed.ready()

    mixed.stop()
    mixed.move(ports=home)
    mixed.start()
    mixed.ready()


@HALVES
def test_mixed_version_members_serve_a_restored_cluster(mixed, tmp_path):
    mixed.stop()
    quorate("backup", mixed.members["n1"].data, tmp_path / "backup", "--machine", "actors:KeyValue")
    quorate("restore", tmp_path / "backup", tmp_path / "new", "--members", mixed.peers)
    for id in IDS:
        mixed.lose_disk(id)
        (tmp_path / "new" / id).rename(mixed.members[id].data)
    mixed.start()
    mixed.ready()
