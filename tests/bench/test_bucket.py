"""The benchmark of the bucket."""

import json
import subprocess
import sys

import pytest

from tests.bucket.conftest import bucket, s3_server
from tests.docs.pages import CHECKOUT

__all__ = ["bucket", "s3_server"]

pytestmark = pytest.mark.linux


def bench(*arguments):
    command = [sys.executable, "-m", "bench.bucket", *arguments]
    return subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, check=False)


def test_reports_stops_and_starts_but_no_ratio_for_a_load_without_a_backup(bucket):
    ran = bench(bucket.url, "--records=1500", "--seconds=1", "--rounds=1", "--json")

    assert ran.returncode == 0, ran.stderr
    typed, store = json.loads(ran.stdout).values()
    assert typed["edited_start_s"] > 0 and "edited_start_s" not in store
    for figures in (typed, store):
        assert figures["start_s"] > 0 and len(figures["stop_s_with"]) == len(figures["stop_s_without"]) == 1
        assert (figures["throughput_ratio"] is None) == (figures["backups_with"] == [0])
    assert sum(name.endswith("head.json") for name in bucket.names()) == 2
