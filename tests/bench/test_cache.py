"""The benchmark of the Django cache. Without Redis, it says what to install."""

import os
import sys

import pytest

from bench.cache.servers import INSTALL, is_installed
from tests.support.daemons import CHECKOUT
from tests.support.timeouts import run

ROWS = {"calls": 4, "site": 3, "gil": 5, "threads": 5, "pauses": 5, "memory": 2}


@pytest.mark.linux
@pytest.mark.parametrize("part", ROWS)
def test_every_part_prints_its_table(part):
    ran = run([sys.executable, "-m", "bench.cache", part, "--rounds=1"], 180, os.environ, CHECKOUT)

    if is_installed():
        assert ran.returncode == 0, ran.stderr
        header, _, *rows = ran.stdout.strip().splitlines()
        assert [row.count("|") for row in rows] == [header.count("|")] * ROWS[part]
    else:
        assert INSTALL in ran.stderr
