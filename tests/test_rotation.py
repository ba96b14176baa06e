"""CI runs a long scenario when its files change, and otherwise each in rotation."""

from tests.rotation import ROOT, SCENARIOS, choose
from tests.tiers import EXTENDED, PATHS


def test_changed_files_choose_their_scenarios():
    chosen = choose(["README.md", "examples/patroni/README.md", "ops/terraform/bundle.py"], day=1)

    assert [each.tests for each in chosen] == [("machines_aws", "terraform"), ("patroni",)]


def test_every_scenario_has_its_day():
    assert [choose(["README.md"], day) for day in range(len(SCENARIOS))] == [[each] for each in SCENARIOS]


def test_scenarios_name_existing_paths_and_cover_all_but_the_simulators_tools():
    folders = {folder for each in SCENARIOS for folder in each.tests}
    paths = [f"tests/{folder}" for folder in folders] + [file for each in SCENARIOS for file in each.files]

    assert [path for path in paths if not (ROOT / path).is_dir()] == []
    assert {path.split("/")[0] for path in PATHS if PATHS[path] == EXTENDED} - folders == {"transport_sim"}
