import json
import subprocess
import sys

import pytest


def test_cluster_benchmark_reports_ratios_to_the_baseline():
    options = ["--rounds", "1", "--seconds", "0.5", "--outstanding", "64", "--json"]
    command = [sys.executable, "-m", "bench.cluster", *options]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=180, check=False)

    assert (ran.returncode, ran.stderr) == (0, "")
    (depth,) = json.loads(ran.stdout)["depths"]
    assert depth["outstanding"] == 64
    rates = depth["operations_per_second"] / depth["floor_operations_per_second"]
    assert depth["ratio"] == pytest.approx(rates, rel=0.05)
    assert depth["p50_ratio"] == pytest.approx(depth["p50_ms"] / depth["floor_p50_ms"], rel=0.05)
