"""The configurations of a search, and the moves between them.

A configuration is the set of steps taken so far, and the resulting state. The next step must have begun before the
earliest response among the remaining steps (Wing and Gong 1993). There are many such orders, and most need not be
tried. Each of these shortcuts discards a solution only if another solution remains:

1. *Reads at once.* A step that accepts the current state and leaves it unchanged is taken as soon as possible: nothing
   later depends on it, and everything that must precede it has been taken.
2. *Equal steps in order.* Among steps with the same precondition and effect, the one that ends first goes first: any
   other order could be swapped into this one.
3. *Unknown steps only where needed.* An unknown (unanswered) step has no end time, so it can be moved later, up to the
   first step that depends on it; if none does, it can be removed. So unknown steps are taken only in a chain right
   before a known step that would otherwise be impossible or produce a different state. Among equal ones, the one that
   began first goes first. A count for each kind then identifies which of them were taken.
4. *Fewer are better.* Of two configurations with the same steps and the same state, the one that has used at least
   as many unknown steps of each kind is dropped.
5. *Unseen writes together.* Unless some step excludes a particular state, a write that is never observed can be taken
   right before the write that replaces it. So all such writes that are possible are taken together with the next blind
   write.
6. *Last chances.* The search never leaves a state that some step still needs, unless another step can restore it
   (`pruning`).
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from operator import le

from .budget import Budget
from .problem import Problem
from .steps import ABSENT, EXTEND, KEEP, SET, UNSEEN, State, Step, UnknownSteps, Used


class Configuration:
    """A state of the linearizability search: the operations (*steps*) linearized so far, and the resulting value.

    *Known* steps have a response; *unknown* steps do not.

    Attributes:
        first: the index of the first answered step that is not yet linearized.
        mask: a bit set of the linearized steps from `first` on; bit 0, for `first`, is never set.
        state: the resulting state.
        used: number of unanswered steps linearized so far, by kind.
        before: the previous configuration.
        taken: the steps linearized since `before`.
        possible: the answered steps that can be linearized next.
        until: the earliest end time among the remaining answered steps.
    """

    __slots__ = ("before", "first", "mask", "possible", "state", "taken", "until", "used")

    def __init__(self, before: Configuration | None, state: State, used: Used) -> None:
        self.before = before
        self.state = state
        self.used = used
        self.first: int = 0 if before is None else before.first
        self.mask: int = 0 if before is None else before.mask
        self.taken: list[Step] = []
        self.possible: list[int] = []
        self.until = math.inf

    @property
    def key(self) -> tuple[int, int, State]:
        """The identity of this search state, ignoring which unanswered operations it has linearized."""
        return self.first, self.mask, self.state

    @property
    def count(self) -> int:
        """The number of answered operations linearized so far."""
        return self.first + self.mask.bit_count()

    def order(self) -> list[Step]:
        """Return the linearized operations, in order."""
        parts = []
        at: Configuration | None = self
        while at is not None:
            parts.append(at.taken)
            at = at.before
        return [step for part in reversed(parts) for step in part]


class Moves:
    """Generates the successors of each state in a linearizability search.

    Indexes refer to `steps`: the answered operations, sorted by call time.
    """

    def __init__(self, problem: Problem, budget: Budget) -> None:
        self.steps = sorted(problem.known, key=lambda step: (step.call, step.end, step.operation.line))
        # Separate lists of the steps' attributes, because the search reads them millions of times.
        self._calls = [step.call for step in self.steps]
        self._ends = [step.end for step in self.steps]
        self._urgency = [(step.end, index) for index, step in enumerate(self.steps)]
        self._budget = budget
        self._extended = problem.extended
        self._commutes = problem.commutes
        self._within = problem.within
        self._leads = problem.leads
        index_of = {id(step): index for index, step in enumerate(self.steps)}
        self._follows = [-1 if step.follows is None else index_of[id(step.follows)] for step in self.steps]
        self._kinds = _kinds(self.steps)
        self._unknown = UnknownSteps(problem.unknown)
        self._pruning = problem.pruning(self.steps, self._unknown)
        excluding = [step for step in self.steps if step.excluded]
        self._excludes = bool(excluding)
        self._excludes_seen = any(step.finds != frozenset((ABSENT,)) for step in excluding)
        self._chaining: dict[State, bool] = {}  # state -> whether an unknown step can follow one that produced it

    def hopeless(self) -> Step | None:
        """Return the first operation, in response order, that provably cannot be linearized, or None."""
        return self._pruning.first_impossible_step()

    def beginning(self) -> Configuration:
        """Return the initial search state, with only the reads that can go first already linearized."""
        configuration = Configuration(None, ABSENT, self._unknown.none_used)
        self._take(configuration, [])
        return configuration

    def after(self, configuration: Configuration) -> Iterator[Configuration]:
        """Yield the successor search states: first those that enable a waiting read, then by operation end time."""
        state, used, first, mask = configuration.state, configuration.used, configuration.first, configuration.mask
        able: list[tuple[int, State]] = []  # the steps that can come next, and their resulting states
        wanting: list[int] = []
        tried = set()
        for index in sorted(configuration.possible, key=self._urgency.__getitem__):
            kind = self._kinds[index]
            if kind in tried:
                continue
            tried.add(kind)
            step = self.steps[index]
            if step.accepts(state):
                able.append((index, self._left_by(step, state)))
            if not step.accepts(state) or (step.effect == EXTEND and not self._commutes):
                wanting.append(index)
        goals = _goals([self.steps[index] for index in wanting])
        for index, left in sorted(able, key=lambda each: not self._leads(each[1], goals)):
            if not self._pruning.lose(state, index, left, used, first, mask):
                yield self._moved(configuration, (), index, left, used)
        if wanting and used:
            yield from self._after_unknown(configuration, wanting)

    def _take(self, configuration: Configuration, steps: list[int]) -> None:
        """Linearize answered operations, and then every read that they enable."""
        while True:
            for index in steps:
                configuration.mask |= 1 << (index - configuration.first)
                configuration.taken.append(self.steps[index])
            taken = (~configuration.mask & (configuration.mask + 1)).bit_length() - 1
            configuration.first += taken
            configuration.mask >>= taken
            self._look_ahead(configuration)
            state = configuration.state
            steps = [
                index
                for index in configuration.possible
                if self.steps[index].effect == KEEP and self.steps[index].accepts(state)
            ]
            if not steps:
                return

    def _look_ahead(self, configuration: Configuration) -> None:
        """Find the answered operations that can be linearized next: those that began before any remaining one ended."""
        calls, ends, follows, count = self._calls, self._ends, self._follows, len(self.steps)
        first, mask = configuration.first, configuration.mask
        possible = []
        until = math.inf
        rest = ~mask
        while (index := first + (rest & -rest).bit_length() - 1) < count and calls[index] <= until:
            if ends[index] < until:
                until = ends[index]
            before = follows[index] - first
            if before < 0 or mask >> before & 1:
                possible.append(index)
            rest &= rest - 1
        configuration.possible = possible
        configuration.until = until

    def _moved(
        self, before: Configuration, chain: tuple[Step, ...], index: int, state: State, used: Used
    ) -> Configuration:
        """Return the search state after some unanswered operations and one answered one, which produce `state`."""
        configuration = Configuration(before, state, used)
        configuration.taken.extend(chain)
        steps = [index]
        if self.steps[index].is_blind and not self._excludes:
            steps = [other for other in before.possible if other != index and self._is_unseen_write(other)] + steps
        self._take(configuration, steps)
        return configuration

    def _is_unseen_write(self, index: int) -> bool:
        step = self.steps[index]
        return step.is_blind and step.argument == UNSEEN

    def _left_by(self, step: Step, state: State) -> State:
        if step.effect == EXTEND:
            return self._extended(state, step.argument)
        return step.argument if step.effect == SET else state

    def _after_unknown(self, configuration: Configuration, wanting: list[int]) -> Iterator[Configuration]:
        """Yield the search states reached by unanswered operations followed by an answered one that may need them."""
        steps = [self.steps[index] for index in wanting]
        goals = _goals(steps)
        anywhere = any(step.effect == EXTEND for step in steps)  # such a step changes every state
        fewest = {configuration.state: [configuration.used]}
        chains: list[tuple[tuple[Step, ...], State, Used]] = [((), configuration.state, configuration.used)]
        for chain, found, spent in chains:  # the list grows during the loop: short chains come first
            for step, kind in self._unknown.possible(spent, configuration.until, not chain):
                state = self._left_by(step, found)
                if not step.accepts(found) or (state == UNSEEN and not self._excludes):
                    continue
                used = (*spent[:kind], spent[kind] + 1, *spent[kind + 1 :])
                alike = fewest.setdefault(state, [])
                if any(uses_no_more(other, used) for other in alike):
                    continue
                is_wanted = self._is_wanted(state, goals, steps)
                may_go_on = self._chains_on(state) and (anywhere or self._within(state, goals))
                if not is_wanted and not may_go_on:
                    continue
                alike.append(used)
                self._budget.spend()
                longer = (*chain, step)
                if may_go_on:
                    chains.append((longer, state, used))
                for index, last in zip(wanting, steps, strict=True):
                    if last.accepts(state) and not self._is_redundant(configuration, state, index, used):
                        yield self._moved(configuration, longer, index, self._left_by(last, state), used)

    def _is_wanted(self, state: State, goals: frozenset[State], wanting: list[Step]) -> bool:
        """Whether a waiting operation needs this value, which a sequence of unanswered operations produced."""
        return state in goals or any(
            step.accepts(state)
            if step.excluded
            else step.effect == EXTEND and (self._excludes_seen or self._extended(state, step.argument) != UNSEEN)
            for step in wanting
        )

    def _chains_on(self, state: State) -> bool:
        """Whether another unanswered operation can follow the unanswered one that produced `state`."""
        does = self._chaining.get(state)
        if does is None:
            does = self._chaining[state] = any(
                step.accepts(state) and self._left_by(step, state) not in (state, UNSEEN)
                for step in self._unknown.dependent
            )
        return does

    def _is_redundant(self, configuration: Configuration, found: State, index: int, used: Used) -> bool:
        """Whether an answered operation gains nothing from following the unanswered ones that produced `found`."""
        step = self.steps[index]
        left = self._left_by(step, found)
        if step.effect == EXTEND and left == UNSEEN and not self._excludes_seen:
            return True  # the step reaches the same or an equivalent state without the unknown steps
        first, mask = configuration.first, configuration.mask
        return any(
            self._pruning.lose(before, index, left, used, first, mask) for before in (configuration.state, found)
        )


def uses_no_more(one: Used, other: Used) -> bool:
    """Whether `one` has linearized no more unanswered operations of any kind than `other`."""
    return all(map(le, one, other))


def _kinds(steps: list[Step]) -> list[object]:
    """Group interchangeable steps: return each step's kind, which is unique if the step is not interchangeable.

    A step is not interchangeable if its process started another operation at the exact time the step ended.
    """
    followed = {id(step.follows) for step in steps}
    return [(step.kind, index) if id(step) in followed else step.kind for index, step in enumerate(steps)]


def _goals(steps: list[Step]) -> frozenset[State]:
    """Return the states that at least one of the steps requires."""
    return frozenset(state for step in steps if step.finds is not None and not step.excluded for state in step.finds)
