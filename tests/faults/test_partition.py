"""How quickly two members reconnect after a partition."""

import subprocess
import sys

from tests.support.daemons import CHECKOUT


def test_loaded_link_recovers_quickly_after_a_partition(in_namespaces):
    command = [*in_namespaces, sys.executable, "-m", "tests.faults.partition"]
    done = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, timeout=60)

    assert done.returncode == 0, done.stderr
    assert float(done.stdout) < 2
