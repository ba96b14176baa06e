"""Runs other projects' own tests against our back ends, from the source distributions that `fetch` has unpacked.

The modules in `suites/` import those tests and point them at Quorate. They run in a pytest of their own, because each
project needs its own import path.
"""

import json
import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from xml.etree import ElementTree

import pytest

from tests.support.daemons import CHECKOUT
from tests.support.programs import unavailable

FETCHED = CHECKOUT / ".upstream"
SUITES = Path(__file__).with_name("suites")
TIMEOUT_S = 900


@dataclass(frozen=True)
class Project:
    """A source distribution, and its folders that go on the import path."""

    name: str
    folders: tuple[str, ...]

    def __str__(self):
        return self.name

    @property
    def source(self):
        return FETCHED / self.name

    def run(self, *arguments, excluded, at_least, environment=None):
        """Run pytest in an empty directory, and fail unless every test that is not excluded passes.

        Args:
            arguments: for pytest, such as a file in `SUITES`, `--ds` with a settings module there, or `-p`.
            excluded: maps a regular expression, which is searched for in the tests' ids, to the reason why those tests
                do not apply. One that matches nothing is an error, and so is a test that skips itself.
            at_least: how many tests must run, so that a suite cannot shrink unnoticed.
        """
        require_fetched()
        assert all(excluded.values()), "each exclusion needs a reason"
        path = [SUITES, *(self.source / folder for folder in self.folders), CHECKOUT]
        variables = {name: value for name, value in os.environ.items() if not name.startswith(("QUORATE_", "PYTEST_"))}
        variables["PYTHONPATH"] = os.pathsep.join(map(str, path))
        variables["UPSTREAM_EXCLUDED"] = json.dumps(list(excluded))
        with TemporaryDirectory() as directory:
            report = Path(directory, "report.xml")
            done = subprocess.run(
                [sys.executable, "-m", "pytest", "-c", SUITES / "pytest.ini", f"--junitxml={report}", *arguments],
                cwd=directory,
                env=variables | (environment or {}),
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                timeout=TIMEOUT_S,
            )
            print(done.stdout)
            if done.returncode:
                pytest.fail(f"the tests of {self} have failed; see their output", pytrace=False)
            tests = list(ElementTree.parse(report).iter("testcase"))
        skipped = [test.get("name") for test in tests if test.find("skipped") is not None]
        assert not skipped, "exclude these tests, with a reason"
        assert len(tests) >= at_least


DJANGO_5 = Project("django-5", (".", "tests"))
DJANGO_6 = Project("django-6", (".", "tests"))
LIMITS = Project("limits", (".",))


def require_fetched():
    if not (FETCHED / "fetched").exists():
        unavailable("the source distributions are missing; run tests/upstream/fetch")
