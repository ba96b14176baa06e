"""The benchmark of a member's peak memory."""

import json
import subprocess
import sys

from tests.docs.pages import CHECKOUT


def test_peak_is_reported_for_each_phase_and_includes_the_store():
    options = ("--keys", "50", "--value-bytes", "1000000", "--churn", "--tree", CHECKOUT, "--json")
    command = [sys.executable, "-m", "bench.member_memory", *options]
    ran = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, check=False)

    assert ran.returncode == 0, ran.stderr
    peaks = json.loads(ran.stdout)["peak_mb"]
    assert list(peaks) == ["filled", "overwritten", "caught_up"]
    assert min(peaks.values()) > 80  # 50 MB of values, and the interpreter
