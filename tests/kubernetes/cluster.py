"""A real Kubernetes cluster on this machine, for tests of what runs in one.

The API server, the controllers, the kubelets, containerd and so on are those that everybody runs, and each node is a
host of its own. What differs from other clusters: images are loaded instead of pulled, disks are folders that all nodes
reach, nothing enforces a NetworkPolicy, and nothing outside can be reached.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from tests.kubernetes import cgroups
from tests.kubernetes.layers import write_variant
from tests.kubernetes.programs import FETCHED, program
from tests.kubernetes.waiting import finish
from tests.support.daemons import CHECKOUT
from tests.support.waiting import until

# Whatever happens in there ends with the first process, which ends with who started it.
IN_NAMESPACES = (
    *("setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--mount", "--pid", "--ipc", "--uts"),
    *("--fork", "--kill-child", "--mount-proc"),
)
NODES = ("node1", "node2", "node3")
REPOSITORY = "localhost/quorate"
IMAGE = "image.tar"
STATE = "cluster.json"
RUNNING = "QUORATE_KUBERNETES"  # the folder of a running cluster, which tests then use
# Only nodes and pods reach the address of a Service.
CURL = ("nsenter", "--net=/run/netns/node1", "curl", "--silent", "--show-error", "--noproxy", "*")
PARTITION = """\
table ip cut{port} {{
    chain input {{
        type filter hook input priority 0
        iif != lo tcp dport {port} drop
        iif != lo tcp sport {port} drop
    }}
    chain output {{
        type filter hook output priority 0
        oif != lo tcp dport {port} drop
        oif != lo tcp sport {port} drop
    }}
}}
"""


@contextmanager
def started(folder, image):
    """Run a cluster for the length of a `with` block.

    Args:
        folder: for its settings and logs, which remain there.
        image: our image, as `podman save` writes it.
    """
    shutil.copy(image, folder / IMAGE)  # the next build removes the original
    cgroup = f"quorate-{os.getpid()}"
    cgroups.create(cgroup, NODES)
    inside = (sys.executable, "-m", "tests.kubernetes.inside", folder, cgroup, len(NODES), folder / IMAGE)
    log = folder / "inside.log"
    with open(log, "wb") as errors:
        process = subprocess.Popen(
            [*IN_NAMESPACES, *map(str, inside)],
            cwd=CHECKOUT,
            env={**_environment(folder), "GOGC": "300"},  # less garbage collection, for more memory
            stdout=subprocess.PIPE,
            stderr=errors,
        )
    try:
        assert process.stdout.readline() == b"ready\n", log.read_text(encoding="utf-8")
        (folder / STATE).write_text(json.dumps({"pid": _child_of(process), "cgroup": cgroup}), encoding="ascii")
        yield Cluster(folder)
    finally:
        (folder / STATE).unlink(missing_ok=True)
        (folder / IMAGE).unlink()
        if first := _child_of(process):
            os.kill(first, signal.SIGKILL)
        process.wait()  # until all processes in there have ended
        process.stdout.close()
        until(lambda: cgroups.is_removed(cgroup), "are the control groups empty")


class Cluster:
    """The cluster that this or another process has `started` in a folder."""

    def __init__(self, folder):
        self.folder = folder
        state = json.loads((folder / STATE).read_text(encoding="ascii"))
        self._cgroup = state["cgroup"]
        self._enter = ("nsenter", f"--target={state['pid']}", "--net", "--mount")

    @property
    def shell(self):
        """The command for a shell in which kubectl and helm reach this cluster."""
        return (*self._enter, "env", f"KUBECONFIG={self.folder}/kubeconfig", f"PATH={FETCHED}/bin:$PATH", "bash")

    def add_image(self, tag, modules):
        """Give all nodes our image under another tag, with these Python files and packages installed."""
        archive = self.folder / f"{tag}.tar"
        write_variant(archive, f"{REPOSITORY}:{tag}", self.folder / IMAGE, modules)
        for node in self.kubectl("get", "nodes", "--output=jsonpath={.items[*].metadata.name}").split():
            self._containerd(node, "images", "import", archive)
        archive.unlink()

    def free_volumes(self):
        """Delete the data of volumes whose claims are gone. They are in memory, and each member reserves 128 MiB."""
        released = '--output=jsonpath={.items[?(@.status.phase=="Released")].spec.local.path}'
        self.run("rm", "--recursive", "--force", "--", *self.kubectl("get", "persistentvolumes", released).split())

    def isolate(self, pod, port):
        """Drop a pod's packets from and to a port, except those on its loopback; return a function that ends that."""
        container = pod["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
        tasks = map(str.split, self._containerd(pod["spec"]["nodeName"], "tasks", "list").splitlines())
        [pid] = [pid for id, pid, _ in tasks if id == container]
        nft = ("nsenter", f"--net=/proc/{pid}/ns/net", program("nft"))
        self.run(*nft, "--file", "-", given=PARTITION.format(port=port))
        return partial(self.run, *nft, "delete", "table", "ip", f"cut{port}")

    @contextmanager
    def cut_off(self, pod, port):
        """`isolate` a pod for the length of a `with` block."""
        reconnect = self.isolate(pod, port)
        try:
            yield
        finally:
            reconnect()

    def lose(self, node):
        """Cut the power of a node, for good."""
        until(lambda: not cgroups.kill(f"{self._cgroup}/{node}"), f"has {node} ended")

    def start(self, name, *words, environment=(), **settings):
        """Start a program beside the nodes, where the cluster's names and addresses work."""
        command = [*self._enter, program(name), *map(str, words)]
        return subprocess.Popen(command, env={**_environment(self.folder), **dict(environment)}, text=True, **settings)

    def attempt(self, name, *words, given=None, environment=()):
        """Run a program beside the nodes, and return the completed process."""
        with tempfile.TemporaryFile() as stdin:  # `communicate` cannot resume its input after a timeout
            stdin.write((given or "").encode())
            stdin.seek(0)
            pipes = {"stdin": stdin, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
            return finish(self.start(name, *words, environment=environment, **pipes))

    def run(self, name, *words, given=None, environment=()):
        """Run a program that must succeed, and return its output."""
        done = self.attempt(name, *words, given=given, environment=environment)
        assert done.returncode == 0, f"{name} {' '.join(map(str, words))}: {done.stderr}{done.stdout}"
        return done.stdout

    def quorate(self, *words, access=()):
        """Run a command of ours with these environment variables, and return the completed process."""
        return self.attempt(sys.executable, "-m", "quorate", *words, environment=access)

    def kubectl(self, *words, given=None):
        return self.run("kubectl", *words, given=given)

    def helm(self, *words):
        return self.run("helm", *words)

    def _containerd(self, node, *words):
        return self.run("ctr", f"--address=/run/{node}/containerd.sock", "--namespace=k8s.io", *words)


def _environment(folder):
    return {
        **os.environ,
        "PATH": f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin",
        "PYTHONPATH": str(CHECKOUT),
        "KUBECONFIG": str(folder / "kubeconfig"),
        "KUBECACHEDIR": str(folder / "cache"),
        **{f"HELM_{kind}_HOME": str(folder / "helm") for kind in ("CACHE", "CONFIG", "DATA")},
    }


def _child_of(process):
    """Return the id of a process's only child, or None if it has ended."""
    try:
        return int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text(encoding="ascii"))
    except OSError, ValueError:
        return None
