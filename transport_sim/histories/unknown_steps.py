"""The steps with an unknown outcome, by kind; steps of one kind are used in the order in which they began."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TypeAlias

from .steps import State, Step

Used: TypeAlias = tuple[int, ...]  # number of steps taken, by kind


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
