"""While a refused release keeps commands waiting, every interface names that cause, and not the majority."""

import asyncio
import subprocess
from contextlib import ExitStack, closing
from unittest.mock import patch

import pytest

from quorate import AsyncMember, Client, Member, QuorateError
from quorate.raft.driver.idle_snapshots import IdleSnapshots
from tests.gateway.served import connect, served
from tests.member.members import QUICK, T, free_peers, running, says
from tests.member.releases import copy_if_still
from tests.member.workers import TALLY, Worker
from tests.support.daemons import free_ports, quorate
from tests.support.waiting import until

pytestmark = pytest.mark.contract("T5")

CAUSE = "the result of add"
TIMEOUT_S = 0.8
DOUBLED = TALLY.replace("+= 1", "+= 2")


def compiled(source):
    names = {"__name__": "tally"}
    exec("from quorate import Machine, command, query" + source, names)
    return names["Tally"]


Tally = compiled(DOUBLED)


@pytest.fixture(scope="module")
def settings(tmp_path_factory):
    """Those of three members that have crashed after a command, and now run a release that would change its result."""
    folder = tmp_path_factory.mktemp("refused")
    peers = free_peers(3)
    common = {**QUICK, "wait_ready": False, "peers": peers}
    first = [Member(compiled(TALLY), name=name, data_dir=folder / f"{name} before", **common) for name in peers]
    with patch.object(IdleSnapshots, "is_enabled", False), running(first):
        for member in first:
            member.calls.add()
        for name in peers:
            until(lambda name=name: copy_if_still(folder / f"{name} before", folder / name), "a pause between writes")
    return [
        {**common, "name": name, "data_dir": str(folder / name), "client_listen": f"127.0.0.1:{port}"}
        for name, port in zip(peers, free_ports(3), strict=True)
    ]


@pytest.fixture(scope="module")
def members(settings):
    with ExitStack() as stack:
        members = [stack.enter_context(Member(Tally, **each)) for each in settings]
        for member in members:
            says(member, CAUSE)
        yield members


@pytest.fixture
def endpoints(members, settings):
    return ",".join(each["client_listen"] for each in settings)


def check(text):
    assert CAUSE in text
    assert "majority of the members" not in text


def check_calls(calls):
    for call in (calls.add, calls.total):
        with pytest.raises(QuorateError) as caught:
            call(timeout=TIMEOUT_S)
        check(str(caught.value))


async def check_async_calls(calls):
    for call in (calls.add, calls.total):
        with pytest.raises(QuorateError) as caught:
            await call(timeout=TIMEOUT_S)
        check(str(caught.value))


def test_member_names_the_cause(members):
    for member in members[:2]:  # at least one is a follower
        check_calls(member.calls)


def test_guest_names_the_cause(members, settings):
    async def call():
        async with AsyncMember(Tally, guest=True, peers=settings[0]["peers"], wait_ready=False) as guest:
            await asyncio.to_thread(says, guest, CAUSE)
            await check_async_calls(guest.calls)

    asyncio.run(call())


def test_worker_names_the_cause(members, settings, tmp_path):
    with closing(Worker(tmp_path / "log", DOUBLED, settings[0])) as worker:
        assert worker("member.start()") is None
        worker.until(f"{CAUSE!r} in (member.why_not_ready or '')")
        check(worker(f"member.calls.add(timeout={TIMEOUT_S})"))
        check(worker(f"member.calls.total(timeout={TIMEOUT_S})"))


def test_client_names_the_cause(endpoints):
    with Client(endpoints, machine=Tally) as client:
        check_calls(Tally.on(client))
        with pytest.raises(QuorateError) as caught:
            client.put("key", "value", timeout=TIMEOUT_S)
        check(str(caught.value))


@pytest.mark.parametrize("name", ["add", "total"])
def test_command_line_names_the_cause(endpoints, name):
    process = quorate("call", name, "--endpoints", endpoints, "--timeout", TIMEOUT_S, stderr=subprocess.PIPE)

    check(" ".join(process.communicate(timeout=T)[1].split()))


def test_gateway_names_the_cause(endpoints):
    with served(endpoints, TIMEOUT_S) as url, connect(url) as http:
        check(http.post("/v1/call/add").text)
        check(http.post("/v1/call/total").text)
