"""One cluster and one gateway for all tests of this folder. Each test keeps to the keys that start with its `name`."""

import itertools

import pytest

from quorate import Client
from tests.gateway.served import connect, one_member, served

_NUMBERS = itertools.count()


@pytest.fixture(scope="session")
def endpoints(tmp_path_factory):
    """The client address of a cluster of one member that runs the key-value store."""
    with one_member(tmp_path_factory.mktemp("gateway")) as daemon:
        yield daemon.client_address


@pytest.fixture(scope="module")
def gateway(endpoints):
    """The URL of a gateway to that cluster. Its thread ends with the module, because other tests fork."""
    with served(endpoints) as url:
        yield url


@pytest.fixture(scope="module")
def http(gateway):
    """An `httpx.Client` for that gateway."""
    with connect(gateway) as client:
        yield client


@pytest.fixture
def client(endpoints):
    """A Python client of the same cluster."""
    with Client(endpoints) as client:
        yield client


@pytest.fixture
def name():
    """A key, prefix or lock name that no other test uses."""
    return f"test{next(_NUMBERS):04}"
