import json
import subprocess
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.cli.bench.histogram import PRECISION, SHORTEST_S, Histogram

durations = st.lists(st.floats(SHORTEST_S * 2, 100.0), min_size=1, max_size=200)


@given(durations, st.floats(0.0, 100.0))
def test_percentile_is_within_the_histogram_precision(recorded, percent):
    histogram = Histogram()
    for duration in recorded:
        histogram.add(duration)
    rank = max(1, -(-len(recorded) * percent // 100))
    exact = sorted(recorded)[int(rank) - 1]

    told = histogram.percentile_s(percent)

    near = sorted(recorded)[max(0, int(rank) - 2) : int(rank) + 1]  # a float may round to the next rank
    assert any(abs(told - each) <= 1.01 * PRECISION * each for each in (exact, *near))


@given(durations, durations)
def test_histograms_can_be_merged(some, others):
    together, apart = Histogram(), Histogram()
    for duration in [*some, *others]:
        together.add(duration)
    for part in (some, others):
        one = Histogram()
        for duration in part:
            one.add(duration)
        apart.add_buckets(json.loads(json.dumps(one.buckets)))
    assert (apart.buckets, apart.total) == (together.buckets, together.total)


def test_empty_histogram_has_no_percentile():
    assert Histogram().percentile_s(50) is None


def bench(*arguments):
    command = [sys.executable, "-m", "quorate", "bench", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


@pytest.mark.parametrize("reads", [(), ("--reads",)], ids=["writes", "reads"])
@pytest.mark.long
def test_bench_measures_every_pipeline_depth(reads, tmp_path):
    ran = bench("--outstanding", "1,40", "--seconds", "0.5", "--clients", "2", "--json", "--dir", str(tmp_path), *reads)

    assert (ran.returncode, ran.stderr) == (0, "")
    told = json.loads(ran.stdout)
    assert (told["ok"], told["reads"], told["value_bytes"]) == (True, bool(reads), 128)
    assert list(told["outstanding"]) == ["1", "40"]
    for measured in told["outstanding"].values():
        assert measured["operations_per_second"] > 0
        assert 0 < measured["p50_ms"] <= measured["p99_ms"]
        assert measured["failures"] == {}
    assert list(tmp_path.iterdir()) == []


def test_invalid_outstanding_option_is_reported():
    ran = bench("--outstanding", "1,none")
    assert ran.returncode == 2
    assert "1,64,512" in ran.stderr


def test_unreachable_cluster_is_reported_without_a_traceback():
    ran = bench("--endpoints", "127.0.0.1:1", "--outstanding", "1", "--seconds", "0.1", "--json")
    assert (ran.returncode, ran.stderr) == (1, "")
    assert json.loads(ran.stdout)["error"] == "BenchmarkFailed"


def test_nan_duration_is_rejected():
    ran = bench("--seconds", "nan")
    assert (ran.returncode, "must be a number, not nan" in ran.stderr) == (2, True)


def test_invalid_endpoint_is_reported():
    ran = bench("--endpoints", "foo")
    assert (ran.returncode, "Traceback" in ran.stderr) == (2, False)
    assert "'foo' is not an address" in ran.stderr
