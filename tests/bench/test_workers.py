"""The benchmark of processes that share a member."""

import json
import subprocess
import sys

from tests.docs.pages import CHECKOUT


def test_selected_parts_report_their_figures():
    command = [sys.executable, "-m", "bench.workers", "calls", "idle", "takeover", "--rounds", "1", "--json"]
    ran = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, check=False)

    assert ran.returncode == 0, ran.stderr
    figures = json.loads(ran.stdout)
    assert list(figures) == ["calls", "idle", "takeover"]
    assert {"leader_read_ratio", "follower_write_ratio"} < figures["calls"].keys()
    assert figures["idle"]["added_mb"] > 10
    assert all(figures["takeover"][f"{role}_longest_ms"] > 0 for role in ("alone", "follower", "leader"))
