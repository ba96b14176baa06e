"""Our chart in a cluster of the tests, and clients of its members."""

import base64
import json
import subprocess
import sys

from tests.transport_zmq.daemon.daemons import CHECKOUT

CHART = CHECKOUT / "ops" / "helm" / "quorate"
TIMEOUT = "--timeout=240s"
MEMBERS = "--selector=app.kubernetes.io/component=member"
# Of each event: what happened to which pod, and whether that is ready.
EVENT = 'jsonpath={.type} {.object.metadata.name} {.object.status.conditions[?(@.type=="Ready")].status}{"\\n"}'


class Release:
    """The chart, installed in the namespace default.

    Args:
        kubernetes: the cluster.
        values: settings of the chart, with dots.
    """

    NAME = "quorate"  # of the release, so also of its StatefulSet

    def __init__(self, kubernetes, values):
        self._kubernetes = kubernetes
        self._change("install", values)

    def upgrade(self, values):
        """Change some settings; in the end all pods are ready, and all jobs done."""
        self._change("upgrade", values, "--reuse-values")

    def roll_back(self):
        """Return to what was before the last upgrade."""
        self._kubernetes.helm("rollback", self.NAME, "--wait", "--wait-for-jobs", TIMEOUT)

    def test(self):
        self._kubernetes.helm("test", self.NAME, TIMEOUT)

    def restart(self, numbers):
        """Delete the pods of these members at the same time, and wait until the new ones are ready."""
        self._kubernetes.kubectl("delete", "pod", *(f"{self.NAME}-{number}" for number in numbers), TIMEOUT)
        self._kubernetes.kubectl("rollout", "status", f"statefulset/{self.NAME}", TIMEOUT)

    def lose(self, number):
        """Let the host of a member lose its power, and let the member go on at another."""
        host = self.pod(number)["spec"]["nodeName"]
        self._kubernetes.lose(host)
        self._kubernetes.kubectl("delete", "node", host)
        # Kubernetes would do this by itself, a minute later.
        self._kubernetes.kubectl("delete", "pod", f"{self.NAME}-{number}", "--force")
        self._kubernetes.kubectl("rollout", "status", f"statefulset/{self.NAME}", TIMEOUT)

    def pod(self, number):
        return self._get("pod", f"{self.NAME}-{number}")

    def voters(self):
        """The members that vote, as the leader knows them."""
        command = ("quorate", "member", "list", "--json", "--timeout=60")
        members = json.loads(self._kubernetes.kubectl("exec", f"{self.NAME}-0", "--", *command))["members"]
        return [member["id"] for member in members if member["part"] == "voter"]

    def access(self, folder):
        """The environment of a program that uses the release, as docs/kubernetes.md gives it to pods."""
        secret = self._get("secret", f"{self.NAME}-client")["data"]["client.key"]
        file = folder / "client.key"
        file.touch(0o600)
        file.write_bytes(base64.b64decode(secret))
        told = self._get("configmap", f"{self.NAME}-client")["data"]
        return {**told, "QUORATE_CLIENT_KEY_FILE": str(file)}

    def _change(self, how, values, *options):
        settings = [f"--set={name}={value}" for name, value in values.items()]
        self._kubernetes.helm(how, self.NAME, CHART, *settings, *options, "--wait", "--wait-for-jobs", TIMEOUT)

    def _get(self, kind, which):
        return json.loads(self._kubernetes.kubectl("get", kind, which, "--output=json"))


class Watch:
    """What happens to the pods of members, from now on until it is ended."""

    def __init__(self, kubernetes):
        words = ("get", "pods", MEMBERS, "--watch", "--output-watch-events", f"--output={EVENT}")
        self._process = kubernetes.start("kubectl", *words, stdout=subprocess.PIPE)
        self._first = self._process.stdout.readline()

    def max_missing(self):
        """End it; how many pods were away or not ready at the same time."""
        self._process.terminate()
        lines = [self._first, *self._process.communicate()[0].splitlines()]
        ready, most = {}, 0
        for type, pod, *status in map(str.split, lines):
            ready[pod] = type != "DELETED" and status == ["True"]
            most = max(most, sum(not each for each in ready.values()))
        return most


class Clients:
    """A process of clients that work until they are closed: `tests/kubernetes/clients.py`."""

    def __init__(self, kubernetes, release, folder):
        self.history = folder / "history.ndjson"
        self._log = folder / "clients.log"
        command = (sys.executable, "-m", "tests.kubernetes.clients", self.history)
        with open(self._log, "wb") as log:
            self._process = kubernetes.start(
                *command, environment=release.access(folder), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log
            )

    def __enter__(self):
        return self

    def __exit__(self, *failure):
        """Let them end; the file has their history."""
        self._process.communicate()
        assert self._process.returncode == 0 or any(failure), self._log.read_text(encoding="utf-8")

    def write(self):
        """Wait until they can write."""
        self._process.stdin.write("\n")
        self._process.stdin.flush()
        assert self._process.stdout.readline() == "written\n", self._log.read_text(encoding="utf-8")
