"""Real daemons whose typed machine can be deployed with another constant, or made to diverge."""

from tests.support.daemon_cluster import IDS, Daemons
from tests.support.daemons import ready
from tests.support.shell import Shell
from tests.support.waiting import T, until

SOURCE = """
from pathlib import Path
from quorate import Machine, command

class Till(Machine):
    total: int

    @command
    def sell(self) -> int:
        self.total += {price}
        return self.total

    @command
    def count(self) -> None:
        self.total += Path("miscounts").exists()

    @command
    def fail(self) -> None:
        raise RuntimeError("so that the members compare at once")
"""


class Rollout(Daemons):
    """Three members of a `Till`, each with its own working directory."""

    def begin(self, label):
        """Start all members with a price of 1, and wait until that release is in force."""
        for id in IDS:
            self._launch(id, 1, label)
        self.ready()
        until(lambda: all(self.release(id) for id in IDS), "is a release in force")
        return self

    def deploy(self, id, price, label):
        self.stop(id)
        ready(self._launch(id, price, label))

    def diverge(self, id):
        """Run a command that leaves this member with another state than the others, but has the same result."""
        (self.folder / id / "miscounts").touch()
        self.shell("call", "count")
        assert "it raised an exception" in self.shell.run("call", "fail").stderr

    def release(self, id):
        return self.members[id].status["release"]

    @property
    def shell(self):
        return Shell("--endpoints", self.endpoints, "--timeout", str(T))

    def _launch(self, id, price, label):
        home = self.folder / id
        home.mkdir(exist_ok=True)
        (home / "till.py").write_text(SOURCE.format(price=price), encoding="utf-8")
        # Cached bytecode would hide an edit that keeps the file's size and the second of its last change.
        environment = {"QUORATE_RELEASE": label, "PYTHONDONTWRITEBYTECODE": "1"}
        return self.members[id].start(options=("--machine", "till:Till"), environment=environment, folder=home)
