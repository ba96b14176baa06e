"""The process that runs tests for `guards.py`. As in `hunter.py`, nothing of the product may be imported beforehand."""

import builtins
import gc
import json
import sys
import time
from contextlib import redirect_stdout
from itertools import pairwise

import pytest
from _pytest.runner import runtestprotocol

from tests.mutations.hunter import EditedModules, cpu_limit
from tests.tiers import EXTENDED, tiers_of

OPTIONS = ["-q", "--tb=no", "--assert=plain", "-pno:xdist", "-pno:cacheprovider", "--hypothesis-profile=hunt"]
UNFAIR = "planted_bug"  # a harmless mutant may fail such a test, by giving its seeds other runs


class Runner:
    """A pytest plugin that lets a function run tests in any order. It imports a file when that is first needed."""

    def __init__(self, files, work):
        self._files = files
        self._work = work
        self._session = None
        self._modules = {}
        self._tests = {}
        self.result = None

    def pytest_collection(self):
        return True

    def pytest_runtestloop(self, session):
        self._session = session
        self._modules = {each.nodeid: each for each in session.perform_collect(self._files, genitems=False)}
        self.result = self._work(self)
        return True

    def tests_of(self, file):
        """Return the tests of a file by their ids, except those that only the night runs."""
        if file not in self._tests:
            items = [each for each in self._session.genitems(self._modules[file]) if UNFAIR not in each.name]
            gc.freeze()
            tiers = zip(items, tiers_of(items), strict=True)
            self._tests[file] = {item.nodeid: item for item, tier in tiers if tier != EXTENDED}
        return self._tests[file]

    def run(self, limits):
        """Yield each test, and whether it fails, outlasts its CPU time, or cannot be imported. It may be gone."""
        for (test, limit_s), (following, _) in pairwise([*limits, ("", 0)]):
            with cpu_limit(limit_s):
                tests = self.tests_of(test.partition("::")[0])
                # If the following test is of the same file, that file's fixtures stay.
                reports = runtestprotocol(tests[test], False, tests.get(following)) if test in tests else []
            yield test, bool(self._session.testsfailed) or any(report.failed for report in reports)


def _run(sources, files, work):
    sys.meta_path.insert(0, EditedModules(sources))
    runner = Runner(files, work)
    with redirect_stdout(sys.stderr):
        pytest.main(OPTIONS, plugins=[runner])
    if runner.result is None:
        sys.exit("pytest did not finish")
    return runner.result


def survey(sources, file, known, limit_s):
    """Run the tests of a file that are not known yet, and return what each has cost and reached."""
    hit = set()
    builtins.__probe__ = hit.add

    def runs(runner):
        limits = [(test, limit_s) for test in runner.tests_of(file) if test not in known]
        began_s = time.process_time()
        for test, fails in runner.run(limits):
            yield {"test": test, "fails": fails, "seconds": time.process_time() - began_s, "probes": sorted(hit)}
            hit.clear()
            began_s = time.process_time()

    return _run(sources, [file], lambda runner: list(runs(runner)))


def first_failure(sources, limits, cap_s):
    """Return the first of these tests that fails; "" if none does before the process has used `cap_s` of CPU time."""

    def hunt(runner):
        for test, fails in runner.run(limits):
            if fails:
                return test
            if time.process_time() > cap_s:
                break
        return ""

    return _run(sources, sorted({test.partition("::")[0] for test, _ in limits}), hunt)


if __name__ == "__main__":
    command, *arguments = json.loads(sys.argv[1])
    print(json.dumps({"survey": survey, "first_failure": first_failure}[command](*arguments)))
