"""The calls whose effect a class cannot reproduce, because it lacks a part of the code in force (contract T4).

Results may not show that, and their checksums may be lost. The log alone does.
"""

from __future__ import annotations

import sys

from .schema import COMMANDS, Extraction, Key, Schema, difference
from .state_shape import StateShape, state_difference


class Gaps:
    """Each attribute maps the name of a command or an alarm to a part that the class lacks.

    Only parts that all replicas have had count, or a rollout could not survive the loss of its first holders.

    Attributes:
        in_calls: the commands of which the class may reject a call that the code in force runs.
        in_state: the methods in force that refer to a field which the class neither has nor drops.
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
        self.in_state: dict[str, Key] = {}
        for key in sorted(filter(live.is_field, unwritten & shape.lasting(shared))):
            for _, field in live.of_state().roots(key):
                self.in_state |= dict.fromkeys(shape.users.get(field, ()), key)


def _lacked(earlier: Schema, later: Schema) -> set[Key]:
    return difference(earlier, later, sys.maxsize, relates=True).lacked()
