"""Host programs in interpreters of their own."""

import sys

from tests.support import timeouts
from tests.support.daemons import CHECKOUT, CLEAN_ENV


def run_program(folder, source):
    """Run a program in a folder, and return its output. It must print nothing to stderr."""
    done = timeouts.run([sys.executable, "-c", source], 60, {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT)}, folder)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout + done.stderr
    return done.stdout
