"""CI runs a long scenario when its files change, and otherwise each in rotation."""

import pytest

from tests.rotation import ROOT, SCENARIOS, choose
from tests.tiers import EXTENDED, FURTHER_VARIANTS, INPUTS, PATHS, is_unaffected


def test_changed_files_choose_their_scenarios_until_the_budget_is_spent():
    chosen, left_out = choose(["README.md", "examples/patroni/README.md", "ops/docker/Dockerfile", "bench/a.py"], day=1)

    assert [each.tests for each in chosen] == [("bench",), ("containers",)]
    assert [each.tests for each in left_out] == [("patroni",)]


def test_every_scenario_has_its_day_and_fits_the_budget():
    assert [choose(["README.md"], day) for day in range(len(SCENARIOS))] == [([each], []) for each in SCENARIOS]


def test_scenarios_name_existing_paths_and_cover_all_but_the_simulators_tools():
    tests = tuple(path for each in SCENARIOS for path in each.tests)
    paths = [f"tests/{path}" for path in (*tests, *FURTHER_VARIANTS)]
    paths += [file for each in SCENARIOS for file in each.files]
    paths += [path for inputs in INPUTS.values() for path in inputs]

    assert [path for path in paths if not (ROOT / path).exists()] == []
    assert [path for path in PATHS if PATHS[path] == EXTENDED and not path.startswith((*tests, "transport_sim"))] == []
    assert [path for path in (*FURTHER_VARIANTS, *INPUTS) if not path.startswith(tests)] == []


@pytest.mark.parametrize(
    ("changed", "runs"), [("README.md", False), ("raft/node.py", True), ("tests/firmware/mesh.py", True)]
)
def test_slow_test_runs_if_one_of_its_inputs_has_changed(monkeypatch, tmp_path, changed, runs):
    (tmp_path / ".git").mkdir()
    monkeypatch.setattr("tests.recent.ROOT", tmp_path)
    monkeypatch.setattr("tests.recent.changed_files", lambda: [changed])

    assert is_unaffected("tests/firmware/test_stack.py::test_any") != runs
    assert not is_unaffected("tests/firmware/test_mesh.py::test_any")
