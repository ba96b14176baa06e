"""Checks a run's history: it must be linearizable (contract C3), and stale reads must be no older than reported."""

from __future__ import annotations

from collections.abc import Sequence

from raft.config import Config
from transport_sim.faults.injector import MAX_PAUSE_US
from transport_sim.histories.budget import Budget, OutOfBudget
from transport_sim.histories.models import problem_of
from transport_sim.histories.operation import CAS, DELETE, GET, Operation
from transport_sim.histories.search import Search
from transport_sim.world.checker_state import InvariantError

MAX_CONFIGURATIONS = 20_000
"""Search budget per key; a key that exceeds it is undecided."""

MAX_MESSAGE_DELAY_S = 0.2
"""Maximum network delay, in addition to the part that is proportional to the election timeout."""


def judge(operations: Sequence[Operation], model: str, allowance_s: float) -> int:
    """Check a history, key by key.

    Args:
        allowance_s: seconds by which stale reads may be older than they report.

    Returns:
        The number of keys that could not be decided within `MAX_CONFIGURATIONS`.

    Raises:
        InvariantError: no order explains the history of a key.
    """
    by_key: dict[str, list[Operation]] = {}
    for operation in operations:
        by_key.setdefault(operation.key, []).append(operation)
    undecided = 0
    for key in sorted(by_key):
        search = Search(problem_of(by_key[key], model, allowance_s), Budget(MAX_CONFIGURATIONS))
        try:
            outcome = search.run()
        except OutOfBudget:
            undecided += 1
            continue
        if outcome.order is None:
            assert outcome.stuck_at is not None
            raise InvariantError("C3", _explanation(key, model, by_key[key], outcome.stuck_at.operation))
    return undecided


def _explanation(key: str, model: str, operations: Sequence[Operation], stuck: Operation) -> str:
    return (
        f"the {len(operations)} operations on key {key!r} ({model}) are not linearizable: "
        f"every order fails at {shown(stuck)}"
    )


def shown(operation: Operation) -> str:
    """Return a readable description of an operation."""
    asked = [] if operation.op in (GET, DELETE) else [repr(operation.value)]
    if operation.op == CAS:
        asked.insert(0, repr(operation.expected))
    end = "…" if operation.end is None else f"{operation.end:.6f}"
    returned = "" if operation.end is None else f" = {operation.result!r}"
    strength = "" if operation.consistency == "linearizable" else f"{operation.consistency} "
    age = "" if operation.age is None else f", at most {operation.age:g} s old"
    call = f"{strength}{operation.op}({', '.join(asked)}){returned}"
    return f"{call} of process {operation.process} ({operation.start:.6f} to {end} s{age})"


def allowance_s(config: Config) -> float:
    """Return the number of seconds by which a stale read may exceed its reported age.

    A follower measures the age from the time when it handles a heartbeat, which may have been delayed by the network or
    a pause. The heartbeat may also come from a leader that was deposed within the last election timeout. `ages.py`
    checks the reported staleness without these effects.
    """
    unnoticed_ms = config.election_timeout_ms
    late_ms = config.election_timeout_ms  # lease attacks delay by 3/4 of this; clocks jump back by 1/4
    return (unnoticed_ms + late_ms) / 1000 + 2 * MAX_PAUSE_US / 1e6 + MAX_MESSAGE_DELAY_S
