"""Fixtures for tests that open real sockets."""

from traceback import format_exception

import gevent
import pytest

from quorate import Client
from tests.support.leaks import assert_hub_is_idle
from tests.support.ports import Port, configuration
from tests.support.served import cluster, endpoints_of
from tests.support.waiting import until


@pytest.fixture
def closing(nothing_left_behind):
    """Closes what tests leave with it, the last one first."""
    left = []

    def leave(*things):
        left.extend(things)
        return things[0]

    yield leave
    for thing in reversed(left):
        thing.close()


@pytest.fixture(autouse=True)
def nothing_left_behind(monkeypatch):
    """Nothing fails where only the loop sees it; in the end no actor, timer, watcher or greenlet is left."""
    hub = gevent.get_hub()
    failed = []

    def handle_error(context, kind, value, traceback):
        if not isinstance(value, gevent.GreenletExit):
            failed.append("".join(format_exception(kind, value, traceback)))

    monkeypatch.setattr(hub, "handle_error", handle_error)
    yield
    assert_hub_is_idle()
    assert failed == []


@pytest.fixture
def pair(closing):
    """Two ports that are connected to each other."""
    n1, n2 = closing(Port("n1")), closing(Port("n2"))
    both = configuration(n1=n1.address, n2=n2.address)
    for port in (n1, n2):
        port.transport.follow(both)
    until(lambda: n1.is_connected_to("n2") and n2.is_connected_to("n1"))
    return n1, n2


@pytest.fixture
def endpoints(tmp_path, closing):
    """The client address of a cluster of one member, in a list."""
    return endpoints_of(cluster(closing, tmp_path, ids=("n1",)))


@pytest.fixture
def client(endpoints, closing):
    """A client of that cluster."""
    return closing(Client(endpoints))
