"""A cluster of three processes, for clients whose members are killed."""

import json
import signal
import socket
import sys

import pytest

from quorate import Client
from tests.support.children import DEVNULL, PIPE, Child
from tests.support.daemons import CHECKOUT
from tests.support.machines import CountingStore
from tests.support.waiting import until

IDS = ("n1", "n2", "n3")


def free_addresses(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    addresses = [f"127.0.0.1:{one.getsockname()[1]}" for one in sockets]
    for one in sockets:
        one.close()
    return addresses


class Member:
    """A process that runs one member."""

    def __init__(self, id, folder, peers, clients):
        self.id = id
        self.endpoint = clients[id]
        addresses = (json.dumps(peers), json.dumps(clients))
        self._arguments = [sys.executable, "-m", "tests.support.served_process", id, str(folder), *addresses]
        self.run()

    def run(self):
        self.process = Child(self._arguments, cwd=CHECKOUT, stdin=PIPE, stdout=PIPE, stderr=DEVNULL)

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.close()

    def close(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process.stdin.close()
            self.process.stdout.close()
            self.process = None


@pytest.fixture
def members(tmp_path, closing):
    addresses = free_addresses(6)
    peers, clients = dict(zip(IDS, addresses[:3], strict=True)), dict(zip(IDS, addresses[3:], strict=True))
    return [closing(Member(id, tmp_path, peers, clients)) for id in IDS]


@pytest.fixture
def connect(members, closing):
    endpoints = [member.endpoint for member in members]
    return lambda: closing(Client(endpoints, machine=CountingStore))


def leader_of(client, members):
    def leading():
        found = [status for status in client.status(1) if status.node is not None and status.node["role"] == "leader"]
        return max(found, key=lambda status: status.node["term"], default=None)

    endpoint = until(leading).endpoint
    return next(member for member in members if member.endpoint == endpoint)
