"""A lock between processes, over real sockets: a holder is killed, a leader is killed, and clients connect again."""

import sys

import gevent
import pytest

from quorate import Client, Election, Lock, PortOverloaded
from quorate.client.store import lease_keepalive
from quorate.recipes import wait_queue
from quorate.transport_zmq.wire.limits import ClientLimits
from tests.support.children import PIPE, Child
from tests.support.daemons import CHECKOUT
from tests.support.served import cluster, endpoints_of, leading
from tests.support.waiting import T, until

HOLDER = """
import sys
import time
from quorate import Lock
from quorate import Client

with Client(sys.argv[1]) as client, Lock(client, "l", ttl=float(sys.argv[2])) as lock:
    print(lock.token, flush=True)
    time.sleep(60)  # as any work that knows nothing of gevent
"""
TTL = 5.0  # longer than a busy machine stalls the holder


@pytest.fixture
def nodes(tmp_path, closing):
    return cluster(closing, tmp_path)


def test_waiter_gets_the_lock_after_the_holder_and_the_leader_are_killed(nodes, closing):
    client = closing(Client(endpoints_of(nodes)))
    client.put("k", "1", timeout=T)
    command = [sys.executable, "-c", HOLDER, ",".join(endpoints_of(nodes)), str(TTL)]
    holder = Child(command, cwd=CHECKOUT, stdout=PIPE)
    try:
        token = int(holder.stdout.readline())
        lock = Lock(client, "l", ttl=T)
        waiting = gevent.spawn(lock.acquire)
        until(lambda: len(client.prefix("l/").items) == 2)
        gevent.sleep(TTL + 1)
        assert not waiting.ready(), "the holder keeps it alive"

        killed = leading(nodes)
        killed.stop()
        holder.kill()
        assert waiting.get(timeout=T)
        assert lock.token > token
        assert lock.held
        lock.release()
        killed.start(None)
    finally:
        holder.kill()
        holder.wait()
        holder.stdout.close()


def test_watch_limit_rejects_only_new_waiters(tmp_path, closing, monkeypatch):
    monkeypatch.setattr(lease_keepalive, "WATCH_DELAY_S", 10 * T)  # leaves the only slot to the waiters
    limits = ClientLimits(frame_bytes=2**20, all_watches=1)
    nodes = cluster(closing, tmp_path, ids=("n1",), limits=limits)
    endpoints = endpoints_of(nodes)
    first, second, third = (Lock(closing(Client(endpoints)), "l") for _ in range(3))
    first.acquire()
    waiting = [gevent.spawn(second.acquire)]
    reader = closing(Client(endpoints))
    until(lambda: len(nodes[0].port._watches) == 1)

    with pytest.raises(PortOverloaded, match="2 watches are pending at this node, and the limit is 1"):
        third.acquire()
    until(lambda: len(reader.prefix("l/").items) == 2)

    monkeypatch.setattr(wait_queue, "NEWCOMER_S", 0.0)
    monkeypatch.setattr(wait_queue, "FALLBACK_POLL_S", 0.01)
    waiting.append(gevent.spawn(third.acquire))
    until(lambda: len(reader.prefix("l/").items) == 3)
    for held, next_one in zip((first, second), waiting, strict=True):
        assert not next_one.ready()
        held.release()
        assert next_one.get(timeout=T)
    third.release()


def test_election_winner_stays_leader_when_its_connections_are_lost(nodes, closing):
    client, other = closing(Client(endpoints_of(nodes))), closing(Client(endpoints_of(nodes)))
    elected = Election(client, "e", ttl=10)
    assert elected.campaign("me", T)
    token = elected.token
    seen = []

    def observe():
        for leader in Election(other, "e").observe():
            seen.append(leader)

    observing = gevent.spawn(observe)
    until(lambda: seen)
    for number in range(3):
        for one in (client, other):
            for link in one._core.links._nodes:
                link._channel._hang_up()
                link._channel.reconsider()
            assert one.status(0)[0].node is None
            one.put("k", str(number), timeout=T)
    assert elected.leads
    assert elected.txn().put("k", "3").commit(T).succeeded
    elected.resign(T)
    until(lambda: seen[-1] is None)
    observing.kill()
    assert [leader and (leader.value, leader.token) for leader in seen] == [(b"me", token), None]
