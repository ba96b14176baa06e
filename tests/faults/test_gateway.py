"""HTTP callers repeat numbered requests at two gateways, while the leader and the gateways are killed."""

import itertools
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import httpx
import pytest

from quorate.transport_sim.histories import ADD, CAS, COUNTER, DELETE, GET, KV, PUT, Recorder, check
from tests.gateway.served import Gateway, connect
from tests.support.daemon_cluster import trio
from tests.support.daemons import leader_of
from tests.support.timeouts import ScaledDeadline
from tests.support.waiting import until

WRITES_PER_STEP = 60
CALLERS_PER_SESSION = 3
LOST_RESPONSES = 0.1  # the share of responses that a caller treats as lost
GATEWAY_TIMEOUT_S = 0.5
T = 120.0


class Session:
    """Hands out sequence numbers to concurrent callers."""

    def __init__(self, id, acknowledges):
        self._id = id
        self._acknowledges = acknowledges
        self._sequences = itertools.count(1)
        self._pending = set()
        self._lock = threading.Lock()

    def begin(self):
        with self._lock:
            sequence = next(self._sequences)
            self._pending.add(sequence)
            return sequence

    def end(self, sequence):
        with self._lock:
            self._pending.remove(sequence)

    def headers(self, sequence):
        with self._lock:
            acknowledged = {"Quorate-Acknowledged": str(min(self._pending) - 1)} if self._acknowledges else {}
        return {"Quorate-Session": self._id, "Quorate-Sequence": str(sequence), **acknowledged}


class Caller:
    """Sends one request at a time, each attempt to any gateway, and repeats it until it has a final response."""

    def __init__(self, number, session, gateways, http):
        self.recorders = {model: Recorder(time.monotonic, model) for model in (KV, COUNTER)}
        self.sums = []  # the result of each call to the counter
        self.writes = 0
        self.repeats = Counter()  # by cause
        self._number = number
        self._session = session
        self._gateways = gateways
        self._http = http
        self._random = random.Random(number)
        self._seen = {}

    def run(self, stopping):
        steps = (self._add, self._add, self._add, self._put, self._cas, self._delete)
        if self._number:  # one caller never reads, so a write is pending during every outage
            steps += (self.count, self.get)
        for count in itertools.count():
            self._random.choice(steps)(f"key{self._random.randrange(3)}", f"{self._number}.{count}")
            if stopping.wait(self._random.uniform(0, 0.1)):
                return

    def count(self, *_):
        pending = self.recorders[COUNTER].begin(self._number, GET, "calls")
        value = send(self._http, self._gateways, "POST", "/v1/call/value", json={"key": "calls"}).json()
        pending.end(value)
        return value

    def get(self, key, _=None):
        pending = self.recorders[KV].begin(self._number, GET, key)
        response = send(self._http, self._gateways, "GET", f"/v1/kv/{key}")
        self._seen[key] = None if response.status_code == 404 else response.raise_for_status().text
        pending.end(self._seen[key])

    def _add(self, *_):
        pending = self.recorders[COUNTER].begin(self._number, ADD, "calls", 1)
        self.sums.append(self._write("POST", "/v1/call/add", json={"key": "calls"}).raise_for_status().json())
        pending.end(self.sums[-1])

    def _put(self, key, value):
        pending = self.recorders[KV].begin(self._number, PUT, key, value)
        self._write("PUT", f"/v1/kv/{key}", content=value).raise_for_status()
        pending.end()

    def _delete(self, key, _):
        pending = self.recorders[KV].begin(self._number, DELETE, key)
        response = self._write("DELETE", f"/v1/kv/{key}")
        pending.end(response.status_code != 404 and response.raise_for_status().is_success)

    def _cas(self, key, value):
        expected = self._seen.get(key)
        condition = {"check": "absent"} if expected is None else {"check": "value", "value": expected}
        body = {"conditions": [{"key": key, **condition}], "then": [{"op": "put", "key": key, "value": value}]}
        pending = self.recorders[KV].begin(self._number, CAS, key, value, expected)
        pending.end(self._write("POST", "/v1/txn", json=body).raise_for_status().json()["succeeded"])

    def _write(self, method, path, **options):
        sequence = self._session.begin()
        while True:
            headers = self._session.headers(sequence)
            response = send(self._http, self._gateways, method, path, self.repeats, headers=headers, **options)
            if self._random.random() >= LOST_RESPONSES:
                self._session.end(sequence)
                self.writes += 1
                return response


