"""The calls whose effect a class cannot reproduce, because it lacks a part of the code in force (contract T4).

If a class lacks a field that a command writes, replaying that command gives a wrong state, but may give the same
result. Entries below feature level 8 have no records of their effects, and any record may have been lost. So these
calls are recognized by name, from the log alone.
"""

from __future__ import annotations

import sys

from .schema import COMMANDS, Extraction, Key, Schema, difference
from .state_shape import StateShape, state_difference


class Gaps:
    """One class's gaps. Each attribute maps the name of a command or an alarm to a part that the class lacks.

    In a rollback, a part counts only once all replicas have had it. Otherwise, if the first members with a new release
    were lost during a deploy, the remaining ones could not continue with the old release.

    Attributes:
        in_calls: the commands of which the class may reject a call that the code in force runs.
        in_state: the methods in force that refer to a field which the class neither has nor drops. They count only
            below feature level 8.
    """

    def __init__(self, shared: Schema, shape: StateShape, own: Extraction) -> None:
        live = shape.live
        calls = shared.without_results()
        self.in_calls: dict[str, Key] = {}
        for key in sorted(_lacked(calls, own.schema) - _lacked(calls, live)):
            self.in_calls |= {name: key for owner, name in calls.roots(key) if owner == COMMANDS}

        found = state_difference(live, own.schema)
        unnamed = {key for key in found.missing if not found.is_named(key, own.drops)}
        unwritten = unnamed | {old for old, _ in found.changed}
        if shape.may_roll_back_to(own.schema):
            unwritten &= shape.adopted(shared)
        self.in_state: dict[str, Key] = {}
        for key in sorted(filter(live.is_field, unwritten)):
            for _, field in live.of_state().roots(key):
                self.in_state |= dict.fromkeys(shape.users.get(field, ()), key)


def _lacked(earlier: Schema, later: Schema) -> set[Key]:
    return difference(earlier, later, sys.maxsize, relates=True).lacked()
