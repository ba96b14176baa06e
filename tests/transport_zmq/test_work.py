"""The cost of one operation in frames, syncs, loop iterations and the like, which does not depend on hardware.

The test moves the members' clock itself, so a slow machine causes no heartbeats or elections. What is rightly
periodic still falls into some measurements, so only the cheapest of several operations is checked.
"""

import gevent
import greenlet
import pytest

from quorate.actors.runtime.timers import GeventTimer, MonotonicClock
from quorate.client.client import Client
from quorate.raft.config import Config
from tests.support.nodes import have
from tests.support.served import cluster, endpoints_of, leading
from tests.support.waiting import until

T = 30.0
ATTEMPTS = 12
AFTERWARDS_S = 0.002  # the last answer of a follower comes after that to the client
QUIET = Config(election_timeout_ms=300, heartbeat_interval_ms=100, commit_delay_ms=1000)

# A leader sends one frame to each follower and one to the client. Its turns are for the request and for each follower.
LEADER = {"turns": 3, "looks for effects": 3, "alarms": 0, "syncs": 0, "hand-overs": 0, "frames": 3}
FOLLOWER = {"turns": 1, "looks for effects": 1, "alarms": 0, "syncs": 0, "hand-overs": 0, "frames": 1}
SYNCED = {"syncs": 1}
SWITCHES = 14  # between greenlets: there and back for each of the five turns, and for both waits of the test


class Counted:
    """Counts what one member does."""

    def __init__(self, node, monkeypatch):
        self._done = dict.fromkeys(LEADER, 0)
        self._statistics = node.statistics
        actor, storage = node.actor, node._storage
        for name, owner, method in (
            ("turns", actor, "on_drained"),
            ("looks for effects", actor._node, "ready"),
            ("alarms", actor._timer, "set"),
            ("syncs", storage._disk, "sync"),
            ("hand-overs", storage._worker, "do"),
        ):
            monkeypatch.setattr(owner, method, self._counting(name, getattr(owner, method)))

    def _counting(self, name, function):
        def counted(*arguments):
            self._done[name] += 1
            return function(*arguments)

        return counted

    @property
    def done(self):
        return {**self._done, "frames": self._statistics.frames_sent}

    def since(self, done):
        return {kind: number - done[kind] for kind, number in self.done.items()}


class ManualClock:
    """Replaces the clock of all members, and fires their timers when the test advances it."""

    def __init__(self, monkeypatch):
        self._now_ms = MonotonicClock.now_ms()
        self._deadlines = {}
        monkeypatch.setattr(MonotonicClock, "now_ms", lambda _: self._now_ms)
        monkeypatch.setattr(MonotonicClock, "wall_ms", lambda _: self._now_ms, raising=False)  # as in `ClusterClock`
        monkeypatch.setattr(GeventTimer, "set", lambda timer, due_ms: self._deadlines.update({timer: due_ms}))

    def advance(self, delay_ms):
        self._now_ms += delay_ms
        for timer in [timer for timer, due_ms in self._deadlines.items() if due_ms <= self._now_ms]:
            del self._deadlines[timer]
            timer._fire()

    def run_until(self, condition):
        until(lambda: condition() or self.advance(10), pause_s=0.005)


@pytest.fixture
def switches():
    """A list that grows with each switch between greenlets."""
    seen = []
    before = greenlet.settrace(lambda event, _: seen.append(event))
    yield seen
    greenlet.settrace(before)


@pytest.fixture
def quick_machine(monkeypatch):
    """However slow this machine is, no member hands a write to a thread, cuts a batch short or tends its files."""
    for name in ("QUICK_S", "ALONE_S", "STALL_S"):
        monkeypatch.setattr(f"quorate.actors.storage.directory.{name}", 10.0)
    monkeypatch.setattr("quorate.actors.storage.directory.QUICK_WRITES", 0)
    monkeypatch.setattr("quorate.actors.runtime.gevent_actor.MAX_TURN_S", 10.0)
    for name in ("batches.IDLE_US", "directory.CHECK_US"):
        monkeypatch.setattr(f"quorate.actors.storage.{name}", 3_600_000_000)


def test_batched_requests_cost_the_same_io_as_a_single_request(closing, tmp_path, monkeypatch, quick_machine, switches):
    clock = ManualClock(monkeypatch)
    nodes = cluster(closing, tmp_path, config=QUIET, may_wait=True)
    client = closing(Client(endpoints_of(nodes)))
    first_write = gevent.spawn(client.put, "key", "value", timeout=T)
    clock.run_until(lambda: first_write.successful() and have(nodes, b"key", b"value"))
    leader = leading(nodes)
    members = [leader, *(node for node in nodes if node is not leader)]
    counted = [Counted(node, monkeypatch) for node in members]

    def put_many():
        with client.pipeline() as pipeline:
            for _ in range(64):
                pipeline.put("key", "value", timeout=T)

    for name, operate, also in (
        ("a write", lambda: client.put("key", "value", timeout=T), SYNCED),
        ("64 writes", put_many, SYNCED),
        ("a read", lambda: client.get("key", T), {}),
    ):
        costs, switched = [], []
        for _ in range(ATTEMPTS):
            clock.advance(1)  # so that each operation moves the deadlines
            before = [each.done for each in counted]
            switches.clear()
            operate()
            gevent.sleep(AFTERWARDS_S)
            switched.append(len(switches))
            costs.append([each.since(done) for each, done in zip(counted, before, strict=True)])
        assert 0 < min(switched) <= SWITCHES, f"{name} costs more switches"
        for member, most in enumerate((LEADER, FOLLOWER, FOLLOWER)):
            most = {**most, **also}
            least = {kind: min(cost[member][kind] for cost in costs) for kind in most}
            too_much = {kind: least[kind] for kind in most if least[kind] > most[kind]}
            assert not too_much, f"{name} costs {'a follower' if member else 'the leader'} more than {most}"
