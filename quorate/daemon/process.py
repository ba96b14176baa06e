"""Interpreter tuning for a process that only serves one member."""

from __future__ import annotations

import faulthandler
import gc
import sys

SWITCH_S = 0.0005  # the disk thread waits at most this long for the loop to yield
YOUNG_OBJECTS = 50_000  # a batch allocates thousands of objects, and reference counting frees nearly all of them
OLD_COLLECTIONS = 50


def settle() -> None:
    """Tune the interpreter: shorten the thread switch interval and make garbage collection rare.

    Call this once all modules are loaded.

    The log and the state machine hold no garbage, and scanning them repeatedly would cost more than everything
    else that a busy member does.
    """
    faulthandler.enable()  # dump all thread stacks to stderr if the interpreter or a library crashes
    sys.setswitchinterval(SWITCH_S)
    gc.collect()
    gc.freeze()
    gc.set_threshold(YOUNG_OBJECTS, OLD_COLLECTIONS, OLD_COLLECTIONS)
