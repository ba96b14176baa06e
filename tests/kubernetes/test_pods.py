"""Pods in a real Kubernetes cluster. The cluster is slow to start, so all tests that need it are in this file."""

import json

import pytest

from tests.kubernetes.images import BUSYBOX
from tests.kubernetes.release import Clients, Release, Watch
from transport_sim.histories import KV, check, read_history

PORT = 8080
TIMEOUT = "60s"
SERVE = f"hostname >>/disk/index.html && exec httpd -f -p {PORT} -h /disk"
LABELS = {"app": "web"}
FOUNDERS = ["quorate-0", "quorate-1", "quorate-2"]
CHECK_S = 120.0


def stateful_set():
    """Pods that note on their disks that they were started, and serve these notes."""
    container = {
        "name": "web",
        "image": BUSYBOX,
        "command": ["sh", "-c", SERVE],
        "volumeMounts": [{"name": "disk", "mountPath": "/disk"}],
        "readinessProbe": {"httpGet": {"path": "/", "port": PORT}, "periodSeconds": 1},
    }
    pod = {
        "containers": [container],
        "securityContext": {"runAsUser": 1000, "fsGroup": 1000},
        "terminationGracePeriodSeconds": 0,
    }
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    return {
        "replicas": 3,
        "serviceName": "web",
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": LABELS},
        "template": {"metadata": {"labels": LABELS}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": "disk"}, "spec": claim}],
    }


def test_stateful_set_pods_keep_their_names_and_disks(kubernetes):
    service = {"clusterIP": "None", "selector": LABELS, "ports": [{"port": PORT}]}
    items = [
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": service},
        {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "web"}, "spec": stateful_set()},
    ]
    kubernetes.kubectl("create", "-f", "-", given=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    kubernetes.kubectl("rollout", "status", "statefulset/web", f"--timeout={TIMEOUT}")
    was = kubernetes.kubectl("get", "pod", "web-1", "--output=jsonpath={.status.podIP}")

    kubernetes.kubectl("delete", "pod", "web-1")
    kubernetes.kubectl("rollout", "status", "statefulset/web", f"--timeout={TIMEOUT}")

    assert kubernetes.kubectl("get", "pod", "web-1", "--output=jsonpath={.status.podIP}") != was
    notes = kubernetes.kubectl("exec", "web-0", "--", "wget", "-q", "-O", "-", f"http://web-1.web:{PORT}")
    assert notes == "web-1\nweb-1\n"


def test_no_write_is_lost_while_pods_are_added_and_removed(kubernetes, tmp_path):
    release = Release(kubernetes, {"image.repository": "localhost/quorate", "resources.requests.memory": "64Mi"})
    release.test()
    with Clients(kubernetes, release, tmp_path) as clients:
        clients.write()
        was = release.pod(1)["status"]["podIP"]
        release.restart([1])
        clients.write()
        assert release.pod(1)["status"]["podIP"] != was

        release.upgrade({"replicas": 5})
        clients.write()
        assert release.voters() == [*FOUNDERS, "quorate-3", "quorate-4"]
        with pytest.raises(AssertionError, match="pre-upgrade hooks failed"):
            release.upgrade({"encryption.existingSecret": "none"})
        release.roll_back()
        release.upgrade({"replicas": 3})
        clients.write()
        assert release.voters() == FOUNDERS

        watch = Watch(kubernetes)
        release.upgrade({"settings.log-format": "json"})
        clients.write()
        assert watch.max_missing() == 1

        release.restart([0, 1, 2])
        clients.write()

        release.lose(2)
        clients.write()

    verdict = check(read_history(clients.history, KV), KV, CHECK_S)
    assert verdict.linearizable, f"quorate sim check {clients.history}: {verdict.violated or verdict.undecided}"
