"""The input of a search."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from .pruning import Pruning
from .steps import State, Step, UnknownSteps


@dataclass(frozen=True)
class Problem:
    """One key's operations, prepared for the linearizability search. The key is initially absent.

    Attributes:
        known: the answered steps: each must take effect between its call and its end.
        unknown: the unanswered steps: each may take effect at any time after its call.
        extended: implements `EXTEND`: maps a state and an argument to a state.
        commutes: whether `EXTEND` steps commute.
        within: tests whether unanswered steps can extend a state to a goal state. It may give false positives, but
            never false negatives.
        leads: tests whether a state is a goal state or leads to one. The search uses this heuristic to order its moves.
        pruning: detects early that no solution is left.
    """

    known: list[Step]
    unknown: list[Step]
    extended: Callable[[State, State], State]
    pruning: Callable[[list[Step], UnknownSteps], Pruning] = Pruning
    commutes: bool = False
    within: Callable[[State, frozenset[State]], bool] = lambda state, goals: True
    leads: Callable[[State, frozenset[State]], bool] = lambda state, goals: state in goals
