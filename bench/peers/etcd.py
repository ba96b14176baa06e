"""etcd: three members with default settings, and its official client in a process of its own (`load.go`)."""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import gevent
from gevent.socket import wait_read

from quorate.cli.bench.run import BenchmarkFailed, Measured
from quorate.daemon.local_daemons import LOCALHOST, free_ports

from .system import TIMEOUT_S, VALUE_BYTES, Growth, Load, answer_of, growth, home, idle_percent

MEMBERS = range(3)
PACKAGES = Path("/usr/share/gocode")  # where Debian installs Go packages
INSTALL = "apt install etcd-server golang-go golang-etcd-server-dev"
REQUESTS_OF_A_CONNECTION = 16
MAX_CONNECTIONS = 4  # more are no faster


def is_installed() -> bool:
    """Whether etcd, Go and etcd's client packages are installed."""
    return bool(shutil.which("etcd") and shutil.which("go")) and (PACKAGES / "src/go.etcd.io/etcd/clientv3").exists()


def build(folder: Path) -> str:
    """Compile the client into a folder, and return its path."""
    program = str(folder / "load")
    command = ["go", "build", "-o", program, str(Path(__file__).with_name("load.go"))]
    environment = {**os.environ, "GO111MODULE": "off", "GOPATH": str(PACKAGES), "GOTMPDIR": str(folder)}
    built = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if built.returncode:
        gevent.sleep(0)  # Ctrl-C also kills the compiler; let KeyboardInterrupt be raised here
        raise BenchmarkFailed(f"go build has failed: {built.stderr}")
    return program


class Etcd:
    """A running cluster. The load generator `program` talks directly to the leader, which is fastest."""

    def __init__(self, program: str, folder: Path) -> None:
        self._program = program
        self._folder = folder
        ports = free_ports(2 * len(MEMBERS))
        self._endpoints = [f"{LOCALHOST}:{port}" for port in ports[: len(MEMBERS)]]
        self._peers = [f"http://{LOCALHOST}:{port}" for port in ports[len(MEMBERS) :]]
        self._members: list[subprocess.Popen[bytes]] = []

    @property
    def pids(self) -> list[int]:
        return [member.pid for member in self._members]

    def start(self) -> None:
        """Start all members, and wait for a leader."""
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
        cluster = ",".join(f"n{i}={self._peers[i]}" for i in MEMBERS)
        for i in MEMBERS:
            client = f"http://{self._endpoints[i]}"
            command = [
                *("etcd", "--name", f"n{i}", "--data-dir", str(self._folder / f"n{i}"), "--log-level", "error"),
                *("--listen-client-urls", client, "--advertise-client-urls", client),
                *("--listen-peer-urls", self._peers[i], "--initial-advertise-peer-urls", self._peers[i]),
                *("--initial-cluster", cluster),
            ]
            with open(self._folder / f"n{i}.log", "wb") as log:
                self._members.append(
                    subprocess.Popen(
                        command,
                        env=environment,
                        stdin=subprocess.DEVNULL,
                        stdout=log,
                        stderr=log,
                        start_new_session=True,
                    )
                )
        self.leader()

    def close(self) -> None:
        for member in self._members:
            member.kill()
            member.wait()

    def measure(self, load: Load, seconds: float) -> Measured:
        request = [str(load.outstanding), _connections(load.outstanding), str(seconds), str(VALUE_BYTES)]
        found = answer_of([self._program, self.leader(), "get" if load.reads else "put", *request], seconds + TIMEOUT_S)
        failures = {"errors": found["failed"]} if found["failed"] else {}
        return Measured(load.outstanding, found["rate"], found["p50_ms"], found["p99_ms"], failures)

    def grow(self, keys: int, outstanding: int, timeout_s: float) -> Growth:
        request = [str(outstanding), _connections(outstanding), str(keys), str(VALUE_BYTES)]
        answer = answer_of([self._program, self.leader(), "fill", *request], timeout_s)
        return growth(answer, self.pids)

    def idle(self, seconds: float) -> list[float]:
        return idle_percent(self.pids, seconds)

    def pause_ms(self) -> float:
        """Return how long writes pause after `kill -9` of the leader."""
        leader = self._endpoints.index(self.leader())
        others = ",".join(endpoint for endpoint in self._endpoints if endpoint != self._endpoints[leader])
        with subprocess.Popen([self._program, others, "probe"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as probe:
            assert probe.stdin is not None
            assert probe.stdout is not None
            try:
                _line(probe.stdout.fileno())
                begun_s = time.monotonic()
                self._members[leader].kill()
                os.write(probe.stdin.fileno(), b"\n")
                _line(probe.stdout.fileno())
                return 1000 * (time.monotonic() - begun_s)
            finally:
                probe.kill()

    def leader(self) -> str:
        """Wait for a leader, and return its client address."""
        endpoint: str = answer_of([self._program, ",".join(self._endpoints), "leader"], TIMEOUT_S)
        return endpoint


@contextmanager
def start(program: str) -> Iterator[Etcd]:
    """Run a cluster for the duration of the `with` block."""
    with home() as folder:
        cluster = Etcd(program, folder)
        try:
            cluster.start()
            yield cluster
        finally:
            cluster.close()


def _connections(outstanding: int) -> str:
    return str(min(MAX_CONNECTIONS, 1 + outstanding // REQUESTS_OF_A_CONNECTION))


def _line(descriptor: int) -> None:
    """Wait for a line of output from the load generator."""
    wait_read(descriptor, TIMEOUT_S, BenchmarkFailed("the client of etcd gets no answers"))
    if not os.read(descriptor, 100):
        raise BenchmarkFailed("the client of etcd has failed")
