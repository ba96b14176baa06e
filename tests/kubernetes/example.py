"""The manifests in examples/kubernetes, run with the commands that the manual shows."""

import json
import shlex
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.docs.pages import commands_under
from tests.kubernetes.cluster import REPOSITORY
from tests.kubernetes.programs import program
from tests.kubernetes.waiting import eventually
from tests.support.daemons import CHECKOUT

MANIFESTS = "examples/kubernetes"
PEER_PORT = 7101
PAUSE_S = 0.1  # between requests
# /dev/stdin needs a /proc that shows the shell, which that of the cluster does not.
BASH = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-eo", "pipefail", "-c")


class Example:
    """A service in a namespace. A subclass has its `NAME`, its `PAGE` of the manual, and a method `write`."""

    def __init__(self, namespace, tag, bucket):
        self.bucket, variables = bucket
        self.namespace = namespace
        self.cluster = namespace.cluster
        self.url = f"http://{self.NAME}.{namespace.name}.svc/{self.NAME}"
        lines = [f"{name}={value}\n" for name, value in variables.items()]
        (namespace.folder / "bucket.env").write_text("".join(lines), encoding="utf-8")
        (namespace.folder / MANIFESTS).mkdir(parents=True)
        for file in (CHECKOUT / MANIFESTS).glob(f"{self.NAME}*.yaml"):
            text = file.read_text(encoding="utf-8").replace("cpu: 100m", "cpu: 10m")
            text = text.replace(f"registry.example/{self.NAME}:1", f"{REPOSITORY}:{tag}")
            (namespace.folder / MANIFESTS / file.name).write_text(self._with_bucket(text), encoding="utf-8")

    def follow(self, heading, page=None, typed=None, **variables):
        """Run the commands under a heading of the manual; at a terminal if there is a `typed` answer."""
        commands = self._with_bucket("".join(commands_under(heading, page or self.PAGE)))
        prelude = f"""
            cd {self.namespace.folder}
            kubectl() {{ {program("kubectl")} --namespace={self.namespace.name} "$@"; }}
            quorate() {{ {sys.executable} -m quorate "$@"; }}
        """
        command = (*BASH, f"exec 2>&1\n{prelude}\n{commands}")
        if typed is not None:
            command = ("script", "--quiet", "--return", "--command", shlex.join(command), "/dev/null")
        printed = self.cluster.run(*command, given=typed, environment=variables)
        print(printed)
        return printed

    def use_recreate(self):
        patch = {"spec": {"strategy": {"type": "Recreate", "rollingUpdate": None}}}
        self.namespace.kubectl("patch", f"deployment/{self.NAME}", f"--patch={json.dumps(patch)}")

    def pods(self):
        """Return the node of each replica, including those that are stopping."""
        found = self.namespace.get("pods", f"--selector=app={self.NAME}")["items"]
        return {each["metadata"]["name"]: each["spec"].get("nodeName") for each in found}

    def ready_pods(self):
        found = self.namespace.get("pods", f"--selector=app={self.NAME}")["items"]
        return [each["metadata"]["name"] for each in found if each["status"]["containerStatuses"][0]["ready"]]

    def isolate(self, *pods):
        """Cut these replicas off for good, so that they cannot hand their seats over when they stop."""
        for each in pods:
            self.cluster.isolate(self.namespace.get("pod", each), PEER_PORT)

    def wait_until_all_say(self, text, replicas):
        """Wait until exactly this many replicas exist, each has logged a text, and none is ready."""

        def all_say():
            logs = ("kubectl", f"--namespace={self.namespace.name}", "logs")
            pods = self.pods()
            return len(pods) == replicas and all(text in self.cluster.attempt(*logs, each).stdout for each in pods)

        eventually(all_say, f"do all replicas say {text!r}")
        eventually(lambda: not self.ready_pods(), "is no replica ready")

    def voters(self, pod):
        listed = self.namespace.kubectl("exec", pod, "--", "quorate", "member", "list", "--json", "--timeout=60")
        return {each["id"] for each in json.loads(listed)["members"] if each["part"] == "voter"}

    @contextmanager
    def under_load(self, writers=1):
        """Keep writing through the Service during a `with` block. No request may fail, and none is retried."""
        done = threading.Event()

        def work():
            while not done.wait(PAUSE_S):
                self.write()

        with ThreadPoolExecutor() as threads:
            workers = [threads.submit(work) for _ in range(writers)]
            try:
                yield
            finally:
                done.set()
            for worker in workers:
                worker.result()

    def _with_bucket(self, text):
        return text.replace(f"s3://my-bucket/{self.NAME}", self.bucket)
