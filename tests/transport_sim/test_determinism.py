"""A run is a pure function of its settings, in any process and with any hash seed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from quorate import Simulation
from quorate.transport_sim.soaking.runner import Plan, run_seeds

ROOT = Path(__file__).resolve().parents[2]
PRINT_DIGESTS = """
from quorate import Simulation
for seed in range(5, 8):  # traces/test_recording.py compares the first five
    result = Simulation(seed, seconds=5, storage=None if seed < 6 else "real").run()
    print(seed, result.digest, result.events, sorted(result.faults.items()))
"""
PRINT_DIGESTS_OF_DEPLOYS = """
from quorate import Simulation
for seed in range(20):
    simulation = Simulation(seed, nodes=3, seconds=2)
    if simulation.deploys is not None:
        print(seed, simulation.run().digest)
"""


def digests(hash_seed, program=PRINT_DIGESTS):
    environment = {**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": str(ROOT)}
    command = [sys.executable, "-c", program]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout


@pytest.mark.extended
def test_a_seed_gives_the_same_digest_in_different_processes():
    first = digests("0")
    assert len(first.splitlines()) == 3
    assert digests("random") == first


@pytest.mark.extended
def test_deploys_do_not_depend_on_the_order_of_sets():
    assert digests("1", PRINT_DIGESTS_OF_DEPLOYS) == digests("3", PRINT_DIGESTS_OF_DEPLOYS) != ""


@pytest.mark.long
@pytest.mark.parametrize("storage", ["model", "real"])
def test_seed_gives_the_same_result_twice_in_one_process(storage):
    assert Simulation(3, seconds=5, storage=storage).run() == Simulation(3, seconds=5, storage=storage).run()


@pytest.mark.long
def test_different_seeds_give_different_digests():
    assert len({Simulation(seed, seconds=2).run().digest for seed in range(5)}) == 5


@pytest.mark.long
def test_multi_seed_digest_is_independent_of_the_process_count():
    plan = Plan(3, ("drop", "crash"), 1)
    alone = run_seeds(range(6), plan, 1, lambda summary: None)
    together = run_seeds(range(6), plan, 2, lambda summary: None)
    assert alone.digest == together.digest
    assert (alone.events, alone.elections, alone.commits, alone.faults) == (
        together.events,
        together.elections,
        together.commits,
        together.faults,
    )
