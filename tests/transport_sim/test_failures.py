"""Whatever ends a run is reported under a promise of the contract, with what happened and where."""

import re

import pytest

from quorate import Simulation
from quorate.raft.errors import InvalidConfig
from quorate.raft.node import Node
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.soaking.runner import Plan, run_seed
from quorate.transport_sim.world import scheduler
from quorate.transport_sim.world.checker_state import InvariantError
from tests.service.ports import SimPipe
from tests.service.run import ServiceRun
from tests.workers.workers import Workers

pytestmark = pytest.mark.contract("S9")

HERE = r"\(.*test_failures\.py:\d+\)"


def divide(*_):
    return 1 // 0


def assert_bare(*_):
    raise AssertionError  # pytest would add a message to an `assert`


def assert_promise(*_):
    raise AssertionError("S7: committed beyond the end")


def quiet_run():
    return Simulation(1, nodes=1, faults="none", seconds=1)


@pytest.mark.parametrize(
    ("bug", "promise", "message"),
    [
        (divide, "S9", "n1 stopped with ZeroDivisionError: .* by zero"),
        (assert_bare, "S9", "n1 reached a state that assert_bare rules out: raise AssertionError.*"),
        (assert_promise, "S7", "n1 stopped: committed beyond the end"),
    ],
)
def test_error_in_a_node_names_a_promise(monkeypatch, bug, promise, message):
    monkeypatch.setattr(Node, "ready", bug)

    violation = quiet_run().run().violation

    assert violation.invariant == promise
    assert re.match(f"{message} {HERE}", violation.message)


def test_error_in_our_own_machine_is_not_blamed_on_a_user(monkeypatch):
    simulation = quiet_run()
    monkeypatch.setattr(type(simulation.cluster.setting.application.example), "apply", divide)

    violation = simulation.run().violation

    assert violation.invariant == "S9"
    assert re.search(HERE, violation.message)


def test_error_in_a_worker_names_a_promise(monkeypatch):
    monkeypatch.setattr(SimPipe, "send", divide)

    violation = ServiceRun(1, nodes=3, workloads=[Workers]).run().violation

    assert violation.invariant == "S9"
    assert re.search(HERE, violation.message)


@pytest.mark.parametrize("method", ["__init__", "close", "final_digest"])
def test_error_before_or_after_the_events_is_a_violation(monkeypatch, method):
    monkeypatch.setattr(Simulation, "_play", lambda simulation: None)
    monkeypatch.setattr(Cluster, method, divide)

    result, _ = run_seed((1, Plan(1, (), 1), None, None))

    assert result.violation.invariant == "S9"
    assert re.search(HERE, result.violation.message)


def test_wrong_setting_is_not_a_violation():
    with pytest.raises(InvalidConfig):
        run_seed((1, Plan(0, (), 1), None, None))


def test_error_in_closing_does_not_hide_the_violation(monkeypatch):
    monkeypatch.setattr(Node, "ready", assert_promise)
    monkeypatch.setattr(Cluster, "close", divide)

    assert quiet_run().run().violation.invariant == "S7"


@pytest.mark.parametrize("as_event", [False, True])
def test_work_that_never_lets_time_pass_is_a_violation(monkeypatch, as_event):
    monkeypatch.setattr(scheduler, "MAX_ACTIONS_AT_ONCE", 100)
    time = scheduler.Scheduler()

    def spin():
        if as_event:
            time.after(0, spin)
        else:
            time.next(spin)

    for time_us in range(300):
        time.at(time_us, time.next, lambda: None)
    time.at(500, spin)

    with pytest.raises(InvariantError, match=r"S9: the run spins: .*\.spin"):
        time.run_until(1000)
    assert time.now_us == 500
