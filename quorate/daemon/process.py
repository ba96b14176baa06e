"""Tuning for a process that does nothing but serve."""

from __future__ import annotations

import faulthandler
import gc
import sys

from quorate.system import processes

SWITCH_US = 500  # the disk thread waits at most this long for the loop to yield
YOUNG_OBJECTS = 50_000  # a batch allocates thousands of objects, and reference counting frees nearly all of them
OLD_COLLECTIONS = 50
MAX_FILES = 65_536  # the daemon never needs more open files


def settle(switch_interval_us: int = 0) -> None:
    """Tune the interpreter: shorten the thread switch interval and make garbage collection rare.

    Call this once all modules are loaded.

    The log and the state machine hold no garbage, and scanning them repeatedly would cost more than everything
    else that a busy member does.
    """
    faulthandler.enable()  # dump all thread stacks to stderr if the interpreter or a library crashes
    sys.setswitchinterval((switch_interval_us or SWITCH_US) / 1e6)
    gc.unfreeze()  # the state of an earlier run of the member is garbage
    gc.collect()
    gc.freeze()
    gc.set_threshold(YOUNG_OBJECTS, OLD_COLLECTIONS, OLD_COLLECTIONS)


def raise_open_file_limit() -> None:
    """Raise the limit of open files as far as the system allows; each connection needs one."""
    processes.raise_open_file_limit(MAX_FILES)
