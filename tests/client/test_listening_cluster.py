"""`LocalCluster(listen=True)`: real clients reach a cluster that runs inside the test."""

import asyncio
import socket
import sys

import pytest

from quorate import AsyncClient, Client, ClusterClosed, InvalidConfig, LocalCluster, UsageError
from tests.support.daemons import CHECKOUT, CLEAN_ENV
from tests.support.timeouts import run
from tests.support.waiting import until

T = 60


@pytest.fixture
def cluster():
    with LocalCluster(3, witnesses=1, listen=True) as cluster:
        yield cluster


def is_listening(endpoint):
    host, _, port = endpoint.partition(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


def test_blocking_and_asyncio_clients_share_the_cluster(cluster):
    async def get():
        async with AsyncClient(cluster.endpoints) as client:
            return await client.get("shared", T)

    with Client(cluster.endpoints) as client:
        client.put("shared", "1", timeout=T)

    assert asyncio.run(get()) == cluster.get("shared", T) == b"1"


def test_command_line_connects_from_another_process(cluster):
    def quorate(*arguments):
        command = [sys.executable, "-m", "quorate", *arguments, "--endpoints", cluster.endpoints, "--timeout", str(T)]
        return run(command, 2 * T, {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT)})

    assert quorate("put", "from", "shell").returncode == 0
    assert cluster.get("from", T) == b"shell"
    status = quorate("status")
    assert (status.stderr, "witness" in status.stdout) == ("", True)


def test_endpoints_follow_kills_restarts_and_membership_changes():
    with LocalCluster(3, listen=True) as cluster, Client(cluster.endpoints) as client:
        first = cluster.endpoints
        client.put("key", "1", timeout=T)
        leader = cluster.wait_for_leader(T)

        cluster.kill(leader)
        client.put("key", "2", timeout=T)
        assert {each.node["id"] for each in client.status(T) if each.node["role"] == "down"} == {leader}

        cluster.restart(leader)
        until(lambda: client.get_stale("key", T, node=leader).value == b"2")
        assert cluster.endpoints == first

        cluster.cluster.add_member("n4", timeout=T)
        cluster.cluster.remove_member("n1", T)
        removed, *kept = first.split(",")
        *others, added = cluster.endpoints.split(",")
        assert others == kept
        with Client(added) as newcomer:
            newcomer.put("key", "3", timeout=T)
        assert client.get("key", T) == b"3"
        until(lambda: not is_listening(removed))

    until(lambda: not is_listening(added))
    with pytest.raises(ClusterClosed):
        _ = cluster.endpoints


def test_endpoints_need_listen():
    with LocalCluster(1) as cluster, pytest.raises(UsageError, match="listen=True"):
        _ = cluster.endpoints
    with pytest.raises(InvalidConfig, match="listen"):
        LocalCluster(1, listen="127.0.0.1:7201")
