"""Brings up to date all that tests remember of the core and the simulator: `make record`, after a change of these.

These are the digests of the scenarios for MicroPython, the list of files for boards, and the seeds
and tests that find the deliberate bugs or reach rare states.
"""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
RECORDERS = (
    ("tests.micropython.record",),
    ("tests.micro.packages",),
    ("pytest", "-q", "-m", "recorded_seed"),
    ("tests.mutations.run", "--record"),
)


def run(recorder):
    environment = dict(os.environ)
    if recorder[0] == "pytest":  # a test that runs with a planted bug must not record its seed
        environment["QUORATE_RECORD"] = "1"
    return subprocess.run([sys.executable, "-m", *recorder], cwd=ROOT, env=environment, check=False).returncode


def main():
    exit_codes = [run(recorder) for recorder in RECORDERS]
    sys.exit(any(exit_codes))


if __name__ == "__main__":
    main()
