"""Three members, a gateway, Redis and etcd, and the processes that call them."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, closing, suppress
from dataclasses import asdict
from importlib.util import find_spec
from typing import Any

import gevent

from bench.peers import hosts
from bench.peers.etcd import Etcd
from bench.peers.system import home
from quorate.cli.bench.run import BenchmarkFailed
from quorate.daemon.local_daemons import LOCALHOST, free_ports

from .caller import TIMEOUT_S, Addresses, Http, running
from .cases.start_up import POLL_S, serving_gateway
from .rows import Process

MEMBERS = (Process.LEADER, Process.OWNER, Process.ASYNC_OWNER)
PROGRAMS = ("redis-server", "redis-cli", "etcd", "etcdctl")
LIBRARIES = ("django", "limits", "fastapi", "uvicorn", "dramatiq", "redis", "hiredis", "django_tasks_db")


def is_installed() -> bool:
    return all(map(shutil.which, PROGRAMS)) and all(map(find_spec, LIBRARIES))


class _Etcd(Etcd):
    """Finds its leader over HTTP, and so needs no Go."""

    def leader(self) -> str:
        until_s = time.monotonic() + TIMEOUT_S
        while time.monotonic() < until_s:
            for endpoint in self._endpoints:
                with suppress(ConnectionError, BenchmarkFailed), closing(Http(endpoint)) as http:
                    status = http.post("/v3/maintenance/status", {})
                    if status.get("leader") == status["header"]["member_id"]:
                        return endpoint
            gevent.sleep(POLL_S)
        raise BenchmarkFailed("etcd has no leader")


class Servers:
    """They run until `stack` closes, and begin with `keys` stored keys. A calling process starts at its first use."""

    def __init__(self, stack: ExitStack, keys: int) -> None:
        self._stack = stack
        self._folder = stack.enter_context(home())
        self._hosts: dict[Process, hosts.Host] = {}
        self._addresses = self._start_peers()
        members = hosts.Hosts("Quorate", [self._host(member) for member in MEMBERS])
        while members.leader() is not self._host(Process.LEADER):
            self.ask(Process.CLIENT, "transfer")
        self.ask(Process.CLIENT, "fill", keys)
        self.ask(Process.PEER, "fill", keys)
        stack.enter_context(serving_gateway(self._addresses.gateway, self._addresses.endpoints))

    def ask(self, process: Process, *request: object) -> Any:
        """Call a method of `bench.features.host.Host` in a process."""
        hosts.send(self._host(process), list(request))
        return hosts.receive(f"the process {process}", self._host(process), 2 * TIMEOUT_S)["result"]

    def stop(self, process: Process) -> None:
        host = self._host(process)
        host.terminate()
        host.wait()

    def _start_peers(self) -> Addresses:
        (self._folder / "etcd").mkdir()
        etcd = self._stack.enter_context(closing(_Etcd("", self._folder / "etcd")))
        etcd.start()
        redis_port, gateway_port, *ports = free_ports(2 + 2 * len(MEMBERS))
        redis = ["redis-server", "--bind", LOCALHOST, "--port", str(redis_port), "--dir", str(self._folder)]
        self._stack.enter_context(running(redis, stdout=subprocess.DEVNULL))
        return Addresses(
            folder=str(self._folder),
            peers=",".join(f"{name}={LOCALHOST}:{port}" for name, port in zip(MEMBERS, ports, strict=False)),
            endpoints=",".join(f"{LOCALHOST}:{port}" for port in ports[len(MEMBERS) :]),
            gateway=f"{LOCALHOST}:{gateway_port}",
            redis_port=redis_port,
            etcd=etcd.leader(),
        )

    def _host(self, process: Process) -> hosts.Host:
        if process not in self._hosts:
            settings = [process, asdict(self._addresses)]
            self._hosts[process] = self._stack.enter_context(hosts.launch("bench.features.host", settings, log=None))
            self._stack.callback(_kill_with_children, self._hosts[process])
        return self._hosts[process]


def _kill_with_children(host: hosts.Host) -> None:
    if sys.platform != "win32" and host.returncode is None:
        os.killpg(host.pid, signal.SIGKILL)
