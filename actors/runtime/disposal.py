"""Frees a large state in slices. Dropping its last reference would free all of it at once."""

from __future__ import annotations

import gc
import sys
from itertools import chain, compress

from .slices import RUN_ITEMS, pause


def dispose(garbage: list[object]) -> None:
    """Empty a list, and free what only it leads to, with pauses. Objects that are still in use do not change."""
    (least,) = map(sys.getrefcount, [object()])
    while garbage:
        run = garbage[-RUN_ITEMS:]
        del garbage[-RUN_ITEMS:]
        are_unshared = list(map(least.__eq__, map(sys.getrefcount, run)))
        run = list(compress(run, are_unshared))
        # What these objects refer to outlives them, and is freed in later runs.
        garbage += chain.from_iterable(filter(dict.__instancecheck__, run))  # `get_referents` omits string keys
        _pause_if_large(garbage)
        garbage += gc.get_referents(*run)
        _pause_if_large(garbage)


def _pause_if_large(garbage: list[object]) -> None:
    """A small state never pauses, since a simulated run must not depend on reference counts."""
    if len(garbage) >= RUN_ITEMS:
        pause()
