"""A sweep reports each seed that fails, however it does, and repeats only those."""

import os
import threading

import pytest

from quorate import Simulation
from tests.nightly.journal import Journal
from tests.sweep import sweep

pytestmark = [pytest.mark.system, pytest.mark.contract("S9")]


def troubled(seed):
    if seed == 1:
        raise KeyError("unbuilt")
    simulation = Simulation(seed, nodes=1, faults="none", seconds=0.1)
    if seed == 2:
        simulation.scheduler.at(0, os._exit, 3)
    if seed == 3:
        simulation.scheduler.at(0, threading.Event().wait)
    return simulation


def test_sweep_names_the_promise_of_each_failure_and_resumes(tmp_path, capsys):
    journal = Journal(tmp_path / "journal")

    assert sweep(troubled, range(3), journal, jobs=1) == 2
    assert journal.passed() == {"troubled 0"}
    assert sweep(troubled, [0, 3], journal, jobs=1, timeout_s=0.1) == 1

    output = capsys.readouterr().out
    assert "seed 1 breaks S9: the run stopped with KeyError: 'unbuilt'" in output
    assert "seed 2 breaks S9: the run died" in output
    assert "seed 3 breaks S9: the run hangs" in output
    assert "replay: python -m tests.sweep troubled 3 1" in output
    assert "1 of 2 seeds failed; 1 had passed before" in output
