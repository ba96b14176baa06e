"""The failover benchmark, which measures how long writes pause when real daemons lose their leader."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from bench.failover import Loss, Report

ROOT = Path(__file__).resolve().parents[2]


def failover(*arguments):
    command = [sys.executable, "-P", "-m", "bench.failover", *arguments]
    environment = {"PYTHONPATH": str(ROOT), "COLUMNS": "120"}
    return subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=300)


@pytest.mark.contract("C1", "L3")
def test_no_write_is_lost_when_leaders_are_killed_stopped_or_restarted():
    """How long writes pause is for the benchmark to measure: it depends on the machine."""
    lenient = ("--kill-bound", "1000", "--stop-bound", "100000", "--roll-bound", "100000")
    ran = failover("--kills", "4", "--stops", "3", "--rolls", "1", *lenient, "--json")

    assert ran.stdout, ran.stderr
    report = json.loads(ran.stdout)
    assert (ran.returncode, report["passed"]) == (0, True), report
    assert report["lost"] == []
    assert [len(report[name]) for name in ("kills_ms", "stops_ms", "rolls_ms")] == [4, 3, 1]
    assert min(report["kills_ms"]) > 100, "the leaders were lost"


def test_verdict_checks_each_figure_against_its_bound():
    kills, stops = ([Loss("n1", "n2", pause_ms) for pause_ms in pauses] for pauses in ((1000, 1400, 1900), (20, 40)))
    report = Report(kills, stops, [50, 80], [])

    assert report.keeps_to(1.4, 30, 80)
    assert not report.keeps_to(1.3, 30, 80)
    assert not report.keeps_to(1.4, 29, 80)
    assert not report.keeps_to(1.4, 30, 79)
    assert not Report(kills, stops, [50, 80], ["7"]).keeps_to(1.4, 30, 80)
    assert Report([], [], [], []).keeps_to(0, 0, 0)
