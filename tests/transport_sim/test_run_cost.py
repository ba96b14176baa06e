"""A run of a user's machine reports where its time was spent."""

from types import SimpleNamespace

import pytest

from quorate import Simulation
from quorate.raft.node import Node
from quorate.transport_sim.checks.cost import Meter
from quorate.transport_sim.checks.rules import Rules


class Slow:
    """Each method takes long."""

    apply_s = snapshot_s = 0.0

    def __init__(self):
        self.count = 0

    def apply(self, command):
        _work(self.apply_s)
        self.count += 1
        return self.count

    def snapshot(self):
        _work(self.snapshot_s)
        return [b"%d" % self.count]

    def restore(self, chunks):
        self.count = int(b"".join(chunks))


class SlowApply(Slow):
    apply_s = 0.005


class SlowSnapshot(Slow):
    snapshot_s = 0.2


class Clock:
    """Replaces the stopwatch's clock: it advances by a microsecond when it is read, and by `_work`."""

    now = 0.0

    @classmethod
    def perf_counter(cls):
        cls.now += 1e-6
        return cls.now


def _work(seconds):
    Clock.now += seconds


def ask(client):
    while True:
        yield client.call(b"x")
        yield client.sleep(0.1)


def ask_slowly(client):
    while True:
        _work(0.02)
        yield client.call(b"x")
        yield client.sleep(0.1)


def most_costly(machine, client):
    begin = Clock.now
    cost = Simulation(1, 3, seconds=3, machine=machine, clients=[client]).run().check().cost
    assert 0 < sum(cost.values()) <= Clock.now - begin
    return max(cost, key=cost.get)


@pytest.mark.long
def test_run_reports_its_most_expensive_part(monkeypatch):
    monkeypatch.setattr("quorate.transport_sim.world.stopwatch.time", Clock)
    assert most_costly(SlowApply, ask) == "apply"
    assert most_costly(SlowSnapshot, ask) == "snapshot"
    assert most_costly(Slow, ask_slowly) == "clients"
    assert most_costly(Slow, ask) == "simulator"


@pytest.mark.parametrize(
    ("owner", "method", "part"),
    [
        (Rules, "handle", "rules and reports"),
        (Rules, "sent", "rules and reports"),
        (Rules, "batch_ended", "rules and reports"),
        (Node, "step", "core, actors, network, disks and workload"),
    ],
)
def test_profile_separates_the_rules_from_the_core(monkeypatch, owner, method, part):
    calls, original = [], getattr(owner, method)
    monkeypatch.setattr(owner, method, lambda *args: calls.append(None) or original(*args))
    monkeypatch.setattr("quorate.transport_sim.world.stopwatch.time", SimpleNamespace(perf_counter=lambda: len(calls)))
    simulations = (Simulation(seed, 2, "none", 0.1, meter=Meter()) for seed in range(40))
    cost = next(each for each in simulations if each.neighbour is None).run().check().cost
    assert cost[part] == cost["the whole run"] > 0
