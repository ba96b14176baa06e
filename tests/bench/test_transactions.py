"""The benchmark of transactions."""

import subprocess
import sys
from collections import Counter

from tests.docs.pages import CHECKOUT


def test_every_part_reports_its_ratios():
    command = [sys.executable, "-m", "bench.transactions", "--records", "2000", "--rounds", "1"]
    ran = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, check=False)

    assert ran.returncode == 0, ran.stderr
    rows = [line.split() for line in ran.stdout.splitlines()]
    assert Counter(row[0] for row in rows) == {"writes": 12, "reads": 6, "nested": 5, "stalls": 20, "states": 6}
    assert all(float(row[-2].replace(",", "")) > 0 for row in rows)
