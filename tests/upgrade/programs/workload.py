"""Steady typed calls, calls of the store, and jobs, for 0.4.0 and this version.

As a program, it is a client that runs until SIGTERM: workload.py ENDPOINTS TOKEN
"""

import os
import signal
import sys
import threading
import time
import traceback
from itertools import count

from catalog import ITEM, Catalog
from journal import note

from quorate import Client, Queue

T = 600.0  # an upgrade fails no call
PAUSE_S = 0.3
QUEUES = ("shared", "old", "new")  # a process works on the first, and on the one that `$OWN_QUEUE` names


def wait_for_sigterm():
    """Sleep in short steps: if a thread that starts just then takes the signal, the main thread is not woken."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    while True:
        time.sleep(PAUSE_S)


class Workload:
    """Uses a client or a member, and its typed calls, within a `with` block. No call is in flight after it."""

    def __init__(self, store, catalog):
        self._store = store
        self._catalog = catalog
        self._queues = {name: Queue(store, name, str) for name in QUEUES}
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self):
        for name in ("shared", os.environ["OWN_QUEUE"]):
            self._queues[name].worker()(lambda job: note("ran", job.value))
        self._thread.start()

    def __exit__(self, *_):
        self._is_over.set()
        self._thread.join()

    def _run(self):
        try:
            for number in count():
                self._write(f"{os.getpid()}-{number}")
                if self._is_over.wait(PAUSE_S):
                    return
        except Exception as error:
            traceback.print_exc()
            note("failed", type(error).__name__)

    def _write(self, name):
        self._catalog.add(name, ITEM, timeout=T)  # raises if it is applied twice
        total = self._store.incr("total", timeout=T)
        assert int(self._store.get("total", timeout=T)) >= total, "a stale read"
        self._queues[QUEUES[total % len(QUEUES)]].put(name, timeout=T)
        note("counted", total)
        note("wrote", name)


if __name__ == "__main__":
    endpoints, token = sys.argv[1:]
    client = Client(endpoints, token=token)
    with client, Catalog.client(endpoints, token=token) as calls, Workload(client, calls):
        wait_for_sigterm()
