"""Scans and mirrors over the network; tests/cluster/test_scans_and_mirrors.py covers their logic."""

import asyncio
from contextlib import suppress

import pytest

from quorate import Client, restore
from quorate.raft.machines import kv_history
from quorate.transport_zmq.errors import AnotherCluster
from tests.support.daemons import Daemon, free_ports
from tests.support.front_ends import InAsyncio
from tests.support.served import cluster, endpoints_of
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("C8")


async def despite_cancellations(take):
    """Await `take()`, after cancelling it at its first suspension, then at its second, and so on."""
    for turns in range(1, 30):
        task = asyncio.ensure_future(take())
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        with suppress(asyncio.CancelledError):
            return await task
    return await asyncio.wait_for(take(), T)


def test_cancellation_loses_no_item_or_event(tmp_path, closing, monkeypatch):
    monkeypatch.setattr(kv_history, "MAX_CHANGES", 8)
    monkeypatch.setattr(kv_history, "_LEFT_CHANGES", 4)
    front = closing(InAsyncio(endpoints_of(cluster(closing, tmp_path, ids=("n1",)))))
    keys = [b"p/%d" % number for number in range(9)]

    async def write(client, value):
        async with client.batch(T) as batch:
            for key in keys:
                batch.put(key, value)

    async def use(client):
        await write(client, "1")
        scan = await client.scan("p/", page_size=2, timeout=T)
        assert [(await despite_cancellations(scan.__anext__)).key for _ in keys] == keys
        assert [item async for item in scan] == []

        async with await client.mirror("p/", page_size=2, timeout=T) as mirror:
            await write(client, "2")  # more than the history holds
            events = [await despite_cancellations(mirror.next) for _ in keys * 2]
            await client.delete(keys[0], T)
            events.append(await despite_cancellations(mirror.__anext__))
        assert [event async for event in mirror] == []
        return [(event.key, event.value) for event in events]

    assert front.run(use(front.client)) == [*((key, value) for value in (b"1", b"2") for key in keys), (keys[0], None)]


def test_mirror_survives_a_restart_and_reports_a_restore(tmp_path, closing):
    ports = free_ports(3)
    member = closing(Daemon("n1", tmp_path, ports, f"n1=127.0.0.1:{ports[0]}")).start()
    until(lambda: member.is_ready, "the member is ready")
    client = closing(Client(member.client_address))
    mirror = closing(client.mirror("p/", timeout=T))
    client.cluster.backup(tmp_path / "backup", T)

    member.kill()
    assert mirror.next(0.1) is None
    member.start()
    client.put("p/a", "1", timeout=T)
    assert mirror.next(T).value == b"1"

    member.kill()
    restore(tmp_path / "backup", tmp_path / "restored", {"n1": member.address})
    member.data.rename(tmp_path / "lost")
    (tmp_path / "restored" / "n1").rename(member.data)
    member.start()
    with pytest.raises(AnotherCluster):
        mirror.next(T)
    assert mirror.data == {b"p/a": b"1"}
