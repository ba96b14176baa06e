"""Frees a large structure in slices. Dropping the last reference would free it all in one step."""

from __future__ import annotations

import gc
import sys
from collections import OrderedDict, deque
from collections.abc import Iterable
from itertools import chain, repeat
from typing import Any

from .slices import RUN_ITEMS, can_pause, pause

_SCALARS = frozenset((type(None), bool, int, float, str, bytes, type))
_SHRINKABLE: tuple[Any, ...] = (OrderedDict, dict, list, set, deque)  # and their subclasses


def _references_to_last(values: list[Any]) -> int:
    return sys.getrefcount(values[-1])


_NO_OTHER_OWNER = _references_to_last([[]])


def dispose(garbage: list[Any], small: Iterable[type] = ()) -> None:
    """Empty a list, and free whatever only the list refers to. Objects with another owner are left untouched.

    Args:
        small: classes whose instances hold no collections, which saves looking into them.
    """
    if not can_pause():
        garbage.clear()
        return
    leaves = _SCALARS.union(small)
    work = 0
    while garbage:
        if _references_to_last(garbage) > _NO_OTHER_OWNER:
            garbage.pop()
        else:
            work += _take_apart(garbage, leaves)
        work += 1
        if work >= RUN_ITEMS:  # never for a small state: a simulated run must not depend on reference counts
            work = 0
            pause()


def _take_apart(garbage: list[Any], leaves: frozenset[type]) -> int:
    """Replace the last object with its contents, or take a run of items out of it; return how many there were."""
    value = garbage[-1]
    cls = type(value)
    if not issubclass(cls, _SHRINKABLE) or len(value) <= RUN_ITEMS:
        contents = gc.get_referents(garbage.pop())
        if len(contents) > RUN_ITEMS and not issubclass(cls, _SHRINKABLE):  # such as a tuple
            garbage.append(contents)
            return len(contents)
    else:
        base = next(each for each in _SHRINKABLE if issubclass(cls, each))
        if issubclass(base, dict):
            contents = list(chain.from_iterable(map(base.popitem, repeat(value, RUN_ITEMS))))
        else:
            contents = list(map(base.pop, repeat(value, RUN_ITEMS)))
    garbage += [each for each in contents if type(each) not in leaves]
    return len(contents)
