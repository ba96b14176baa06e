"""Machines that depend on the order of a set or on `hash` are found, although all replicas share one hash seed."""

import dataclasses
import os
import pickle
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest

from quorate import Machine, Simulation, command
from quorate.transport_sim.hash_seeds.comparison import PROCESSES, ReplayFailed, SecondProcess
from quorate.transport_sim.result import NotVaried

CHECKOUT = Path(__file__).resolve().parents[2]


class Queue:
    """Right: its jobs are in a dict, which keeps their order."""

    def __init__(self):
        self.jobs = {}

    def apply(self, command):
        assert type(command) is bytes, "pytest rewrites this, and the second process understands it"
        if command == b"take":
            return self.jobs.pop(self.first()) if self.jobs else None
        self.jobs[command] = command
        return len(self.jobs)

    def first(self):
        return next(iter(self.jobs))

    def describe(self, command):
        return "take()" if command == b"take" else f"add({command.decode()})"

    def snapshot(self):
        return [b" ".join(self.jobs)]

    def restore(self, chunks):
        self.jobs = {job: job for job in b"".join(chunks).split()}


class TakesAny(Queue):
    def first(self):
        return next(iter(set(self.jobs)))


class SavesAny(Queue):
    """Its results are right; only its snapshots differ."""

    def snapshot(self):
        return [b" ".join({*sorted(self.jobs)})]  # sorted, or the order of insertion would show within one process

    def apply(self, command):
        self.jobs[command] = command  # nothing is taken: small sets often have the same order under two hash seeds
        return len(self.jobs)


class Shards(Queue):
    def apply(self, command):
        return hash(command) % 16


class FixedOrder(Queue):
    """Always the same words, in the order of a set."""

    def apply(self, command):
        return ",".join({"north", "east", "south", "west", "up", "down"})


def work(client):
    number = 0
    while True:
        number += 1
        yield client.call(f"{client.name}-{number}".encode())
        if client.rng.happens(0.4):
            yield client.call(b"take")
        yield client.sleep(0.1)


def each_violation(machine, seeds=range(6), **settings):
    for seed in seeds:
        result = Simulation(seed, 3, seconds=4, machine=machine, clients=[work, work], **settings).run()
        assert result.unchecked == ""
        if result.violation is not None:
            yield result.violation


def violations(machine, seeds=range(6), **settings):
    return list(each_violation(machine, seeds, **settings))


def test_deterministic_machine_passes():
    assert violations(Queue) == []


@pytest.mark.parametrize(
    ("machine", "told"),
    [
        (TakesAny, "take(), returns b'work"),
        (SavesAny, "the snapshots differ at byte "),
        (Shards, "command 1, add(work"),
        (FixedOrder, "command 1, add(work"),
    ],
)
@pytest.mark.contract("S5")
def test_dependence_on_the_hash_seed_is_detected_and_explained(machine, told):
    violation = next(each_violation(machine))
    assert violation.invariant == "machine"
    message = violation.message
    assert told in message
    assert "give different results with PYTHONHASHSEED=" in message
    assert "The usual cause is the order of a set, or `hash`: sort the set, or use a dict" in message


def test_successive_runs_use_several_hash_seeds():
    met = []
    for _ in range(7):
        assert violations(Queue, range(1)) == []
        met.append(PROCESSES.process.hash_seed)
    assert [met.count(seed) for seed in dict.fromkeys(met)] == [1, 2, 3, 1]


def test_hash_seed_dependence_goes_undetected_without_a_second_process():
    assert violations(TakesAny, second_process=False) == []


def test_local_classes_and_lambdas_are_checked_too():
    choose = min

    class Local(Queue):
        def first(self):
            return choose(self.jobs)

    class Wrong(Queue):
        def first(self):
            return list({*self.jobs})[0]  # noqa: RUF015

    assert violations(Local) == []
    assert violations(lambda: Local()) == []
    assert any(each_violation(Wrong))
    assert any(each_violation(lambda: Wrong()))


