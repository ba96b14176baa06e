"""What this process and its threads use of the machine. Only Linux says more than the CPU time."""

from __future__ import annotations

import math
import os
import re
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from io import FileIO
from pathlib import Path
from typing import NamedTuple

from . import clocks, files, memory

CGROUPS = Path("/sys/fs/cgroup")
OWN_CGROUPS = Path("/proc/self/cgroup")
THROTTLING_POLL_S = 1.0

_PROCESS = Path("/proc/self")


class Footprint(NamedTuple):
    """This process's age, and what it holds."""

    age_s: float
    threads: int
    resident_bytes: int
    open_files: int


def footprint() -> Footprint | None:
    """Return this process's footprint; None if the system does not report it, or no file descriptor is left."""
    if sys.platform == "linux":
        with suppress(OSError):
            fields = (_PROCESS / "stat").read_text().rpartition(")")[2].split()  # from field 3, see proc(5)
            began_s = int(fields[19]) / os.sysconf("SC_CLK_TCK")  # since boot
            return Footprint(
                age_s=clocks.now_ms() / 1000 - began_s,
                threads=int(fields[17]),
                resident_bytes=memory.resident_bytes(),
                open_files=len(os.listdir(_PROCESS / "fd")),
            )
    return None


class Waits(NamedTuple):
    """A thread's waits for a CPU since it started.

    Attributes:
        queued_s: time in the run queue, including the time for which its cgroup was throttled.
        slices: how often it got a CPU.
    """

    queued_s: float
    slices: int


class RunQueue:
    """The scheduler's statistics for the thread that creates this object."""

    def __init__(self) -> None:
        self._file: FileIO | None = None
        self._stat: Path | None = None
        if sys.platform == "linux":
            with suppress(OSError):
                self._stat = Path("/proc/thread-self/stat").resolve()
                self._file = FileIO("/proc/thread-self/schedstat")

    def read(self) -> Waits:
        """Return the thread's completed waits; zeros if they are unknown."""
        if self._file is not None:
            with suppress(OSError, ValueError):
                _, queued_ns, slices = files.read_at(self._file.fileno(), 128, 0).split()
                return Waits(int(queued_ns) / 1e9, int(slices))
        return Waits(0.0, 0)

    def is_runnable(self) -> bool:
        """Return whether the thread is running or waiting for a CPU; False if that is unknown."""
        with suppress(OSError):
            return self._stat is not None and self._stat.read_bytes().rpartition(b") ")[2].startswith(b"R")
        return False

    def close(self) -> None:
        if self._file is not None:
            self._file.close()


class Throttling:
    """Notices when this process's cgroup reaches its CPU limit."""

    def __init__(self) -> None:
        self._stat = _cpu_stat()
        self._periods = self._read()
        self._polled_s = self._seen_s = -math.inf

    def poll(self, now_s: float) -> None:
        """Call this regularly, so that `since` knows when the throttling happened."""
        if now_s - self._polled_s >= THROTTLING_POLL_S:
            self._update(now_s)

    def since(self, began_s: float) -> bool:
        """Return whether the cgroup was throttled after `began_s`, or shortly before."""
        self._update(time.monotonic())
        return self._seen_s >= began_s

    def _update(self, now_s: float) -> None:
        before, self._periods, self._polled_s = self._periods, self._read(), now_s
        if self._periods > before:
            self._seen_s = now_s

    def _read(self) -> int:
        with suppress(OSError):
            if self._stat is not None and (found := re.search(rb"nr_throttled (\d+)", self._stat.read_bytes())):
                return int(found[1])
        return 0


def cpu_clock(thread: int) -> Callable[[], float] | None:
    """Return a clock for a thread's CPU time that any thread can read; None if the system has none."""
    if sys.platform == "linux":

        def read(clock: int) -> float:
            try:
                return time.clock_gettime(clock)
            except OSError:  # the thread has ended, at interpreter exit
                return 0.0

        with suppress(AttributeError, OSError):
            return partial(read, time.pthread_getcpuclockid(thread))
    return None


def _cpu_stat() -> Path | None:
    """Return the `cpu.stat` of this process's cgroup, version 1 or 2; None if there is none."""
    with suppress(OSError, ValueError):
        for line in OWN_CGROUPS.read_text().splitlines():
            _, controllers, group = line.split(":", 2)
            if not controllers or "cpu" in controllers.split(","):
                root = CGROUPS / "cpu" if controllers else CGROUPS
                for folder in (root / group.lstrip("/"), root):  # a container has its own cgroup mounted as the root
                    if (folder / "cpu.stat").exists():
                        return folder / "cpu.stat"
    return None
