"""Shrinks failing runs of users' state machines, and describes the minimal run."""

from __future__ import annotations

import math
import os
import pickle
from collections.abc import Callable
from dataclasses import dataclass, field, fields, replace
from functools import partial
from typing import Any

from quorate.system import children
from quorate.transport_sim.hash_seed_check import PLACE
from quorate.transport_sim.hash_seeds.comparison import PROCESSES
from quorate.transport_sim.result import Result
from quorate.transport_sim.simulation import Simulation
from quorate.transport_sim.traces.recording import Line
from quorate.transport_sim.traces.story import story
from quorate.transport_sim.user_test import UserTest
from quorate.transport_sim.workers import NoAnswer, Worker, Workers
from quorate.transport_sim.world.failures import place_of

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
        second_process: see `Simulation`.
    """

    user_test: UserTest = UserTest()
    second_process: bool = True

    def simulation(self, trace: Callable[[Line], None] | None = None, **more: Any) -> Simulation:
        more |= vars(self.user_test)
        return super().simulation(trace, second_process=self.second_process, **more)


@dataclass(frozen=True)
class _PackedRecipe(UsersRecipe):
    """A recipe that can be sent to a new interpreter. Each run there gets a fresh copy of the user's closures."""

    packed: bytes = field(default=b"", repr=False)  # `user_test`, pickled by value

    def __reduce__(self) -> tuple[Any, ...]:
        settings = {each.name: getattr(self, each.name) for each in fields(Recipe)}
        return _unpack, (self.packed, self.second_process, settings)


def _unpack(packed: bytes, second_process: bool, settings: dict[str, Any]) -> UsersRecipe:
    return UsersRecipe(**settings, user_test=pickle.loads(packed), second_process=second_process)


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

    Candidates run in forks of this process, or in new interpreters on macOS and Windows. If the failure does not
    reproduce in those, for example because it needs a patched name, they run in this process and have no timeout.

    Args:
        simulation: the failing run, which need not have been run yet.
        seconds: time limit of the search.
        jobs: number of parallel runs; defaults to one per core.

    Raises:
        NothingToShrink: the run does not fail.
    """
    recipe = UsersRecipe(**simulation.settings)
    if not children.FORK_IS_SAFE:
        recipe = _packed(recipe) or recipe
    with _workers(trial_of, recipe, jobs or os.cpu_count() or 1, FIRST_RUN_TIMEOUT_S) as workers:
        first = next(workers.answers([recipe]))
        if not isinstance(first, NoAnswer) and first.broken is not None:
            # Unless the failure came from the hash seed check, skip the second process in the many candidate runs.
            recipe = replace(recipe, second_process=first.broken[1] == PLACE)
        found = search(recipe, workers, seconds, lambda runs, left: None)
    with _workers(_describe, recipe, 1, math.inf) as workers:
        described = next(workers.answers([found.after]))
    if isinstance(described, NoAnswer):
        raise NothingToShrink(f"the smallest run cannot be reproduced: {described.why}")
    message, lines, replay = described
    return SmallRun(found, message, tuple(lines), replay)


def _packed(recipe: UsersRecipe) -> _PackedRecipe | None:
    """Pack a recipe for new interpreters; return None unless the run fails there as it does here."""
    from quorate.transport_sim.hash_seeds.by_value import dumps

    try:
        packed = _PackedRecipe(**vars(recipe), packed=dumps(recipe.user_test))
    except Exception:  # pickling a user's objects can raise anything
        return None
    with _workers(trial_of, packed, 1, FIRST_RUN_TIMEOUT_S) as workers:
        there = next(workers.answers([packed]))
    if isinstance(there, NoAnswer):
        if there.hangs:
            raise NothingToShrink(f"seed {recipe.seed} cannot be reproduced: {there.why}")
        return None
    if there.broken is None:
        return None
    # Whether a dependence on the hash seed shows here too is a matter of chance.
    return packed if there.broken[1] == PLACE or there.broken == trial_of(recipe).broken else None


def _workers[Answer](
    function: Callable[[Recipe], Answer], recipe: Recipe, jobs: int, timeout_s: float
) -> Workers[Recipe, Answer]:
    """Return workers for variants of a recipe. They all order sets in the same way, as forks do."""
    if not isinstance(recipe, _PackedRecipe):
        return Workers(function, jobs, timeout_s, fork=True)
    pinned = os.environ.get("PYTHONHASHSEED", "")
    new_worker = partial(Worker, quiet=True, hash_seed=int(pinned) if pinned.isdigit() else 0, import_main=False)
    return Workers(partial(_without_rotation, function), jobs, timeout_s, new_worker=new_worker)


def _without_rotation[Answer](function: Callable[[Recipe], Answer], recipe: Recipe) -> Answer:
    PROCESSES.is_paused = True
    return function(recipe)


def trial_of(recipe: Recipe) -> Trial:
    """Run a candidate of the search."""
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
    result = recipe.simulation(lines.append).run()
    return "" if result.violation is None else result.violation.message, story(lines), result.replay
