"""The tools in `tests/` reject a typo at once, and change nothing."""

import subprocess
import sys

import pytest

from tests.support.daemons import CHECKOUT
from tests.support.waiting import T

pytestmark = pytest.mark.system


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("sweep mixed 0 1 --journal missing/journal", "cannot open missing/journal"),
        ("sweep mixed 0 1 --journal {notes}", "is not a journal"),
        ("mutations.mutants 4 --jobs 0", "must be at least 1"),
        ("mutations.mutants 4 999", "sample 4 has no mutant 999"),
        ("workloads 0 1 wrokers", "invalid choice"),
    ],
)
def test_typo_is_a_usage_error(tmp_path, command, message):
    notes = tmp_path / "notes"
    notes.write_text("[1]\n")
    module, *arguments = (word.format(notes=notes) for word in command.split())

    ran = subprocess.run(
        [sys.executable, "-m", f"tests.{module}", *arguments],
        cwd=CHECKOUT,
        capture_output=True,
        text=True,
        timeout=T,
        check=False,
    )

    assert ran.returncode == 2
    assert message in ran.stderr
    assert notes.read_text() == "[1]\n"
