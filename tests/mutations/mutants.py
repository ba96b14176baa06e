"""Draw mechanical mutants of the core and the member's logic at random, to find what the simulator overlooks.

    python -m tests.mutations.mutants 7              hunt sample 7, or resume that hunt
    python -m tests.mutations.mutants 7 --survivors  hunt its survivors again, with today's simulator
    python -m tests.mutations.mutants 7 12 31        hunt two of its mutants again
    python -m tests.mutations.mutants 7 --guards     sample 7 of the guards of a deploy, which tests hunt too

Each mutant gets seeds 0 to 39, or the tests in `guards.py`. Unlike a planted bug, it counts as caught by any failure, a
crash or an endless run included. A sample depends on its seed and on the source, so it is saved in `samples/`, with the
results.
"""

import argparse
import ast
import json
import os
import random
import sys
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import asdict, dataclass
from pathlib import Path

from tests import logic
from tests.mutations import guards
from tests.mutations.operators import mutated, probed, sites
from tests.mutations.run import ask_hunter
from tests.support.arguments import at_least

SEEDS = range(40)
SAMPLES = Path(__file__).with_name("samples")
SURVIVES = "survives"
UNREACHED = "unreached"
GONE = "gone"  # its code has been deleted or rewritten
ENDLESS_FACTOR = 5  # times as long as without the mutant
ENDLESS_MARGIN_S = 10


@dataclass
class Mutant:
    """A change of one file, and what became of it.

    Attributes:
        first: the test, or the seed and the promise, that caught it, or why none did. Only this result is unbiased.
        latest: the same for the last hunt, if there has been another.
        equivalent: why nobody could observe the change, if so. This is written by whoever has read the code.
    """

    number: int
    file: str
    change: str
    first: str = ""
    latest: str = ""
    equivalent: str = ""

    @property
    def outcome(self):
        return self.latest or self.first

    def note(self, outcome):
        if self.first:
            self.latest = outcome
        else:
            self.first = outcome


def _changes(file):
    return sites(ast.parse(logic.source(file))) if (logic.ROOT / file).exists() else {}


def draw(seed, count, files):
    """Return mutants, of which each is equally likely."""
    population = [(file, change) for file in files for change in _changes(file)]
    return [Mutant(number, *each) for number, each in enumerate(random.Random(seed).sample(population, count))]


def _limit_s(usual_s):
    return ENDLESS_FACTOR * usual_s + ENDLESS_MARGIN_S


def survey(mutants, family, seeds):
    """Run the seeds without a mutant. Return, by number, the seeds that execute each one's code, quickest first.

    Runs are deterministic, so no other seed can catch it. Each seed comes with its limit of CPU time.
    """
    edits = []
    for file in {each.file for each in mutants}:
        names = {each.number: each.change for each in mutants if each.file == file}
        edits.append((file, logic.source(file), probed(logic.source(file), names)))
    reaching = {each.number: [] for each in mutants}
    for run in sorted(ask_hunter("survey", edits, family, list(seeds)), key=lambda run: run["events"]):
        if failure := run["failure"]:
            sys.exit(f"A {family} run fails without a mutant, so fix that first: {failure}")
        for number in run["probes"]:
            reaching[number].append((run["seed"], _limit_s(run["seconds"])))
    return reaching


def hunt(mutant, limits):
    """Return how the first of these seeds fails, or why none does."""
    if not limits:
        return UNREACHED
    source = logic.source(mutant.file)
    edits = [(mutant.file, source, mutated(source, mutant.change))]
    return ask_hunter("first_failure", edits, logic.family_of(mutant.file), limits) or SURVIVES


def seed_hunt(mutants, pool):
    """Survey the seeds, and return a function that hunts one of these mutants."""
    families = {}
    for mutant in mutants:
        families.setdefault(logic.family_of(mutant.file), []).append(mutant)
    surveys = pool.map(lambda family: survey(families[family], family, SEEDS), families)
    reaching = {number: limits for each in surveys for number, limits in each.items()}
    return lambda mutant: hunt(mutant, reaching[mutant.number])


