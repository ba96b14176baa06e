"""The journaled class of each standard container, for code that looks at exact classes."""

from __future__ import annotations

from collections import Counter, OrderedDict, defaultdict, deque
from typing import Any

from .dicts import JournaledCounter, JournaledDefaultDict, JournaledDict, JournaledOrderedDict
from .journaled import JournaledSet
from .sequences import JournaledDeque, JournaledList
from .sets import SortedFrozenSet, SortedSet

IN_STATE: dict[type, Any] = {
    dict: JournaledDict,
    defaultdict: JournaledDefaultDict,
    Counter: JournaledCounter,
    OrderedDict: JournaledOrderedDict,
    list: JournaledList,
    deque: JournaledDeque,
    set: JournaledSet,
    frozenset: SortedFrozenSet,
}

STANDARD: dict[type, type] = {
    **{cls: standard for standard, cls in IN_STATE.items()},
    **{cls._deferring: standard for standard, cls in IN_STATE.items() if issubclass(standard, dict)},
    SortedSet: set,
}


def class_of(value: object) -> type:
    """Return a value's class; for a container in the state, the standard class that it stands for."""
    cls = type(value)
    return STANDARD.get(cls, cls)


def with_variants(*classes: type) -> frozenset[type]:
    """Return some classes, and those that stand for them."""
    return frozenset([*classes, *[cls for cls, standard in STANDARD.items() if standard in classes]])
