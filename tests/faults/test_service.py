"""Three uvicorn replicas with embedded members, under HTTP load, crashes, pauses, partitions and rolling restarts."""

import json
import os
import sys

import pytest

from tests.faults.service import KINDS
from tests.support import timeouts
from tests.support.daemons import CHECKOUT

SECONDS = os.environ.get("QUORATE_FAULT_SECONDS", "60")
SEED = os.environ.get("QUORATE_FAULT_SEED", "1")
AROUND_S = 400  # the start, the last fault, and the verdict


@pytest.mark.contract("C1", "C3", "H3", "H4", "H6", "H7", "H8")
def test_replicas_lose_no_write_and_fence_their_jobs_under_faults(in_namespaces, tmp_path, capsys):
    command = [*in_namespaces, sys.executable, "-m", "tests.faults.service", SECONDS, SEED, str(tmp_path)]

    ran = timeouts.run(command, float(SECONDS) + AROUND_S, os.environ, CHECKOUT)

    details = f"seed {SEED}; logs, events and histories: {tmp_path}\n{ran.stdout}{ran.stderr}"
    assert ran.returncode == 0, details
    found = json.loads(ran.stdout)
    assert found["problems"] == [], details
    assert {kind for kind, count in found["done"].items() if count} == set(KINDS), details
    assert found["jobs"] > len(KINDS), details
    assert found["acknowledged"] >= 900, details
    assert found["histories"]["counter"]["operations"] > 100, details
    assert sum(history["unknown"] for history in found["histories"].values()) > 0, details
    with capsys.disabled():
        print(f" [seed {SEED}: {found['acknowledged']} writes, {found['jobs']} jobs, {found['done']}] ", end="")
