"""Explains why a history is not linearizable: the part that is consistent, and a few contradicting operations.

Every prefix of a linearizable history is linearizable, if operations without an answer by then count as unknown. So
there is a first response that makes the history non-linearizable, and bisection finds it.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from .budget import Budget, OutOfBudget
from .models import problem_of
from .operation import GET, Operation
from .search import Search

FEW = 8  # number of operations to try first: most contradictions are local
TRY = 20_000  # budget per attempt, in configurations; if it runs out, assume no contradiction
ALL_TRIES = 100_000  # total configurations for one core
ALL_TRIES_S = 5.0  # total time for one core in seconds, kept short because the verdict matters more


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


# Finds a few operations that contradict each other.
#
# An operation can be *weakened*: a read is removed, a write is treated as unanswered. A linearizable history stays
# linearizable. So if a history with weakened operations is still not linearizable, the remaining operations contradict
# each other, regardless of the weakened ones. (Removing writes instead could create false contradictions.)


class Core:
    """Finds a small set of operations that contradict each other, to explain a non-linearizable history.

    Args:
        operations: one key's history, which is well-formed but not linearizable.
        model: one of `MODELS`.
        allowance_s: as for `problem_of`.
        deadline: when to stop, as a `time.monotonic` value.

    Attributes:
        is_minimal: set by `find`; True if no further operation can be weakened, and no attempt timed out.
    """

    def __init__(self, operations: Sequence[Operation], model: str, allowance_s: float, deadline: float) -> None:
        self.is_minimal = True
        self._operations = operations
        self._model = model
        self._allowance_s = allowance_s
        self._deadline = min(deadline, time.monotonic() + ALL_TRIES_S)
        self._left = ALL_TRIES

    def find(self, answers: Sequence[Operation]) -> list[Operation]:
        """Return operations that contradict each other regardless of all others, sorted by start time.

        If there is no time left to search, all answered operations are returned.

        Args:
            answers: the answered operations sorted by end time. The last one is part of every contradiction: the
                history without it is linearizable.
        """
        culprit = answers[-1]
        reads = [each for each in answers[:-1] if each.op == GET]
        writes = [each for each in answers[:-1] if each.op != GET]
        # Shrink the reads first: with few reads there is little to explain, so a search with weakened writes is
        # cheaper.
        reads = self._shrunk(reads, [*writes, culprit])
        writes = self._shrunk(writes, [*reads, culprit])
        return sorted([*reads, *writes, culprit], key=lambda each: (each.start, each.line))

    def _shrunk(self, part: list[Operation], rest: list[Operation]) -> list[Operation]:
        """Return the operations in `part` that are needed to contradict `rest`.

        Tries the last few operations first, then twice as many, and so on. From these it then removes halves, then
        quarters, and so on.
        """
        size = FEW
        while size < len(part) and not self._is_contradiction([*part[-size:], *rest]):
            size *= 2
        part = part[-size:]
        size = len(part)
        while size:
            index = 0
            while index < len(part):
                fewer = part[:index] + part[index + size :]
                if self._is_contradiction([*fewer, *rest]):
                    part = fewer
                else:
                    index += size
            size = 0 if size == 1 else (min(size, len(part)) + 1) // 2
        return part

    def _is_contradiction(self, strong: Iterable[Operation]) -> bool:
        """Whether these operations conflict even if all others count as unanswered; False on timeout."""
        if self._left <= 0 or time.monotonic() >= self._deadline:
            self.is_minimal = False
            return False
        kept = {id(each) for each in strong}
        history = [each if id(each) in kept else weakened(each) for each in self._operations]
        budget = Budget(min(TRY, self._left), self._deadline)
        try:
            # Keep the depth-first phase short: it is good at finding valid orders, and a contradiction has none.
            return Search(problem_of(history, self._model, self._allowance_s), budget, dive=1).run().order is None
        except OutOfBudget:
            self.is_minimal = False
            return False
        finally:
            self._left -= budget.spent


def weakened(operation: Operation) -> Operation:
    """Return a copy of an operation with its response removed. An unanswered get constrains nothing."""
    return operation if operation.end is None else replace(operation, end=None, result=None)
