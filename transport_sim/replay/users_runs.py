"""Shrinks failing runs of users' state machines, and describes the minimal run."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from quorate.transport_sim.cluster import place_of
from quorate.transport_sim.hash_seed_check import PLACE
from quorate.transport_sim.result import Result
from quorate.transport_sim.simulation import Simulation
from quorate.transport_sim.traces.recording import Line
from quorate.transport_sim.traces.story import story
from quorate.transport_sim.user_test import UserTest
from quorate.transport_sim.workers import NoAnswer, Workers

from .replaying import Recipe
from .shrinking import FIRST_RUN_TIMEOUT_S, NothingToShrink, Shrunk, Trial, search

SHRINKING_S = 60.0

MAX_REPLAY_LENGTH = 1000
"""A longer replay expression is printed without its keys."""


@dataclass(frozen=True)
class UsersRecipe(Recipe):
    """The settings of a run with a user's machine or clients.

    Attributes:
        user_test: the machine, the clients and the conditions.
        second_process, workloads: see `Simulation`.
    """

    user_test: UserTest = UserTest()
    second_process: bool = True
    workloads: tuple[Any, ...] = ()

    def simulation(self, trace: Callable[[Line], None] | None = None, **more: Any) -> Simulation:
        more |= vars(self.user_test)
        return super().simulation(trace, second_process=self.second_process, workloads=self.workloads, **more)


@dataclass(frozen=True)
class SmallRun:
    """The smallest run found that still fails. `str()` describes it event by event.

    Attributes:
        shrunk: the run's size before and after shrinking.
        message: the violation.
        story: a description of the run, one line per event.
        replay: the Python expression that repeats the run.
    """

    shrunk: Shrunk
    message: str
    story: tuple[str, ...]
    replay: str

    def __str__(self) -> str:
        before, after = self.shrunk.before, self.shrunk.after
        size = (
            f"{self.shrunk.decisions_after} of {self.shrunk.decisions_before} commands and faults are left after "
            f"{self.shrunk.runs} runs, with {after.nodes} of {before.nodes} members"
        )
        replay = self.replay
        if len(replay) > MAX_REPLAY_LENGTH:
            replay = f"{replay.partition('only=[')[0]}only=[…]).run(), abridged; see the `replay` attribute"
        unfinished = "" if self.shrunk.complete else "\nThe search timed out; a longer one may find a smaller run."
        return "\n".join([f"{size}:", *self.story, self.message, f"replay: {replay}"]) + unfinished


def shrink(simulation: Simulation, seconds: float = SHRINKING_S, jobs: int | None = None) -> SmallRun:
    """Reduce a failing run of a user's state machine to the fewest members, faults and commands that reproduce it.

        print(shrink(Simulation(7, machine=Account, clients=[spend, spend])))

    Candidates run in forks of this process, except on macOS, where they run in this process.

    Args:
        simulation: the failing run, which need not have been run yet.
        seconds: time limit of the search.
        jobs: number of parallel runs; defaults to one per core.

    Raises:
        NothingToShrink: the run does not fail.
    """
    recipe = UsersRecipe(**simulation.settings)
    with Workers(_run, jobs or os.cpu_count() or 1, FIRST_RUN_TIMEOUT_S, fork=True) as forks:
        first = next(forks.answers([recipe]))
        if not isinstance(first, NoAnswer) and first.broken is not None:
            # Unless the failure came from the hash seed check, skip the second process in the many candidate runs.
            recipe = replace(recipe, second_process=first.broken[1] == PLACE)
        found = search(recipe, forks, seconds, lambda runs, left: None)
    with Workers(_describe, 1, fork=True) as fork:
        described = next(fork.answers([found.after]))
    if isinstance(described, NoAnswer):
        raise NothingToShrink(f"the smallest run cannot be reproduced: {described.why}")
    message, lines, replay = described
    return SmallRun(found, message, tuple(lines), replay)


def _run(recipe: Recipe) -> Trial:
    simulation = recipe.simulation()
    result = simulation.run()
    return Trial(_broken(result), result.events, tuple(simulation.decisions))


def _broken(result: Result) -> tuple[str, str | None] | None:
    """Return what identifies a failure: the condition, and where the user's code raised it."""
    violation = result.violation
    if violation is None:
        return None
    cause: Any = violation.cause
    return violation.invariant, violation.place if cause is None else place_of(cause)


def _describe(recipe: Recipe) -> tuple[str, list[str], str]:
    lines: list[Line] = []
    simulation = recipe.simulation(lines.append)
    result = simulation.run()
    events = story(lines) if simulation.service is None else simulation.service.story
    return "" if result.violation is None else result.violation.message, events, result.replay
