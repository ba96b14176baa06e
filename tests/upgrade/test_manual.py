"""The examples and the code blocks of 0.4.0's manual work unchanged.

The tests of today's examples and pages run in a copy of the checkout that has those of 0.4.0 in their place.
"""

import os
import shutil
import sys

import pytest

from tests.support import timeouts
from tests.support.daemons import CHECKOUT
from tests.upgrade.releases import PREVIOUS, extract

MANUAL = ("README.md", "docs", "examples")
SECONDS = 1800

SHORT_FORM = "test_the_example_runs_as_a_script and (counter or lock_and_election) or test_three_variables"
TESTS = (
    "cluster/test_examples.py",
    "daemon/test_examples.py",
    "daemon/test_web_services.py",
    "django_app/test_example.py",
    "django_app/test_guide.py",
    "docs/test_blocks.py",
    "docs/test_boards_page.py",
    "docs/test_readme.py",
    "member/test_service_example.py",
    "member/test_web_examples.py",
    "micro/test_example.py",
    "transport_sim/test_simulate_page.py",
    "typed/test_compared.py",
    "typed/test_examples_fuzzed.py",
)


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    folder = extract(PREVIOUS, tmp_path_factory.mktemp("checkout"), *MANUAL)
    # Not a link, since tests find the checkout by their real path.
    shutil.copytree(CHECKOUT / "tests", folder / "tests", ignore=shutil.ignore_patterns("__pycache__"))
    for path in CHECKOUT.iterdir():
        if path.name not in (*MANUAL, "tests") and path.suffix != ".md":
            (folder / path.name).symlink_to(path)
    return folder


def assert_pass(checkout, basetemp, *arguments):
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--basetemp", basetemp, *arguments]
    ran = timeouts.run(command, SECONDS, os.environ, cwd=checkout)
    assert ran.returncode == 0, ran.stdout + ran.stderr


def test_readme_service_and_two_examples_work(checkout, tmp_path):
    assert_pass(checkout, tmp_path, "tests/cluster/test_examples.py", "tests/docs/test_readme.py", "-k", SHORT_FORM)


@pytest.mark.extended
@pytest.mark.parametrize("tests", TESTS)
def test_all_examples_and_code_blocks_work(tests, checkout, tmp_path):
    assert_pass(checkout, tmp_path, f"tests/{tests}")
