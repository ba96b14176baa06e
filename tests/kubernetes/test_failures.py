"""Mistakes and disasters."""

import os

import pytest

from tests.kubernetes.cluster import RUNNING
from tests.kubernetes.release import MEMBERS, NAME, SMALL, members
from tests.kubernetes.waiting import eventually

# As in docs/kubernetes.md.
RECOVER = (
    "cd /var/lib/quorate && quorate recover $QUORATE_DATA_DIR recovered --yes && mv members old && mv recovered members"
)
# No hook can foresee that members run out of memory.
TOO_SMALL = {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"memory": "16Mi"}}


def test_changed_setting_rolls_out_and_back_one_member_at_a_time(release):
    release.install()
    with release.under_load():
        with release.one_at_a_time():
            release.upgrade(settings={"election-timeout-ms": 1500})
        assert [node["election_timeout_ms"] for node in release.status()] == [1500] * 3
        with release.one_at_a_time():
            release.roll_back()
        assert [node["election_timeout_ms"] for node in release.status()] == [1000] * 3


def test_rollback_after_a_failed_upgrade_keeps_added_members(release):
    release.install()
    with release.under_load():
        release.upgrade(replicas=5)
        with pytest.raises(AssertionError, match="pre-upgrade hooks failed"):
            release.upgrade(encryption={"existingSecret": "none"})
        release.roll_back()
        eventually(lambda: release.voters() == members(5), "do five members vote")


def test_all_pods_restart_at_once_with_new_addresses(release):
    release.install()
    address = release.pod(1)["status"]["podIP"]
    with release.under_load():
        release.restart(0, 1, 2)
    assert release.pod(1)["status"]["podIP"] != address


def test_impossible_changes_are_rejected_before_a_member_is_removed(release):
    release.install()
    before = release.containers()
    changes = {"encryption": {"enabled": False}, "persistence": {"size": "16Gi"}}
    with release.under_load():
        for name, value in changes.items():
            with pytest.raises(AssertionError, match="pre-upgrade hooks failed"):
                release.upgrade(replicas=2, **{name: value})
            assert name in release.rejection()
            assert release.voters() == members(3)
    assert release.containers() == before


def test_corrected_upgrade_succeeds_when_no_member_can_start(release):
    release.install()
    with release.under_load():
        release.upgrade(resources=TOO_SMALL, quota="1Mi", wait=False)
        release.delete_pods(0, 1, 2)
        eventually(lambda: len(crashed(release)) == 3, "have all members crashed")
        # Helm 4's --wait would give up at once, at the pods that are still crashing.
        release.upgrade(resources=SMALL, quota="100Mi", wait=False)
        release.wait()


def crashed(release):
    pods = release.namespace.get("pods", MEMBERS)["items"]
    return [pod for pod in pods if any(each["restartCount"] for each in pod["status"].get("containerStatuses", ()))]


def test_member_that_lost_its_volume_is_replaced(release):
    release.install()
    with release.under_load():
        release.namespace.kubectl("delete", f"pvc/data-{NAME}-2", "--wait=false")
        release.restart(2)
        eventually(lambda: release.voters() == members(3), "do three members vote")


def test_survivor_is_recovered_in_diagnostic_mode(release):
    release.install()
    with release.clients() as clients:
        clients.write()
    committed = max(node["commit_index"] for node in release.status())
    eventually(lambda: release.own_status(1)["commit_index"] >= committed, "has the survivor every write")
    release.namespace.kubectl("delete", *(f"pvc/data-{NAME}-{number}" for number in (0, 2)), "--wait=false")
    release.delete_pods(0, 2)

    release.upgrade(diagnosticMode=True, wait=False)
    eventually(lambda: len(in_diagnostic_mode(release)) == 3, "are all pods in diagnostic mode")
    release.exec("sh", "-c", RECOVER, member=1)
    release.upgrade(diagnosticMode=False)

    eventually(lambda: release.voters() == members(3), "do three members vote")
    clients.check()


def in_diagnostic_mode(release):
    pods = release.namespace.get("pods", MEMBERS, "--field-selector=status.phase=Running")["items"]
    return [pod for pod in pods if pod["metadata"]["annotations"].get("quorate/diagnostic") == "true"]


@pytest.mark.skipif(RUNNING in os.environ, reason="the node would be lost to later runs, too")
def test_member_of_a_lost_node_continues_on_another(release, kubernetes):
    release.install()
    node = release.pod(2)["spec"]["nodeName"]
    with release.under_load():
        kubernetes.lose(node)
        kubernetes.kubectl("delete", "node", node)
        # Kubernetes would do this by itself, a minute later.
        kubernetes.kubectl("delete", "pods", "--all-namespaces", f"--field-selector=spec.nodeName={node}", "--force")
        eventually(lambda: f"{NAME}-2" in release.containers(), "is the pod back")
        release.wait()
    assert release.pod(2)["spec"]["nodeName"] != node
