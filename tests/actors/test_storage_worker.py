"""The thread that does a member's disk work."""

import gevent
import pytest

from quorate.actors.storage.worker import Worker
from tests.support.waiting import T


def test_worker_recovers_after_its_thread_could_not_start(monkeypatch):
    def fail(*_):
        raise RuntimeError("can't start new thread")

    worker = Worker()
    with monkeypatch.context() as patch, pytest.raises(RuntimeError):
        patch.setattr("quorate.actors.storage.worker.start_thread", fail)
        worker.wait_for(lambda: 1)

    assert gevent.spawn(worker.wait_for, lambda: 2).get(timeout=T) == 2
    worker.stop()