def guard_hunt(mutants, pool):
    """Like `seed_hunt`, with the tests of the guards."""
    surveyed = guards.Survey()
    surveyed.complete(guards.TESTS, pool)

    def hunt_with_tests(mutant):
        limits = [(test, _limit_s(seconds)) for test, seconds in surveyed.tests_for(mutant.file, mutant.change)]
        if not limits:
            return UNREACHED
        sources = {mutant.file: mutated(logic.source(mutant.file), mutant.change)}
        while test := guards.ask("first_failure", sources, limits, guards.CAP_S):
            if guards.ask("first_failure", sources, [each for each in limits if each[0] == test], guards.CAP_S):
                return test
            print(f"Passed over, since it does not fail again by itself: {test}", flush=True)
            limits = [each for each in limits if each[0] != test]
        return SURVIVES

    return hunt_with_tests


def hunt_all(mutants, prepare, jobs):
    """Yield each mutant with its result, as soon as that is known."""
    present = []
    for mutant in mutants:
        if mutant.change in _changes(mutant.file):
            present.append(mutant)
        else:
            yield mutant, GONE
    pool = ThreadPoolExecutor(jobs)
    try:
        hunt_one = prepare(present, pool)
        hunts = {pool.submit(hunt_one, each): each for each in present}
        for done in as_completed(hunts):
            yield hunts[done], done.result()
    finally:
        pool.shutdown(cancel_futures=True)


def load(path):
    return [Mutant(**json.loads(line)) for line in path.read_text().splitlines()]


def save(path, sample):
    from quorate.system.atomic_file import replacing  # every hunter imports this module, and must not have the product

    lines = [json.dumps({key: value for key, value in asdict(each).items() if value != ""}) for each in sample]
    path.parent.mkdir(exist_ok=True)
    with replacing(path) as file:
        file.writelines(f"{line}\n" for line in lines)


def _is_catch(outcome):
    return outcome.startswith(("seed", "tests/"))


def summary(sample):
    hunted = [each for each in sample if each.first]
    real = [each for each in hunted if _is_catch(each.outcome) or not each.equivalent]
    present = [each for each in real if each.outcome != GONE]
    return (
        f"Hunted {len(hunted)} of {len(sample)}; equivalent: {len(hunted) - len(real)}. "
        f"Caught at first: {sum(_is_catch(each.first) for each in real)} of {len(real)}. "
        f"Caught by now: {sum(_is_catch(each.outcome) for each in present)} of {len(present)}."
    )


def main(arguments=None):
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("seed", type=int, help="the seed of the sample")
    parser.add_argument("numbers", type=int, nargs="*", help="only these mutants")
    parser.add_argument("--survivors", action="store_true", help="only those that are neither caught nor equivalent")
    parser.add_argument("--guards", action="store_true", help="a sample of typed/safety and typed/releases")
    parser.add_argument("--count", type=at_least(1), default=300, help="the size of a new sample (default 300)")
    parser.add_argument("--jobs", type=at_least(1), default=os.cpu_count(), help="how many processes to run at once")
    options = parser.parse_args(arguments)
    path = SAMPLES / (f"guards-{options.seed}.jsonl" if options.guards else f"{options.seed}.jsonl")
    files, prepare = (guards.FILES, guard_hunt) if options.guards else (logic.files(), seed_hunt)
    sample = load(path) if path.exists() else draw(options.seed, options.count, files)
    if unknown := set(options.numbers) - {each.number for each in sample}:
        parser.error(f"sample {options.seed} has no mutant {min(unknown)}; its last is {sample[-1].number}")
    if options.numbers:
        chosen = [each for each in sample if each.number in options.numbers]
    elif options.survivors:
        chosen = [each for each in sample if each.outcome in (SURVIVES, UNREACHED) and not each.equivalent]
    else:
        chosen = [each for each in sample if not each.first]
    print(f"Mutants to hunt: {len(chosen)}. First comes a survey without any, for a few minutes.", flush=True)
    for mutant, result in hunt_all(chosen, prepare, options.jobs):
        print(f"{mutant.number:3} {mutant.file}: {mutant.change}\n      {result[:200]}", flush=True)
        mutant.note(result.partition(": ")[0])
        save(path, sample)
    print(summary(sample))


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(130)
