"""Hunts mechanical mutants of the guards of a deploy with tests and seeds, for `mutants.py --guards`.

A survey notes which sites each test executes, and what it costs. A mutant then meets only the tests that execute its
site. The survey is kept until a guard changes, and takes up new tests by itself.
"""

import ast
import hashlib
import json
from collections import Counter
from itertools import chain

from tests import logic
from tests.mutations.operators import probed, sites
from tests.mutations.run import ask_hunter

FILES = logic.files(("quorate/typed/safety/*.py", "quorate/typed/releases/*.py"))
# Only what runs in the test's own process meets the mutant.
TESTS = logic.files(
    (
        "tests/typed/test_*.py",
        "tests/deploys/**/test_*.py",
        "tests/golden/test_level_[5-8].py",
        "tests/golden/test_typed.py",
        "tests/storage/test_check.py",
        "tests/storage/test_typed_directories.py",
        "tests/cluster/test_dropped_fields.py",
        "tests/cluster/test_first_machine.py",
        "tests/cluster/test_typed_machines.py",
        "tests/transport_sim/test_scenarios_slices.py",
        "tests/transport_sim/test_typed_machines.py",
        "tests/transport_sim/test_upgraded_machines.py",
        "tests/member/test_deploys.py",
        "tests/docs/test_rollback_table.py",
        "tests/mutations/guard_seeds.py",
    )
)
SURVEYS = logic.ROOT / ".pytest_cache" / "surveys"
CAP_S = 40  # of CPU time for a mutant, after which no further test starts
MAX_TEST_S = 5  # of CPU time; a slower test takes no part
INSTANT_S = 0.015  # such tests go first, file by file, since they may share a fixture
START_S = 0.05  # what even the quickest test costs, with its share of the imports


def ask(*request):
    return ask_hunter(*request, module="tests.mutations.guard_hunter")


class Survey:
    """Which tests execute which sites of the guards."""

    def __init__(self):
        self._sources = {file: logic.source(file) for file in FILES}
        self.sites = [(file, change) for file, source in self._sources.items() for change in sites(ast.parse(source))]
        self._path = SURVEYS / f"{hashlib.sha256(json.dumps(self._sources).encode()).hexdigest()[:16]}.jsonl"
        self._runs = [json.loads(line) for line in self._path.read_text().splitlines()] if self._path.exists() else []

    def complete(self, files, pool):
        """Run those tests of these files that have not been surveyed."""
        sources = {file: probed(source, self._sites_of(file)) for file, source in self._sources.items()}
        SURVEYS.mkdir(parents=True, exist_ok=True)
        known = [run["test"] for run in self._runs]
        for runs in pool.map(lambda file: ask("survey", sources, file, known, MAX_TEST_S), files):
            self._runs += runs
            with self._path.open("a") as saved:
                saved.writelines(f"{json.dumps(run)}\n" for run in runs)
            for test in (run["test"] for run in runs if run["fails"]):
                print(f"Left out, since it fails without a mutant or is too slow: {test}", flush=True)

    def _sites_of(self, file):
        return {number: change for number, (other, change) in enumerate(self.sites) if other == file}

    def tests_for(self, file, change):
        """Return the tests that execute a site, with their CPU times, likeliest to catch its mutant first.

        A test is probably about a file if it executes sites there that few others do.
        """
        site, neighbours = self.sites.index((file, change)), set(self._sites_of(file))
        runs = [run for run in self._runs if not run["fails"]]
        visitors = Counter(number for run in runs for number in neighbours.intersection(run["probes"]))

        def promise(run):
            rarity = sum(1 / visitors[number] for number in neighbours.intersection(run["probes"]))
            return rarity / (START_S + run["seconds"])

        reaching = sorted((run for run in runs if site in run["probes"]), key=promise, reverse=True)
        instant = {}
        for run in reaching:
            if run["seconds"] < INSTANT_S:
                instant.setdefault(run["test"].partition("::")[0], []).append(run)
        return list({run["test"]: run["seconds"] for run in chain(*instant.values(), reaching)}.items())
