"""Sorts a plain set as soon as a call stores it, so that the rest of the call may pop from it.

That replaces the set with a copy, which is safe only if nothing else refers to it. Any other set stays plain until the
commit. Whenever the reference count is in doubt, it errs towards that.
"""

from __future__ import annotations

import sys
from opcode import opname
from typing import Any

from .sets import SortedFrozenSet, SortedSet


def sorted_if_new(value: Any) -> Any:
    """Return what to store for a plain set. Only a mutator that user code has called may pass its parameter here."""
    if type(value) is frozenset:
        return SortedFrozenSet(value)
    caller = sys._getframe(2)
    is_statement = opname[caller.f_code.co_code[caller.f_lasti]] in ("STORE_ATTR", "STORE_SUBSCR")
    if sys.getrefcount(value) > _references_to_new_set(is_statement):
        return value
    if id(value) in map(id, caller.f_locals.values()):
        return value  # the caller has lent its variable's reference, without counting it twice
    return SortedSet(value)


def _references_to_new_set(is_statement: bool) -> int:
    """Measure this each time, since it depends on the version of Python, and on whether a debugger is attached."""
    probe = _Probe()
    if is_statement:
        probe[None] = set()
    else:
        probe.__setitem__(None, set())
    return probe.references


class _Probe:
    """Passes a value on as a mutator does."""

    references = 0

    def __setitem__(self, _: None, value: Any) -> None:
        self.references = _references(value)


def _references(value: Any) -> int:
    return sys.getrefcount(value)
