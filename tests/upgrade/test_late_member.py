"""Clusters in which one initial member has not started yet, with each release of a lower level (contract M10)."""

import pytest

from quorate import Client
from quorate.raft.features import FEATURE_LEVEL
from tests.support.daemon_cluster import Daemons
from tests.support.waiting import T, until
from tests.upgrade import programs

pytestmark = pytest.mark.contract("M10")

MAJORITY = ("n1", "n2")
BEHIND = [commit for commit, level in programs.LEVELS.items() if level < FEATURE_LEVEL]


@pytest.fixture(params=BEHIND, ids=lambda commit: commit[:7])
def release(request):
    return programs.released(request.param)


def levels(cluster, *ids):
    return {cluster.members[id].status["feature_level"] for id in ids}


def put(cluster, key):
    with Client(cluster.endpoints) as client:
        client.put(key, "1", timeout=T)


def start_n3_with_the_release_and_upgrade_it(cluster, release, keys):
    cluster.programs["n3"] = release
    cluster.start("n3")
    until(lambda: "another wire version" in cluster.log("n3"), lambda: cluster.log("n3"))
    if release != programs.released(programs.FIRST):  # which names no remedy
        until(lambda: "upgrade the" in cluster.log("n3"), lambda: cluster.log("n3"))
    advice = f"supports feature level {FEATURE_LEVEL}, so upgrade it"
    until(lambda: any(advice in cluster.log(id) for id in MAJORITY), "has the leader said what n3 needs")
    until(lambda: "campaign begun" in cluster.log("n3"), "has n3 asked for votes")
    assert not cluster.members["n3"].is_ready
    put(cluster, "meanwhile")

    cluster.stop("n3")
    del cluster.programs["n3"]
    cluster.start("n3")
    cluster.ready("n3")

    cluster.stop("n1")  # n3 must vote now
    with Client(cluster.endpoints) as client:
        client.put("last", "1", timeout=T)
        assert {item.key for item in client.scan(timeout=T)} == {*keys, b"meanwhile", b"last"}


def test_release_that_starts_late_is_told_to_upgrade_and_then_joins(release, tmp_path, closing):
    cluster = closing(Daemons(tmp_path))
    cluster.start(*MAJORITY)
    cluster.ready(*MAJORITY)
    until(lambda: levels(cluster, *MAJORITY) == {FEATURE_LEVEL}, "has the level risen")
    put(cluster, "first")

    start_n3_with_the_release_and_upgrade_it(cluster, release, [b"first"])


def test_cluster_upgrades_member_by_member_while_one_member_has_not_started(release, tmp_path, closing):
    cluster = closing(Daemons(tmp_path, programs=dict.fromkeys(MAJORITY, release)))
    cluster.start(*MAJORITY)
    cluster.ready(*MAJORITY)

    for id in MAJORITY:
        put(cluster, id)
        assert max(levels(cluster, *MAJORITY)) < FEATURE_LEVEL
        cluster.stop(id)
        del cluster.programs[id]
        cluster.start(id)
        cluster.ready(*MAJORITY)

    until(lambda: levels(cluster, *MAJORITY) == {FEATURE_LEVEL}, "has the level risen")
    start_n3_with_the_release_and_upgrade_it(cluster, release, [b"n1", b"n2"])
