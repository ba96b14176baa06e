"""Host names: lookups do not block other work, and names may be unresolvable or have several addresses."""

import asyncio
import socket
from threading import Event

import gevent
import pytest

from quorate import AsyncClient, Client
from quorate.actors.errors import Unavailable
from quorate.raft.messages import Heartbeat
from quorate.runtime.http_port.server import HttpServer
from quorate.runtime.server_sent_events import Streams
from quorate.transport_zmq.errors import CannotListen
from quorate.transport_zmq.sockets.address import Address, resolve
from quorate.transport_zmq.sockets.datagrams import DatagramPort
from quorate.transport_zmq.sockets.network import Network
from tests.support.ports import Port, configuration
from tests.support.waiting import until

BEAT = Heartbeat("n1", 1, 1)
MANY = [f"db{number}.slow.example:7201" for number in range(40)]


@pytest.fixture
def silent_name_server(monkeypatch):
    """A name server that answers nothing until the end, except for `localhost`, which this machine knows itself."""
    is_over, getaddrinfo = Event(), socket.getaddrinfo

    def ask(host, *arguments, **settings):
        if host != "localhost":
            assert is_over.wait(60)
            raise socket.gaierror("no answer")
        return getaddrinfo(host, *arguments, **settings)

    monkeypatch.setattr(socket, "getaddrinfo", ask)
    monkeypatch.setattr("_socket.gethostbyaddr", ask)  # which gevent calls
    yield
    is_over.set()


def test_lookups_do_not_block_the_default_asyncio_executor(silent_name_server):
    async def program():
        client = AsyncClient(",".join(MANY))
        await asyncio.sleep(0.05)
        answer = await asyncio.wait_for(asyncio.to_thread(lambda: "done"), 10)
        await client.close()
        return answer

    with gevent.Timeout(30):
        assert asyncio.run(program()) == "done"


def test_lookups_do_not_block_other_lookups_or_the_gevent_thread_pool(silent_name_server, closing):
    closing(Client(",".join(MANY)))
    gevent.sleep(0.05)

    with gevent.Timeout(10):
        assert resolve("localhost")
        assert gevent.get_hub().threadpool.apply(lambda: "done") == "done"


def test_unresolvable_name_is_reported_and_retried(closing):
    n1, n2 = closing(Port("n1")), closing(Port("n2"))
    n1.transport.follow(configuration(n1=n1.address, n2="db2..example:7101"))
    until(lambda: n1.transport.unresolved("n2") == ["db2..example"])

    n1.transport.follow(configuration(n1=n1.address, n2=n2.address))
    until(lambda: n1.is_connected_to("n2"))

    assert n1.transport.unresolved("n2") == []


def test_client_error_names_the_unresolvable_host(closing):
    client = closing(Client("db1..example:7201"))

    with pytest.raises(Unavailable, match=r"the name db1\.\.example does not resolve"):
        client.get("k", timeout=0.2)


@pytest.mark.parametrize("hosts", [["::1", "127.0.0.1"], ["127.0.0.1", "::1"], ["::1"], ["192.0.2.1", "::1"]])
def test_port_listens_on_every_local_address_of_its_host_name(closing, hosts):
    n1 = closing(Port("n1", listen="localhost:0", resolve=lambda host: hosts))
    port = Address.parse(n1.address).port

    for place in hosts:
        if place != "192.0.2.1":
            n2 = closing(Port("n2"))
            n2.transport.follow(configuration(n1=str(Address(place, port)), n2=n2.address))
            until(lambda n2=n2: n2.is_connected_to("n1"))
            n2.transport.send([("n1", BEAT)])
            until(lambda place=place: n1.messages)
            n1.messages.clear()


def test_listen_fails_if_any_resolved_address_is_in_use(closing):
    other = closing(Port("n2", listen="[::1]:0"))
    port = Address.parse(other.address).port

    with pytest.raises(CannotListen, match="Address already in use"):
        Port("n1", listen=f"localhost:{port}", resolve=lambda host: ["127.0.0.1", "::1"])


def test_boards_reach_a_port_whose_name_has_ipv4_and_ipv6_addresses(closing):
    network = closing(Network(resolve=lambda host: ["::1", "127.0.0.1"]))
    came = []
    port = closing(DatagramPort(Address("localhost", 0), network.resolve, lambda data, source: came.append(data)))

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as board:
        board.sendto(b"hello", ("127.0.0.1", port.address.port))
        until(lambda: came == [b"hello"])


def test_http_port_opens_without_dns(silent_name_server, closing):
    for host in ("127.0.0.1", "localhost"):
        server = closing(HttpServer(Address(host, 0), None, dict, Streams(dict)))
        with gevent.Timeout(10):
            server.listen()
        assert server.address.port
