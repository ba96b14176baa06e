"""Runs consecutive seeds of a family of simulated runs on all cores, and prints those that fail.

    python -m tests.sweep mixed 100000 20000 --journal sweep.log   the same command resumes, and repeats failed seeds
    python -m tests.sweep mixed 104711 1                           replay one seed

The exit code is 0 if all seeds have passed, 1 if one has failed, and 130 after an interrupt.
"""

import argparse
import gc
import os
import sys
from functools import partial

from quorate import Simulation
from quorate.transport_sim.soaking.runner import without_outcome
from quorate.transport_sim.workers import NoAnswer, Workers
from quorate.transport_sim.world.rng import RandomSource
from tests import seeds
from tests.nightly.journal import FAILED, PASSED, journal_argument
from tests.support.arguments import at_least

TIMEOUT_S = 600  # a run takes seconds, even on a busy machine
BATCH_SEEDS = 500
EXTREMES = (
    {"nodes": 3, "seconds": 20},
    {"nodes": 5, "seconds": 20},
    {"nodes": 7, "seconds": 5},
    {"climate": "hostile", "seconds": 5},
    {"climate": "wan", "seconds": 5},
)


def extreme(seed):
    """Return a cluster run that is longer, larger or harsher than usual."""
    return Simulation(seed, **RandomSource(seed).fork("extreme").pick(EXTREMES))


FAMILIES = seeds.FAMILIES | {"extreme": extreme}


def run(family, seed):
    gc.collect()  # the previous run is one large cycle
    gc.freeze()  # or each collection would scan all that earlier runs have left
    try:
        return family(seed).run()
    except Exception as error:
        return without_outcome(seed, error)


def results(family, wanted, jobs, timeout_s):
    """Yield each seed with its result.

    Each batch gets new processes: finalizers and the caches of machine classes keep some runs alive until the exit.
    """
    for start in range(0, len(wanted), BATCH_SEEDS):
        batch = wanted[start : start + BATCH_SEEDS]
        with Workers(partial(run, family), jobs, timeout_s) as workers:
            for seed, answer in zip(batch, workers.answers(batch), strict=True):
                yield seed, without_outcome(seed, answer) if isinstance(answer, NoAnswer) else answer


def sweep(family, wanted, journal, jobs, timeout_s=TIMEOUT_S):
    """Run the wanted seeds that the journal does not show as passed; return how many fail."""
    names = {seed: f"{family.__name__} {seed}" for seed in wanted}
    passed = journal.passed()
    pending = [seed for seed in wanted if names[seed] not in passed]
    failed = 0
    for count, (seed, result) in enumerate(results(family, pending, jobs, timeout_s), 1):
        if result.violation is None:
            journal.add(names[seed], PASSED)
        else:
            failed += 1
            problem = f"breaks {result.violation.invariant}: {result.violation.message}"
            journal.add(names[seed], FAILED, problem)
            print(f"seed {seed} {problem}\n  replay: python -m tests.sweep {names[seed]} 1", flush=True)
            if result.replay:
                print(f"  which runs: {result.replay}", flush=True)
        if count % BATCH_SEEDS == 0:
            print(f"{count} of {len(pending)} seeds have run.", flush=True)
    print(f"{failed} of {len(wanted)} seeds failed; {len(wanted) - len(pending)} had passed before.")
    return failed


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("family", choices=FAMILIES)
    parser.add_argument("first", type=at_least(0), help="the first seed")
    parser.add_argument("count", type=at_least(1), help="how many seeds")
    parser.add_argument(
        "--journal", type=journal_argument, default=os.devnull, help="record outcomes in this file, and resume from it"
    )
    parser.add_argument("--jobs", type=at_least(1), default=os.cpu_count(), help="how many processes to run at once")
    options = parser.parse_args()
    wanted = range(options.first, options.first + options.count)
    try:
        return 1 if sweep(FAMILIES[options.family], wanted, options.journal, options.jobs) else 0
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    sys.exit(main())
