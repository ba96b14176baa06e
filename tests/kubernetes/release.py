"""Our chart in a namespace, handled as docs/kubernetes.md tells operators to."""

import json
import subprocess
from contextlib import contextmanager

from tests.kubernetes.clients import Clients
from tests.kubernetes.cluster import REPOSITORY
from tests.kubernetes.namespace import TIMEOUT
from tests.kubernetes.waiting import eventually
from tests.support.daemons import CHECKOUT

CHART = CHECKOUT / "ops" / "helm" / "quorate"
NAME = "quorate"  # of the release, and so of its StatefulSet
MEMBERS = "--selector=app.kubernetes.io/component=member"
SMALL = {"requests": {"cpu": "10m", "memory": "64Mi"}}
WAIT = ("--wait", "--wait-for-jobs", TIMEOUT)
# Of each event: what happened to which pod, and whether that is ready.
EVENT = 'jsonpath={.type} {.object.metadata.name} {.object.status.conditions[?(@.type=="Ready")].status}{"\\n"}'


def members(count):
    return [f"{NAME}-{number}" for number in range(count)]


class Release:
    """A release of the chart that is yet to be installed. Keyword arguments of its methods are the chart's values.

    Args:
        namespace: where it runs.
        tag: that of its image.
    """

    def __init__(self, namespace, tag):
        self.namespace = namespace
        self._values = {"image": {"repository": REPOSITORY, "tag": tag}, "resources": SMALL}

    def install(self, chart=CHART, **values):
        self._values |= values
        self.namespace.helm("install", NAME, chart, self._file(self._values), *WAIT)

    def upgrade(self, *, wait=True, **values):
        """Change some values, and keep the others. If Helm fails, later upgrades do not repeat the change."""
        changed = self._values | values
        self.namespace.helm("upgrade", NAME, CHART, self._file(changed), *(WAIT if wait else [TIMEOUT]))
        self._values = changed

    def apply(self, **values):
        """Install or upgrade with plain manifests."""
        self._values |= values
        manifests = self.namespace.helm("template", NAME, CHART, self._file(self._values), "--skip-tests")
        self.namespace.kubectl("apply", "--filename=-", given=manifests)
        self.wait()

    def roll_back(self):
        self.namespace.helm("rollback", NAME, *WAIT)

    def test(self):
        self.namespace.helm("test", NAME, TIMEOUT)

    def wait(self):
        """Wait until all members are up to date and ready."""
        self.namespace.kubectl("rollout", "status", f"statefulset/{NAME}", TIMEOUT)

    def restart(self, *numbers):
        """Delete the pods of these members at the same time, and wait until the new ones are ready."""
        self.delete_pods(*numbers)
        self.namespace.kubectl("wait", "--for=condition=Ready", *(f"pod/{NAME}-{each}" for each in numbers), TIMEOUT)

    def delete_pods(self, *numbers):
        """Delete the pods of these members, and wait until others have taken their place."""

        def uids():
            return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in self.namespace.get("pods")["items"]}

        names, old = [f"{NAME}-{number}" for number in numbers], set(uids().values())
        # kubectl's own wait can miss the deletion if a pod of the same name follows at once, and then never ends.
        self.namespace.kubectl("delete", "pods", *names, "--wait=false", "--ignore-not-found")
        eventually(lambda: {name for name, uid in uids().items() if uid not in old} >= set(names), "are they back")

    def pod(self, number):
        return self.namespace.get("pod", f"{NAME}-{number}")

    def containers(self):
        """Return the id of each member's container, which changes with every restart."""
        pods = self.namespace.get("pods", MEMBERS)["items"]
        return {
            pod["metadata"]["name"]: status.get("containerID")
            for pod in pods
            for status in pod["status"].get("containerStatuses", ())
        }

    def exec(self, *command, member=0):
        return self.namespace.kubectl("exec", f"{NAME}-{member}", "--container=quorate", "--", *command)

    def quorate(self, *words, member=0):
        """Run a command of ours in a member's pod, where it must succeed, and return its JSON."""
        return json.loads(self.exec("quorate", *words, "--json", "--timeout=60", member=member))

    def status(self):
        """Wait until `quorate status` in a pod exits with 0, and return its nodes. A busy machine causes elections."""

        def nodes():
            report = self.exec("sh", "-c", 'report=$(quorate status --json) && echo "$report" || true')
            return report and json.loads(report)["nodes"]

        return eventually(nodes, "does `quorate status` succeed")

    def own_status(self, member):
        """Return what a member says of itself, even if it is cut off."""
        url = f"/api/v1/namespaces/{self.namespace.name}/pods/{NAME}-{member}:7301/proxy/status"
        return json.loads(self.namespace.kubectl("get", "--raw", url))

    def rejection(self):
        """Return the log of the job that has rejected a change."""
        return self.namespace.kubectl("logs", f"job/{NAME}-prepare")

    def voters(self):
        return sorted(each["id"] for each in self.quorate("member", "list")["members"] if each["part"] == "voter")

    def access(self, token=None):
        """Return the environment that programs get from the chart, with its client key or else with a token."""
        variables = self.namespace.get("configmap", f"{NAME}-client")["data"]
        if token:
            return {"QUORATE_ENDPOINTS": variables["QUORATE_ENDPOINTS"], "QUORATE_TOKEN": token}
        file = self.namespace.folder / "client.key"
        file.touch(0o600)
        file.write_text(self.namespace.secret(f"{NAME}-client")["client.key"], encoding="ascii")
        return {**variables, "QUORATE_CLIENT_KEY_FILE": str(file)}

    def clients(self, token=None):
        return Clients(self.namespace, self.access(token))

    @contextmanager
    def under_load(self):
        """Keep clients writing during a `with` block. None of their calls may fail, and no write may be lost."""
        with self.clients() as clients:
            yield clients
            clients.write()
        clients.check()

    @contextmanager
    def one_at_a_time(self):
        """Assert that a `with` block restarts members, but never has two of them unready."""
        words = ("get", "pods", MEMBERS, "--watch", "--output-watch-events", f"--output={EVENT}")
        watch = self.namespace.cluster.start(
            "kubectl", f"--namespace={self.namespace.name}", *words, stdout=subprocess.PIPE
        )
        with watch:
            try:
                events = [watch.stdout.readline()]
                yield
            finally:
                watch.terminate()
            events += watch.stdout
        ready, most = {}, 0
        for kind, pod, *status in map(str.split, events):
            ready[pod] = kind != "DELETED" and status == ["True"]
            most = max(most, sum(not each for each in ready.values()))
        assert most == 1, "".join(events)

    def _file(self, values):
        file = self.namespace.folder / "values.json"
        file.write_text(json.dumps(values), encoding="utf-8")
        return f"--values={file}"
