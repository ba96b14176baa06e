"""Default reads of Django's cache on three hosts, under `kill -9`, SIGSTOP, restarts and partitions."""

import json
import os
import sys

import pytest

from tests.support import timeouts
from tests.support.daemons import CHECKOUT

SEED = os.environ.get("QUORATE_FAULT_SEED", "1")
READS = 1_000_000
WITHIN_S = 900


@pytest.mark.contract("J3")
def test_no_read_misses_a_finished_write_or_shows_an_expired_value(in_namespaces, tmp_path, capsys):
    command = [*in_namespaces, sys.executable, "-m", "tests.faults.cache_reads", str(READS), SEED, str(tmp_path)]

    ran = timeouts.run(command, WITHIN_S, os.environ, CHECKOUT)

    details = f"seed {SEED}; logs: {tmp_path}\n{ran.stdout}{ran.stderr}"
    assert ran.returncode == 0, details
    found = json.loads(ran.stdout)
    assert found["reads"] >= READS, details
    assert min(found["local share"].values()) > 0.5, details
    assert all(found["local reads while cut off"].values()), details
    assert all(found["writes"].values()), details
    assert found["session reads"] and found["failed reads"], details
    with capsys.disabled():
        print(f" [seed {SEED}: {ran.stdout.strip()}] ", end="")
