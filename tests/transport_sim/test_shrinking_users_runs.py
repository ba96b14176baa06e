"""Failing runs of user machines are shrunk to a minimal case and described in text."""

import math
import os
import threading
import time

import pytest

from quorate import Simulation, Unavailable, shrink
from quorate.transport_sim.replay.replaying import Recipe
from quorate.transport_sim.replay.shrinking import NothingToShrink, Shrunk
from quorate.transport_sim.replay.users_runs import SmallRun
from quorate.transport_sim.traces.story import MAX_LINES, story
from quorate.transport_sim.workers import NoAnswer, TimeIsUpError, Workers


class Locks:
    """Who holds a lock; the wrong one gives it away after the third change."""

    def __init__(self):
        self.holder = None
        self.changes = 0

    def apply(self, command):
        name = command.decode()
        if name == "free":
            self.holder = None
        elif self.is_free():
            self.holder = name
            self.changes += 1
        return self.holder

    def is_free(self):
        return self.holder is None

    def describe(self, command):
        return "release()" if command == b"free" else f"acquire({command.decode()})"


class Wrong(Locks):
    def is_free(self):
        return super().is_free() or self.changes == 3


def work(client):
    held = client.shared.setdefault("held", set())
    while True:
        holder = yield client.call(client.name.encode())
        if holder == client.name:
            assert held <= {holder}, f"{holder} and {held} hold the lock"
            held.add(holder)
            yield client.sleep(0.1)
            held.discard(holder)
            yield client.call(b"free")
        yield client.sleep(client.rng.unit())


def failing(machine=Wrong, **settings):
    for seed in range(20):
        simulation = Simulation(seed, 3, seconds=6, machine=machine, clients=[work, work, work], **settings)
        if simulation.run().violation is not None:
            return simulation
    raise AssertionError("no seed fails")


@pytest.mark.extended
def test_shrunk_run_has_few_commands_described_by_the_machine():
    whole = failing(faults="latency,drop")

    small = shrink(whole)

    assert small.shrunk.complete
    assert small.shrunk.decisions_after <= 12 < small.shrunk.decisions_before
    calls = [line for line in small.story if "acquire(" in line]
    assert 4 <= len(calls) <= 6
    assert " hold the lock" in small.message
    text = str(small)
    assert f"{small.shrunk.decisions_after} of {small.shrunk.decisions_before} commands and faults are left" in text
    assert "replay: Simulation(" in text
    assert "'call work1 " in text.partition("only=[")[2]

    again = eval(small.replay, {"Simulation": Simulation, "Wrong": Wrong, "work": work})
    assert again.violation is not None
    assert again.violation.message == small.message


def test_long_replay_command_is_abridged():
    run = Recipe(1, 3, (), 1)
    shrunk = Shrunk("client", run, run, 9, 9, 500, 400, 1, 1, 7, complete=True)
    replay = f"Simulation(1, 3, clients=[work], only={[f'call work1 {number}' for number in range(400)]}).run()"
    text = str(SmallRun(shrunk, "it fails", (), replay))
    assert text.endswith(
        "replay: Simulation(1, 3, clients=[work], only=[…]).run(), abridged; see the `replay` attribute"
    )


@pytest.mark.system
def test_run_without_a_violation_cannot_be_shrunk():
    simulation = Simulation(1, 3, seconds=1, machine=Locks, clients=[work])
    with pytest.raises(NothingToShrink, match="seed 1 violates no guarantee"):
        shrink(simulation)


def test_clients_that_retry_immediately_do_not_hang_a_run():
    tries = []

    def stubborn(client):
        while True:
            try:
                yield client.call(b"free")
            except Unavailable:
                tries.append(client.now)

    Simulation(1, 3, seconds=1, machine=Locks, clients=[stubborn], only=()).run().check()
    assert 10 < len(tries) < 200


def test_long_event_history_keeps_only_the_newest_events():
    lines = [{"at": number, "event": "crash", "node": "n1"} for number in range(MAX_LINES + 5)]
    told = story([{"trace": "quorate"}, *lines, {"at": 99, "event": "violation"}, {"at": 99, "event": "heal"}])
    assert told[0] == "(5 earlier events)"
    assert told[-1].split() == ["0.000", "s", "n1", "crashes"]
    assert len(told) == MAX_LINES + 1


# Without forks, as on macOS and Windows


@pytest.fixture
def no_forks(monkeypatch):
    monkeypatch.setattr("quorate.system.children.FORK_IS_SAFE", False)


def short_run(client):
    return Simulation(1, 1, "none", 0.9, machine=Locks, clients=[client], second_process=False)


@pytest.mark.contract("W2")
@pytest.mark.extended
def test_candidate_that_hangs_is_killed_without_forks(no_forks, monkeypatch, tmp_path):
    monkeypatch.setattr("quorate.transport_sim.replay.shrinking.MIN_RUN_TIMEOUT_S", 1)
    hung = tmp_path / "hung"
    parent = os.getpid()
    runs = []

    def hangs_once_if_its_call_is_left_out(client):
        runs.append(client.name)
        try:
            yield client.call(b"free")
        except Unavailable:
            if os.getpid() != parent and not hung.exists():
                hung.touch()
                threading.Event().wait()
        else:
            raise ValueError(f"run {len(runs)} of this closure")

    small = shrink(short_run(hangs_once_if_its_call_is_left_out), seconds=math.inf, jobs=1)

    assert hung.exists()
    assert small.shrunk.decisions_after == 1
    assert "run 1 of this closure" in small.message


@pytest.mark.system
@pytest.mark.parametrize("needs", ["a patch", "a lock"])
def test_failure_that_needs_this_process_is_shrunk_without_forks(needs, no_forks, monkeypatch):
    monkeypatch.setattr(math, "patched", "only here", raising=False)
    unpicklable = threading.Lock() if needs == "a lock" else None

    def fails(client):
        yield client.call(b"free")
        raise ValueError(math.patched, unpicklable)

    assert "only here" in shrink(short_run(fails), jobs=1).message


# Forks


def forked(function, tasks, timeout_s=math.inf, until=math.inf):
    with Workers(function, 2, timeout_s, fork=True) as forks:
        return list(forks.answers(tasks, until))


@pytest.mark.system
@pytest.mark.posix
def test_forked_tasks_return_in_order_and_do_not_affect_the_parent():
    seen = []

    def work(number):
        seen.append(number)
        time.sleep(0.05 if number == 0 else 0)
        return number * 2, len(seen)

    assert forked(work, range(5)) == [(0, 1), (2, 1), (4, 1), (6, 1), (8, 1)]
    assert seen == []


@pytest.mark.system
@pytest.mark.posix
def test_forked_task_that_hangs_dies_or_raises_still_gets_a_result():
    def work(task):
        if task == "hangs":
            time.sleep(60)
        if task == "dies":
            os._exit(3)
        if task == "raises":
            raise ValueError("no")
        return task

    answers = forked(work, ["hangs", "dies", "raises", "works"], timeout_s=1)
    assert answers == [
        NoAnswer("no answer within 1 s", hangs=True),
        NoAnswer("the worker process exited with code 3", hangs=False),
        NoAnswer("ValueError: no", hangs=False),
        "works",
    ]
    with pytest.raises(TimeIsUpError):
        forked(work, ["hangs"], until=time.monotonic() + 0.1)


def test_tasks_run_in_process_where_fork_is_unavailable(monkeypatch):
    monkeypatch.setattr("quorate.system.children.FORK_IS_SAFE", False)
    here = []
    assert forked(lambda task: here.append(task) or task, [1, 2]) == [1, 2]
    assert here == [1, 2]
