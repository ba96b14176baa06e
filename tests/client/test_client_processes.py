"""Clients of a three-process cluster whose leader is killed under load: no write is lost or applied twice."""

import asyncio
import random
import signal
import time

import gevent
import pytest

from quorate import AsyncClient
from quorate.actors.errors import Unavailable
from quorate.raft.errors import OutcomeUnknown
from quorate.transport_sim.histories import CAS, DELETE, GET, KV, PUT, Recorder, check
from tests.client.processes import connect, leader_of, members
from tests.support.machines import CountingStore
from tests.support.waiting import until

__all__ = ["connect", "members"]

CLIENTS = 4


class Worker:
    """A client that does one thing after the other, and writes down what it did."""

    def __init__(self, number, client, recorder, closing):
        self.number = number
        self.client = client
        self.counted = []  # what each count was answered
        self.in_doubt = 0  # counts whose outcome is unknown
        self.stored = []  # keys that were acknowledged
        self._recorder = recorder
        self._chance = random.Random(number)
        self._steps = 0
        self._greenlet = gevent.spawn(self._run)

    def close(self):
        self._greenlet.kill()

    def _run(self):
        while True:
            self._steps += 1
            # Every second client has so short a timeout that outcomes are unknown around a failover.
            timeout = 20 if self.number % 2 else 0.3
            self._chance.choice((self._count, self._store, self._touch, self._touch))(timeout)

    def _count(self, timeout):
        try:
            self.counted.append(int(self.client.propose(b"+total", timeout).value))
        except OutcomeUnknown:
            self.in_doubt += 1
        except Unavailable:
            pass

    def _store(self, timeout):
        key = f"{self.number}-{self._steps}"
        try:
            self.client.put(key, "1", timeout=timeout)
        except OutcomeUnknown, Unavailable:
            return
        self.stored.append(key)

    def _touch(self, timeout):
        """One step of the history that is checked."""
        key, value = f"k{self._chance.randrange(3)}", f"{self.number}.{self._steps}"
        op = self._chance.choice((GET, GET, PUT, CAS, DELETE))
        expected = self._chance.choice((None, f"{self._chance.randrange(CLIENTS)}.{self._steps - 1}"))
        # Whoever does not know what became of a step may not be the one that takes the next: it may yet take effect.
        process = self.number + CLIENTS * self._steps
        pending = self._recorder.begin(
            process, op, key, value if op in (PUT, CAS) else None, expected if op == CAS else None
        )
        try:
            if op == GET:
                found = self.client.get(key, timeout)
                pending.end(None if found is None else found.decode())
            elif op == PUT:
                pending.end(self.client.put(key, value, timeout=timeout))
            elif op == DELETE:
                pending.end(self.client.delete(key, timeout))
            else:
                pending.end(self.client.cas(key, expected, value, timeout))
        except OutcomeUnknown:
            pass
        except Unavailable:
            pending.discard()


@pytest.mark.contract("C1", "C2", "C3")
def test_history_is_linearizable_with_one_leader_killed_and_one_frozen(members, connect, closing):
    observer = connect()
    observer.put("k0", "0", timeout=20)
    recorder = Recorder(time.monotonic, KV)
    recorder.begin(0, PUT, "k0", "0").end()
    workers = [closing(Worker(number, connect(), recorder, closing)) for number in range(CLIENTS)]
    gevent.sleep(0.7)

    killed = leader_of(observer, members)
    killed.kill()
    observer.put("after", killed.id, timeout=20)
    gevent.sleep(0.3)
    killed.run()
    gevent.sleep(0.7)
    frozen = leader_of(observer, members)
    frozen.process.send_signal(signal.SIGSTOP)
    observer.put("after", frozen.id, timeout=20)
    gevent.sleep(0.3)
    frozen.process.send_signal(signal.SIGCONT)
    gevent.sleep(0.7)
    until(lambda: sum(len(worker.counted) for worker in workers) > 60)
    for worker in workers:
        worker.close()

    counted = sorted(count for worker in workers for count in worker.counted)
    in_doubt = sum(worker.in_doubt for worker in workers)
    total = int(observer.get("total", 20))
    assert len(set(counted)) == len(counted) > 50, "no two counts came to the same"
    assert len(counted) <= total <= len(counted) + in_doubt + CLIENTS, "each was applied once"
    lost = [key for worker in workers for key in worker.stored if observer.get(key, 20) is None]
    assert lost == []
    for key in ("k0", "k1", "k2"):
        pending = recorder.begin(0, GET, key)
        found = observer.get(key, 20)
        pending.end(None if found is None else found.decode())
    verdict = check(recorder.operations, KV, seconds=20)
    assert verdict.linearizable, verdict
    assert verdict.operations > 100


async def load_of_asyncio(members):
    """Counts with many calls under way while the leader is killed; returns what was answered, and the total."""
    endpoints = [member.endpoint for member in members]
    async with AsyncClient(endpoints, machine=CountingStore) as client:
        await client.put("total", "0", timeout=20)
        counted = []

        async def count(calls):
            for _ in range(calls):
                counted.append(int((await client.propose(b"+total", 30)).value))

        counting = asyncio.gather(*[count(20) for _ in range(100)])
        while len(counted) < 200:
            await asyncio.sleep(0.001)
        found = [status for status in await client.status() if status.node["role"] == "leader"]
        next(member for member in members if member.endpoint == found[0].endpoint).kill()
        in_time = len(counted)
        await counting
        return counted, in_time, int(await client.get("total", 20))


@pytest.mark.contract("C1")
def test_asyncio_calls_apply_once_when_the_leader_is_killed(members):
    counted, in_time, total = asyncio.run(load_of_asyncio(members))

    assert in_time < 2000, "calls were under way when the leader was killed"
    assert sorted(counted) == list(range(1, 2001)), "each was applied once, and each answer is its own"
    assert total == 2000


@pytest.mark.contract("C1")
def test_pipelined_calls_apply_once_when_the_leader_is_killed(members, connect):
    client = connect()
    client.put("total", "0", timeout=20)
    killed = leader_of(client, members)
    with client.pipeline() as pipeline:
        before = [pipeline.propose(b"+total", 30) for _ in range(500)]
        before[50].get()
        killed.kill()
        after = [pipeline.propose(b"+total", 30) for _ in range(1500)]

    counted = sorted(int(future.get().value) for future in [*before, *after])
    assert counted == list(range(1, 2001)), "each was applied once, and each answer is its own"
    assert int(client.get("total", 20)) == 2000
