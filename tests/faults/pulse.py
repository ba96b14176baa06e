"""A client that writes continuously, from a host that reaches all members regardless of network faults."""

from contextlib import suppress

import gevent

from quorate import Client
from quorate.actors.errors import Unavailable
from quorate.raft.errors import OutcomeUnknown
from tests.faults.store import DigestStore

PAUSE_S = 0.1
TIMEOUT_S = 60.0


class Pulse:
    """Attributes:
    written_s: when its writes succeeded, by the clock of the conditions.
    """

    def __init__(self, endpoints, conditions):
        self.written_s = []
        self._conditions = conditions
        self._client = Client(endpoints, machine=DigestStore)
        self._greenlet = gevent.spawn(self._run)

    def close(self):
        self._greenlet.kill()
        self._client.close()

    def _run(self):
        while True:
            with suppress(Unavailable, OutcomeUnknown):
                self._client.put("pulse", str(len(self.written_s)), timeout=TIMEOUT_S)
                self.written_s.append(self._conditions.now_s)
            gevent.sleep(PAUSE_S)
