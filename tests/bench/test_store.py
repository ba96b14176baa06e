"""The benchmarks of rate limits and TTLs, at a small size. A timed target may be missed, which is their exit code 1."""

import os
import sys

from tests.support.daemons import CHECKOUT
from tests.support.timeouts import run


def bench(*arguments):
    return run([sys.executable, "-m", "bench.store", *arguments], 180, os.environ, CHECKOUT)


def test_every_hit_fits():
    ran = bench("fit", "--keys=20")

    assert ran.returncode == 0, ran.stderr
    assert "2,000 hits of 2,000 admitted, and 0 beyond the limits" in ran.stdout


def test_expired_keys_are_deleted_unseen():
    ran = bench("expiry", "--keys=10000")

    assert "no read has seen one" in ran.stdout, ran.stderr
    assert "longest stall" in ran.stdout
