"""The histories of random runs are linearizable, and invalid histories are detected (contract C3)."""

import pytest

from quorate import Simulation, StaleRead
from quorate.raft.config import Config
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import get
from quorate.transport_sim.histories.files import read_history
from quorate.transport_sim.histories.operation import Operation
from quorate.transport_sim.workloads.store import CheckedStore, Oracle
from quorate.transport_sim.workloads.workload import Workload, allowance_s, judge
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.rng import RandomSource
from tests.support.seeds import first_run, first_violation

CALM_S = 0.1


@pytest.mark.contract("C3")
@pytest.mark.long
def test_histories_of_runs_under_faults_are_linearizable():
    wanted = {(op, "linearizable") for op in ("get", "put", "cas", "delete")} | {("get", "lease"), ("get", "stale")}
    seen = set()
    unknown = 0
    seeds = iter(range(20))
    while not seen >= wanted or unknown < 10:
        simulation = Simulation(next(seeds), seconds=8)
        result = simulation.run().check()
        history = simulation.workload.history.operations
        assert result.undecided_keys == 0
        unknown += sum(operation.end is None for operation in history)
        seen |= {(operation.op, operation.consistency) for operation in history if operation.end is not None}


@pytest.mark.long
def test_history_file_matches_the_recorded_history(tmp_path):
    from quorate.transport_sim.soaking.runner import Plan, run_seeds

    path = tmp_path / "history.ndjson"
    simulation = first_run(
        lambda seed: Simulation(seed, 3, ("drop", "crash"), 4), lambda run: len(run.workload.history.operations) > 5
    )
    summary = run_seeds([simulation.seed], Plan(3, ("drop", "crash"), 4), 1, lambda _: None, history=path)

    (model,) = summary.models
    read = read_history(path, model)
    assert [each.as_object() for each in read] == [each.as_object() for each in simulation.workload.history.operations]
    assert len(read) == summary.operations > 5


def did(process, op, start, end, *, value=None, expected=None, result=None, **more):
    return Operation(process, op, "k", value, expected, result, start, end, **more)


WRITTEN = did(1, "put", 0.0, 1.0, value="new")

WRONG = {
    "a stale read served as linearizable": (
        "register",
        [
            did(1, "put", 0.0, 0.5, value="old"),
            did(1, "put", 0.6, 1.0, value="new"),
            did(2, "get", 2.0, 3.0, result="old"),
        ],
    ),
    "a lease read after the lease": (
        "register",
        [WRITTEN, did(2, "get", 2.0, 3.0, result=None, consistency="lease")],
    ),
    "a lost update": (
        "counter",
        [
            did(1, "add", 0.0, 1.0, value=1, result=1),
            did(2, "add", 0.0, 1.0, value=1, result=1),
            did(3, "get", 2.0, 3.0, result=1),
        ],
    ),
    "a command applied twice": (
        "list",
        [did(1, "append", 0.0, 1.0, value="a"), did(2, "get", 2.0, 3.0, result=["a", "a"])],
    ),
    "a write that is gone": ("kv", [WRITTEN, did(2, "get", 2.0, 3.0, result=None)]),
    "two cas that both succeed": (
        "register",
        [
            did(1, "cas", 0.0, 1.0, value="a", result=True),
            did(2, "cas", 0.0, 1.0, value="b", result=True),
        ],
    ),
    "a read that goes back while the write is under way": (
        "register",
        [
            did(1, "put", 0.0, None, value="new"),
            did(2, "get", 1.0, 2.0, result="new"),
            did(3, "get", 3.0, 4.0, result=None),
        ],
    ),
    "a stale read older than it says": (
        "register",
        [WRITTEN, did(2, "get", 9.0, 9.1, result=None, consistency="stale", age=0.5)],
    ),
    "a stale read of what never was": (
        "register",
        [WRITTEN, did(2, "get", 9.0, 9.1, result="nonsense", consistency="stale")],
    ),
}


@pytest.mark.parametrize("name", WRONG)
@pytest.mark.contract("C3")
def test_non_linearizable_history_is_detected(name):
    model, operations = WRONG[name]
    with pytest.raises(InvariantError, match="C3: the [0-9]+ operations on key 'k'"):
        judge(operations, model, CALM_S)


@pytest.mark.parametrize(
    ("model", "operations"),
    [
        ("register", [WRITTEN, did(2, "get", 0.5, 3.0, result=None)]),
        ("register", [WRITTEN, did(2, "get", 9.0, 9.1, result=None, consistency="stale", age=8.5)]),
        ("register", [WRITTEN, did(2, "get", 9.0, 9.1, result=None, consistency="stale")]),
        ("register", [did(1, "put", 0.0, None, value="new"), did(2, "get", 5.0, 6.0, result="new")]),
        ("counter", [did(1, "add", 0.0, None, value=1), did(2, "get", 5.0, 6.0, result=None)]),
    ],
)
def test_valid_history_passes(model, operations):
    assert judge(operations, model, CALM_S) == 0


def test_explanation_names_the_key_and_a_conflicting_result():
    with pytest.raises(InvariantError) as broken:
        judge(WRONG["a lost update"][1], "counter", CALM_S)
    assert "the 3 operations on key 'k' (counter)" in str(broken.value)
    assert "add(1) = 1 of process " in str(broken.value)


def test_staleness_allowance_depends_on_election_timeout_not_quiescence():
    usual = allowance_s(Config(election_timeout_ms=300, heartbeat_interval_ms=50))
    assert usual < allowance_s(Config(election_timeout_ms=1000, heartbeat_interval_ms=50))
    silent = allowance_s(Config(election_timeout_ms=300, heartbeat_interval_ms=50, quiescent_timeouts=2))
    assert silent == usual, "a follower is told nothing by who may have been deposed in a silence"


@pytest.mark.contract("C3")
def test_outdated_read_results_are_detected_in_the_run_history(monkeypatch):
    read, first_answers = CheckedStore.read, {}
    monkeypatch.setattr(CheckedStore, "read", lambda store, query: first_answers.setdefault(query, read(store, query)))

    assert first_violation(lambda seed: Simulation(seed, 3, "none", seconds=2)).invariant == "C3"


def test_history_corrects_the_staleness_that_a_slow_clock_reports():
    rng = RandomSource(0)
    workload = Workload(rng, Oracle(rng), lambda: 0.0, CALM_S, drift_ppm=200_000)
    read = workload.history.begin(1, "get", "key", consistency="stale")

    workload.end_read(read, StaleRead(KeyValue().read(get(b"key")), staleness_s=12))

    assert workload.history.operations[-1].age == pytest.approx(15)
