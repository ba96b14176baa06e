"""HTTP clients of the services in `replica.py` and `wsgi.py`, which record what they see as histories."""

import http.client
import json
import random
import threading
import time

from quorate.transport_sim.histories import ADD, CAS, COUNTER, GET, KV, PUT, Recorder

PAUSE_S = 0.06
# Keys are used for a while only, so that the checker's work stays small and many are at rest when a fault comes.
SHARED_S, COUNTED_S = 5, 20


def request(address, path, body=None, timeout_s=5.0):
    """Return the status and the decoded body. Status 0 means that nothing was sent, and None that no response came."""
    connection = http.client.HTTPConnection(address, timeout=timeout_s)
    try:
        try:
            connection.connect()
        except OSError:
            return 0, None
        connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body))
        response = connection.getresponse()
        text = response.read().decode()
        return response.status, json.loads(text) if response.status == 200 else text
    except OSError, http.client.HTTPException:
        return None, None
    finally:
        connection.close()


class Worker(threading.Thread):
    """Sends one request at a time to one replica. Only one that never writes keeps reading from a deposed leader."""

    def __init__(self, number, address, seed, timeout_s, writes, pause_s=PAUSE_S):
        super().__init__(daemon=True)
        self.recorders = {model: Recorder(time.monotonic, model) for model in (KV, COUNTER)}
        self.problems = []
        self.failures = []  # which faults may cause
        self.acknowledged = 0  # writes
        self.stopping = threading.Event()
        self._number = number
        self._address = address
        self._chance = random.Random(f"{seed} {number}")
        self._timeout_s = timeout_s
        self._pause_s = pause_s
        self._steps = (self._get, self._put, self._cas, self._keep, self._add) if writes else (self._get,)
        self._count = 0
        self._seen = {}

    def run(self):
        try:
            while not self.stopping.wait(self._chance.uniform(0, self._pause_s)):
                self._count += 1
                key = f"shared-{int(time.monotonic() / SHARED_S)}-{self._chance.randrange(3)}"
                self._chance.choice(self._steps)(key, f"{self._number}.{self._count}")
        except Exception as error:
            self.problems.append(f"client {self._number} failed: {error!r}")

    def _get(self, key, _):
        if reply := self._call(KV, GET, key):
            self._seen[key] = reply["result"]

    def _put(self, key, value):
        self._call(KV, PUT, key, value=value)

    def _cas(self, key, value):
        self._call(KV, CAS, key, value=value, expected=self._seen.get(key))

    def _keep(self, _, value):
        """Write a key that nobody writes again, so that its loss shows at the end."""
        reply = self._call(KV, PUT, f"kept-{value}", value=value)
        if reply and reply["local"] != value:
            self.problems.append(f"H4: {self._address} wrote {value}, and then read {reply['local']} locally")

    def _add(self, *_):
        """Increment a counter, which shows a write that is applied twice."""
        reply = self._call(COUNTER, ADD, f"counter-{int(time.monotonic() / COUNTED_S)}", value=1)
        if reply and (reply["local"] or 0) < reply["result"]:
            self.problems.append(f"H4: {self._address} counted {reply['result']}, then read {reply['local']} locally")

    def _call(self, model, op, key, **arguments):
        """Return the reply to a call that succeeded. A write that may have had an effect stays open in the history."""
        pending = self.recorders[model].begin(self._number, op, key, **arguments)
        body = {"key": key, "timeout": self._timeout_s, **arguments}
        status, reply = request(self._address, f"/{op}", body, self._timeout_s + 1)
        if status == 200:
            pending.end(reply["result"])
            self.acknowledged += op != GET
            return reply
        self.failures.append(f"{self._address} answered {op} with status {status}: {reply}")
        if status not in (0, 503, 504, None):
            self.problems.append(self.failures[-1])
        if op == GET or status in (0, 503):
            pending.discard()
        return None
