"""The storages with real members, clients and frameworks."""

import asyncio
import subprocess
import sys
from contextlib import ExitStack

import flask
import flask_limiter
import httpx
import pytest
import slowapi
from fastapi import FastAPI, Request, Response
from limits import parse
from limits.aio.strategies import STRATEGIES as ASYNC_STRATEGIES
from limits.errors import ConfigurationError
from limits.storage import storage_from_string
from limits.strategies import STRATEGIES

from quorate import AsyncClient, AsyncMember, Member
from quorate.limits import AsyncStorage, Storage
from quorate.transport_zmq.security.secret import Secrets, generate
from quorate.transport_zmq.security.tokens import Token
from tests.gateway.served import T, one_member
from tests.support.daemons import CHECKOUT, CLEAN_ENV, free_ports

pytestmark = [pytest.mark.system, pytest.mark.contract("J5")]

CONTENDER = """
from concurrent.futures import ThreadPoolExecutor
from limits import parse, strategies
from quorate.limits import Storage

storage = Storage("quorate://", timeout=60)
print(storage.check(), flush=True)
while strategy := input():
    limiter = strategies.STRATEGIES[strategy](storage)
    with ThreadPoolExecutor(8) as pool:
        print(sum(pool.map(lambda _: limiter.hit(parse("100/hour"), strategy), range(60))), flush=True)
"""


@pytest.fixture(scope="module")
def endpoints(tmp_path_factory):
    with one_member(tmp_path_factory.mktemp("daemon"), "--machine", "examples.scheduler:Scheduler") as daemon:
        yield daemon.client_address


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    with Member(dev=True, data_dir=tmp_path_factory.mktemp("member")) as member:
        yield member


def test_three_processes_admit_exactly_the_limit(endpoints):
    options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "cwd": CHECKOUT}
    options["env"] = CLEAN_ENV | {"QUORATE_ENDPOINTS": endpoints}
    with ExitStack() as stack:
        processes = [stack.enter_context(subprocess.Popen([sys.executable, "-c", CONTENDER], **options)) for _ in "abc"]
        assert [process.stdout.readline() for process in processes] == ["True\n"] * 3

        for strategy in STRATEGIES:
            for process in processes:
                print(strategy, file=process.stdin, flush=True)
            assert sum(int(process.stdout.readline()) for process in processes) == 100, strategy

        for process in processes:
            process.communicate("\n", T)
            assert process.returncode == 0


def test_async_storage_takes_every_client_and_lets_the_loop_run(member, endpoints, tmp_path):
    async def check(storage):
        await storage.reset()
        for name, strategy in ASYNC_STRATEGIES.items():
            hits = [asyncio.create_task(strategy(storage).hit(parse("5/hour"), name)) for _ in range(12)]
            await asyncio.sleep(0)
            assert not any(hit.done() for hit in hits)
            assert sum(await asyncio.gather(*hits)) == 5

    async def check_given_clients():
        async with (
            AsyncMember(dev=True, data_dir=tmp_path) as async_member,
            AsyncClient(endpoints, machine=None) as async_client,
        ):
            for client in (member, async_member, async_client):
                await check(AsyncStorage(client=client, timeout=T))

    asyncio.run(check_given_clients())
    from_uri = storage_from_string(f"async+quorate://{endpoints}", timeout=T)
    with from_uri.storage:
        asyncio.run(check(from_uri))
        asyncio.run(check(from_uri))  # on another loop


def test_token_admits_a_storage_to_a_cluster_with_a_secret(tmp_path):
    secret = generate()
    peer, endpoint = (f"127.0.0.1:{port}" for port in free_ports(2))
    token = Token.create(Secrets(secret), "web", "client").encode()

    with Member(name="n1", peers=f"n1={peer}", data_dir=tmp_path, secret=secret, client_listen=endpoint):
        storage = storage_from_string(f"quorate://{endpoint}", token=token, timeout=T)
        with storage.storage:
            assert storage.incr("key", 60) == 1


def settings(client, strategy):
    return {
        "key_func": lambda: strategy,
        "storage_uri": "quorate://",
        "storage_options": {"client": client, "timeout": T},
        "strategy": strategy,
        "headers_enabled": True,
    }


def check_two_per_hour(responses):
    seen = [(response.status_code, response.headers["X-RateLimit-Remaining"]) for response in responses]
    assert seen == [(200, "1"), (200, "0"), (429, "0")]
    assert 3000 < int(responses[-1].headers["Retry-After"]) < 3700


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_flask_limiter(member, strategy):
    app = flask.Flask(__name__)
    limiter = flask_limiter.Limiter(app=app, **settings(member, strategy))

    @app.get("/")
    @limiter.limit("2/hour")
    def index():
        return "hello"

    check_two_per_hour([app.test_client().get("/") for _ in range(3)])


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_slowapi_blocks_the_loop_of_an_async_member(tmp_path, strategy):
    member = AsyncMember(dev=True, data_dir=tmp_path)
    app = FastAPI(exception_handlers={429: slowapi._rate_limit_exceeded_handler})
    app.state.limiter = limiter = slowapi.Limiter(**settings(member, strategy))

    @app.get("/")
    @limiter.limit("2/hour")
    async def index(request: Request):
        return Response("hello")

    async def requests():
        async with member, httpx.AsyncClient(transport=httpx.ASGITransport(app)) as http:
            return [await http.get("http://localhost/") for _ in range(3)]

    check_two_per_hour(asyncio.run(requests()))


def test_wrong_settings_are_explained_without_quoting_a_secret(member, endpoints, monkeypatch):
    monkeypatch.delenv("QUORATE_ENDPOINTS", raising=False)
    for uri, options, message in [
        ("quorate://", {}, "pass your member as the option `client`"),
        (f"quorate://:hunter2@{endpoints}", {}, "pass `token` as an option"),
        (f"quorate://{endpoints}?token=hunter2", {}, "pass `token` as an option"),
        (f"quorate://{endpoints}", {"client": member}, "remove those"),
        ("quorate://", {"member": member}, "unknown option `member`; use client"),
        ("quorate://", {"client": "hunter2"}, "must be a Member"),
        ("quorate://", {"client": member, "timeout": 61}, "at most 60"),
        (member, {}, "client=member"),
    ]:
        with pytest.raises(ConfigurationError, match=message) as raised:
            Storage(uri, **options)
        assert "hunter2" not in str(raised.value)
