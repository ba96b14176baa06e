"""This process: its forks and its limits."""

from __future__ import annotations

import mmap
import os
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

CAN_FORK = sys.platform != "win32"
CAN_ASK_TO_EXIT = sys.platform != "win32"  # without SIGTERM, whatever stops a program kills it

_OPEN_MAX = 10_240  # macOS may allow no more open files, whatever its hard limit says
_START_FIELD = 18  # of /proc/PID/stat, after the state
_MADV_WIPEONFORK = 18  # Linux's, which `mmap` does not name


def register_at_fork(**hooks: Callable[[], object]) -> None:
    """Like `os.register_at_fork`, where there are forks."""
    if sys.platform != "win32":
        os.register_at_fork(**hooks)


def page_wiped_on_fork() -> mmap.mmap | None:
    """Return memory that reads as zeros in a forked child; None if the system has none."""
    if sys.platform == "linux":
        page = mmap.mmap(-1, mmap.PAGESIZE, mmap.MAP_PRIVATE)

        def advise(advice: int) -> bool:
            try:
                page.madvise(advice)
            except OSError:
                return False
            return True

        if not advise(-1) and advise(_MADV_WIPEONFORK):  # an emulator that accepts invalid advice may ignore all of it
            return page
    return None


def open_file_limit() -> int | None:
    """Return how many files and sockets this process may have open; None if there is no limit."""
    if sys.platform == "win32":
        return None
    else:
        import resource

        limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        return None if limit == resource.RLIM_INFINITY else limit


def raise_open_file_limit(wanted: int) -> None:
    """Raise the limit of open files to `wanted`, or as far as the system allows."""
    if sys.platform != "win32":
        import resource

        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        if hard != resource.RLIM_INFINITY:
            wanted = min(wanted, hard)
        for limit in (wanted, min(wanted, _OPEN_MAX)):
            if soft != resource.RLIM_INFINITY and soft < limit:
                with suppress(ValueError, OSError):
                    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
                    return


def parent_pid() -> int:
    """Return the id of the program that has started this one. On Windows, launchers may stand between the two."""
    if sys.platform == "win32":
        from . import windows_session

        return windows_session.parent_pid()
    else:
        return os.getppid()


def young_siblings(max_age_s: float) -> set[int]:
    """Return the other running children of this process's parent, up to an age. Only Linux says."""
    found: set[int] = set()
    if sys.platform == "linux":
        parent = os.getppid()
        with suppress(OSError):
            for pid in Path(f"/proc/{parent}/task/{parent}/children").read_bytes().split():
                with suppress(OSError):
                    _, _, after_name = Path(f"/proc/{int(pid)}/stat").read_bytes().rpartition(b")")
                    state, *fields = after_name.split()
                    started_s = int(fields[_START_FIELD]) / os.sysconf("SC_CLK_TCK")
                    if state != b"Z" and time.clock_gettime(time.CLOCK_BOOTTIME) - started_s <= max_age_s:
                        found.add(int(pid))
    return found - {os.getpid()}


def pid_namespace() -> int:
    """Return a number that differs between containers with process ids of their own; 0 if the system does not say."""
    try:
        return os.stat("/proc/self/ns/pid").st_ino if sys.platform == "linux" else 0
    except OSError:
        return 0
