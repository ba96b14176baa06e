"""Real daemons under all injected faults: no acknowledged write is lost or applied twice."""

import json
import os
import subprocess
import sys

import pytest

from tests.faults.kinds import KINDS
from tests.support.daemons import CHECKOUT
from tests.support.waiting import until

SECONDS = os.environ.get("QUORATE_FAULT_SECONDS", "120")
SEED = os.environ.get("QUORATE_FAULT_SEED", "1")
AROUND_S = 300  # the start, the end, and the verdict


@pytest.mark.contract("C1", "C2", "C3", "E4", "S1", "S6", "L1", "L2", "M6", "D2", "D4")
def test_real_daemons_lose_no_write_under_all_faults(in_namespaces, tmp_path, capsys):
    command = [*in_namespaces, sys.executable, "-m", "tests.faults.run", SECONDS, SEED, str(tmp_path)]
    said, errors = tmp_path / "stdout", tmp_path / "stderr"
    with (
        open(said, "wb") as out,
        open(errors, "wb") as err,
        subprocess.Popen(command, cwd=CHECKOUT, stdout=out, stderr=err) as run,
    ):
        try:
            until(lambda: run.poll() is not None, "has it ended", float(SECONDS) + AROUND_S)
        finally:
            run.kill()

    again = f"python -m tests.faults {SECONDS} {SEED}; schedule, logs and histories: {tmp_path}\n{errors.read_text()}"
    assert said.read_text(), again
    found = json.loads(said.read_text())
    assert (run.returncode, found["problems"]) == (0, []), again
    assert set(found["done"]) == set(KINDS), f"every kind of fault has come: {again}"
    assert found["judged"], f"writes had the time to show that they stop: {again}"
    for model, least in (("kv", 1000), ("counter", 200)):
        assert found["histories"][model]["operations"] > least
        assert found["histories"][model]["unknown"] > 0
    with capsys.disabled():
        print(f" [seed {SEED}: {found['histories']['kv']['operations']} operations, {found['terms']} terms] ", end="")
