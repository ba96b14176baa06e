"""Releases before 0.4.0 share no running cluster with this version. Each side says so, and the remedies work."""

import re

import pytest

from quorate import Client, Unavailable
from quorate.raft.features import FEATURE_LEVEL, MIN_LEVEL
from tests.support.daemon_cluster import IDS, Daemons
from tests.support.daemons import bootstrapper, ready
from tests.support.operated import QUICK
from tests.support.waiting import T, until
from tests.upgrade.releases import LEVELS, PREVIOUS, TODAYS, V0_3, released
from tests.upgrade.stored import User

pytestmark = pytest.mark.contract("M10")

EXTENDED = pytest.mark.extended
TOO_OLD = [commit for commit, level in LEVELS.items() if level < MIN_LEVEL]
REMEDIES = "upgrade all to 0.4.0 first, or stop all and start this version on their directories"


@pytest.fixture
def cluster(commit, tmp_path, closing):
    """Three members of an old release, which hold one key."""
    cluster = closing(Daemons(tmp_path, QUICK, dict.fromkeys(IDS, released(commit))))
    cluster.start()
    cluster.ready()
    released(commit).run("put", "key", "old", "--endpoints", cluster.endpoints, "--timeout", 600)
    wait_for_level(cluster, LEVELS[commit])
    return cluster


def wait_for_level(cluster, level):
    until(lambda: all(member.status["feature_level"] == level for member in cluster.members.values()), f"level {level}")


def restart(cluster, program, *ids):
    cluster.stop(*ids)
    cluster.programs |= dict.fromkeys(ids, program)
    cluster.start(*ids)


def upgrade_through_0_4(cluster):
    for program, level in ((released(PREVIOUS), MIN_LEVEL), (TODAYS, FEATURE_LEVEL)):
        for id in IDS:
            restart(cluster, program, id)
            cluster.ready(id)
        wait_for_level(cluster, level)


def stop_all_and_upgrade(cluster):
    restart(cluster, TODAYS, *IDS)
    cluster.ready()


@pytest.mark.parametrize(
    ("commit", "remedy"),
    [
        pytest.param(commit, remedy, marks=() if (commit, remedy) == (V0_3, stop_all_and_upgrade) else EXTENDED)
        for commit in TOO_OLD
        for remedy in (upgrade_through_0_4, stop_all_and_upgrade)
    ],
)
def test_client_and_member_of_this_version_name_the_remedies_in_an_old_cluster(commit, remedy, cluster, closing):
    client = closing(Client(cluster.endpoints))

    def refusal():
        with pytest.raises(Unavailable) as caught:
            client.put("key", "refused", timeout=1)
        return str(caught.value)

    until(lambda: REMEDIES in refusal(), refusal)

    restart(cluster, TODAYS, "n1")
    reason = f"the cluster is at feature level {LEVELS[commit]}, and this version needs {MIN_LEVEL}"
    until(lambda: re.search(f"{reason}.*{REMEDIES}", cluster.members["n1"].ask("/readyz")[1]), "does /readyz say why")
    released(commit).run("put", "other", "meanwhile", "--endpoints", cluster.endpoints, "--timeout", 600)

    remedy(cluster)

    assert client.cas("key", "old", "new", T)
    assert client.get("other", T) == b"meanwhile"


@EXTENDED
@pytest.mark.parametrize("commit", TOO_OLD)
def test_old_member_that_returns_to_an_upgraded_cluster_is_refused_until_it_is_upgraded(cluster, closing):
    cluster.stop()
    cluster.programs |= {"n1": TODAYS, "n2": TODAYS}
    cluster.start("n1", "n2")
    cluster.ready("n1", "n2")
    client = closing(Client(cluster.endpoints))

    cluster.start("n3")

    until(lambda: "another wire version" in cluster.log("n3"), lambda: cluster.log("n3"))
    advice = f"n3 .* supports feature level {MIN_LEVEL}, so upgrade it"
    until(lambda: re.search(advice, cluster.log("n1") + cluster.log("n2")), "has the leader said what n3 needs")
    assert client.cas("key", "old", "meanwhile", T)
    assert not cluster.members["n3"].is_ready

    restart(cluster, TODAYS, "n3")
    cluster.ready("n3")
    cluster.stop("n1")  # n3 must vote now
    assert client.cas("key", "meanwhile", "new", T)


@EXTENDED
@pytest.mark.parametrize("commit", TOO_OLD)
def test_old_client_is_served_since_it_greets_like_one_of_0_4(commit, tmp_path, closing):
    member = ready(closing(bootstrapper(tmp_path)).start(**TODAYS.launch))

    with User(released(commit), member.client_address, "store") as old:
        old.fill()
        with User(TODAYS, member.client_address, "store") as new:
            assert old.contents() == new.contents() != {"store": {}}
