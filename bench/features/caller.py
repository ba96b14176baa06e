"""What a case works with: the servers' addresses, the calling process's connections, and a stopwatch."""

from __future__ import annotations

import asyncio
import base64
import json
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import cached_property
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from typing import Any

from quorate.cli.bench.run import BenchmarkFailed

TIMEOUT_S = 60.0

Timer = Callable[[], float]  # makes one call, and returns the seconds that it took
Case = Callable[["Caller", int], Iterator[Timer]]  # prepares for an input of some size, yields once, and cleans up


@dataclass(frozen=True)
class Addresses:
    """Where the servers are. `peers` and `endpoints` are those of the members, and `etcd` is its leader's."""

    folder: str
    peers: str
    endpoints: str
    gateway: str
    redis_port: int
    etcd: str

    @property
    def redis_url(self) -> str:
        return f"redis://127.0.0.1:{self.redis_port}"

    def member_settings(self, name: str) -> dict[str, Any]:
        client_listen = dict(zip(("n1", "n2", "n3"), self.endpoints.split(","), strict=True))[name]
        return {"name": name, "peers": self.peers, "data_dir": f"{self.folder}/{name}", "client_listen": client_listen}


class Caller:
    """One process that makes calls.

    Attributes:
        store: its `Member`, `AsyncMember` or `Client`.
        calls: the typed machine's calls.
    """

    def __init__(self, addresses: Addresses) -> None:
        self.addresses = addresses
        self.folder = Path(addresses.folder)
        self.store: Any = None
        self.calls: Any = None
        self._runner = asyncio.Runner()

    @cached_property
    def redis(self) -> Any:
        from redis import Redis

        return Redis.from_url(self.addresses.redis_url)

    @cached_property
    def async_redis(self) -> Any:
        from redis.asyncio import Redis

        return Redis.from_url(self.addresses.redis_url)

    def run[T](self, awaitable: Awaitable[T]) -> T:
        """Run this process's event loop until there is a result."""

        async def wait() -> T:
            return await awaitable

        return self._runner.run(wait())

    def timed(self, call: Callable[[], Awaitable[object]], expected: object = ...) -> Timer:
        """Like the function `timed`, for a coroutine. The time leaves out entering the event loop."""

        async def timer() -> float:
            began_s = time.perf_counter()
            result = await call()
            return _elapsed_s(began_s, result, expected)

        return lambda: self.run(timer())

    def gateway(self) -> closing[Http]:
        return closing(Http(self.addresses.gateway))

    def etcd_gateway(self) -> closing[Http]:
        return closing(Http(self.addresses.etcd))

    def quorate(self, name: str, *arguments: str) -> list[str]:
        return [sys.executable, "-m", "quorate", name, "--endpoints", self.addresses.endpoints, *arguments]

    def redis_cli(self, *arguments: str) -> list[str]:
        return ["redis-cli", "-e", "-h", "127.0.0.1", "-p", str(self.addresses.redis_port), *arguments]

    def etcdctl(self, *arguments: str) -> list[str]:
        return ["etcdctl", "--endpoints", self.addresses.etcd, *arguments]


class Http(HTTPConnection):
    """A persistent connection to a gateway."""

    def __init__(self, address: str) -> None:
        super().__init__(address, timeout=TIMEOUT_S)

    def stream(self, method: str, path: str, body: object = None) -> HTTPResponse:
        """Send bytes as they are, and anything else as JSON. Raise unless the response is a success."""
        if body is None or isinstance(body, bytes):
            self.request(method, path, body)
        else:
            self.request(method, path, json.dumps(body).encode(), {"Content-Type": "application/json"})
        response = self.getresponse()
        if response.status >= 300:
            raise BenchmarkFailed(f"{method} {path}: {response.status} {response.read()!r}")
        return response

    def fetch(self, method: str, path: str, body: object = None) -> bytes:
        return self.stream(method, path, body).read()

    def post(self, path: str, body: object) -> Any:
        return json.loads(self.fetch("POST", path, body))


def timed(call: Callable[[], object], expected: object = ...) -> Timer:
    """Return a timer for a call. It raises if a result is `expected`, and the call returns another."""

    def timer() -> float:
        began_s = time.perf_counter()
        return _elapsed_s(began_s, call(), expected)

    return timer


def output_of(command: list[str], stdin: bytes = b"") -> bytes:
    # With a timeout, `run` would poll for the exit, which takes longer than redis-cli.
    ran = subprocess.run(command, input=stdin, capture_output=True, check=False)
    if ran.returncode:
        raise BenchmarkFailed(f"{' '.join(command)[:200]} has failed: {(ran.stderr or ran.stdout)[-2000:]!r}")
    return ran.stdout


@contextmanager
def running(command: list[str], **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Run a program for the duration of the `with` block."""
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def for_etcd(data: str | bytes) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def _elapsed_s(began_s: float, result: object, expected: object) -> float:
    elapsed_s = time.perf_counter() - began_s
    if expected is not ... and result != expected:
        raise BenchmarkFailed(f"expected {expected!r:.200}, but got {result!r:.200}")
    return elapsed_s
