"""Runs Python under an imitation of macOS: `python -m tests.macos -m pytest --tier fast`."""

import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.macos.environment import create

signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C reaches the child too, which may have a report to print
with tempfile.TemporaryDirectory() as folder:
    sys.exit(subprocess.call([create(Path(folder)), *sys.argv[1:]]))
