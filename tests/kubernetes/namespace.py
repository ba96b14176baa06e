"""A namespace of a cluster, for one scenario or a few."""

import base64
import json
import secrets

TIMEOUT = "--timeout=1h"  # `Cluster.attempt` gives up much earlier, depending on how busy the machine is


class Namespace:
    """A new namespace that enforces the `restricted` Pod Security Standard.

    Args:
        cluster: where to create it.
        folder: for the files of its scenarios.
    """

    def __init__(self, cluster, folder):
        self.cluster = cluster
        self.folder = folder
        self.name = f"test-{secrets.token_hex(3)}"
        metadata = {"name": self.name, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}
        self.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})

    def delete(self):
        self.cluster.kubectl("delete", "namespace", self.name, "--wait=false")

    def kubectl(self, *words, given=None):
        return self.cluster.kubectl(f"--namespace={self.name}", *words, given=given)

    def helm(self, *words):
        return self.cluster.helm(f"--namespace={self.name}", *words)

    def apply(self, *objects):
        self.kubectl("apply", "--filename=-", given=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    def get(self, *what):
        return json.loads(self.kubectl("get", *what, "--output=json"))

    def secret(self, name):
        """Return the decoded entries of a Secret."""
        return {key: base64.b64decode(value).decode() for key, value in self.get("secret", name)["data"].items()}

    def describe(self):
        """Return what helps to understand a failure: the pods, the warnings, and the end of each log."""
        commands = (
            ("get", "pods,jobs", "--output=wide"),
            ("get", "events", "--field-selector=type=Warning"),
            ("logs", "--selector=app.kubernetes.io/name", "--all-containers", "--prefix", "--ignore-errors"),
            ("logs", "--selector=app", "--prefix", "--ignore-errors", "--tail=40"),
        )
        results = (self.cluster.attempt("kubectl", f"--namespace={self.name}", *words) for words in commands)
        return "\n".join(done.stdout + done.stderr for done in results)
