"""Runs Python under an imitation of macOS: `python -m tests.macos -m pytest --tier fast`."""

import subprocess
import sys
import tempfile
from pathlib import Path

from tests.macos.environment import create

with tempfile.TemporaryDirectory() as folder:
    sys.exit(subprocess.call([create(Path(folder)), *sys.argv[1:]]))
