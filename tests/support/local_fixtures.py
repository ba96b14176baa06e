"""Fixtures for tests of actors and local clusters, which run on the clock of `time_lapse.py`."""

import gevent
import pytest

from quorate import LocalCluster
from tests.support import time_lapse as lapse
from tests.support.leaks import assert_hub_is_idle

lapse.install()


@pytest.fixture(autouse=True)
def time_lapse(request, monkeypatch):
    """Time waits for nobody, but in tests that block the thread, or wait for other threads."""
    if request.node.get_closest_marker("real_time") is None:
        yield from lapse.lapse(monkeypatch)
    else:
        yield


@pytest.fixture
def cluster():
    with LocalCluster(3) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def nothing_left_behind(monkeypatch, time_lapse):
    """Nothing fails where only the loop sees it; in the end no actor is registered, and no timer or greenlet left."""
    hub = gevent.get_hub()
    failed = []

    def handle_error(context, kind, value, traceback):
        if not isinstance(context, gevent.Greenlet):  # those of greenlets the tests collect themselves
            failed.append((context, value))

    monkeypatch.setattr(hub, "handle_error", handle_error)
    yield
    assert_hub_is_idle()
    assert failed == []
