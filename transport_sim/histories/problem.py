"""The input of a search."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from .pruning import Pruning
from .steps import State, Step
from .unknown_steps import UnknownSteps


@dataclass(frozen=True)
class Problem:
    """One key's operations, prepared for the linearizability search. The key is initially absent.

    Attributes:
        known: the answered steps: each must take effect between its call and its end.
        unknown: the unanswered steps: each may take effect at any time after its call.
        extended: implements `EXTEND`: maps a state and an argument to a state.
        commutes: whether steps that extend can be reordered.
        within: whether unknown steps can extend a state to one of the goal states; false positives are allowed, false
            negatives are not.
        leads: whether a state is a goal state or leads to one; a heuristic for what to try first.
        pruning: detects early that no solution is left.
    """

    known: list[Step]
    unknown: list[Step]
    extended: Callable[[State, State], State]
    pruning: Callable[[list[Step], UnknownSteps], Pruning] = Pruning
    commutes: bool = False
    within: Callable[[State, frozenset[State]], bool] = lambda state, goals: True
    leads: Callable[[State, frozenset[State]], bool] = lambda state, goals: state in goals
