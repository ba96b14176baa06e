"""The FastAPI service in examples/web/service.py."""

import json
import subprocess
import urllib.error
import urllib.request

import pytest

from quorate import LocalCluster
from tests.support.daemons import CHECKOUT, free_ports, quorate
from tests.support.waiting import until
from tests.support.web import check_failure

SOURCE = (CHECKOUT / "examples/web/service.py").read_text(encoding="utf-8")


class Replica:
    def __init__(self, name, port, folder, settings):
        self._port = port
        self.log = folder / f"{name}.log"
        environment = {**settings, "QUORATE_NAME": name, "QUORATE_DATA_DIR": str(folder / name)}
        with open(self.log, "w", encoding="utf-8") as log:
            arguments = ("examples.web.service:app", "--port", port, "--no-access-log")
            self.process = quorate(*arguments, program="uvicorn", environment=environment, stdout=log, stderr=log)

    def ask(self, method, path):
        """Return the status and the body; the status is 0 if the replica does not listen."""
        request = urllib.request.Request(f"http://127.0.0.1:{self._port}{path}", method=method)
        try:
            with urllib.request.urlopen(request, timeout=60) as response:
                return response.status, json.loads(response.read() or "null")
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()
        except OSError:
            return 0, None

    def enable(self, flag):
        until(lambda: self.ask("PUT", f"/flags/{flag}")[0] == 204, f"for {flag} to be enabled", 60)

    def wait_for(self, flags):
        until(lambda: self.ask("GET", "/flags") == (200, flags), f"for the flags to be {flags}", 60)

    def kill(self):
        self.process.kill()
        self.process.wait()


@pytest.fixture
def replicas(tmp_path):
    ports = free_ports(6)
    settings = {
        "QUORATE_JOIN": "auto",
        "QUORATE_PEERS": ",".join(f"n{i}=127.0.0.1:{ports[i]}" for i in range(3)),
        "QUORATE_SECRET": quorate("secret", "generate", stdout=subprocess.PIPE).communicate()[0].strip(),
    }
    started = [Replica(f"n{i}", ports[3 + i], tmp_path, settings) for i in range(3)]
    yield started
    for replica in started:
        replica.kill()


def test_example_has_at_most_40_lines():
    assert len(SOURCE.splitlines()) <= 40


def test_machine_ignores_the_job_of_a_deposed_leader(monkeypatch, tmp_path):
    monkeypatch.setenv("QUORATE_NAME", "n1")
    monkeypatch.setenv("QUORATE_PEERS", "n1=127.0.0.1:7101")  # never opened: the example's member is not started
    monkeypatch.setenv("QUORATE_DATA_DIR", str(tmp_path))
    from examples.web.service import Flags

    with LocalCluster(1, machine=Flags) as cluster:
        flags = Flags.on(cluster)
        flags.expire(7, timeout=30)
        flags.enable("old", -1, timeout=30)
        flags.expire(6, timeout=30)
        assert flags.enabled(timeout=30) == ["old"]
        flags.expire(7, timeout=30)
        assert flags.enabled(timeout=30) == []


def test_three_replicas_share_their_flags_and_need_a_majority_only_to_write(replicas):
    first, second, third = replicas
    first.enable("dark")
    assert first.ask("GET", "/flags") == (200, ["dark"])
    for replica in replicas:
        until(lambda log=replica.log: "flags: ['dark']" in log.read_text(encoding="utf-8"), "for on_change", 60)

    first.kill()
    second.enable("brief?seconds=0")
    second.enable("beta")
    third.wait_for(["beta", "dark"])  # the leader's job has removed the expired flag

    second.kill()
    status, body = third.ask("PUT", "/flags/late")
    check_failure(status, json.loads(body))
    assert third.ask("GET", "/flags") == (200, ["beta", "dark"])
    assert [replica.log.name for replica in replicas if "Traceback" in replica.log.read_text(encoding="utf-8")] == []
