"""Fixtures for tests of actors and local clusters, which run on the clock of `time_lapse.py`."""

import gevent
import pykka
import pytest

from actors import LocalCluster
from tests.support import time_lapse as lapse
from tests.support.logs import captured_log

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


@pytest.fixture
def logged():
    """Collects what is logged while the test runs, one text per record, as a user would see it."""
    with captured_log() as lines:
        yield lines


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
    actors = pykka.ActorRegistry.get_all()
    pykka.ActorRegistry.stop_all()  # else each later test fails, too
    assert actors == []
    hub.loop.update_now()  # a test that did not wait leaves the loop in the past, and its timeout already over
    assert hub.join(timeout=10)
    assert failed == []
