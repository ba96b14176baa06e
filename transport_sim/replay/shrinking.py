"""Shrinking: finds the fewest members, fault kinds and individual decisions that still reproduce a violation.

Every fault and every command of a run is a decision with a key (`DecisionLog`), and a run can be restricted to some
of them. Delta debugging finds the necessary ones (Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing
Input", IEEE TSE 2002): it removes smaller and smaller parts, as long as the same violation still occurs.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from time import monotonic
from typing import Any

from quorate.transport_sim.workers import NoAnswer, TimeIsUpError, Workers

from .replaying import Recipe

FIRST_RUN_TIMEOUT_S = 600
"""Time limit for the run to be shrunk, in seconds of real time."""

OTHER_SEEDS = 8
"""Number of other seeds to try with fewer members, if the same seed does not break the promise."""

MIN_RUN_TIMEOUT_S = 10
RUN_TIMEOUT_FACTOR = 20
"""Later runs time out after this multiple of the first run's duration, but not before `MIN_RUN_TIMEOUT_S`."""


class NothingToShrink(Exception):
    """The run cannot be shrunk: it has no violation, or does not terminate."""


@dataclass(frozen=True)
class Trial:
    """The result of running one candidate while shrinking a failing run.

    Attributes:
        broken: the violated contract id, or None if the run passed. For an exception, it also holds the exception's
            type and source location.
        keys: the decisions that took effect before the cluster was healed.
    """

    broken: tuple[str, str | None] | None
    events: int
    keys: tuple[str, ...]


@dataclass(frozen=True)
class Shrunk:
    """The result of shrinking a failing run to a smaller one.

    Attributes:
        before, after: the original run and the smallest one found.
        events_before, events_after, decisions_before, decisions_after, kinds_before, kinds_after: the number of events
            and decisions in each, and the number of kinds of decisions.
        runs: number of runs that were tried.
        complete: whether every remaining decision is necessary; False if the time ran out.
    """

    promise: str
    before: Recipe
    after: Recipe
    events_before: int
    events_after: int
    decisions_before: int
    decisions_after: int
    kinds_before: int
    kinds_after: int
    runs: int
    complete: bool


class _Search:
    """The search for a smaller run. `recipe` and `trial` describe the smallest failing run so far."""

    def __init__(
        self,
        recipe: Recipe,
        trial: Trial,
        workers: Workers[Recipe, Trial],
        until: float,
        progress: Callable[[int, int], None],
    ) -> None:
        self.recipe = recipe
        self.trial = trial
        self.runs = 1
        self._workers = workers
        self._until = until
        self._progress = progress

    def shrink(self) -> None:
        """Reduce the run as far as possible.

        Raises:
            TimeIsUpError: the deadline has passed.
        """
        self._shrink_setting()
        self._remove_kinds()
        self._minimize()
        while self._shrink_setting():  # with fewer decisions, fewer members may suffice, and vice versa
            self._minimize()

    def _take_first(self, candidates: Sequence[Recipe], may_diverge: bool = False) -> int | None:
        """Adopt the first candidate that reproduces the violation; return its index, or None.

        Candidates that hang or crash are skipped: they may show another bug.

        Args:
            candidates: the candidates, smallest first.
            may_diverge: whether candidates may diverge from the current run; if so, a candidate is also skipped when
                its run turns out larger than the current run.
        """
        for index, trial in enumerate(self._workers.answers(candidates, self._until)):
            self.runs += 1
            if (
                isinstance(trial, Trial)
                and trial.broken == self.trial.broken
                and not (may_diverge and _is_larger(trial, self.trial))
            ):
                self.recipe, self.trial = candidates[index], trial
                self._progress(self.runs, len(self.trial.keys))
                return index
            self._progress(self.runs, len(self.trial.keys))
        return None

    def _takes(self, **changes: Any) -> bool:
        """Adopt the changed settings if the run reproduces the violation and is no larger; return True if so."""
        return self._take_first([replace(self.recipe, **changes)], may_diverge=True) is not None

    def _shrink_setting(self) -> bool:
        """Reduce the members, the duration and the kinds of faults; return whether anything was reduced.

        Most of these candidates diverge from the current run, and inject different faults. They are still worth trying,
        because one that also fails saves testing many individual decisions.
        """
        before = self.recipe
        seeds = (before.seed, *range(OTHER_SEEDS)) if before.only is None else (before.seed,)
        smaller = [replace(before, nodes=nodes, seed=seed) for nodes in range(1, before.nodes) for seed in seeds]
        self._take_first(smaller, may_diverge=True)
        while self.recipe.seconds >= 1 and self._takes(seconds=self.recipe.seconds / 2):
            pass
        for kind in before.faults:
            self._takes(faults=tuple(other for other in self.recipe.faults if other != kind))
        return self.recipe != before

    def _remove_kinds(self) -> None:
        """Try removing all decisions of each kind. Unlike disabling that fault kind, this keeps the other decisions."""
        for kind in sorted({_kind(key) for key in self.trial.keys}):
            self._takes(only=tuple(key for key in self.trial.keys if _kind(key) != kind))

    def _minimize(self) -> None:
        """Delta-debug the run's decisions: remove chunks, halving the chunk size whenever none can be removed.

        After a success, the search continues after the removed part, because the parts before it were just found
        necessary. It ends when every single decision was tested since the last success.
        """
        keys = list(self.trial.keys)
        size = len(keys)
        while keys:
            begins = range(0, len(keys), size)
            rests = [keys[:begin] + keys[begin + size :] for begin in begins]
            taken = self._take_first([replace(self.recipe, only=tuple(rest)) for rest in rests])
            if taken is not None:
                # Decisions that the smaller run no longer reaches are unnecessary.
                reached = set(self.trial.keys)
                later_first = keys[begins[taken] + size :] + keys[: begins[taken]]
                keys = [key for key in later_first if key in reached]
                size = min(size, max(len(keys), 1))
            elif size == 1:
                break
            else:
                size = (size + 1) // 2


