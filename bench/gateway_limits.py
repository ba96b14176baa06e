"""Sends a gateway requests at and just under its limits: how much memory does it take, and do others have to wait?

python -m bench.gateway_limits [--seed N] [--rounds N] [--crowd N]
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPException, HTTPResponse
from pathlib import Path
from random import Random
from typing import NamedTuple

from quorate import Machine, query
from quorate.daemon.process import raise_open_file_limit
from quorate.gateway.limits import Limits
from quorate.transport_zmq.security.secret import Secrets, generate
from quorate.transport_zmq.security.tokens import Token

MIB = 1024 * 1024
CAP_MIB = 512  # the Helm chart's limit
MAX_PEAK_MIB = 300
MAX_WAIT_S = 1.0
TIMEOUT_S = 120
CROWD = 300  # with this crowd, bursts reach the limits on connections, streams and tokens
LIMITS = Limits()


class Catalog(Machine):
    """Takes arguments that are expensive to translate."""

    @query
    def count(self, ids: list[int | str | list[int]], blob: bytes = b"") -> int:
        return len(ids)


class Outcome(NamedTuple):
    """What a run measured. Status 0 stands for a connection that the gateway cut off."""

    peak_mib: int
    slowest_s: float
    statuses: Counter[int]
    small_statuses: Counter[int]


def request(line: str, body: bytes = b"", headers: str = "") -> bytes:
    """Return a request with three headers besides the given ones."""
    fields = f"Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n{headers}"
    head = f"{line} HTTP/1.1\r\n{fields}\r\n"
    return head.encode() + body


def bursts(random: Random, crowd: int, secrets: Secrets) -> list[list[bytes]]:
    """Return one burst of requests for each limit, in random order. Each request has a token."""

    def near(limit: int) -> int:
        return limit - random.choice((0, 1, random.randrange(limit // 20)))

    def many(limit: int) -> int:
        return near(limit) * crowd // CROWD

    def signed(data: bytes, caller: int = 0, secrets: Secrets = secrets) -> bytes:
        token = Token.create(secrets, f"caller{caller}", "client").encode()
        return data.replace(b"\r\n", f"\r\nAuthorization: Bearer {token}\r\n".encode(), 1)

    def post(path: str, body: object) -> bytes:
        return request(f"POST /v1/{path}", json.dumps(body, ensure_ascii=False).encode())

    put = request("PUT /v1/kv/large", bytes(near(MIB)))  # as JSON, each byte becomes six
    depth, size, values = near(LIMITS.json_depth), near(LIMITS.body_bytes - 100), near(LIMITS.json_values - 2)
    get, listing = request("GET /v1/kv/large"), request("GET /v1/kv?prefix=large")
    long_head = request("GET /v1/health", headers=f"A: {'b' * near(LIMITS.head_bytes - 300)}\r\n")
    cheap = [
        get,
        listing,
        request("GET /v1/health", headers="A: b\r\n" * near(LIMITS.headers - 4)),
        long_head,
        request("POST /v1/txn", b"[" * depth + b"]" * depth),
    ]
    costly = [
        put,
        post("txn", {"then": [{"op": "get", "key": "large"}]}),
        post("txn", dict.fromkeys(range(near(LIMITS.store_json_values)), 1)),
        post("txn", dict.fromkeys(range(values), 1)),
        post("txn", {"unknown": "x" * size + "\N{ROCKET}"}),  # in memory, each character takes four bytes
        post("txn", {"then": [{"op": "put", "key": "k", "value": "x" * size + "\N{ROCKET}"}]}),
        request("POST /v1/txn", b'"' + b"x" * size),
        post("call/count", {"ids": [7, "a"] * (values // 2)}),
        post("call/count", {"ids": dict.fromkeys(range(values), "ab")}),
        post("call/count", {"ids": [], "blob": "AAAA" * (size // 4)}),
    ]
    watch = request("GET /v1/watch/large?previous=true&duration=6")
    small_put = request("PUT /v1/kv/small", bytes(near(LIMITS.small_body_bytes)))
    unfinished = [signed(long_head)[:-2]] * many(LIMITS.new_connections)
    callers = range(many(LIMITS.clients - 2))  # the gateway has a client of its own, and the put needs one
    foreign = Secrets(generate())
    found = [
        *([signed(each)] * crowd for each in cheap),
        *([signed(each)] * max(1, crowd // 30) for each in costly),
        *([signed(each)] * many(LIMITS.connections) + unfinished for each in (small_put, long_head)),
        [signed(watch)] * many(LIMITS.streams) + [signed(put)],
        [signed(watch, caller) for caller in callers] + [signed(put)],
        *([signed(each, caller) for caller in callers] for each in (get, listing)),
        [signed(small_put, each % LIMITS.new_tokens, foreign) for each in range(many(LIMITS.new_connections))],
    ]
    random.shuffle(found)
    return [[signed(put)], *found]


def _dial(port: int, data: bytes) -> socket.socket:
    connection = socket.create_connection(("127.0.0.1", port), TIMEOUT_S)
    with suppress(ConnectionError):  # `_read` reports it
        connection.sendall(data)
    return connection


def _read(connection: socket.socket, pause_s: float | None = 0) -> int:
    """Return a response's status. Pause after each piece of its body, or for None leave the body unread."""
    try:
        with HTTPResponse(connection) as response:
            response.begin()
            while pause_s is not None and response.read(MIB // 4):
                time.sleep(pause_s)
            return response.status
    except ConnectionError, HTTPException:
        return 0


def _health(port: int) -> int:
    try:
        with _dial(port, request("GET /v1/health")) as connection:
            return _read(connection)
    except ConnectionError:
        return 0


def _send(port: int, burst: list[bytes], random: Random, stack: ExitStack) -> dict[socket.socket, float | None]:
    """Send a burst, and return the connection of each complete request with the pause of its reader."""
    pauses: dict[socket.socket, float | None] = {}
    for number, data in enumerate(burst, 1):
        if number == len(burst) and burst[0].startswith(b"GET /v1/watch"):  # the change waits for all streams
            for connection in pauses:
                with suppress(ConnectionError):
                    connection.recv(1, socket.MSG_PEEK)
        connection = stack.enter_context(_dial(port, data))
        if b"\r\n\r\n" in data:
            pauses[connection] = random.choice((0, 0.01, None))
    return pauses


def _send_all(port: int, random: Random, rounds: list[list[list[bytes]]]) -> Counter[int]:
    statuses: Counter[int] = Counter()
    for round in rounds:
        with ExitStack() as absent, ThreadPoolExecutor(32) as readers:
            for burst in round:
                pauses = _send(port, burst, random, absent)
                statuses.update(readers.map(_read, pauses, pauses.values()))
                for connection, pause_s in pauses.items():
                    if pause_s is not None:
                        connection.close()
                if random.random() < 1 / 3:  # or they would keep the gateway too full to parse any large body
                    absent.close()
    return statuses


def _peak_mib(pid: int) -> int:
    return int(Path(f"/proc/{pid}/status").read_text(encoding="utf-8").split("VmHWM:")[1].split()[0]) // 1024


def measure(port: int, pid: int, secrets: Secrets, seed: int, rounds: int, crowd: int) -> Outcome:
    """Cap the memory of a gateway to a `Catalog`, and load it while timing small requests without a token."""
    raise_open_file_limit()
    small: Counter[int] = Counter()
    slowest_s = 0.0
    random = Random(seed)
    planned = [bursts(random, crowd, secrets) for _ in range(rounds)]  # later, this would stall the thread that times
    with ThreadPoolExecutor(1) as thread:
        load = thread.submit(_send_all, port, random, planned)
        while not load.done():
            time.sleep(0.05)
            started_s = time.monotonic()
            small[_health(port)] += 1
            slowest_s = max(slowest_s, time.monotonic() - started_s)
            if _peak_mib(pid) > CAP_MIB:  # as a cgroup would; a resource limit also counts the threads' unused stacks
                if sys.platform != "win32":
                    os.kill(pid, signal.SIGKILL)
                raise MemoryError(f"the gateway took more than {CAP_MIB} MiB")
    return Outcome(_peak_mib(pid), slowest_s, load.result(), small)


@contextmanager
def _gateway(secret: str) -> Iterator[tuple[int, int]]:
    with ExitStack() as stack:
        ports = [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(3)]
    web, peer, endpoint = (f"127.0.0.1:{port}" for port in ports)
    serve = f"serve --name n1 --peers n1={peer} --listen {peer} --client-listen {endpoint} --http off"
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        for arguments in (
            [*serve.split(), "--data-dir", folder, "--machine", "bench.gateway_limits:Catalog"],
            ["gateway", "--listen", web, "--endpoints", endpoint],
        ):
            command = [sys.executable, "-m", "quorate", *arguments]
            process = stack.enter_context(subprocess.Popen(command, env={**os.environ, "QUORATE_SECRET": secret}))
            stack.callback(process.kill)
        while process.poll() is None and _health(ports[0]) != 200:
            time.sleep(0.2)
        yield ports[0], process.pid


def main() -> None:
    """Run the benchmark, and exit with 1 if it misses a target."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--crowd", type=int, default=CROWD, help="requests in a burst; a thirtieth if they are costly")
    options = parser.parse_args()
    secret = generate()
    with _gateway(secret) as (port, pid):
        outcome = measure(port, pid, Secrets(secret), options.seed, options.rounds, options.crowd)
    print(f"statuses: {dict(outcome.statuses)}; of small requests: {dict(outcome.small_statuses)}")
    print(f"peak memory: {outcome.peak_mib} MiB (target: under {MAX_PEAK_MIB})")
    print(f"slowest small request: {outcome.slowest_s:.2f} s (target: under {MAX_WAIT_S:g})")
    sys.exit(outcome.peak_mib >= MAX_PEAK_MIB or outcome.slowest_s >= MAX_WAIT_S or {*outcome.small_statuses} != {200})


if __name__ == "__main__":
    main()
