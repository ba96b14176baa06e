"""An in-memory stand-in for the Kubernetes API and the members; tests/kubernetes runs the real ones."""

import base64
import copy
from datetime import UTC, datetime, timedelta

from quorate.client.core import EndpointStatus
from quorate.kubernetes.api import KubernetesError
from quorate.kubernetes.release import Release

LABELS = {"app.kubernetes.io/name": "quorate", "app.kubernetes.io/instance": "q"}


def claim(size="8Gi"):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    return {"metadata": {"name": "data"}, "spec": spec}


def release(replicas=3, **changes):
    fields = {
        "revision": repr((replicas, changes)),
        "encrypted": True,
        "existing_secret": "",
        "clients": {},
        "claim": claim(),
        "restores": False,
        "diagnostic": False,
        "checks_machine": False,
        "quota": "",
        "memory_limit": "2Gi",
    }
    return Release(name="q", namespace="default", labels=LABELS, replicas=replicas, **fields | changes)


class Kubernetes:
    def __init__(self):
        self.objects = {}
        self._changes = 0

    def get(self, kind, name):
        return copy.deepcopy(self.objects.get((kind, name)))

    def create(self, kind, name, content):
        if (kind, name) in self.objects:
            raise KubernetesError(409, "conflict")
        self._changes += 1
        metadata = {"name": name, "resourceVersion": self._changes, "creationTimestamp": f"{self._changes:06}"}
        self.objects[kind, name] = {**content, "metadata": metadata | content.get("metadata", {})}

    def update(self, kind, current, data):
        found = self.objects[kind, current["metadata"]["name"]]
        if found["metadata"]["resourceVersion"] != current["metadata"]["resourceVersion"]:
            raise KubernetesError(409, "conflict")
        found["data"] = {key: value for key, value in (found["data"] | data).items() if value is not None}
        found["metadata"]["resourceVersion"] += 1

    def scale(self, name, replicas):
        self.objects["StatefulSet", name]["spec"]["replicas"] = replicas

    def delete_pod(self, pod):
        del self.objects["Pod", pod["metadata"]["name"]]

    # For tests

    def data(self, kind, name):
        data = self.objects[kind, name]["data"]
        return {key: base64.b64decode(value).decode() if kind == "Secret" else value for key, value in data.items()}

    def put_secret(self, name, entries):
        self.objects.pop(("Secret", name), None)
        self.create("Secret", name, {"data": {k: base64.b64encode(v.encode()).decode() for k, v in entries.items()}})

    def remove(self, *kinds):
        self.objects = {key: each for key, each in self.objects.items() if key[0] not in kinds}

    def start(self, replicas=3):
        """Create the StatefulSet, and its claims and ready pods."""
        self.remove("StatefulSet", "Pod")
        spec = {
            "replicas": replicas,
            "selector": {"matchLabels": LABELS},
            "updateStrategy": {"type": "RollingUpdate"},
            "template": {"metadata": {}},
            "volumeClaimTemplates": [claim()],
        }
        status = {"observedGeneration": 1, "updateRevision": "new"}
        self.create("StatefulSet", "q", {"metadata": {"generation": 1}, "spec": spec, "status": status})
        for ordinal in range(replicas):
            self.put_pod(ordinal, "new", "ready")
            if ("PersistentVolumeClaim", f"data-q-{ordinal}") not in self.objects:
                self.create("PersistentVolumeClaim", f"data-q-{ordinal}", {})

    def put_pod(self, ordinal, revision, state, since_s=5, **annotations):
        """`state` is ready, running, crashing or unscheduled."""
        runs = state in ("ready", "running")
        since = (datetime.now(UTC) - timedelta(seconds=since_s)).isoformat()
        container = {"name": "quorate", "started": runs, "state": {"running" if runs else "waiting": {}}}
        self.objects["Pod", f"q-{ordinal}"] = {
            "metadata": {
                "name": f"q-{ordinal}",
                "labels": {"controller-revision-hash": revision},
                "annotations": {f"quorate/{name}": value for name, value in annotations.items()},
            },
            "spec": {"volumes": [{"name": "keys"}]},
            "status": {
                "conditions": [{"type": "Ready", "status": str(state == "ready"), "lastTransitionTime": since}],
                "containerStatuses": [] if state == "unscheduled" else [container],
            },
        }


def node(id, voters=(), learners=(), role="follower", removed=False):
    return {
        "id": id,
        "address": f"{id}:7101",
        "role": role,
        "term": 1,
        "commit_index": 1,
        "removed": removed,
        "ready": bool(voters) and not removed,
        "incarnation": "a",
        "configuration": {"voters": list(voters), "outgoing": [], "learners": list(learners)},
    }


def cluster(*voters, away=(), new=(), learners=()):
    """The status of each node that answers; the first voter leads."""
    nodes = [node(id, voters, learners, "follower" if id != voters[0] else "leader") for id in voters + learners]
    return {each["id"]: each for each in [*nodes, *map(node, new)] if each["id"] not in away}


class Members:
    """Stands in for a client of the cluster, and records its changes."""

    def __init__(self):
        self.nodes = {}
        self.refusals = []
        self.changes = []
        self.cluster = self

    def __enter__(self):
        return self

    def __exit__(self, *failure):
        pass

    def status(self, timeout):
        return [EndpointStatus(id, each, None) for id, each in self.nodes.items()]

    def remove_member(self, member, timeout):
        self.changes.append(f"remove {member}")
        for each in self.nodes.values():
            each["configuration"]["voters"] = [id for id in each["configuration"]["voters"] if id != member]

    def add_member(self, member, address, incarnation, timeout):
        if self.refusals:
            raise self.refusals.pop(0)
        self.changes.append(f"add {member}")

    def set_quota(self, quota):
        self.changes.append(f"quota {quota >> 20} MiB")
