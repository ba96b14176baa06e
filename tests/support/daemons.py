"""Real daemons, started with the same command that users type."""

import itertools
import json
import os
import random
import signal
import socket
import subprocess
import sys
import urllib.error
import urllib.request
from contextlib import suppress
from pathlib import Path

from tests.support.waiting import until

CHECKOUT = Path(__file__).resolve().parents[2]
CLEAN_ENV = {name: text for name, text in os.environ.items() if not name.startswith("QUORATE_")}
FAST = ("--election-timeout-ms", "150", "--heartbeat-interval-ms", "20")


def quorate(
    *arguments, environment=(), folder=CHECKOUT, program="quorate", within=(), python=sys.executable, **settings
):
    """Starts the command, or another module that takes the same arguments; `within` is what precedes it."""
    variables = {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT), "COLUMNS": "120", **dict(environment)}
    command = [*within, python, "-P", "-m", program, *map(str, arguments)]
    return subprocess.Popen(command, cwd=folder, env=variables, text=True, **settings)


def port_numbers():
    """Numbers of ports, again and again; each process of a test run has its own, in whole tens, as the manual needs.

    They are below those that the kernel gives to whoever wants any port, so that nobody takes one meanwhile: a daemon
    listens only later, and is away while it restarts.
    """
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    numbers = [port for port in range(10_000, 32_000) if port // 10 % workers == worker]
    numbers = [port for port in numbers if port // 400 % 2]  # the others are for guest ports, 400 above a peer port
    begin = random.SystemRandom().randrange(len(numbers))  # another test run may be running
    return itertools.cycle([*numbers[begin:], *numbers[:begin]])


NUMBERS = port_numbers()


def free_ports(count, kind=socket.SOCK_STREAM):
    """Ports that nobody listens on; all different. Of UDP, if the kind of socket is `SOCK_DGRAM`."""
    ports = []
    while len(ports) < count:
        with socket.socket(type=kind) as probe, suppress(OSError):
            probe.bind(("127.0.0.1", next(NUMBERS)))
            ports.append(probe.getsockname()[1])
    return ports


class Pages:
    """What a member reports over HTTP, at the address `http`."""

    http = ""

    def ask(self, path):
        """(code, text) of a page; (0, "") when nobody answers."""
        try:
            with urllib.request.urlopen(f"http://{self.http}{path}", timeout=5) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()
        except OSError:
            return 0, ""

    @property
    def status(self):
        code, text = self.ask("/status")
        return json.loads(text) if code == 200 else {}

    @property
    def known_addresses(self):
        return self.status.get("configuration", {}).get("addresses")

    @property
    def is_ready(self):
        return self.ask("/readyz")[0] == 200


class Daemon(Pages):
    """One member, whose data directory outlives its processes.

    Args:
        id: its id.
        folder: where its directory and its log are.
        ports: to listen on: for members, clients, HTTP.
        members: what --peers says; empty to leave it out.
        options: more of the command line.
        host: where it listens.
        within: what precedes the command line.
    """

    def __init__(self, id, folder, ports, members="", options=(), host="127.0.0.1", within=()):
        self.id = id
        self.address, self.client_address, self.http = (f"{host}:{port}" for port in ports)
        self.data = folder / f"data-{id}"
        self.log = folder / f"{id}.log"
        self.process = None
        self.within = within
        self.arguments = [
            "serve", "--name", id, "--data-dir", self.data, "--listen", self.address, "--client-listen",
            self.client_address, "--http", self.http, *(["--peers", members] if members else []), *options,
        ]  # fmt: skip

    def start(self, *, options=(), **settings):
        with open(self.log, "a", encoding="utf-8") as log:
            self.process = quorate(*self.arguments, *options, within=self.within, stderr=log, **settings)
        return self

    def signal(self, number):
        self.process.send_signal(number)

    @property
    def runs(self):
        return self.process is not None and self.process.poll() is None

    def wait(self):
        """The exit code; greenlets run meanwhile."""
        until(lambda: not self.runs, f"has {self.id} ended")
        return self.process.returncode

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.signal(signal.SIGTERM)
        return self.wait()

    @property
    def logged(self):
        return self.log.read_text(encoding="utf-8")

    def close(self):
        if self.runs:
            self.kill()


def leader_of(daemons):
    """Who leads, as far as those who run say."""
    statuses = [(daemon.status, daemon) for daemon in daemons if daemon.runs]
    leaders = [(status["term"], daemon.id, daemon) for status, daemon in statuses if status.get("role") == "leader"]
    return max(leaders)[2] if leaders else None


def bootstrapper(folder, *options):
    """A member that bootstraps a cluster alone."""
    ports = free_ports(3)
    return Daemon("n1", folder, ports, f"n1=127.0.0.1:{ports[0]}", (*FAST, *options))


def ready(*daemons):
    """Wait until daemons are ready, and return the first; fail at once if one exits."""
    for daemon in daemons:
        until(
            lambda daemon=daemon: daemon.is_ready or not daemon.runs,
            lambda daemon=daemon: f"is {daemon.id} ready:\n{daemon.logged[-3000:]}",
        )
        assert daemon.runs, daemon.logged[-3000:]
    return daemons[0]
