"""Steady writes to daemons, and the counts of what they rejected meanwhile."""

import math

import gevent

from quorate.transport_zmq.refusal import HANDSHAKE
from tests.support.timeouts import Stopwatch
from tests.support.waiting import T, until

BURST = 30
PAUSE_S = 0.05


def refused(daemon):
    return daemon.status.get("transport", {}).get("refused", {})


def refused_messages(daemon):
    """Like `refused`, without abandoned handshakes: a peer hangs up and reconnects if a daemon is slow to start."""
    return {reason: count for reason, count in daemon.status["transport"]["refused"].items() if reason != HANDSHAKE}


class Writer:
    """Puts one value after the other, and remembers the longest time that one took.

    It writes at full speed during `goes_on`, and for a burst after it, so that the test's next fault meets a write in
    flight. Otherwise it pauses between writes, or it would take a whole CPU while the test waits for a process.
    """

    def __init__(self, client):
        self.writes = 0
        self.longest_s = 0.0
        self._client = client
        self._pauses_from = 0  # a number of writes
        self._greenlet = gevent.spawn(self._run)

    def _run(self):
        while True:
            stopwatch = Stopwatch()
            self._client.put("counter", str(self.writes + 1), timeout=T)
            self.writes += 1
            self.longest_s = max(self.longest_s, stopwatch.seconds)
            if self.writes >= self._pauses_from:
                gevent.sleep(PAUSE_S)

    def goes_on(self, writes=10):
        wanted = self.writes + writes
        self._pauses_from = math.inf
        until(lambda: self.writes >= wanted or self._greenlet.dead, "does it serve")
        self._pauses_from = self.writes + BURST
        assert not self._greenlet.dead

    def close(self):
        self._greenlet.kill()
