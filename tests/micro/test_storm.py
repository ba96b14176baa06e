"""A mesh of boards stays linearizable under faults (contract C3).

To run other seeds: python -m tests.micro.test_storm FIRST LAST
"""

import json
import os
import sys
import tempfile
from pathlib import Path

import pytest

from quorate.transport_sim.histories import KV, Operation, check
from tests.micropython.interpreters import find, micropython  # noqa: F401
from tests.support import timeouts

CHECKOUT = Path(__file__).resolve().parents[2]
SEEDS = (3, 4)  # an upgrade with a witness, and a new mesh whose leader stalls


def history(interpreter, seed, folder):
    """What the users of one run saw."""
    command = [*interpreter, "-X", "heapsize=32m", "-m", "tests.micro.storm", str(seed), str(folder)]
    ran = timeouts.run(command, 120, os.environ, CHECKOUT)
    assert ran.returncode == 0, ran.stdout[-4000:] + ran.stderr
    return [Operation(**json.loads(line)) for line in ran.stdout.splitlines()]


@pytest.mark.contract("C3", "S1", "S4", "S5")
@pytest.mark.parametrize("story", SEEDS)
def test_board_history_is_linearizable(micropython, story, tmp_path):  # noqa: F811
    operations = history(micropython.argv, story, tmp_path)

    assert len([operation for operation in operations if operation.end is not None]) > 100
    verdict = check(operations, KV)
    assert verdict.linearizable, f"seed {story}: {verdict.explanation or verdict.undecided}"


if __name__ == "__main__":
    for number in range(int(sys.argv[1]), int(sys.argv[2]) + 1):
        with tempfile.TemporaryDirectory() as scratch:
            try:
                test_board_history_is_linearizable(find()[0], number, scratch)
                print(f"seed {number}: passed", flush=True)
            except AssertionError as failure:
                print(f"seed {number}: FAILED {failure}", flush=True)
