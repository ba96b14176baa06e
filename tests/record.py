"""Brings up to date all that tests remember of the core and the simulator: `make record`, after a change of these.

These are the digests of the scenarios for MicroPython, the list of files for boards, and the seeds
and tests that find the deliberate bugs.
"""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
RECORDERS = (
    ("tests.micropython.record",),
    ("tests.micro.packages",),
    ("pytest", "-q", "tests/deploys", "-k", "planted_bug"),  # those that pass `record` to `seeds.first_find`
    ("tests.mutations.run", "--record"),
)


def main():
    os.environ["QUORATE_RECORD"] = "1"
    ended = [subprocess.run([sys.executable, "-m", *recorder], cwd=ROOT, check=False) for recorder in RECORDERS]
    sys.exit(any(each.returncode for each in ended))


if __name__ == "__main__":
    main()
