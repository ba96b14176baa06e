"""Three daemons whose store has reached its quota."""

import pytest

from quorate import Client, StoreFull
from tests.daemon.commands import run, served
from tests.support.daemon_cluster import trio
from tests.support.daemons import Daemon, free_ports
from tests.support.metrics import scrape
from tests.support.waiting import T, until

QUOTA = 64 * 1024
VALUE = b"x" * 1000


def fill(client):
    for number in range(QUOTA // len(VALUE) + 1):
        client.put(f"data/{number}", VALUE, timeout=T)


def assert_full(client, usage):
    assert client.usage(T) == usage
    with pytest.raises(StoreFull):
        client.put("more", 2 * VALUE, timeout=T)
    assert client.get("data/0", T) == VALUE


@pytest.mark.extended
def test_full_store_stays_up_and_keeps_its_quota_across_restart_and_restore(tmp_path, closing):
    daemons = [closing(daemon) for daemon in trio(tmp_path, ("--snapshot-entries", "20"))]
    endpoints = ",".join(daemon.client_address for daemon in daemons)
    served(daemons)
    client = closing(Client(endpoints))
    run("quota", "set", "64KiB", "--endpoints", endpoints, "--timeout", T)
    lease = client.grant(3600, T)
    with pytest.raises(StoreFull):
        fill(client)
    usage = client.usage(T)
    assert QUOTA - 2 * len(VALUE) < usage.bytes <= usage.quota == QUOTA

    assert_full(client, usage)
    client.keep_alive(lease, T)
    client.cluster.backup(tmp_path / "full.backup", T)
    until(lambda: all(scrape(daemon)["store_size_bytes",] == usage.bytes for daemon in daemons), "the replicas agree")

    for daemon in daemons:
        assert daemon.runs
        daemon.kill()
    served(daemons)
    assert_full(client, usage)
    assert client.delete_prefix("data/", T) == usage.keys
    client.put("more", 2 * VALUE, timeout=T)

    restored = closing(Daemon("r1", tmp_path, free_ports(3)))
    run("restore", tmp_path / "full.backup", tmp_path / "new", "--members", f"r1={restored.address}")
    (tmp_path / "new" / "r1").rename(restored.data)
    served([restored])
    assert_full(closing(Client(restored.client_address)), usage)
