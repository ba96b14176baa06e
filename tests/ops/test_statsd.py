"""The upstream statsd daemon parses what a cluster sends."""

import json
import re
import socket
import subprocess

import pytest

from quorate import LocalCluster, Metrics
from tests.docs.pages import CHECKOUT
from tests.ops.prometheus import program
from tests.support.daemons import free_ports
from tests.support.programs import unavailable
from tests.support.waiting import until

SCRIPT = CHECKOUT / ".statsd" / "node_modules" / "statsd" / "stats.js"
NEVER_MS = 3_600_000


class Statsd:
    """The daemon, which adds up all that it receives.

    Args:
        folder: for its settings.
    """

    def __init__(self, folder):
        if not SCRIPT.exists():
            unavailable("no statsd found: run tests/ops/fetch")
        self._port, port = free_ports(2)
        self.address = f"127.0.0.1:{port}"
        ports = {"port": port, "mgmt_port": self._port, "address": "127.0.0.1", "mgmt_address": "127.0.0.1"}
        settings = folder / "statsd.js"
        settings.write_text(json.dumps({**ports, "flushInterval": NEVER_MS, "backends": []}), encoding="utf-8")
        logging = folder / "logging.js"
        logging.write_text('require("util").log = console.log', encoding="utf-8")  # statsd needs it, and Node lacks it
        self._process = subprocess.Popen([program("node"), "--require", logging, SCRIPT, settings])
        until(lambda: self.ask("gauges") is not None, "does statsd run")

    def ask(self, what):
        """{name: value} of all `counters` or `gauges`; None if it does not answer."""
        try:
            with socket.create_connection(("127.0.0.1", self._port), timeout=5) as asked:
                asked.sendall(what.encode())
                with asked.makefile(encoding="utf-8") as answer:
                    text = "".join(iter(answer.readline, "END\n"))
        except OSError:
            return None
        return {name: float(value) for name, value in re.findall(r"'(\S+)': ([^,\s]+)", text)}

    def close(self):
        self._process.kill()
        self._process.wait()


@pytest.fixture
def statsd(tmp_path):
    running = Statsd(tmp_path)
    yield running
    running.close()


def test_statsd_accepts_every_line(statsd):
    with LocalCluster(3, metrics=Metrics(statsd.address)) as cluster:
        cluster.put("greeting", "hello")
        leader = cluster.wait_for_leader()
    until(lambda: statsd.ask("counters").get(f"quorate.server_proposals_total.{leader}", 0) > 0, "is it counted")
    assert {f"quorate.raft_commit_index.{id}" for id in ("n1", "n2", "n3")} <= statsd.ask("gauges").keys()
    assert statsd.ask("counters")["statsd.bad_lines_seen"] == 0
