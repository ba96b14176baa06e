"""Many 8-second runs of five nodes under all faults find no violation."""

import cProfile
import os

import pytest

from quorate import Simulation
from quorate.transport_sim.checks.situations import SITUATIONS
from quorate.transport_sim.faults.kinds import KINDS
from quorate.transport_sim.soaking.runner import Plan, run_seeds
from tests.support.seeds import reach_all

PLAN = Plan(nodes=5, faults=tuple(KINDS), seconds=8)
FIRST_SEEDS = 20  # one for each focus
SEEDS = int(os.environ.get("QUORATE_SEEDS", "200"))


def situations_of(seeds, jobs=1):
    """Run these seeds, which must pass, and return the situations that they reach."""
    summary = run_seeds(seeds, PLAN, jobs, lambda summary: None)
    assert (summary.runs, summary.violations) == (len(seeds), [])
    return {name for name, count in summary.situations.items() if count}


@pytest.mark.recorded_seed
@pytest.mark.contract("S1", "S2", "S3", "S4", "S5", "S6", "S7", "S8", "E1", "E2", "E5", "E6", "R1", "R2", "R3", "R9")
def test_seeds_pass_under_all_faults_and_reach_every_situation():
    rare = set(SITUATIONS) - situations_of(range(FIRST_SEEDS))

    reach_all(rare, lambda seed: situations_of([seed]), range(FIRST_SEEDS, SEEDS), record="every situation")


@pytest.mark.extended
def test_further_seeds_pass_under_all_faults():
    assert situations_of(range(FIRST_SEEDS, SEEDS), os.cpu_count())


def test_function_calls_per_event_are_bounded():
    Simulation(0, 5, seconds=1).run()  # so that imports are not counted

    with cProfile.Profile() as profile:
        events = Simulation(1, 5, seconds=1).run().events

    calls = sum(entry.callcount for entry in profile.getstats())
    assert calls / events < 600, "an event takes about 270 calls, checks included"
