"""Waiting for a cluster, with timeouts that grow with the machine's load."""

import subprocess
import time
from contextlib import suppress

from tests.support.timeouts import ScaledDeadline
from tests.support.waiting import until

MAX_WAIT_S = 240.0
PAUSE_S = 1.0  # most conditions start kubectl, which costs a tenth of a second of CPU


def eventually(condition, what):
    """`until` at the pace of Kubernetes."""
    return until(condition, what, MAX_WAIT_S, pause_s=PAUSE_S, sleep=time.sleep)


def finish(process):
    """Wait for a process, and return it as a completed process. Kill it and fail if it takes too long."""
    deadline = ScaledDeadline(MAX_WAIT_S)
    try:
        while not deadline.expired:
            with suppress(subprocess.TimeoutExpired):
                output, errors = process.communicate(timeout=PAUSE_S)
                return subprocess.CompletedProcess(process.args, process.returncode, output, errors)
    finally:
        process.kill()  # also after Ctrl-C
    raise AssertionError(f"not within {MAX_WAIT_S} s has {process.args} ended: {process.communicate()}")
