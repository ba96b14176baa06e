from contextlib import closing

import pytest

from quorate import Client
from tests.shell.shells import Shell, Terminal
from tests.support.daemons import Daemon, free_ports
from tests.support.waiting import until


@pytest.fixture(scope="module")
def daemon(tmp_path_factory):
    ports = free_ports(3)
    with closing(Daemon("n1", tmp_path_factory.mktemp("cluster"), ports, f"n1=127.0.0.1:{ports[0]}")) as daemon:
        daemon.start()
        until(lambda: daemon.is_ready, "is the daemon ready")
        yield daemon


@pytest.fixture
def client(daemon):
    with Client(daemon.client_address) as client:
        yield client


@pytest.fixture
def shell(daemon, tmp_path):
    with closing(Shell(tmp_path, daemon.client_address)) as shell:
        yield shell


@pytest.fixture
def terminal(shell):
    with closing(Terminal(shell)) as terminal:
        yield terminal


@pytest.fixture
def name(tmp_path):
    """A key or lock name that no other test uses."""
    return tmp_path.name
