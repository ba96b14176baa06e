"""A board that has lost its peers still answers requests."""

import ast
import subprocess
from pathlib import Path

from tests.micropython.interpreters import micropython  # noqa: F401


def test_sole_surviving_board_rejects_requests_within_the_timeout(micropython, tmp_path):  # noqa: F811
    command = [*micropython.argv, "-m", "tests.micro.last_board", str(tmp_path)]
    ran = subprocess.run(
        command, cwd=Path(__file__).parents[2], capture_output=True, text=True, timeout=60, check=False
    )

    said = [ast.literal_eval(line) for line in ran.stdout.splitlines()]
    # Its leader may have taken the second command before it died.
    assert [outcome for outcome, _ in said] == ["done", "OutcomeUnknown", "Refused", "ReadFailed"], ran.stderr
    assert max(seconds for _, seconds in said) < 12
