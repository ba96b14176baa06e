"""Daemons on this machine, each a process that runs `quorate serve`.

The daemons are started with the standard library's `subprocess`, because gevent's would reap all children of this
process.
"""

from __future__ import annotations

import itertools
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType

import gevent

from quorate.actors.runtime.affinity import main_greenlet
from quorate.system import detached, loops, signals

IDS = ("n1", "n2", "n3")
PORTS_EACH = 3  # for members, clients and HTTP
LOCALHOST = "127.0.0.1"
EXIT_POLL_S = 0.001  # polling interval while waiting for a process to exit
SIGNALLED = 128  # shells report a signal as 128 plus its number


class DaemonProcess:
    """A cluster member run as a daemon subprocess. Its data directory persists across restarts.

    Args:
        folder: the parent directory of the member's data directory and log file.
        ports: the peer, client and HTTP ports.
        peers, http_peers: the values of the options `--peers` and `--http-peers`.
    """

    def __init__(self, id: str, folder: Path, ports: list[int], peers: str, http_peers: str) -> None:
        self.id = id
        address, self.client_address, self.http_address = (f"{LOCALHOST}:{port}" for port in ports)
        self.log = folder / f"{id}.log"
        self.arguments = [
            *("serve", "--name", id, "--data-dir", str(folder / id), "--listen", address),
            *("--client-listen", self.client_address, "--http", self.http_address, "--peers", peers),
            *("--http-peers", http_peers),
        ]
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        """The process id; 0 if never started."""
        return 0 if self._process is None else self._process.pid

    @property
    def runs(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def start(self) -> None:
        """Start the process in its own session, without this environment's QUORATE_ variables."""
        environment = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")}
        argv = [sys.executable, "-P", "-m", "quorate", *self.arguments]
        with open(self.log, "ab") as log:
            self._process = detached.start(argv, environment, log)

    def kill(self) -> None:
        """Kill the process if it is running, and wait for it to exit."""
        if self._process is not None and self.runs:
            self._process.kill()
            self._process.wait()

    def stop(self, timeout_s: float) -> int | None:
        """Ask for a clean shutdown and return the exit code, or None if the process does not exit in time."""
        if self._process is None:
            return None
        if self.runs:
            self._process.terminate()
        until_s = time.monotonic() + timeout_s
        while self.runs and time.monotonic() < until_s:
            gevent.sleep(EXIT_POLL_S)
        return self._process.returncode


def three(folder: Path) -> list[DaemonProcess]:
    """Return a three-member cluster on free ports, not yet started."""
    ports = free_ports(PORTS_EACH * len(IDS))
    each = [ports[PORTS_EACH * i : PORTS_EACH * (i + 1)] for i in range(len(IDS))]
    members = list(zip(IDS, each, strict=True))
    peers, http_peers = (",".join(f"{id}={LOCALHOST}:{own[use]}" for id, own in members) for use in (0, 2))
    return [DaemonProcess(id, folder, own, peers, http_peers) for id, own in members]


@contextmanager
def signals_as_exceptions() -> Iterator[None]:
    """Turn signals into exceptions, so that cleanup code stops the daemons. Also usable as a decorator.

    SIGINT raises `KeyboardInterrupt`; SIGTERM and SIGHUP raise `SystemExit`. An ignored signal stays ignored, as under
    `nohup`. The main greenlet gets the exception when it next yields: raised immediately, it could land between
    starting a process and recording it. Only the first signal counts: a closing terminal sends two, and the second
    would interrupt the cleanup.
    """
    loops.prefer_libev()
    # Fetched now: a signal handler might interrupt the hub's creation.
    loop, main = gevent.get_hub().loop, main_greenlet()
    earlier = itertools.count()

    def end(number: int, frame: FrameType | None) -> None:
        if next(earlier) == 0:
            error = KeyboardInterrupt() if number == signal.SIGINT else SystemExit(SIGNALLED + number)
            loop.run_callback_threadsafe(main.throw, error)

    numbers = (signal.SIGINT, signal.SIGTERM, *signals.HANGUP)
    before = {number: signal.signal(number, end) for number in numbers if signal.getsignal(number) != signal.SIG_IGN}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def free_ports(count: int) -> list[int]:
    held = [socket.create_server((LOCALHOST, 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in held]
    for each in held:
        each.close()
    return ports
