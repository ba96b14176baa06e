"""Records what comes of the scenarios, after a change of the core:

    python3 -m tests.micropython.record             brings the digests up to date
    python3 -m tests.micropython.record --search    and looks for seeds that show more, which takes minutes
    python3 -m tests.micropython.record five        prints a scenario, for `replay` on any interpreter

Scenarios in which nothing happens would prove nothing. So the seeds stay as long as together they reach everything
that `reached.py` lists. If they do not, each cluster is played under many, and kept is what adds most to the others.
"""

import random
import sys
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from tests.micropython.scenarios.clusters import CLUSTERS, Record, play, record, recorded, text
from tests.micropython.scenarios.reached import MARKS

MAX_SEED = 200
BATCH = 20
ATTEMPTS = 500  # searches from random seeds: one alone often ends in a local optimum


def missing(plays):
    """What the scenarios do not reach together."""
    reached = sum((played.reached for played in plays), Counter())
    return [mark for mark in MARKS if not reached[mark]]


def search():
    """Find a seed for each cluster so that together they reach every mark; try more seeds only while that fails."""
    reached = {name: [] for name in CLUSTERS}
    with ProcessPoolExecutor() as pool:
        for first in range(1, MAX_SEED, BATCH):
            for name in CLUSTERS:
                reached[name] += pool.map(partial(reach, name), range(first, first + BATCH))
            rng = random.Random(first)
            for _ in range(ATTEMPTS):
                seeds = improved({name: rng.randrange(1, first + BATCH) for name in CLUSTERS}, reached)
                if len(set().union(*(reached[name][seed - 1] for name, seed in seeds.items()))) == len(MARKS):
                    return seeds
    return seeds


def improved(seeds, reached):
    """Replace one cluster's seed at a time by the one that adds most to the others, until none does."""
    while True:
        before = dict(seeds)
        for name, plays in reached.items():
            others = set().union(*(reached[other][seeds[other] - 1] for other in seeds if other != name))
            gains = [len(marks - others) for marks in plays]
            if max(gains) > gains[seeds[name] - 1]:
                seeds[name] = 1 + gains.index(max(gains))
        if seeds == before:
            return seeds


def reach(name, seed):
    """Return the marks that a cluster reaches under a seed."""
    reached = play(name, seed).reached
    return {mark for mark in MARKS if reached[mark]}


def main(arguments):
    """Records every scenario, if together they reach everything."""
    if arguments and arguments != ["--search"]:
        (name,) = arguments
        sys.stdout.write(text(name))
        return
    seeds = {name: found.seed for name, found in recorded().items()}
    plays = {} if arguments else {name: play(name, seed) for name, seed in seeds.items()}
    if missing(plays.values()):
        print("Looking for seeds that reach more.", flush=True)
        seeds = search()
        plays = {name: play(name, seed) for name, seed in seeds.items()}
    if gaps := missing(plays.values()):
        sys.exit(f"Nothing is written: not reached are {', '.join(gaps)}. They need help from the surroundings.")
    record({name: Record.of(seeds[name], played) for name, played in plays.items()})
    print("The digests are up to date.")


if __name__ == "__main__":
    main(sys.argv[1:])
