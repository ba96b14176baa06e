"""Typed machines on daemons, called over the network by the blocking and the async client."""

import asyncio
import threading

import pytest

from quorate import Client
from quorate.transport_zmq.errors import WrongMachine
from tests.support.daemon_cluster import trio
from tests.support.waiting import until
from tests.typed.machines import Reservation, SoldOut, Stock

T = 30.0


@pytest.fixture
def endpoints(tmp_path, closing):
    members = [closing(each).start() for each in trio(tmp_path, ("--machine", "tests.typed.machines:Stock"))]
    until(lambda: all(member.is_ready for member in members))
    return ",".join(member.client_address for member in members)


def test_both_clients_expose_the_methods_of_the_machine(endpoints):
    with Stock.client(endpoints) as stock:
        assert stock.reserve("ann", 3, timeout=T) == Reservation(3, "ann")
        with pytest.raises(SoldOut, match="only 7 left"):
            stock.reserve("bob", 8, timeout=T)
        assert stock.free(timeout=T) == 7
        assert stock.reservation.wait("ann", timeout=T) == Reservation(3, "ann")
        assert stock.reservation.wait("bob", timeout=0.1) is None

    async def use():
        async with Stock.async_client(endpoints) as stock:
            waiting = asyncio.create_task(stock.reservation.wait("bob", timeout=T))
            assert await stock.free(timeout=T) == 7
            reserved = await asyncio.gather(*[stock.reserve(name, timeout=T) for name in ("bob", "cid")])
            assert reserved == [Reservation(1, "bob"), Reservation(1, "cid")]
            assert await waiting == Reservation(1, "bob")
            with pytest.raises(SoldOut):
                await stock.reserve("dan", 6, timeout=T)

    failed = []

    def run():
        try:
            asyncio.run(use())
        except BaseException as error:
            failed.append(error)

    thread = threading.Thread(target=run)
    thread.start()
    thread.join()
    assert failed == []

    with Client(endpoints) as client, pytest.raises(WrongMachine, match="replicates Stock"):
        Stock.on(client).free(timeout=T)
