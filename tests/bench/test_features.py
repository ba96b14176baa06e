"""The benchmark of all features. Without the other systems, it says what to install."""

import os
import sys

import pytest

from bench.features import __main__ as features
from bench.features.caller import timed
from bench.features.rows import INTERFACES, ROWS
from quorate.cli.bench.run import BenchmarkFailed
from tests.support.daemons import CHECKOUT
from tests.support.timeouts import run


def test_each_row_is_measured_through_each_of_its_interfaces():
    ran = run([sys.executable, "-m", "bench.features", "--quick"], 600, os.environ, CHECKOUT)

    if features.is_installed():
        assert ran.returncode == 0, ran.stderr
        rows = [line.split("|")[3:-1] for line in ran.stdout.splitlines()[2:]]
        measured = [{interface for interface, cell in zip(INTERFACES, row, strict=True) if "×" in cell} for row in rows]
        assert measured == [row.cells.keys() for row in ROWS]
    else:
        assert features.INSTALL in ran.stderr


def test_wrong_result_fails_the_run():
    with pytest.raises(BenchmarkFailed, match="expected 2, but got None"):
        timed(lambda: None, 2)()
