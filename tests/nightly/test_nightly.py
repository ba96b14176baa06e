"""A night runs to its end whatever fails, and resumes after a kill without repeating what has passed."""

import os
import shlex
import signal
import subprocess
import sys
from importlib.util import find_spec

import pytest

from tests.nightly import night
from tests.nightly.journal import PASSED, Journal, journal_argument
from tests.nightly.night import Night
from tests.nightly.steps import Step, steps
from tests.support.daemons import CHECKOUT
from tests.support.waiting import T

pytestmark = pytest.mark.system

MAIN = """
import sys
from pathlib import Path
from tests.nightly.__main__ import main
from tests.nightly.steps import PYTEST, Step

here = Path(__file__).parent
tests = Step("tests", 1, f"{PYTEST} {here}/test_few.py", "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1", resumes=True)
sys.exit(main(here / "night", lambda seed, count: [tests, Step("last", count, "platform")]))
"""
TESTS = """
import os, signal
from pathlib import Path
import pytest

here = Path(__file__).parent

@pytest.mark.parametrize("name", "abc")
def test(name):
    with open(here / "ran", "a") as ran:
        ran.write(name)
    exec(os.environ.get(name, ""))
"""


@pytest.fixture
def nightly(tmp_path):
    """Runs a small night, whose tests a, b and c execute the given code. Returns the exit code, tests and output."""
    (tmp_path / "main.py").write_text(MAIN)
    (tmp_path / "test_few.py").write_text(TESTS)

    def run(*arguments, **code):
        (tmp_path / "ran").write_text("")
        ran = subprocess.run(
            [sys.executable, tmp_path / "main.py", *arguments],
            env=os.environ | {"PYTHONPATH": str(CHECKOUT)} | code,
            capture_output=True,
            text=True,
            start_new_session=True,
            timeout=T,
            check=False,
        )
        assert "Traceback" not in ran.stderr
        return ran.returncode, (tmp_path / "ran").read_text(), " ".join((ran.stdout + ran.stderr).split())

    return run


def test_night_continues_after_a_failure_and_then_repeats_only_what_has_not_passed(nightly):
    code, ran, output = nightly(a="assert False", c="pytest.skip('no moon')")
    assert (code, ran) == (1, "abc")
    assert "last passed at" in output
    assert "test[c] no moon" in output

    assert "or pass --restart" in nightly("--seeds=7")[2]

    code, ran, output = nightly()
    assert (code, ran) == (0, "ac")
    assert "last: about" not in output
    assert "then passed at" in output

    code, ran, output = nightly("last")
    assert (code, ran) == (0, "")
    assert "Beginning a night" in output
    assert "tests not run" in output


@pytest.mark.parametrize(
    ("stop", "code"),
    [
        ("os.killpg(0, signal.SIGKILL)", -signal.SIGKILL),
        ("os.killpg(0, signal.SIGINT)", 130),
        ("import time; os.kill(os.getppid(), signal.SIGTERM); time.sleep(600)", 143),
    ],
    ids=["kill", "interrupt", "terminate"],
)
def test_night_resumes_at_the_test_that_was_stopped(nightly, stop, code):
    assert nightly(b=stop)[:2] == (code, "ab")
    assert nightly()[:2] == (0, "bc")


def test_named_step_runs_alone_each_time_that_it_is_named(nightly):
    assert "run only these: tests, last" in nightly("--help")[2]

    for _ in range(2):
        code, ran, output = nightly("tests")
        assert (code, ran) == (0, "abc")
        assert "last not run" in output


def test_list_shows_the_estimates_of_the_night_that_has_begun(nightly):
    nightly("--seeds=7", "tests")

    assert "last not run about 7 min" in nightly("--list")[2]


def test_failed_fetch_and_endless_command_fail_their_step(tmp_path, monkeypatch):
    endless = Step("endless", 0, "timeit 'import time; time.sleep(600)'")
    unfetched = Step("unfetched", 1, "platform", fetches=("false",))
    Night(tmp_path).run([unfetched])
    monkeypatch.setattr(night, "MIN_TIMEOUT_S", 0)
    monkeypatch.setattr(night, "CLEANUP_S", 0)
    Night(tmp_path).run([endless])
    monkeypatch.setattr(night, "current_commit", lambda: "a later one")

    first, second, commits = Night(tmp_path).summary([unfetched, endless])

    assert Night(tmp_path).pending([unfetched, endless]) == [unfetched, endless]
    assert "false exited with code 1" in first
    assert "did not end" in second
    assert commits.startswith("Not all results are from the current commit")


def test_journal_survives_a_torn_line(tmp_path):
    path = tmp_path / "journal"
    Journal(path).add("whole", PASSED)
    Journal(path).add("torn", PASSED)
    path.write_text(path.read_text()[:-3])
    Journal(path).add("later", PASSED)

    assert journal_argument(path).passed() == {"whole", "later"}


@pytest.mark.parametrize("step", steps(0, 1), ids=lambda step: step.name)
def test_step_names_files_and_variables_that_exist(step):
    module, *arguments = shlex.split(step.command)
    source = "".join((CHECKOUT / path).read_text() for path in arguments if path.startswith("tests/"))

    assert find_spec(module)
    if source:
        assert [each for each in step.variables.split() if each.partition("=")[0] not in source] == []
