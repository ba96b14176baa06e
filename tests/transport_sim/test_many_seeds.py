"""Many 8-second runs of five nodes under all faults find no violation. `make nightly` runs a thousand."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.work import Work
from transport_sim import Simulation

ROOT = Path(__file__).resolve().parents[2]
SEEDS = int(os.environ.get("QUORATE_SEEDS", "200"))  # the simulator finds every deliberate bug within so many


@pytest.mark.contract("S1", "S2", "S3", "S4", "S5", "S6", "S7", "S8", "E1", "E2", "E5", "E6", "R1", "R2", "R3", "R9")
def test_many_seeds_pass_under_all_faults():
    command = ["nice", sys.executable, "-m", "quorate", "sim", "run", "--seeds", str(SEEDS), "--nodes", "5"]
    command += ["--faults", "all", "--seconds", "8", "--jobs", "2", "--json"]

    ran = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    assert ran.returncode == 0, ran.stderr[-5000:]
    summary = json.loads(ran.stdout.splitlines()[-1])
    assert summary["runs"] == SEEDS
    assert summary["violations"] == []
    never = {name for name, count in summary["situations"].items() if count == 0}
    assert never == set(), "a situation that is never reached is never tested: the faults or the workload are too tame"


def test_function_calls_per_event_are_bounded():
    Simulation(0, 5, seconds=1).run()  # so that imports are not counted

    with Work() as work:
        events = Simulation(1, 5, seconds=1).run().events

    assert work.calls / events < 600, "an event takes about 270 calls, checks included"
