"""What a night runs. A step that takes more than a few minutes keeps a journal, from which it resumes."""

import json
import random
import shlex
from typing import NamedTuple

from tests.support.daemons import CHECKOUT

FRESH = "--hypothesis-profile=fresh"  # CI repeats the same examples of each property
PYTEST = "pytest -p tests.nightly.plugin"
ONE_ELECTION = "--max-terms 1 --max-timeouts 1 --max-heartbeats 0 --max-crashes 0 --max-duplicates 0"
SEEDS_PER_MINUTE = 75
EXTREMES_PER_MINUTE = 20
SEEDS_PER_EXTREME = 50
HUNTS = 4
BUGS_PER_HUNT = 6


class Step(NamedTuple):
    """One command of a night.

    Attributes:
        minutes: an estimate of how long it takes on two cores.
        command: what follows `python -m`.
        variables: additions to its environment, as in a shell.
        resumes: whether the command takes `--journal`.
        fetches: the scripts that run before it, at every attempt, because some of them build from the checkout.
    """

    name: str
    minutes: int
    command: str
    variables: str = ""
    resumes: bool = False
    fetches: tuple[str, ...] = ()


def steps(seed, count):
    """Return the steps of the night whose sweep has `count` seeds from `seed` on."""
    faults = f"QUORATE_FAULT_SECONDS=600 QUORATE_FAULT_SEED={seed}"
    extremes = max(1, count // SEEDS_PER_EXTREME)
    return [
        # No journal: a test that depends on the order would pass if it were repeated alone.
        Step(
            "shuffled",
            5,
            f"pytest {FRESH} --tier fast -n auto --dist worksteal --random-order --random-order-seed={seed}",
        ),
        Step(
            "extended",
            150,
            f"{PYTEST} {FRESH} --tier extended -n 4 --dist loadgroup --no-loadscope-reorder --durations 20",
            faults,
            resumes=True,
            fetches=tuple(sorted(str(script.relative_to(CHECKOUT)) for script in CHECKOUT.glob("tests/*/fetch"))),
        ),
        Step(
            "faults", 13, f"{PYTEST} tests/faults/test_faults.py", faults, resumes=True, fetches=("tests/faults/fetch",)
        ),
        _tests(
            "storage",
            8,
            "storage/test_kill.py storage/test_rot.py storage/test_crashes.py storage/test_interrupted_starts.py",
            "QUORATE_KILLS=200 QUORATE_ROT_EXAMPLES=20000 QUORATE_CRASH_SEED=1",
        ),
        _tests("typed", 5, "typed/test_random_runs.py", "QUORATE_SEEDS=1000"),
        _tests("fuzz", 3, "typed/test_examples_fuzzed.py", "QUORATE_FUZZ_SECONDS=60"),
        _tests("operations", 5, "raft/test_state_machine.py", "QUORATE_EXAMPLES=20"),
        _tests("schedules", 7, "transport_sim/test_any_schedule.py", "QUORATE_EXAMPLES=60"),
        Step("memory", 2, "bench.memory"),
        Step("failover", 5, "bench.failover --kills 40 --stops 20 --rolls 10"),
        _exploration("explore", "--max-states 5000000"),
        _exploration("explore-election", f"{ONE_ELECTION} --max-states 5000000"),
        _exploration("explore-diverged", f"{ONE_ELECTION} --max-commands 0 --past-terms 1 --max-states 20000000"),
        Step("reach", 35, "tests.reach"),  # keeps its own progress
        Step("mixed", count // SEEDS_PER_MINUTE + 1, f"tests.sweep mixed {seed} {count}", resumes=True),
        Step("extreme", extremes // EXTREMES_PER_MINUTE + 1, f"tests.sweep extreme {seed} {extremes}", resumes=True),
        *_hunts(seed),
    ]


def _tests(name, minutes, files, variables):
    paths = " ".join(f"tests/{file}" for file in files.split())
    return Step(name, minutes, f"{PYTEST} {FRESH} -n 2 --dist worksteal {paths}", variables, resumes=True)


def _exploration(name, bounds):
    return Step(name, 5, f"quorate sim explore --nodes 3 {bounds} --output build/nightly/{name}.ndjson")


def _hunts(seed):
    """Yield steps in which fresh seeds must find a sample of the planted bugs. All of them would take hours."""
    records = json.loads((CHECKOUT / "tests/mutations/found.json").read_text())
    bugs = [name for name, found_by in records.items() if isinstance(found_by, int)]
    bugs.sort(key=lambda name: random.Random(f"{seed} {name}").random())  # a new bug does not reshuffle the others
    for number in range(HUNTS):
        names = shlex.join(bugs[number * BUGS_PER_HUNT :][:BUGS_PER_HUNT])
        yield Step(f"planted-{number + 1}", 10, f"tests.mutations.run --first {seed} --seeds 1000 {names}")
