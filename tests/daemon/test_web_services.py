"""The example web services, each against three daemons, lose no acknowledged data when a process is killed."""

import socket
import subprocess
import sys
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate import Client
from tests.support.daemon_cluster import trio
from tests.support.daemons import CHECKOUT, CLEAN_ENV, free_ports, leader_of
from tests.support.waiting import T, until

FAST = ("--election-timeout-ms", "400", "--heartbeat-interval-ms", "50")
GUESTS = 4
ORDERS = 6  # before the leader is killed, and as many afterwards

SERVICES = {
    "threads": "examples/web/orders.py PORT",
    "gunicorn": "-m gunicorn --preload --worker-class gevent --workers 2 --no-control-socket --bind 127.0.0.1:PORT"
    " examples.web.orders:service",
    "asyncio": "examples/web/orders_asyncio.py ENDPOINTS PORT",
}


@pytest.fixture(scope="module")
def daemons(tmp_path_factory):
    daemons = [daemon.start() for daemon in trio(tmp_path_factory.mktemp("daemons"), FAST)]
    yield daemons
    for daemon in daemons:
        daemon.close()


@pytest.fixture(params=SERVICES)
def ask(request, daemons, tmp_path):
    """Sends a request to the service, and returns the answer."""
    until(lambda: leader_of(daemons) and all(daemon.is_ready for daemon in daemons))
    endpoints, (port,) = ",".join(daemon.client_address for daemon in daemons), free_ports(1)
    arguments = SERVICES[request.param].replace("PORT", str(port)).replace("ENDPOINTS", endpoints).split()
    environment = {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT), "ENDPOINTS": endpoints}
    log = tmp_path / "log"
    with open(log, "w", encoding="utf-8") as file:
        command = [sys.executable, *arguments]
        service = subprocess.Popen(command, cwd=CHECKOUT, env=environment, stdout=file, stderr=file)

    def ask(text=None):
        data = None if text is None else text.encode()
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/", data, timeout=T) as answer:
            return answer.read().decode()

    try:
        until(lambda: _listens(port), "does the service listen")
        yield ask
    finally:
        service.terminate()
        service.wait()
    assert "Traceback" not in log.read_text(encoding="utf-8")


@pytest.mark.contract("C1")
def test_no_order_is_lost_when_the_leader_is_killed(ask, daemons):
    taken = {}  # texts by number
    is_enough = threading.Event()

    def order(guest):
        for number in range(1000):
            if is_enough.is_set():
                return
            text = f"tea {number} of guest {guest}"
            try:
                taken.setdefault(int(ask(text)), []).append(text)
            except OSError:
                continue  # the answer was an error, so nobody relies on it

    with ThreadPoolExecutor(GUESTS + 1) as guests:
        waiting = guests.submit(ask)
        ordering = [guests.submit(order, guest) for guest in range(GUESTS)]
        try:
            until(lambda: len(taken) >= ORDERS)
            leader = leader_of(daemons)
            leader.kill()
            before = len(taken)
            until(lambda: len(taken) >= before + ORDERS)
        finally:
            is_enough.set()
        for each in ordering:
            each.result()
        heard = waiting.result()
    leader.start()

    with Client([daemon.client_address for daemon in daemons]) as client:
        kept = {number: [client.get(f"orders/{number}", T).decode()] for number in taken}
        assert kept == taken
        assert heard in {item.value.decode() for item in client.prefix("orders/").items}


def _listens(port):
    try:
        socket.create_connection(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True
