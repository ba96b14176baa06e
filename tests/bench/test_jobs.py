"""The benchmark of the work queue. It leaves out Dramatiq if that is not installed."""

import json
import os
import sys

import pytest

from bench.peers import jobs
from bench.peers.jobs_host import Batch
from tests.support.daemons import CHECKOUT
from tests.support.timeouts import run


def test_every_case_is_measured():
    options = ["--rounds=1", "--seconds=0.1", "--workers=4", "--json", *(f"--case={case}" for case in jobs.CASES)]
    ran = run([sys.executable, "-m", "bench.peers", "jobs", *options], 180, os.environ, CHECKOUT)

    assert ran.returncode == 0, ran.stderr
    found = json.loads(ran.stdout)
    others = jobs.THEIRS.keys() if jobs.is_installed() else set()
    assert found["jobs_4_8"].keys() == jobs.OURS.keys() | others
    assert all(
        each["jobs_per_second"][0] > 0 and each["ratios"].keys() == others for each in found["jobs_4_8"].values()
    )
    assert all(found["jobs_waiting"][style]["ratio"] > 0 for style in ("worker", "take"))
    assert [each["entries"] for each in found["jobs_idle"].values()] == [0, 0]
    assert found["jobs_idle"]["AsyncMember"]["threads"] <= 5


@pytest.mark.parametrize(("runs", "left"), [([0], 0), ([0, 0], 0), ([0, 1, 1], 0), ([0, 1], 1)])
def test_missing_repeated_or_unfinished_job_fails_the_run(runs, left):
    batch = Batch(2)
    for number in runs:
        batch.run(number)

    with pytest.raises(RuntimeError, match="of 2 jobs ran"):
        batch.check(left)
