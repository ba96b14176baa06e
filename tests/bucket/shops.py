"""A service of `shop_app.py` with a bucket: real processes, which find each other by a DNS name."""

import json
import os
import pty
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from quorate import Client, Member
from tests.bucket.shop import Shop
from tests.cli.replica import getaddrinfo
from tests.cli.services import NAME, PATIENCE_S, Service
from tests.support.daemons import CHECKOUT, CLEAN_ENV, Pages, free_ports
from tests.support.waiting import until

SCRIPT = "shop_app.py"
OLD, NEW, NEWER = "abc", "def", "ghi"  # the names of three generations of replicas


class Shops(Service):
    """Replicas with new names have new addresses and empty directories."""

    def __init__(self, folder, bucket, cleanup):
        super().__init__(folder)
        self.bucket = bucket
        self.variables |= bucket.environment()
        self.http_port, self.web_port = free_ports(2)
        self._cleanup = cleanup
        shutil.copy(Path(__file__).with_name(SCRIPT), folder)
        self.edit()

    def edit(self, old="", new=""):
        """Let replicas that start from now on run `shop.py` with this one change."""
        source = Path(__file__).with_name("shop.py").read_text()
        assert old in source
        (self.folder / "shop.py").write_text(source.replace(old, new))

    def start(self, *names, server=SCRIPT, **variables):
        """Start Python with the arguments in `server`, in which {host} and {port} are those for requests."""
        super().start(*names, arguments=server, **variables)

    def create(self, **settings):
        self.start(*OLD, **settings)
        self.ok("init")
        self.seated(*OLD)

    def terminate(self, *names):
        for name in names:
            self.processes[name].terminate()

    def wait_for_exit(self, *names):
        """Return the exit codes of these replicas, which the DNS name then drops."""
        processes = [self.processes[name] for name in names]
        self.until(lambda: None not in [each.poll() for each in processes])
        self.kill(*names)
        return [each.returncode for each in processes]

    def stop(self, *names):
        """Stop replicas gracefully, all at the same time."""
        self.terminate(*names)
        assert self.wait_for_exit(*names) == len(names) * [0], self.logs()

    def confirmed(self, *arguments):
        """Run a command at a terminal, and answer its question with yes."""
        keyboard, terminal = pty.openpty()
        with open(keyboard, "wb", buffering=0) as keys, open(terminal) as stdin:
            keys.write(b"y\n")
            done = self.run(*arguments, stdin=stdin)
        assert done.code == 0, f"{done}\n{self.logs()}"

    def until(self, condition):
        return until(condition, self.logs, PATIENCE_S)

    def pages(self, name):
        pages = Pages()
        pages.http = f"{self.hosts[name]}:{self.http_port}"
        return pages

    def ready(self, *names):
        self.until(lambda: all(self.pages(name).is_ready for name in names))

    def seated(self, *names):
        """Wait until these replicas are ready, and are the voters."""
        self.ready(*names)
        self.until(lambda: all(self.voters(name) == set(names) for name in names))

    def voters(self, name):
        return set(self.pages(name).status.get("configuration", {}).get("voters", ()))

    def leader(self):
        return self.until(lambda: [n for n in self.processes if self.pages(n).status.get("role") == "leader"])[0]

    def log(self, name):
        return (self.folder / f"{name}.log").read_text()

    def wait_until_refusing(self, text, *names):
        """Wait until each of these replicas logs a text, and gives it as the reason why it is not ready."""
        for name in names:
            self.until(lambda name=name: text in (self.pages(name).status.get("why_not_ready") or ""))
            self.until(lambda name=name: text in self.log(name))

    def head(self):
        return json.loads(self.bucket.read("head.json"))

    def guest(self):
        settings = {"discover": self.variables["QUORATE_DISCOVER"], "secret": self.variables["QUORATE_SECRET"]}
        return self._cleanup.enter_context(Member(Shop, guest=True, **settings))

    def client(self):
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("QUORATE_ENDPOINTS", f"{NAME}:{self.client_port}")
            patch.setenv("QUORATE_SECRET", self.variables["QUORATE_SECRET"])
            return self._cleanup.enter_context(Client())

    def _spawn(self, arguments, environment, **settings):
        if not isinstance(arguments, str):
            return super()._spawn(arguments, environment, **settings)
        host = self.hosts[environment["QUORATE_NAME"]]
        own = {
            "QUORATE_HTTP": f"{host}:{self.http_port}",
            "QUORATE_CLIENT_LISTEN": f"{host}:{self.client_port}",
            "PYTHONPATH": f"{self.folder}:{CHECKOUT}",
            "PYTHONDONTWRITEBYTECODE": "1",
        }
        command = [sys.executable, *arguments.format(host=host, port=self.web_port).split()]
        variables = CLEAN_ENV | environment | own
        process = subprocess.Popen(command, cwd=self.folder, env=variables, process_group=0, **settings)
        self._cleanup.callback(_kill_workers, process)
        return process


def _kill_workers(server):
    with suppress(ProcessLookupError):
        os.killpg(server.pid, signal.SIGKILL)


@pytest.fixture
def shops(tmp_path, bucket, monkeypatch):
    with ExitStack() as cleanup:
        shops = Shops(tmp_path, bucket, cleanup)
        cleanup.callback(shops.close)
        monkeypatch.setenv("RECORDS", shops.variables["RECORDS"])
        monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
        yield shops
    assert not any("Traceback" in log.read_text() for log in tmp_path.glob("*.log")), shops.logs()
