"""Three hosts of four gunicorn workers, under HTTP load, reloads, recycling, crashes, pauses and partitions."""

import json
import os
import sys

import pytest

from tests.faults.prefork import KINDS
from tests.support import timeouts
from tests.support.daemons import CHECKOUT

SEED = os.environ.get("QUORATE_FAULT_SEED", "1")
AROUND_S = 400  # the start, the last fault, and the verdict


@pytest.mark.contract("C1", "C3", "H3", "H4", "H7", "H8", "H9", "H10", "H11", "H12")
@pytest.mark.parametrize("seconds", [60, pytest.param(600, marks=pytest.mark.extended)])
def test_workers_lose_no_write_under_faults_and_no_request_in_reloads(in_namespaces, seconds, tmp_path, capsys):
    command = [*in_namespaces, sys.executable, "-m", "tests.faults.prefork", str(seconds), SEED, str(tmp_path)]

    ran = timeouts.run(command, seconds + AROUND_S, os.environ, CHECKOUT)

    details = f"seed {SEED}; logs, events and histories: {tmp_path}\n{ran.stdout}{ran.stderr}"
    assert ran.returncode == 0, details
    found = json.loads(ran.stdout)
    assert found["problems"] == [], details
    assert {kind for kind, count in found["done"].items() if count} == set(KINDS), details
    assert found["jobs"] >= 5, details
    assert found["histories"]["counter"]["operations"] > 100, details
    assert sum(history["unknown"] for history in found["histories"].values()) > 0, details
    with capsys.disabled():
        print(f" [seed {SEED}: {found['acknowledged']} writes, {found['jobs']} jobs, {found['done']}] ", end="")
