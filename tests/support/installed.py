"""The sources as an installation has them, for tools that read files and so cannot follow `quorate.layout`."""

import sys

from tests.support import timeouts
from tests.support.daemons import CHECKOUT


def build(folder):
    """Write what the wheel contains into a folder, and return the folder."""
    command = [sys.executable, "setup.py", "--quiet", "build_py", "--build-lib", str(folder)]
    done = timeouts.run(command, 120, None, CHECKOUT)
    assert done.returncode == 0, done.stderr
    return folder
