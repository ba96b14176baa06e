"""A service whose replicas are processes with the README's three variables, and the command line beside them."""

import itertools
import json
import subprocess
from pathlib import Path
from typing import NamedTuple

import pytest

from quorate.transport_zmq.security.secret import generate
from tests.support.daemons import free_ports, quorate
from tests.support.waiting import until

NAME = "web.test"
REPLICA = Path(__file__).with_name("replica.py")
PATIENCE_S = 90
TIMEOUT = ("--timeout", "60")


class Done(NamedTuple):
    code: int
    out: str
    err: str


class Service:
    """Replicas at the same port of different loopback addresses.

    Attributes:
        records: the addresses of each DNS name; `publish` passes them to the processes.
    """

    def __init__(self, folder):
        self.folder = folder
        self.port, self.client_port = free_ports(2)
        self.records = {}
        self.hosts = {}
        self.processes = {}
        self.variables = {
            "QUORATE_DISCOVER": f"{NAME}:{self.port}",
            "QUORATE_REPLICAS": "3",
            "QUORATE_SECRET": generate(),
            "RECORDS": str(folder / "records"),
            "DEFAULT_ENDPOINTS": f"127.0.0.1:{self.client_port}",
        }
        self._numbers = itertools.count(2)
        self._commands = []
        self.publish()

    def publish(self):
        (self.folder / "records.new").write_text(json.dumps(self.records))
        (self.folder / "records.new").replace(self.folder / "records")

    def start(self, *names, arguments=(), release=None, **variables):
        """Start replicas, each with the directory and the address that its name had before."""
        for name in names:
            host = self.hosts[name] = self.hosts.get(name) or f"127.0.0.{next(self._numbers)}"
            own = {
                "QUORATE_NAME": name,
                "QUORATE_LISTEN": f"{host}:{self.port}",
                "QUORATE_DATA_DIR": str(self.folder / name),
                "QUORATE_ELECTION_TIMEOUT_MS": "500",
            }
            environment = self.variables | own | variables
            self.records.setdefault(environment.get("QUORATE_DISCOVER", NAME).partition(":")[0], []).append(host)
            self.publish()
            with (self.folder / f"{name}.log").open("a") as log:
                if release is None:
                    self.processes[name] = self._spawn(arguments, environment, stdout=log, stderr=log)
                else:
                    program = release.with_environment(environment)
                    self.processes[name] = program.start_file(REPLICA, cwd=self.folder, stdout=log, stderr=log)

    def stop(self, name):
        """Stop a replica gracefully."""
        self.processes[name].terminate()
        until(lambda: self.processes[name].poll() is not None, self.logs, PATIENCE_S)
        self.kill(name)

    def kill(self, *names):
        for name in names:
            self.processes[name].kill()
        for name in names:
            self.processes.pop(name).wait()
            for hosts in self.records.values():
                hosts[:] = [host for host in hosts if host != self.hosts[name]]
        self.publish()

    def begin(self, *arguments, stdin=subprocess.DEVNULL, **variables):
        """Start a command; `finish` waits for it."""
        pipes = {"stdin": stdin, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        self._commands.append(self._spawn(arguments, self.variables | variables, **pipes))
        return self._commands[-1]

    def finish(self, command):
        out, err = command.communicate()
        assert "Traceback" not in err, err
        return Done(command.returncode, out, err)

    def run(self, *arguments, **settings):
        return self.finish(self.begin(*arguments, **settings))

    def ok(self, *arguments, **settings):
        """Run a command that must succeed, and return its output."""
        done = self.run(*arguments, *TIMEOUT, **settings)
        assert done.code == 0, f"{done}\n{self.logs()}"
        return done.out.strip()

    def statuses(self, **variables):
        """Return the status of each replica that answers, by name."""
        nodes = json.loads(self.run("status", "--json", **variables).out).get("nodes", [])
        return {node["id"]: node for node in nodes if "id" in node}

    def wait_for(self, condition, *names, **variables):
        """Wait until the status of each of these replicas meets a condition, and return all statuses."""

        def check():
            found = self.statuses(**variables)
            return all(name in found and condition(found[name]) for name in names) and found

        return until(check, self.logs, PATIENCE_S, pause_s=0.5)

    def wait_until_up(self, *names, **variables):
        return self.wait_for(lambda _: True, *names, **variables)

    def wait_until_ready(self, *names, **variables):
        return self.wait_for(lambda node: node["ready"], *names, **variables)

    def logs(self):
        return "\n".join(f"--- {log.name}\n{log.read_text()[-2500:]}" for log in sorted(self.folder.glob("*.log")))

    def close(self):
        self.kill(*self.processes)
        for command in self._commands:
            with command:
                command.kill()

    def _spawn(self, arguments, environment, **settings):
        return quorate(*arguments, environment=environment, folder=self.folder, program="tests.cli.replica", **settings)


@pytest.fixture
def service(tmp_path):
    service = Service(tmp_path)
    yield service
    service.close()
    assert not any("Traceback" in log.read_text() for log in tmp_path.glob("*.log")), service.logs()
