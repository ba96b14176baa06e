"""The benchmark of the Django cache. Without Redis, it says what to install."""

import os
import sys

from bench import cache
from tests.support.daemons import CHECKOUT
from tests.support.timeouts import run


def test_every_caller_and_call_is_measured():
    ran = run([sys.executable, "-m", "bench.cache", "--rounds=1"], 180, os.environ, CHECKOUT)

    if cache.is_installed():
        assert ran.returncode == 0, ran.stderr
        assert ran.stdout.count("×") == 4 * len(cache.CASES)
    else:
        assert cache.INSTALL in ran.stderr
