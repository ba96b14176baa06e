"""A board's parser survives whatever arrives, in little memory."""

import subprocess
import sys

from tests.micro.packages import CHECKOUT


def test_fuzz_results_match_across_interpreters(micropython):
    said = [
        subprocess.run(
            [*argv, "-m", "tests.micro.fuzz_link", "1", "50"], cwd=CHECKOUT,
            capture_output=True, text=True, timeout=120, check=False,
        )
        for argv in ((sys.executable,), (*micropython.argv, "-X", "heapsize=384k"))
    ]  # fmt: skip

    assert said[1].stdout == said[0].stdout, said[1].stderr
    assert said[0].stdout.startswith("refused "), said[0].stderr
