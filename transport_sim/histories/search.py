"""Searches for an order in which the operations of one key can have taken effect.

The algorithm is the just-in-time linearization of Lowe (2017, "Testing for linearizability"): no configuration is
visited twice. It searches depth first, and if that takes too long, breadth first.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from .budget import Budget
from .moves import Configuration, Moves, uses_no_more
from .problem import Problem
from .steps import State, Step

DIVE = 16  # configurations per step for the depth-first search; see docs/adr/0026-beyond-simulation.md


@dataclass(frozen=True)
class SearchResult:
    """The result of a linearizability search.

    Attributes:
        order: a linearization of all answered steps, plus any unanswered steps that it needs; None if none exists.
        stuck_at: if no linearization exists, the step whose response no candidate order gets past.
    """

    order: list[Step] | None
    stuck_at: Step | None


class _Seen:
    """The visited search states. Among equivalent states, only those that no other dominates are kept."""

    def __init__(self) -> None:
        self.alike: defaultdict[tuple[int, int, State], list[Configuration]] = defaultdict(list)

    def admit(self, configuration: Configuration) -> bool:
        """Add a search state; return False if a state that dominates it was already visited."""
        alike = self.alike[configuration.key]
        if any(uses_no_more(other.used, configuration.used) for other in alike):
            return False
        alike[:] = [other for other in alike if not uses_no_more(configuration.used, other.used)]
        alike.append(configuration)
        return True


class Search:
    """A search for a linearization; call `run` once. The depth-first phase may visit `dive` states per operation."""

    def __init__(self, problem: Problem, budget: Budget, dive: int = DIVE) -> None:
        self._budget = budget
        self._dive_for = dive
        self._moves = Moves(problem, budget)
        self._count = len(problem.known)
        self._stuck_at: Step | None = None

    def run(self) -> SearchResult:
        """Search for a valid linearization of the operations.

        Raises:
            OutOfBudget: no order was found within the limits, and untested ones remain.
        """
        self._stuck_at = self._moves.hopeless()
        if self._stuck_at is not None:
            return SearchResult(None, self._stuck_at)
        return self._dive() or self._sweep()

    def _dive(self) -> SearchResult | None:
        """Search depth-first, trying the most urgent operation first; return None if that takes too long.

        Most histories are linearizable in many ways, so this finds a valid order while visiting few configurations.
        """
        limit = self._budget.spent + self._dive_for * self._count
        seen = _Seen()
        path: list[Iterator[Configuration]] = [iter([self._moves.beginning()])]
        while path:
            configuration = next(path[-1], None)
            if configuration is None:
                path.pop()
            elif seen.admit(configuration):
                if configuration.count == self._count:
                    return SearchResult(configuration.order(), None)
                if self._budget.spent >= limit:
                    return None
                path.append(self._look(configuration))
        return SearchResult(None, self._stuck_at)

    def _sweep(self) -> SearchResult:
        """Search breadth-first: visit all configurations, those with fewer linearized steps first.

        This way, all paths to a configuration are known when it is visited, and only those with the fewest unknown
        steps count. A depth-first search would visit it again and again, each time with slightly fewer unknown steps.
        """
        waiting: defaultdict[int, _Seen] = defaultdict(_Seen)
        beginning = self._moves.beginning()
        waiting[beginning.count].admit(beginning)
        for count in range(self._count):
            for alike in waiting.pop(count, _Seen()).alike.values():
                for configuration in alike:
                    for following in self._look(configuration):
                        waiting[following.count].admit(following)
        for alike in waiting[self._count].alike.values():
            return SearchResult(alike[0].order(), None)
        return SearchResult(None, self._stuck_at)

    def _look(self, configuration: Configuration) -> Iterator[Configuration]:
        self._budget.spend()
        due = min((self._moves.steps[index] for index in configuration.possible), key=lambda step: step.end)
        if self._stuck_at is None or due.end > self._stuck_at.end:
            self._stuck_at = due
        return self._moves.after(configuration)
