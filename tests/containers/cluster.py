"""Members in containers, each with a volume, on a network of their own; they know each other by name only."""

import json
import os
import subprocess
from contextlib import contextmanager

from tests.containers.podman import attempt, podman
from tests.support.daemons import CHECKOUT, Pages, leader_of
from tests.support.waiting import until

INITIAL_MEMBERS = ("n1", "n2", "n3")
HTTP_PORT = 7301
TIMEOUT_S = 60.0
WRITES = 20  # that show that clients go on
# The state machine of the tests is mounted, as users do with theirs.
MACHINE = ("-v", f"{CHECKOUT / 'tests'}:/machine/tests:ro", "-e", "PYTHONPATH=/machine")
HARDENED = ("--read-only", "--cap-drop=all", "--security-opt=no-new-privileges")
SETTINGS = {
    "PEERS": ",".join(f"{id}={id}:7101" for id in INITIAL_MEMBERS),
    "INSECURE_BIND": "true",
    "MACHINE": "tests.faults.store:DigestStore",
    "SNAPSHOT_ENTRIES": "1000",  # so that who joins gets one
    "SNAPSHOT_TAIL_ENTRIES": "100",
}
DROP = """
table inet cut {
    chain in { type filter hook input priority 0; policy drop; iifname lo accept; }
    chain out { type filter hook output priority 0; policy drop; oifname lo accept; }
}
"""


class Member(Pages):
    """One member, whose volume outlives its containers.

    Args:
        id: its id, and its name on the network.
        cluster: where it belongs.
        settings: of its own, by the names of their variables without the prefix.

    Attributes:
        address: where its container is, or was; each start gives it a new one.
        runs: whether it should.
    """

    def __init__(self, id, cluster, settings=()):
        self.id = id
        self.container = f"{cluster.name}-{id}"
        self.address = ""
        self.runs = False
        self._cluster = cluster
        self._settings = {"NAME": id, **SETTINGS, **dict(settings)}

    def create(self):
        """Run a new container, at an address that no earlier one had."""
        variables = [part for name, text in self._settings.items() for part in ("-e", f"QUORATE_{name}={text}")]
        podman(
            *("run", "-d", "--name", self.container, "--network", self._cluster.name, "--network-alias", self.id),
            *("--memory=128m", "--memory-swap=128m", "-v", f"{self.container}:/var/lib/quorate"),
            *(*HARDENED, *MACHINE, *variables, self._cluster.image),
        )
        self._started()

    def start(self):
        podman("start", self.container)
        self._started()

    def kill(self):
        self.runs = False
        podman("kill", self.container)
        podman("wait", self.container)

    def stop(self):
        """The exit code after SIGTERM."""
        self.runs = False
        podman("stop", "--time", "60", self.container)
        return int(self._inspect("{{.State.ExitCode}}"))

    def remove(self):
        """Remove its container, whatever it does; the volume stays."""
        self.runs = False
        self._cluster.keep_log(self)
        podman("rm", "--force", "--time", "0", self.container)

    @contextmanager
    def cut_off(self):
        """Everything that it sends or is sent is lost."""
        within = ("nsenter", "--net", "--target", self._inspect("{{.State.Pid}}"), "nft")
        subprocess.run([*within, "-f", "-"], input=DROP, text=True, check=True)
        try:
            yield
        finally:
            subprocess.run([*within, "delete", "table", "inet", "cut"], check=True)

    def _started(self):
        self.runs = True
        self.address = self._inspect(f'{{{{(index .NetworkSettings.Networks "{self._cluster.name}").IPAddress}}}}')
        self.http = f"{self.address}:{HTTP_PORT}"

    def _inspect(self, what):
        return podman("container", "inspect", "--format", what, self.container)


class Cluster:
    """The members, and clients that use them all the time.

    Args:
        image: what they run.
        folder: gets the logs and what the clients have found.
    """

    def __init__(self, image, folder):
        self.name = f"quorate-{os.getpid()}"
        self.image = image
        self.folder = folder
        self.members = {id: Member(id, self) for id in INITIAL_MEMBERS}
        podman("network", "create", self.name)

    def start(self):
        for member in self.members.values():
            member.create()
        self.becomes_whole()

    def load(self, seed):
        """Let clients begin, which find the members by name."""
        self.folder.chmod(0o777)  # the user in the container has another number
        podman(
            *("run", "-d", "--name", f"{self.name}-clients", "--network", self.name, *HARDENED, *MACHINE),
            *("-v", f"{self.folder}:/found", "--entrypoint", "python3", self.image, "-m", "tests.containers.clients"),
            *(",".join(f"{id}:7201" for id in INITIAL_MEMBERS), seed, "/found"),
        )

    def verdict(self):
        """Let the clients end, and return what they have found."""
        podman("kill", "--signal", "TERM", f"{self.name}-clients")
        code = podman("wait", f"{self.name}-clients")
        said = attempt("logs", f"{self.name}-clients")
        assert code == "0", said.stdout + said.stderr
        return json.loads((self.folder / "verdict.json").read_text(encoding="utf-8"))

    def becomes_whole(self):
        """Wait until every member is ready."""
        until(lambda: all(member.is_ready for member in self.members.values()), "are all ready", TIMEOUT_S)

    def goes_on(self, without=None):
        """Wait until another member leads, and clients write again; return who leads."""
        others = [member for member in self.members.values() if member is not without]
        leader = until(lambda: leader_of(others), "does another one lead", TIMEOUT_S)
        before = leader.status["commit_index"]
        until(lambda: leader.status.get("commit_index", 0) > before + WRITES, "do clients write", TIMEOUT_S)
        return leader

    def change(self, *arguments):
        """Add or remove a member as operators do, in the container of another; what is repeated changes nothing."""
        command = ("exec", self.members["n1"].container, "quorate", "member", *arguments, "--timeout", "30")
        until(lambda: attempt(*command).returncode == 0, f"does `quorate member {' '.join(arguments)}`", TIMEOUT_S)

    def add(self, id):
        member = self.members[id] = Member(id, self, {"JOIN": "true", "PEERS": f"{SETTINGS['PEERS']},{id}={id}:7101"})
        member.create()
        until(lambda: "waits to be added" in member.ask("/readyz")[1], f"does {id} wait to be added", TIMEOUT_S)
        self.change("add", id, "--client-endpoint", f"{id}:7201")
        self.becomes_whole()

    def remove(self, id):
        self.change("remove", id)
        self.members.pop(id).remove()
        self.becomes_whole()

    def keep_log(self, member):
        said = attempt("logs", member.container)
        with open(self.folder / f"{member.id}.log", "a", encoding="utf-8") as log:
            log.write(said.stdout + said.stderr)

    def close(self):
        for member in self.members.values():
            self.keep_log(member)
        attempt("rm", "--force", "--time", "0", "--volumes", *self._containers())
        attempt("network", "rm", self.name)
        attempt("volume", "rm", *podman("volume", "ls", "--quiet", "--filter", f"name={self.name}").split())

    def _containers(self):
        return podman("ps", "--all", "--quiet", "--filter", f"name={self.name}").split()
