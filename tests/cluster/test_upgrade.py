"""A rolling upgrade of a local cluster, with versions simulated by configs (contract M10)."""

import pytest

from quorate import LocalCluster
from quorate.actors.errors import AlreadyRunning
from quorate.cluster.local_cluster import LOCAL_CONFIG
from quorate.raft.config import Config
from quorate.raft.errors import FatalError, InvalidConfig, ProgramTooOld
from quorate.raft.events.observer import FeatureLevelRaised
from tests.support.local_clusters import contents, leader_status, level, raft_status
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("M10")


class ProgramToCome(Config):
    """Of a program that supports levels which no program supports yet."""

    program_level = 9


def program(feature_level):
    """The config of local clusters, for a program that supports levels up to this one."""
    settings = {name: value for name, value in vars(LOCAL_CONFIG).items() if name != "feature_level"}
    return ProgramToCome(**settings, feature_level=feature_level)


def levels(cluster):
    return [member.raft.feature_level if member.raft else None for member in cluster.status()]


@pytest.mark.parametrize("witnesses", [0, 1])
def test_feature_level_rises_after_the_last_member_is_upgraded(witnesses):
    events = []
    with LocalCluster(3, witnesses=witnesses, config=program(7), watch=events.append) as cluster:
        cluster.put("key", "before", timeout=T)
        until(lambda: levels(cluster) == [7, 7, 7])
        for done, node in enumerate(cluster.members):
            assert levels(cluster) == [7, 7, 7]
            cluster.stop(node, T)
            cluster.restart(node, program(8))
            cluster.put("key", node, timeout=T)
            until(lambda: level(cluster))
            if done < 2:
                until(lambda done=done: len(leader_status(cluster).upgrade_waits_for) in (0, 2 - done))
        until(lambda: levels(cluster) == [8, 8, 8])

        assert cluster.get("key", T) == cluster.members[-1].encode()
        raised = [event for event in events if isinstance(event, FeatureLevelRaised) and event.feature_level == 8]
        assert sorted(event.node for event in raised) == ["n1", "n2", "n3"]
        assert leader_status(cluster).upgrade_waits_for == ()
        assert leader_status(cluster).supported_level == 8


def test_downgrade_is_refused_and_the_member_can_rejoin():
    with LocalCluster(3, config=program(8)) as cluster:
        cluster.put("key", "value", timeout=T)
        until(lambda: levels(cluster) == [8, 8, 8])
        cluster.stop("n2", T)

        with pytest.raises(ProgramTooOld, match="level 8, but this node supports levels up to 7; upgrade"):
            cluster.restart("n2", program(7))
        assert cluster.status()[1].state == "down"
        cluster.put("key", "without it", timeout=T)
        cluster.restart("n2", program(8))

        until(lambda: level(cluster))
        assert contents(cluster) == [[(b"key", b"without it")]] * 3


def test_members_can_be_downgraded_until_the_level_rises():
    with LocalCluster(3, config=program(7)) as cluster:
        for node, supported in [("n1", 8), ("n2", 8), ("n2", 7), ("n1", 7)]:
            cluster.stop(node, T)
            cluster.restart(node, program(supported))
            cluster.put("key", node, timeout=T)
            until(lambda: level(cluster))

        assert levels(cluster) == [7, 7, 7]
        assert raft_status(cluster, "n1").supported_level == 7


def test_data_directory_downgrade_is_refused_and_leaves_the_log_unchanged(tmp_path):
    with LocalCluster(3, directory=tmp_path, config=program(8)) as cluster:
        cluster.put("key", "value", timeout=T)
        until(lambda: levels(cluster) == [8, 8, 8])

    for _ in range(2):
        with pytest.raises(ProgramTooOld) as refusal:
            LocalCluster(3, directory=tmp_path, config=program(7))

    assert isinstance(refusal.value, FatalError)
    assert (refusal.value.level, refusal.value.supported) == (8, 7)
    with LocalCluster(3, directory=tmp_path, config=program(9)) as cluster:
        assert cluster.get("key", T) == b"value"
        until(lambda: levels(cluster) == [9, 9, 9])


def test_restart_validates_and_keeps_a_per_node_config():
    with LocalCluster(1, config=program(7)) as cluster:
        with pytest.raises(AlreadyRunning):
            cluster.restart("n1", program(8))
        cluster.kill("n1")
        with pytest.raises(InvalidConfig, match="a Config or None"):
            cluster.restart("n1", {"feature_level": 8})
        cluster.restart("n1", program(8))
        until(lambda: levels(cluster) == [8])
        cluster.kill("n1")
        cluster.restart("n1")
        assert raft_status(cluster, "n1").supported_level == 8


def test_level_cannot_be_pinned_below_that_of_the_last_release():
    with pytest.raises(InvalidConfig, match="feature_level is 6; it must be at least 7"):
        LocalCluster(1, config=Config(feature_level=6))

    with LocalCluster(1, config=Config(feature_level=7)) as cluster:
        cluster.put("key", "value", timeout=T)
        assert levels(cluster) == [7]