def shrink(recipe: Recipe, jobs: int, seconds: float, progress: Callable[[int, int], None]) -> Shrunk:
    """Find a smaller run with the same violation, or with the same error at the same source location.

    Args:
        recipe: the failing run.
        jobs: number of parallel runs; it does not affect the result unless the time runs out.
        seconds: time limit of the search, after the original run.
        progress: called with (runs so far, remaining decisions).

    Raises:
        NothingToShrink: the run has no violation.
    """
    with Workers(_run, jobs, FIRST_RUN_TIMEOUT_S) as workers:
        return search(recipe, workers, seconds, progress)


def search(
    recipe: Recipe, runner: Workers[Recipe, Trial], seconds: float, progress: Callable[[int, int], None]
) -> Shrunk:
    """Find a smaller run, see `shrink`; `runner` runs the candidates."""
    begin = monotonic()
    first = next(runner.answers([recipe]))
    if isinstance(first, NoAnswer):
        raise NothingToShrink(f"seed {recipe.seed} cannot be reproduced: {first.why}")
    if first.broken is None:
        raise NothingToShrink(f"seed {recipe.seed} violates no guarantee, so there is nothing to shrink")
    runner.timeout_s = max(MIN_RUN_TIMEOUT_S, RUN_TIMEOUT_FACTOR * (monotonic() - begin))
    search = _Search(recipe, first, runner, monotonic() + seconds, progress)
    try:
        search.shrink()
        complete = True
    except TimeIsUpError:
        complete = False
    return Shrunk(
        promise=first.broken[0],
        before=recipe,
        after=replace(search.recipe, only=tuple(sorted(search.trial.keys))),
        events_before=first.events,
        events_after=search.trial.events,
        decisions_before=len(first.keys),
        decisions_after=len(search.trial.keys),
        kinds_before=len({_kind(key) for key in first.keys}),
        kinds_after=len({_kind(key) for key in search.trial.keys}),
        runs=search.runs,
        complete=complete,
    )


def _is_larger(one: Trial, other: Trial) -> bool:
    return len(one.keys) > len(other.keys) or one.events > other.events


def _kind(key: str) -> str:
    return key.split(" ", 1)[0]


def _run(recipe: Recipe) -> Trial:
    simulation = recipe.simulation()
    result = simulation.run()
    violation = result.violation
    broken = None if violation is None else (violation.invariant, violation.place)
    return Trial(broken, result.events, tuple(simulation.decisions))
