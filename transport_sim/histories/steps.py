"""The search's view of an operation: the state that it requires, and the state that it produces.

All models are reduced to this, so the search and its shortcuts are implemented, and justified, only once.
"""

from __future__ import annotations

import math
from collections.abc import Hashable
from typing import TypeAlias

from .operation import Operation

State: TypeAlias = Hashable

ABSENT: State = None
UNSEEN: State = ("unseen",)  # any value that no operation in the history can distinguish from others

# Effects
KEEP = 0  # leaves the state unchanged
SET = 1  # replaces the state with its argument
EXTEND = 2  # extends the state with its argument


class Step:
    """An operation as the linearizability search sees it: a precondition, an effect and a time interval.

    Args:
        operation: the operation.
        finds: the precondition, as the states in which the step can take effect; None for any state.
        effect: `KEEP`, `SET` or `EXTEND`.
        argument: the argument of the effect.
        excluded: whether `finds` is inverted, and lists the states in which the step *cannot* take effect.

    Attributes:
        call: the earliest time at which the step may take effect.
        end: the latest such time; infinite for an unknown outcome.
        follows: the step of the same process that ended at the very moment when this one began, if any.
        is_blind: whether the step is a blind write, which accepts every state and always produces the same state.
        kind: a key that is equal for steps with the same precondition and effect.
    """

    __slots__ = (
        "argument",
        "call",
        "effect",
        "end",
        "excluded",
        "finds",
        "follows",
        "is_blind",
        "kind",
        "operation",
    )

    def __init__(
        self,
        operation: Operation,
        finds: frozenset[State] | None,
        effect: int,
        argument: State = None,
        excluded: bool = False,
    ) -> None:
        self.operation = operation
        self.finds = finds
        self.effect = effect
        self.argument = argument
        self.excluded = excluded
        self.call = operation.start
        self.end = math.inf if operation.end is None else operation.end
        self.follows: Step | None = None
        self.is_blind = finds is None and effect == SET
        self.kind = (finds, excluded, effect, argument)

    def accepts(self, state: State) -> bool:
        """Whether the operation can take effect in this state and return its recorded result."""
        return self.finds is None or (state in self.finds) is not self.excluded
