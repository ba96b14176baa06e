"""Report which pairs, and which branches of the core and the member's logic, 40 and 1,000 seeds reach.

    python -m tests.reach

Each seed has a cluster run and a service run. The drills and scenarios follow, and are counted apart. The report goes
to build/reach/report.md. An interrupted command resumes its seeds if the source is unchanged. It fails if a run does,
or if unreached.toml does not explain a branch that none reaches.
"""

import argparse
import ast
import hashlib
import json
import os
import tomllib
from concurrent.futures import ThreadPoolExecutor
from functools import cache, partial
from itertools import product
from pathlib import Path

from quorate.system.atomic_file import replacing
from quorate.transport_sim.faults.states import FAULTS, STATES
from tests import logic
from tests.mutations.run import PACKAGES, ask_hunter
from tests.reach.branches import branches, probed
from tests.support.arguments import at_least

FEW = 40
MANY = 1000
BATCH = 40  # runs in one process
OUTPUT = logic.ROOT / "build" / "reach"
EXPLANATIONS = Path(__file__).with_name("unreached.toml")
SCRIPTED = ("tests/*/drills", "tests/crons", "tests/transport_sim/test_scenarios_*.py")


@cache
def all_branches():
    """Return every branch, by its file and name."""
    trees = {file: ast.parse(logic.source(file)) for file in logic.files()}
    return {(file, name): branch for file, tree in trees.items() for name, branch in branches(tree).items()}


def explanations():
    """Return why nothing reaches a branch, by its file and name."""
    groups = tomllib.loads(EXPLANATIONS.read_text(encoding="utf-8")).get("unreached", [])
    return {(file, name): each["reason"] for each in groups for file, names in each["in"].items() for name in names}


class Reach:
    """What the seeds so far have reached.

    Attributes:
        branches, pairs: the first seed that reached each.
        scripted: the branches that only drills or scenarios have reached.
    """

    def __init__(self):
        self.branches = {}
        self.pairs = {}
        self.scripted = set()
        self.failures = []

    def _probes(self):
        """Return edits that put a probe into each branch that no seed has reached yet."""
        unreached = {}
        for number, (file, name) in enumerate(all_branches()):
            if (file, name) not in self.branches:
                unreached.setdefault(file, {})[number] = name
        return [(file, logic.source(file), probed(logic.source(file), names)) for file, names in unreached.items()]

    def run(self, seeds, jobs):
        keys = list(all_branches())
        edits = self._probes()
        batches = product([seeds[at : at + BATCH] for at in range(0, len(seeds), BATCH)], ("cluster", "service"))
        with ThreadPoolExecutor(jobs) as pool:
            runs = [run for batch in pool.map(partial(_run_batch, edits), batches) for run in batch]
        for run in sorted(runs, key=lambda run: run["seed"]):
            for number in run["probes"]:
                self.branches.setdefault(keys[number], run["seed"])
            for pair in run["pairs"]:
                self.pairs.setdefault(tuple(pair), run["seed"])
            if run["failure"]:
                self.failures.append(f"{run['family']} {run['failure']}")

    def run_scripted(self):
        keys = list(all_branches())
        paths = [str(path) for pattern in SCRIPTED for path in sorted(logic.ROOT.glob(pattern))]
        run = ask_hunter("survey_tests", self._probes(), paths)
        self.scripted = {keys[number] for number in run["probes"]}
        if run["failure"]:
            self.failures.append(run["failure"])

    def missed(self, count):
        """Return the branches that the first seeds and the scripted tests miss, except those inside another one."""
        missed = {key: branch for key, branch in all_branches().items() if self.branches.get(key, count) >= count}
        missed = {key: branch for key, branch in missed.items() if key not in self.scripted}
        return [(file, name) for (file, name), branch in missed.items() if (file, branch.parent) not in missed]


@cache
def _source_digest():
    paths = sorted(path for package in PACKAGES for path in (logic.ROOT / package).rglob("*.py"))
    return hashlib.sha256(b"".join(path.read_bytes() for path in paths)).hexdigest()[:12]


def _run_batch(edits, batch):
    seeds, family = batch
    path = OUTPUT / _source_digest() / f"{family}-{seeds.start}-{seeds.stop}.json"
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        survey = ask_hunter("survey", edits, family, list(seeds))
        with replacing(path) as file:
            json.dump(survey, file)
        print(f"Saved the {family} runs of seeds {seeds[0]} to {seeds[-1]}.", flush=True)
    return json.loads(path.read_text())


def _table(header, rows):
    return "\n".join(f"| {' | '.join(map(str, row))} |" for row in [header, ["---"] * len(header), *rows])


def totals(reach, count):
    def row(title, keys, first_seeds):
        by_seeds = [sum(first_seeds.get(key, end) < end for key in keys) for end in (FEW, count)]
        return title, len(keys), *by_seeds, len(reach.scripted.intersection(keys))

    core = set(logic.files(logic.CORE))
    rows = [
        row("A fault during a state", list(product(STATES, FAULTS)), reach.pairs),
        row("A state that begins during another", list(product(STATES, STATES)), reach.pairs),
        row("Branches of `raft/`", [key for key in all_branches() if key[0] in core], reach.branches),
        row("Branches of the member", [key for key in all_branches() if key[0] not in core], reach.branches),
    ]
    return _table(["", "All", f"{FEW} seeds", f"{count:,} seeds", "Only scripted tests"], rows)


def report(reach, count):
    def matrix(columns):
        rows = [[state, *(reach.pairs.get((state, column), "") for column in columns)] for state in STATES]
        return _table(["During", *columns], rows)

    def branch_list(notes):
        return "\n".join(f"- {key[0]}:{all_branches()[key].line} `{key[1]}`: {note}" for key, note in notes.items())

    reasons = explanations()
    never = {key: reasons.get(key, "**unexplained**") for key in reach.missed(count)}
    late = {key: f"seed {reach.branches[key]}" for key in reach.missed(FEW) if key in reach.branches}
    sections = {
        "Totals": totals(reach, count),
        "The first seed with a fault during a state": matrix(FAULTS),
        "The first seed with a state that begins during another": matrix(STATES),
        f"Branches that take more than {FEW} seeds": branch_list(late),
        "Branches that nothing reaches": branch_list(never),
    }
    return "\n".join(f"## {title}\n\n{text}\n" for title, text in sections.items())


def main(arguments=None):
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=at_least(FEW), default=MANY, help=f"at least {FEW} (default {MANY})")
    parser.add_argument("--jobs", type=at_least(1), default=os.cpu_count(), help="how many processes to run at once")
    options = parser.parse_args(arguments)
    print(f"Running {options.seeds} seeds in batches of {BATCH}, which take a minute or two each.", flush=True)
    reach = Reach()
    reach.run(range(FEW), options.jobs)
    reach.run(range(FEW, options.seeds), options.jobs)
    reach.run_scripted()
    (OUTPUT / "report.md").write_text(report(reach, options.seeds), encoding="utf-8")
    unexplained = reach.missed(options.seeds) - explanations().keys()
    print(totals(reach, options.seeds), *reach.failures, sep="\n")
    print(f"Unexplained branches: {len(unexplained)}. The report is in {OUTPUT / 'report.md'}.")
    return 1 if reach.failures or (unexplained and options.seeds >= MANY) else 0
