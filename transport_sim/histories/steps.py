"""The search's view of an operation: the state that it requires, and the state that it produces.

All models are reduced to this, so the search and its shortcuts are implemented, and justified, only once.
"""

from __future__ import annotations

import math
from collections.abc import Hashable, Iterator, Sequence

from .operation import Operation

type State = Hashable

ABSENT: State = None
UNSEEN: State = ("unseen",)  # any value that no operation in the history can distinguish from others

# Effects
KEEP = 0  # leaves the state unchanged
SET = 1  # replaces the state with its argument
EXTEND = 2  # extends the state with its argument

type Used = tuple[int, ...]  # number of steps taken, by kind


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


class UnknownSteps:
    """The unanswered operations of a search problem, grouped into kinds of interchangeable steps.

    Attributes:
        all: all unanswered steps.
        dependent: one step of each kind that is not a blind write.
        none_used: the initial value of `Used`.
    """

    def __init__(self, steps: Sequence[Step]) -> None:
        self.all = steps
        kinds: dict[object, list[Step]] = {}
        for step in sorted(steps, key=lambda step: (step.call, step.operation.line)):
            kinds.setdefault(step.kind, []).append(step)
        self._kinds = list(kinds.values())
        self._all = range(len(self._kinds))
        self._dependent = [number for number in self._all if not self._kinds[number][0].is_blind]
        self.dependent = [self._kinds[number][0] for number in self._dependent]
        self._doing: dict[tuple[int, State], list[int]] = {}
        for number in self._all:
            step = self._kinds[number][0]
            self._doing.setdefault((step.effect, step.argument), []).append(number)
        self.none_used: Used = (0,) * len(self._kinds)

    def possible(self, used: Used, until: float, is_first: bool) -> Iterator[tuple[Step, int]]:
        """Yield each kind's next unused operation and the kind's number, if the operation starts by `until`.

        Args:
            used: number of steps taken, by kind.
            until: a time in seconds; steps that began later cannot come next.
            is_first: whether the step would start a chain; a blind write is allowed only there, because it would
                overwrite the effect of earlier steps.
        """
        for number in self._all if is_first else self._dependent:
            count = used[number]
            steps = self._kinds[number]
            if count < len(steps) and steps[count].call <= until:
                yield steps[count], number

    def have(self, effect: int, argument: State, used: Used, by: float) -> bool:
        """Whether an unanswered operation with this effect, not yet linearized, starts by time `by`."""
        return any(
            used[number] < len(self._kinds[number]) and self._kinds[number][used[number]].call <= by
            for number in self._doing.get((effect, argument), ())
        )
