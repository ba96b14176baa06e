"""Runs Patroni and PostgreSQL as `tests/patroni/fetch` installed them."""

import json
import os
import pwd
import secrets
import signal
import subprocess
import time
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support import installed
from tests.support.daemons import free_ports
from tests.support.programs import unavailable
from tests.support.waiting import until

CHECKOUT = Path(__file__).resolve().parents[2]
IS_ROOT = os.geteuid() == 0
FETCHED = Path("/opt/quorate-patroni") if IS_ROOT else CHECKOUT / ".patroni"
BIN = FETCHED / "bin"

NAMES = ("pg1", "pg2", "pg3")


def require_patroni():
    """Skip the test if Patroni is missing, or fail it where Patroni is required."""
    installed = next(FETCHED.glob("lib/python*/site-packages/patroni/dcs/quorate.py"), None)
    if installed is None:
        unavailable("Patroni is not installed: run tests/patroni/fetch")
    if installed.read_bytes() != (CHECKOUT / "examples/patroni/dcs/quorate.py").read_bytes():
        pytest.fail("the installed backend differs from examples/patroni: run tests/patroni/fetch again")


def wait_for(what, condition):
    """`until` at the pace of Patroni."""
    return until(condition, f"of waiting for {what}", 90, pause_s=0.25, sleep=time.sleep)


def processes():
    """Yield the id, parent id and arguments of each process that has not exited."""
    for directory in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            state, parent = (directory / "stat").read_bytes().rpartition(b")")[2].split()[:2]
            if state != b"Z":
                yield int(directory.name), int(parent), (directory / "cmdline").read_bytes().split(b"\0")


class Cluster:
    """Three nodes, with all their files in `directory`. PostgreSQL refuses root, so root runs them as `nobody`."""

    def __init__(self, directory):
        self.directory = directory
        self.password = secrets.token_hex(16)
        self.process_options = {
            "cwd": directory,
            "env": {"PATH": f"{BIN}:{os.defpath}", "HOME": str(directory), "PYTHONPATH": str(directory / "lib")},
        }
        installed.build(directory / "lib")  # `nobody` may be unable to read the checkout
        if IS_ROOT:
            nobody = pwd.getpwnam("nobody")
            self.process_options |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
        self.nodes = {name: Node(self, name) for name in NAMES}
        self._hand_over()

        secret_file = directory / "secret"
        secret_file.touch(0o600)
        secret_file.write_text(self.quorate("secret", "generate"))
        self._hand_over()
        token = self.quorate("token", "create", "patronictl", "--role", "client", "--secret-file", secret_file)
        shared = {
            "peers": {node.name: f"127.0.0.1:{node.peer_port}" for node in self.nodes.values()},
            "secret_file": str(secret_file),
            "endpoints": [f"127.0.0.1:{node.client_port}" for node in self.nodes.values()],
            "token": token.strip(),
        }
        for node in self.nodes.values():
            node.config_file.write_text(json.dumps(node.config(shared)))
        self._hand_over()

    def _hand_over(self):
        if IS_ROOT:
            for path in (self.directory, *self.directory.rglob("*")):
                os.chown(path, self.process_options["user"], self.process_options["group"])

    def run(self, program, *arguments):
        command = [BIN / program, *arguments]
        return subprocess.run(command, capture_output=True, text=True, timeout=180, **self.process_options)

    def output(self, program, *arguments, check=True):
        result = self.run(program, *arguments)
        assert result.returncode == 0 or not check, result.stdout + result.stderr
        return result.stdout

    def quorate(self, *arguments):
        return self.output("python", "-m", "quorate", *arguments)

    def patronictl(self, *arguments, check=True):
        return self.output("patronictl", "--config-file", self.nodes["pg1"].config_file, *arguments, check=check)

    def close(self):
        for node in self.nodes.values():
            node.kill_patroni()
        for node in self.nodes.values():
            node.kill_postgres(signal.SIGQUIT)  # unlike SIGKILL, this releases the shared memory


class Node:
    """One Patroni, and the PostgreSQL server that it manages."""

    def __init__(self, cluster, name):
        self.cluster = cluster
        self.name = name
        self.peer_port, self.client_port, self.api_port, self.postgres_port = free_ports(4)
        self.config_file = cluster.directory / f"{name}.yml"
        self.log_file = cluster.directory / f"{name}.log"
        self.postgres_dir = cluster.directory / f"{name}-postgres"
        self.patroni = None

    def config(self, shared):
        api, postgres = f"127.0.0.1:{self.api_port}", f"127.0.0.1:{self.postgres_port}"
        password = self.cluster.password
        return {
            "scope": "demo",
            "name": self.name,
            "quorate": {
                **shared,
                "data_dir": f"{self.name}-quorate",
                "client_listen": f"127.0.0.1:{self.client_port}",
            },
            "restapi": {
                "listen": api,
                "connect_address": api,
                "authentication": {"username": "patroni", "password": password},
            },
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {
                    "ttl": 20,  # Patroni's minimum
                    "loop_wait": 1,
                    "retry_timeout": 8,
                    "synchronous_mode": True,
                    "postgresql": {"use_pg_rewind": True},
                },
                "initdb": ["no-sync", {"locale": "C"}, {"wal-segsize": "1"}],
            },
            "postgresql": {
                "listen": postgres,
                "connect_address": postgres,
                "data_dir": str(self.postgres_dir),
                "pgpass": str(self.cluster.directory / f"{self.name}.pgpass"),
                "authentication": {
                    "superuser": {"username": "postgres", "password": password},
                    "replication": {"username": "replicator", "password": password},
                },
                "pg_hba": [f"host {database} all 127.0.0.1/32 scram-sha-256" for database in ("all", "replication")],
                "basebackup": ["no-sync", {"checkpoint": "fast"}],
                "parameters": {
                    "fsync": "off",
                    "shared_buffers": "16MB",
                    "unix_socket_directories": "",
                    "dynamic_shared_memory_type": "mmap",
                    "wal_retrieve_retry_interval": "500ms",
                },
            },
        }

    def start(self):
        with self.log_file.open("a") as log:
            self.patroni = subprocess.Popen(
                [BIN / "patroni", self.config_file],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                **self.cluster.process_options,
            )

    def kill_patroni(self):
        """Kill Patroni and its helpers. PostgreSQL has a session of its own, and keeps running."""
        if self.patroni is not None:
            with suppress(ProcessLookupError):
                os.killpg(self.patroni.pid, signal.SIGKILL)
            self.patroni.wait()
            self.patroni = None

    def kill_postgres(self, signal_number=signal.SIGKILL):
        running = list(processes())
        servers = {pid for pid, _, arguments in running if bytes(self.postgres_dir) in arguments}
        pids = servers | {pid for pid, parent, _ in running if parent in servers}
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal_number)
        wait_for("PostgreSQL to exit", lambda: pids.isdisjoint(pid for pid, _, _ in processes()))

    def sql(self, statement):
        """Return the output of a statement, or None if it failed."""
        url = f"postgresql://postgres:{self.cluster.password}@127.0.0.1:{self.postgres_port}/postgres"
        result = self.cluster.run("psql", "--no-psqlrc", "--no-align", "--tuples-only", "--command", statement, url)
        return result.stdout.strip() if result.returncode == 0 else None

    def is_primary(self):
        return self.sql("SELECT pg_is_in_recovery()") == "f"

    def is_standby(self):
        return self.sql("SELECT pg_is_in_recovery()") == "t"
