"""Checks whether a history is linearizable: each operation takes effect at one moment between its start and its end.

Each key is checked separately: a history is linearizable if every key's subhistory is (Herlihy and Wing 1990,
locality).
"""

from __future__ import annotations

import math
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from .budget import Budget, OutOfBudget
from .explanation import Explainer, Explanation
from .models import problem_of
from .operation import Operation
from .search import Search
from .validation import validate

FIRST_TRY = 20_000  # initial budget per key, in search configurations (about a second); larger budgets come later
LOCATING = 50_000  # budget for locating the first non-linearizable response: about two more searches
LOCATING_TIMES = 3  # that budget also grows by this multiple of the configurations that the verdict took


@dataclass(frozen=True)
class KeyVerdict:
    """The result of the linearizability check for one key.

    Attributes:
        operations: number of operations on the key.
        linearizable: whether those operations are linearizable; None if undecided.
        configurations: number of search states that the last search visited.
        order: an order that explains all results, if there is one.
        stuck_at: if there is no such order, the operation at which every order fails.
    """

    key: str
    operations: int
    linearizable: bool | None
    configurations: int
    order: list[Operation]
    stuck_at: Operation | None


@dataclass(frozen=True)
class Verdict:
    """The result of the linearizability check for a whole history.

    Attributes:
        keys: the verdict for each key, sorted by key.
        seconds: duration of the check.
        explanation: why the first failing key is not linearizable; None if no key fails.
    """

    keys: list[KeyVerdict]
    seconds: float
    explanation: Explanation | None

    @property
    def linearizable(self) -> bool | None:
        """Whether the whole history is linearizable: False if any key is not, else None if any is undecided."""
        if any(key.linearizable is False for key in self.keys):
            return False
        return None if any(key.linearizable is None for key in self.keys) else True

    @property
    def operations(self) -> int:
        """Number of operations."""
        return sum(key.operations for key in self.keys)

    @property
    def configurations(self) -> int:
        """Total states visited in each key's last search, excluding the search for an explanation."""
        return sum(key.configurations for key in self.keys)

    @property
    def violated(self) -> list[str]:
        """The keys that are not linearizable."""
        return [key.key for key in self.keys if key.linearizable is False]

    @property
    def undecided(self) -> list[str]:
        """The keys whose linearizability could not be decided within the time limit."""
        return [key.key for key in self.keys if key.linearizable is None]

    def as_object(self) -> dict[str, Any]:
        """Return the verdict as a JSON object."""
        return {
            "linearizable": self.linearizable,
            "operations": self.operations,
            "keys": len(self.keys),
            "configurations": self.configurations,
            "seconds": round(self.seconds, 3),
            "violated": self.violated,
            "undecided": self.undecided,
            "key": self.violated[0] if self.violated else None,
            "explanation": None if self.explanation is None else self.explanation.as_object(),
        }


def check(operations: Sequence[Operation], model: str, seconds: float = 60.0, allowance_s: float = 0.0) -> Verdict:
    """Check whether a history is linearizable, and explain why not.

    Lease reads must be linearizable like all others. A stale read may return a value from as early as its start time
    minus its reported age, but must see the same write order as all other operations.

    Args:
        operations: the history.
        model: one of `MODELS`, see `validation`.
        seconds: time limit, above 0. It does not affect verdicts that are reached in time, but explanations may be
            worse on a slow machine.
        allowance_s: seconds by which a stale read may be older than its reported age, to allow for heartbeat latency.

    Raises:
        UnknownModel: there is no such model.
        InvalidHistory: the operations are not a valid history of the model.
    """
    validate(operations, model)
    begun = time.monotonic()
    deadline = begun + seconds
    by_key: dict[str, list[Operation]] = {}
    for operation in operations:
        by_key.setdefault(operation.key, []).append(operation)
    verdicts = {}
    for key in sorted(by_key):
        budget = Budget(FIRST_TRY if len(by_key) > 1 else math.inf, deadline)
        verdicts[key] = _check_key(key, by_key[key], model, allowance_s, budget)
    hard = [key for key in sorted(by_key) if verdicts[key].linearizable is None]
    for index, key in enumerate(hard):
        share = (deadline - time.monotonic()) / (len(hard) - index)
        if share > 0:
            budget = Budget(deadline=time.monotonic() + share)
            verdicts[key] = _check_key(key, by_key[key], model, allowance_s, budget)
    explanation = None
    stuck = next((verdict for verdict in verdicts.values() if verdict.stuck_at is not None), None)
    if stuck is not None and stuck.stuck_at is not None:
        explainer = Explainer(by_key[stuck.key], model, allowance_s, stuck.stuck_at)
        budget = Budget(LOCATING + LOCATING_TIMES * stuck.configurations, deadline)
        explanation = explainer.explain(budget, deadline)
    return Verdict(list(verdicts.values()), time.monotonic() - begun, explanation)


def _check_key(key: str, operations: list[Operation], model: str, allowance_s: float, budget: Budget) -> KeyVerdict:
    try:
        outcome = Search(problem_of(operations, model, allowance_s), budget).run()
    except OutOfBudget:
        return KeyVerdict(key, len(operations), None, budget.spent, [], None)
    if outcome.order is None:
        assert outcome.stuck_at is not None
        return KeyVerdict(key, len(operations), False, budget.spent, [], outcome.stuck_at.operation)
    return KeyVerdict(key, len(operations), True, budget.spent, [step.operation for step in outcome.order], None)
