"""Timeouts that scale with the machine's load.

A second counts in full while every runnable process has a CPU. With three runnable processes for each CPU, only a
third of it counts: so a busy machine decides no result, and what is broken or slow still fails its test.
To bound the cost of a computation, count its work (`tests/support/work.py`) instead of timing it.
"""

import os
import re
import subprocess
import time

SLOW_CALL = re.compile(r"^.* was slow: .* the node did nothing else meanwhile\n", re.MULTILINE)


def _share():
    """The share of a CPU that each runnable process gets; 1 if the load is unknown."""
    try:
        with open("/proc/loadavg", encoding="ascii") as file:
            last_minute, _, _, now, _ = file.read().split()
    except OSError:
        last_minute = os.getloadavg()[0] if hasattr(os, "getloadavg") else 0
        now = "0"
    return min(1.0, (os.cpu_count() or 1) / max(1.0, float(last_minute), int(now.partition("/")[0])))


class Stopwatch:
    """Counts seconds from now on; the more often it is looked at, the better it knows how busy the machine was.

    Args:
        clock: returns the time, in seconds; that of the machine when None.
    """

    def __init__(self, clock=None):
        self._clock = clock or time.monotonic
        self._looked_s = self._clock()
        self._seconds = 0.0

    @property
    def seconds(self):
        now_s = self._clock()
        self._seconds += (now_s - self._looked_s) * _share()
        self._looked_s = now_s
        return self._seconds


class ScaledDeadline:
    """A deadline that moves back while the machine is busy. Poll it often, since each poll samples the load."""

    def __init__(self, seconds, clock=None):
        self._seconds = seconds
        self._stopwatch = Stopwatch(clock)

    @property
    def expired(self):
        return self._stopwatch.seconds > self._seconds


def run(command, seconds, env, cwd=None):
    """Run a program to its end, and return what it has printed; as `subprocess.run` with a scaled timeout.

    Warnings that a call of a state machine was slow are left out: on a busy machine any call may be.
    """
    pipe = subprocess.PIPE
    with subprocess.Popen(command, env=env, cwd=cwd, stdout=pipe, stderr=pipe, text=True) as process:
        deadline = ScaledDeadline(seconds)
        while True:
            try:
                stdout, stderr = process.communicate(timeout=1)
                return subprocess.CompletedProcess(command, process.returncode, stdout, SLOW_CALL.sub("", stderr))
            except subprocess.TimeoutExpired:
                if deadline.expired:
                    process.kill()
                    raise
