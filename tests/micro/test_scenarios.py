"""Runs each scenario of `scenarios.py`: tenures, local reads, results, limits and problems."""

import subprocess

import pytest

from tests.micro.scripts import SCENARIOS, SOURCE
from tests.support.boards import interpreter  # noqa: F401


@pytest.mark.parametrize("name", SCENARIOS)
@pytest.mark.contract("B1", "B2", "B3", "B7")
def test_scenario(interpreter, name, tmp_path):  # noqa: F811
    command = [*interpreter.argv, "-X", "heapsize=8m", "-m", "tests.micro.scenarios", name, str(tmp_path)]

    ran = subprocess.run(command, cwd=SOURCE.parents[2], capture_output=True, text=True, timeout=120, check=False)

    assert ran.returncode == 0, ran.stdout + ran.stderr
    assert "wasn't retrieved" not in ran.stdout + ran.stderr
