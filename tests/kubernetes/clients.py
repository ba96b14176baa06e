"""Clients that keep writing during a scenario, and the check that nothing they wrote was lost."""

import select
import subprocess
import sys
import tempfile
from pathlib import Path

from quorate.transport_sim.histories import KV, check, read_history, write_history
from tests.kubernetes.waiting import eventually, finish
from tests.kubernetes.workload import ONCE

WORKLOAD = (sys.executable, "-m", "tests.kubernetes.workload")
CHECK_S = 120.0


class Clients:
    """A process that writes and reads from the start of a `with` block to its end.

    Args:
        namespace: that of the scenario.
        access: the environment variables that name the cluster and the credentials.
    """

    def __init__(self, namespace, access):
        self._cluster = namespace.cluster
        self._access = access
        self._history = Path(tempfile.mkdtemp(prefix="clients-", dir=namespace.folder)) / "history.ndjson"
        self._log = self._history.with_name("log")

    def __enter__(self):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with open(self._log, "wb") as log:
            self._process = self._cluster.start(
                *WORKLOAD, "write", self._history, environment=self._access, stderr=log, **pipes
            )
        try:
            self.write()
        except BaseException:
            self._kill()
            raise
        return self

    def __exit__(self, failure, *_):
        if failure:
            self._kill()
        else:
            assert finish(self._process).returncode == 0, self._log.read_text(encoding="utf-8")

    def try_write(self):
        """Write once more. Return "written", or the first error that any of their calls has raised so far."""
        print(file=self._process.stdin, flush=True)
        eventually(lambda: select.select([self._process.stdout], [], [], 5)[0], "can the clients write")
        return self._process.stdout.readline().strip()

    def write(self):
        """Assert that they can write, and that none of their calls has failed so far."""
        answer = self.try_write()
        assert answer == "written", answer or self._log.read_text(encoding="utf-8")

    def check(self, access=None, until=None):
        """Read everything back with a new client, and assert that the whole history is linearizable.

        Args:
            access: for the new client, if theirs no longer works.
            until: for a restored cluster, check only the writes that were acknowledged by this `time.monotonic()`.
        """
        if until:
            history = read_history(self._history, KV)
            write_history(
                self._history, [each for each in history if ONCE in each.key and each.end and each.end < until]
            )
        self._cluster.run(*WORKLOAD, "read", self._history, environment=access or self._access)
        history = read_history(self._history, KV)
        assert history
        verdict = check(history, KV, CHECK_S)
        assert verdict.linearizable, f"quorate sim check {self._history}: {verdict.violated or verdict.undecided}"

    def _kill(self):
        self._process.kill()
        self._process.communicate()
