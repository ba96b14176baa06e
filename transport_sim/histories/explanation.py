"""Explains why a history is not linearizable: the part that is consistent, and a few contradicting operations.

Every prefix of a linearizable history is linearizable, if operations without an answer by then count as unknown. So
there is a first response that makes the history non-linearizable, and bisection finds it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from .budget import Budget, OutOfBudget
from .core import Core, weakened
from .models import problem_of
from .operation import Operation
from .search import Search


@dataclass(frozen=True)
class Explanation:
    """The reason why the operations of one key are not linearizable.

    Attributes:
        operation: the first operation, in response order, that cannot be linearized.
        prefix: a valid order of the operations that were answered before `operation`.
        core: operations that contradict each other whatever the rest of the history does, sorted by start time.
        is_minimal: whether the core is known to be minimal; False if the search took too long. If even the search for
            `operation` took too long, the core is empty, `operation` is close to the contradiction, and `prefix` covers
            only the part that was found to be consistent.
    """

    operation: Operation
    prefix: list[Operation]
    core: list[Operation]
    is_minimal: bool

    def as_object(self) -> dict[str, Any]:
        """Return the explanation as a JSON object; line numbers identify the operations of the prefix."""
        return {
            "operation": _with_line(self.operation),
            "prefix": [operation.line for operation in self.prefix],
            "core": [_with_line(operation) for operation in self.core],
            "minimal": self.is_minimal,
        }


def _with_line(operation: Operation) -> dict[str, Any]:
    return {"line": operation.line, **operation.as_object()}


class Explainer:
    """Explains why the operations of one key are not linearizable.

    Args:
        operations: one key's history, which is well-formed but not linearizable.
        model: one of `MODELS`.
        allowance_s: as for `problem_of`.
        stuck_at: an answered operation that is probably close to the contradiction.
    """

    def __init__(self, operations: Sequence[Operation], model: str, allowance_s: float, stuck_at: Operation) -> None:
        self._operations = operations
        self._model = model
        self._allowance_s = allowance_s
        self._stuck_at = stuck_at
        self._answers = sorted(
            (each for each in operations if each.end is not None), key=lambda each: (each.end, each.line)
        )

    def explain(self, budget: Budget, deadline: float) -> Explanation:
        """Return the best explanation within the limits.

        Args:
            budget: the budget for finding the first response that cannot be linearized.
            deadline: when to stop the search for a core, as a `time.monotonic` value.
        """
        hint = self._answers.index(self._stuck_at) + 1
        good, bad = 0, len(self._answers)  # prefix lengths, in responses: `good` is linearizable, `bad` is not
        prefix: list[Operation] = []
        try:
            while bad - good > 1:
                middle = next((guess for guess in (hint, hint - 1) if good < guess < bad), (good + bad) // 2)
                order = self._order(self._until(middle), budget)
                if order is None:
                    bad = middle
                else:
                    good, prefix = middle, order
        except OutOfBudget:
            near = self._stuck_at if good < hint <= bad else self._answers[bad - 1]
            return Explanation(near, prefix, [], False)
        core = Core(self._until(bad), self._model, self._allowance_s, deadline)
        found = core.find(self._answers[:bad])
        return Explanation(self._answers[bad - 1], prefix, found, core.is_minimal)

    def _until(self, count: int) -> list[Operation]:
        """Return the history's prefix up to its first `count` responses, with the operations started by then."""
        answered = {id(each) for each in self._answers[:count]}
        last = self._answers[count - 1]
        assert last.end is not None
        begun = [each for each in self._operations if id(each) in answered or each.start <= last.end]
        return [each if id(each) in answered else weakened(each) for each in begun]

    def _order(self, operations: Sequence[Operation], budget: Budget) -> list[Operation] | None:
        order = Search(problem_of(operations, self._model, self._allowance_s), budget).run().order
        return None if order is None else [step.operation for step in order]
