"""Waits until daemons can serve or be added, and until gateways listen: `python -m tests.docs.settle PID...`."""

import os
import socket
import sys
import time
import urllib.request
from pathlib import Path

from tests.support.timeouts import ScaledDeadline


def answers(pid):
    """Whether a process can serve, or is no daemon that runs."""
    try:
        command = Path(f"/proc/{pid}/cmdline").read_text(encoding="utf-8").split("\0")
    except OSError:
        return True
    if "gateway" in command:
        host, port = command[command.index("--listen") + 1].split(":")
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0
    if "serve" not in command:
        return not command[0].endswith("bash")  # which is about to become one
    http = command[command.index("--http") + 1] if "--http" in command else os.environ["QUORATE_HTTP"]
    try:
        with urllib.request.urlopen(f"http://{http}/{'livez' if '--join' in command else 'readyz'}", timeout=5):
            return True
    except OSError:
        return False


def main():
    deadline = ScaledDeadline(60)
    for pid in sys.argv[1:]:
        while not answers(pid):
            if deadline.expired:
                sys.exit(f"process {pid} is not ready")
            time.sleep(0.1)


if __name__ == "__main__":
    main()
