"""Checks that a user's machine does not depend on the hash seed, and reports where it does.

All replicas of a run share one process, in which equal sets iterate in the same order. In a real cluster, the order may
differ between replicas.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from quorate.transport_sim.hash_seeds.comparison import Comparison, Difference
from quorate.transport_sim.hash_seeds.replay import APPLY, RESTART, Journal
from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.command_text import AROUND, differing, first_difference

PLACE = "hash seed"
"""Identifies this violation among those of a machine."""


class HashSeedCheck:
    """Detects a state machine's dependence on PYTHONHASHSEED by replaying a run's commands in a second process.

    Args:
        application: the machine under test; its commands are recorded from now on.
        make: the state machine's factory. Given a list of releases, the check uses the code in force; of a low-level
            machine, it uses the newest, which also implements the earlier versions.
    """

    def __init__(self, application: Application, make: Callable[[], Any] | Sequence[Callable[[], Any]]) -> None:
        self._application = application
        self._comparison = Comparison(make if isinstance(make, Sequence) else [make])
        self._journal = application.journal = Journal()

    @property
    def problem(self) -> str:
        """Why the machine cannot be checked; empty if it can."""
        return self._comparison.problem

    def check(self) -> None:
        """Replay the run in a process with another hash seed, and compare the outputs.

        Raises:
            InvariantError: the machine depends on the hash seed.
        """
        difference = self._comparison.difference(self._journal, self._application.states)
        if difference is not None:
            raise InvariantError("machine", self._message(difference), place=PLACE)

    def _message(self, difference: Difference) -> str:
        steps = self._journal.steps[: difference.step + 1]
        method, argument = steps[-1]
        number = sum(method == APPLY for method, _ in steps)
        is_switch = method == RESTART or method.endswith("change_release")
        step = "a switch of code" if is_switch else f"{method}({argument})"
        if method == APPLY:
            step = f"command {number}, {self._application.text_of(argument)},"
        if difference.is_state:
            detail = f"after {step} the snapshots {_first_mismatch(*difference.outputs)}"
        else:
            example = self._application.example
            one, other = differing(argument, (example, example), difference.outputs)
            detail = f"{step} returns {one} and {other}"
        return (
            f"{self._application.name} is not deterministic: the same commands give different results with "
            f"PYTHONHASHSEED={difference.hash_seeds[0]} and {difference.hash_seeds[1]}: {detail}. The usual cause is "
            "the order of a set, or `hash`: sort the set, or use a dict, which keeps its order"
        )


def _first_mismatch(one: bytes, other: bytes) -> str:
    at = first_difference(one, other)
    begin = max(0, at - AROUND)
    shown = [snapshot[begin : at + AROUND] for snapshot in (one, other)]
    return f"differ at byte {at}: {shown[0]!r} and {shown[1]!r}"
