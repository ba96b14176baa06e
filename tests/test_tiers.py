"""Every test runs either in CI or at night."""

import os
import re
import shlex
import sys

import pytest

from tests.nightly.steps import steps
from tests.support import timeouts
from tests.support.daemons import CHECKOUT
from tests.tiers import PATHS, TESTS


def output_of(*command):
    # The variables of a `make` that runs this test, such as ARGS, are not meant for these commands.
    environment = {name: value for name, value in os.environ.items() if name not in ("MAKEFLAGS", "ARGS")}
    ran = timeouts.run(command, 300, environment, CHECKOUT)
    assert ran.returncode == 0, ran.stdout[-4000:] + ran.stderr
    return ran.stdout


def ci_arguments():
    """Yield the arguments of each run of pytest in `.ci/run`."""
    for line in re.findall(r"^step (make test.*)", (CHECKOUT / ".ci/run").read_text(), re.MULTILINE):
        (arguments,) = re.findall(r"-m pytest (.*)", output_of(*shlex.split(line), "--dry-run"))
        yield shlex.split(arguments)


def night_arguments(journal):
    (step,) = (step for step in steps(0, 1) if step.name == "extended")
    return [*shlex.split(step.command)[1:], f"--journal={journal}"]


def collected(*arguments):
    output = output_of(
        sys.executable, "-m", "pytest", *arguments, "--collect-only", "-q", "-n0", f"--junitxml={os.devnull}"
    )
    return re.findall(r"^tests/\S+\.py::.*", output, re.MULTILINE)


@pytest.mark.extended
def test_ci_and_the_night_together_run_every_test_once(tmp_path):
    runs = [*ci_arguments(), night_arguments(tmp_path / "journal")]

    tests = [test for arguments in runs for test in collected(*arguments)]

    assert tests
    assert sorted(tests) == sorted(collected())


def test_listed_paths_exist():
    assert [path for path in PATHS if not (TESTS / path).exists()] == []
