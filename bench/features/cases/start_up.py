"""From the launch of a process until its first read. The size is the number of stored keys."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager

from bench.features.caller import TIMEOUT_S, Caller, Http, Timer, output_of, running, timed
from quorate.cli.bench.run import BenchmarkFailed
from quorate.daemon.local_daemons import LOCALHOST, free_ports

POLL_S = 0.01


def _first_read(kind: str, settings: object) -> Iterator[Timer]:
    def timer() -> float:
        def launch() -> bytes:
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
            assert process.stdout is not None
            return process.stdout.readline()

        with ExitStack() as stack:  # the wait for the exit is not timed
            return timed(launch, b"b'hello'\n")()

    command = [sys.executable, "-m", "bench.features.first_read", kind, json.dumps(settings)]
    yield timer


def blocking(caller: Caller, size: int) -> Iterator[Timer]:
    return _first_read("member", caller.addresses.member_settings("n3"))


def awaited(caller: Caller, size: int) -> Iterator[Timer]:
    return _first_read("async_member", caller.addresses.member_settings("n3"))


def attached(caller: Caller, size: int) -> Iterator[Timer]:
    return _first_read("member", caller.addresses.member_settings("n2"))


def guest(caller: Caller, size: int) -> Iterator[Timer]:
    return _first_read("member", {"guest": True, "peers": caller.addresses.peers})


def client(caller: Caller, size: int) -> Iterator[Timer]:
    return _first_read("client", caller.addresses.endpoints)


def redis(caller: Caller, size: int) -> Iterator[Timer]:
    caller.redis.set("greeting", "hello")
    return _first_read("redis", caller.addresses.redis_url)


def gateway(caller: Caller, size: int) -> Iterator[Timer]:
    def timer() -> float:
        with ExitStack() as stack:
            return timed(lambda: stack.enter_context(serving_gateway(address, caller.addresses.endpoints)))()

    (port,) = free_ports(1)
    address = f"{LOCALHOST}:{port}"
    yield timer


def command(caller: Caller, size: int) -> Iterator[Timer]:
    yield timed(lambda: output_of(caller.quorate("get", "greeting")), b"hello\n")


def redis_cli(caller: Caller, size: int) -> Iterator[Timer]:
    caller.redis.set("greeting", "hello")
    yield timed(lambda: output_of(caller.redis_cli("get", "greeting")), b"hello\n")


@contextmanager
def serving_gateway(address: str, endpoints: str) -> Iterator[None]:
    """Run a gateway for the duration of the `with` block, which begins once it has answered a read."""
    command = [sys.executable, "-m", "quorate", "gateway", "--listen", address, "--endpoints", endpoints]
    until_s = time.monotonic() + TIMEOUT_S
    with running(command, stderr=subprocess.DEVNULL) as process:
        while not _answers(address):
            if process.poll() is not None or time.monotonic() > until_s:
                raise BenchmarkFailed("the gateway did not start; run `quorate gateway` to see why")
            time.sleep(POLL_S)
        yield


def _answers(address: str) -> bool:
    with closing(Http(address)) as http:
        try:
            return http.fetch("GET", "/v1/kv/greeting") == b"hello"
        except ConnectionError:
            return False
