"""A cluster and gateways for tests."""

import asyncio
import json
import socket
import threading
from concurrent.futures import Future
from contextlib import contextmanager

import httpx
import uvicorn

from quorate import AsyncClient
from quorate.client.connections.remote import AnyMachine
from quorate.gateway.app import create_app
from tests.support.daemons import Daemon, free_ports, quorate
from tests.support.waiting import until

T = 60.0  # a timeout that only a hang reaches


@contextmanager
def one_member(folder, *options):
    """Run a cluster of one member, and yield its `Daemon`."""
    ports = free_ports(3)
    daemon = Daemon("n1", folder, ports, f"n1=127.0.0.1:{ports[0]}", options).start()
    try:
        until(lambda: daemon.is_ready, "the member is ready")
        yield daemon
    finally:
        daemon.close()


@contextmanager
def served(endpoints, timeout=T):
    """Serve the gateway's application on a thread of this process, where tests can patch it, and yield its URL."""
    started = Future()

    async def serve(listener):
        async with AsyncClient(endpoints, machine=AnyMachine) as client:
            app = create_app(client, timeout=timeout)
            server = uvicorn.Server(uvicorn.Config(app, log_config=None, timeout_keep_alive=600))
            started.set_result(server)
            await server.serve([listener])

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        thread = threading.Thread(target=asyncio.run, args=[serve(listener)], daemon=True)
        thread.start()
        server = started.result(T)
        try:
            yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        finally:
            server.should_exit = True
            thread.join(T)
            assert not thread.is_alive(), "a request is still running"


def connect(url, **options):
    """Return an HTTP client for a gateway."""
    return httpx.Client(base_url=url, timeout=2 * T, trust_env=False, **options)


def problem(response):
    """Check that a response has problem details, and return its status, the name of its type, and its effect."""
    assert response.headers["content-type"] == "application/problem+json", response.text
    details = response.json()
    assert details["status"] == response.status_code
    assert details["title"] and details["detail"]
    return response.status_code, details["type"].removeprefix("urn:quorate:problem:"), details["effect"]


class Gateway:
    """A `quorate gateway` process on a free port, which is ready when the `with` block begins.

    Args:
        limits: replaces defaults of `Limits`.

    Attributes:
        log: the file with its standard error.
    """

    def __init__(self, folder, endpoints, *options, limits=None, within=()):
        (self.port,) = free_ports(1)
        self.url = f"{'https' if '--tls-cert' in options else 'http'}://127.0.0.1:{self.port}"
        self.log = folder / f"gateway-{self.port}.log"
        arguments = ["gateway", "--listen", f"127.0.0.1:{self.port}", "--endpoints", endpoints, "--timeout", T]
        with self.log.open("w") as log:
            self.process = quorate(
                *([json.dumps(limits)] if limits else []),
                *arguments,
                *options,
                program="tests.gateway.with_limits" if limits else "quorate",
                within=within,
                stderr=log,
            )

    def __enter__(self):
        try:
            until(lambda: "listening on" in self.log.read_text() or self.process.poll() is not None, "it listens", T)
            assert self.process.poll() is None, self.log.read_text()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
