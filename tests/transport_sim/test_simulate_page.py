"""The example in the simulation guide fails if its machine has a bug; tests/docs runs it unmodified."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).resolve().parents[2]
PIECES = re.findall(r"```python\n(.*?)```", (CHECKOUT / "docs" / "simulate.md").read_text(encoding="utf-8"), re.DOTALL)


def run(folder, *command):
    environment = {"PYTHONPATH": str(CHECKOUT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PATH": os.environ["PATH"]}
    return subprocess.run(
        [sys.executable, *command],
        cwd=folder,
        env=environment,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )


@pytest.mark.system
def test_invariant_example_fails_when_the_machine_has_a_bug(tmp_path):
    (right,) = [piece for piece in PIECES if "invariant=never_negative\n" in piece]
    wrong = right.replace("if self.balance + amount < 0:", "if False:")
    ran = run(tmp_path, "-c", wrong)
    assert ran.returncode == 1
    assert re.search(r"SimulationFailed: seed \d breaks 'invariant': never_negative does not hold on n\d", ran.stderr)