def send(http, gateways, method, path, repeats=None, **options):
    """Repeat a request until a gateway gives a final response, and count the causes in `repeats`."""
    deadline = ScaledDeadline(T)
    while True:
        try:
            response = http.request(method, random.choice(gateways).url + path, **options)
        except httpx.TransportError as error:
            cause = "refused" if isinstance(error, httpx.ConnectError) else "no response"
        else:
            if not response.is_server_error:
                return response
            cause = response.json()["type"].rpartition(":")[2]
            assert cause == ("outcome-unknown" if "headers" in options else "unavailable"), response.text
        if repeats is not None:
            repeats[cause] += 1
        assert not deadline.expired, f"{method} {path}: {cause}"
        time.sleep(0.02)


@pytest.mark.contract("C1", "C3", "G2")
def test_numbered_requests_take_effect_once_through_crashes(tmp_path):
    # The window is wide enough for a caller that does not acknowledge, however long one of its requests is delayed.
    daemons = trio(tmp_path, ("--machine", "tests.faults.counters:Counters", "--session-window", 65536))
    endpoints = ",".join(daemon.client_address for daemon in daemons)
    with ExitStack() as stack:

        def start_gateway():
            return stack.enter_context(Gateway(tmp_path, endpoints, "--timeout", GATEWAY_TIMEOUT_S))

        def kill_leader():
            leader = until(lambda: leader_of(daemons), "a member leads", T)
            leader.kill()
            return leader

        def writes():
            return sum(caller.writes for caller in callers)

        def repeats():
            return sum((caller.repeats.copy() for caller in callers), Counter())

        def wait_for(count, more):
            goal = count() + more
            until(lambda: count() >= goal or any(future.done() for future in running), "the callers make progress", T)
            for future in running:
                if future.done():
                    future.result()

        for daemon in daemons:
            stack.callback(daemon.start().close)
        gateways = [start_gateway(), start_gateway()]
        http = stack.enter_context(connect(""))
        # The store beside the machine starts once the feature level has risen.
        send(http, gateways, "GET", "/v1/kv").raise_for_status()
        sessions = [Session(send(http, gateways, "POST", "/v1/sessions").json()["id"], each) for each in (False, True)]
        callers = [
            Caller(number, session, gateways, stack.enter_context(connect("")))
            for number, session in enumerate(sessions * CALLERS_PER_SESSION)
        ]
        stopping = threading.Event()
        pool = stack.enter_context(ThreadPoolExecutor(len(callers)))
        running = [pool.submit(caller.run, stopping) for caller in callers]
        try:
            wait_for(writes, WRITES_PER_STEP)
            first = kill_leader()
            wait_for(writes, WRITES_PER_STEP)
            gateways[0].process.kill()
            wait_for(writes, WRITES_PER_STEP)
            gateways[0] = start_gateway()
            wait_for(writes, WRITES_PER_STEP)
            # Without a quorum, requests time out and are repeated. One gateway dies with such requests in flight.
            kill_leader()
            wait_for(lambda: repeats()["outcome-unknown"], len(callers))
            gateways[1].process.kill()
            first.start()
            wait_for(writes, WRITES_PER_STEP)
        finally:
            stopping.set()
        for future in running:
            future.result()
        for key in range(3):
            callers[0].get(f"key{key}")
        total = callers[0].count()

    sums = sorted(each for caller in callers for each in caller.sums)
    assert total == len(sums), f"{len(sums)} calls were acknowledged, but the counter is at {total}"
    assert sums == list(range(1, total + 1))
    for model in (KV, COUNTER):
        verdict = check([each for caller in callers for each in caller.recorders[model].operations], model, T)
        assert verdict.linearizable, verdict
    print(f"{writes()} writes, {total} calls, repeats: {dict(repeats())}")