def test_typed_machines_of_test_modules_are_checked_too():
    @dataclasses.dataclass(frozen=True, slots=True)
    class Added:
        name: str
        position: int = 0

    class Ordered(Machine):
        names: list[str]

        @command
        def add(self, name: str) -> Added:
            self.names.append(name)
            return Added(self.names[0], len(self.names))

    class Unordered(Machine):
        names: list[str]

        @command
        def add(self, name: str) -> str:
            self.names.append(name)
            return " ".join({*self.names})

    def results(machine):
        def add(client):
            for number in range(12):
                yield machine.on(client).add(f"name{number}")

        return [Simulation(seed, 3, "none", seconds=2, machine=machine, clients=[add]).run() for seed in range(2)]

    assert [(result.violation, result.unchecked) for result in results(Ordered)] == [(None, "")] * 2
    assert "PYTHONHASHSEED" in results(Unordered)[0].violation.message


def test_unpicklable_machine_runs_with_a_warning():
    lock = __import__("threading").Lock()

    class Locked(Queue):
        def apply(self, command):
            with lock:
                return super().apply(command)

    result = Simulation(1, 3, seconds=2, machine=Locked, clients=[work]).run()
    assert result.violation is None
    assert "cannot be sent to a second process (TypeError: cannot pickle '_thread.lock' object)" in result.unchecked
    with pytest.warns(NotVaried, match="define it in an importable module, or pass second_process=False"):
        result.check()


def test_monkeypatched_name_causes_no_violation(monkeypatch):
    """The second process imports the machine anew, with the old limit."""
    from quorate.raft.machines import kv

    class Versioned(Queue):
        def apply(self, command):
            return kv.DONE

    monkeypatch.setattr(kv, "DONE", "replaced")
    results = [Simulation(seed, 3, seconds=2, machine=Versioned, clients=[work]).run() for seed in range(2)]
    assert [result.violation for result in results] == [None, None]
    assert all("such as a name that a test has patched" in result.unchecked for result in results)


def test_changed_environment_variable_causes_no_violation(monkeypatch):
    class Configured(Queue):
        def apply(self, command):
            return os.environ.get("LIMIT"), super().apply(command)

    monkeypatch.delenv("LIMIT", raising=False)
    Simulation(1, 3, seconds=2, machine=Configured, clients=[work])  # starts a process
    for limit in ("1", "2"):
        monkeypatch.setenv("LIMIT", limit)
        assert violations(Configured, range(2)) == []


def test_dead_second_process_is_replaced():
    simulation = Simulation(1, 3, seconds=2, machine=Queue, clients=[work])
    PROCESSES.process._worker.child.process.kill()
    code = PROCESSES.process._worker.child.process.wait()
    result = simulation.run()
    assert f"the worker process exited with code {code}" in result.unchecked
    assert violations(Queue, range(1)) == []


def test_machine_that_hangs_while_it_is_loaded_times_out(monkeypatch):
    class Hangs:
        def __reduce__(self):
            return time.sleep, (3600,)

    monkeypatch.setattr("quorate.transport_sim.hash_seeds.comparison.TIMEOUT_S", 0.1)
    more_than_a_pipe_holds = [("apply", bytes(2**21))]
    with closing(SecondProcess(1)) as process, pytest.raises(ReplayFailed, match="no answer within"):
        process.digests(pickle.dumps(Hangs()), more_than_a_pipe_holds, [])


SCRIPT = """
from quorate import Simulation

print("begins")

class Names:
    def __init__(self):
        self.names = set()

    def apply(self, command):
        self.names.add(command.decode())
        return ORDER(self.names)

def add(client):
    for number in range(30):
        yield client.call(b"name %d" % number)

for seed in range(3):
    Simulation(seed, 3, "latency", seconds=2, machine=Names, clients=[add]).run().check()
"""


@pytest.mark.parametrize(("order", "code"), [("sorted", 0), ("list", 1)])
def test_second_process_does_not_rerun_the_main_script(tmp_path, order, code):
    script = SCRIPT.replace("ORDER", order)
    ran = subprocess.run(
        [sys.executable, "-W", "error", "-c", script],
        cwd=tmp_path, env=os.environ | {"PYTHONPATH": str(CHECKOUT)}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert (ran.returncode, ran.stdout) == (code, "begins\n"), ran.stderr
    assert ("give different results with PYTHONHASHSEED=" in ran.stderr) == bool(code)
