"""Translates one key's operations into a search problem, according to the model."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Sequence
from functools import cache, partial
from typing import Any

from .operation import ADD, APPEND, CAS, DELETE, GET, PUT, Operation, frozen
from .problem import Problem
from .pruning import CounterPruning, GrowingPruning, Pruning, RegisterPruning, WordPruning, Words
from .steps import ABSENT, EXTEND, KEEP, SET, UNSEEN, State, Step
from .validation import COUNTER, KV, LIST, REGISTER, in_order

NOWHERE: frozenset[State] = frozenset()  # the accepted states of a read that can never succeed
_NEVER_APPENDED = 0  # the letter that stands for any list element that was never appended


def problem_of(operations: Iterable[Operation], model: str, allowance_s: float = 0.0) -> Problem:
    """Convert one key's operations to a search problem whose solutions are their valid linearizations.

    A stale read may return a value from as early as its start time minus its age and the allowance, or from any earlier
    time if its age is unknown. It is therefore treated like a read that started that early. It must fit into the same
    order of writes that all other operations see.

    Args:
        operations: valid operations of one key.
        model: one of `MODELS`.
        allowance_s: seconds by which a stale read may be older than its reported age, to allow for heartbeat latency.
    """
    informative = [each for each in operations if each.end is not None or each.op != GET]
    problem = _MODELS[model](informative)
    for step in problem.known:
        operation = step.operation
        if operation.is_stale:
            step.call = -math.inf if operation.age is None else operation.start - operation.age - allowance_s
    _tie(problem.known)
    return problem


def _tie(known: Sequence[Step]) -> None:
    """Preserve the order of a process's operations when one starts at the exact time the previous one ends.

    Between different processes, such operations count as concurrent: a coarse clock must not look like a bug.
    """
    steps = {id(step.operation): step for step in known}
    latest: dict[int, Step] = {}
    for operation in in_order(step.operation for step in known):
        step = steps[id(operation)]
        before = latest.get(operation.process)
        if before is not None and before.end == operation.start and not operation.is_stale:
            step.follows = before
        latest[operation.process] = step


def _split(
    steps: Sequence[Step], shows: Callable[[State], bool] = lambda argument: True
) -> tuple[list[Step], list[Step]]:
    """Split steps into answered and unanswered ones, dropping unanswered steps that cannot affect the verdict.

    Unknown steps that lead to `UNSEEN` can be removed from every solution; for those that extend, `shows` decides. No
    read observes the state they produce, so the later steps work just as well without them: they are blind, or extend
    the state further. This does not hold if some step accepts every state except one that can occur, as a failed cas
    does.
    """
    known = [step for step in steps if step.operation.end is not None]
    unknown = [step for step in steps if step.operation.end is None]
    if all(step.effect != EXTEND for step in steps):
        left = {step.argument for step in steps if step.effect == SET} | {ABSENT}
        known = [
            Step(step.operation, None, KEEP)
            if step.excluded and step.effect == KEEP and left.isdisjoint(step.finds or ())
            else step
            for step in known
        ]
    if not any(step.excluded for step in known):
        unknown = [
            step for step in unknown if (shows(step.argument) if step.effect == EXTEND else step.argument != UNSEEN)
        ]
    return known, unknown


def _is(state: State) -> frozenset[State]:
    return frozenset((state,))


def _step(operation: Operation, state: Callable[[Any], State]) -> Step:
    """Convert any operation except append and add to a search step; `state` converts values to states."""
    op, result = operation.op, operation.result
    if op == GET:
        return Step(operation, _is(state(result)), KEEP)
    if op == PUT:
        return Step(operation, None, SET, state(operation.value))
    if op == DELETE and result is None:
        return Step(operation, None, SET, ABSENT)
    if op == DELETE and result:
        return Step(operation, _is(ABSENT), SET, ABSENT, excluded=True)
    if op == DELETE:
        return Step(operation, _is(ABSENT), KEEP)
    if op != CAS:
        raise ValueError(f"unknown operation {op!r}")
    if result is False:
        return Step(operation, _is(state(operation.expected)), KEEP, excluded=True)
    return Step(operation, _is(state(operation.expected)), SET, state(operation.value))


def _distinguished(operations: Iterable[Operation]) -> list[Any]:
    """Return the values that some operation can tell apart from every other value."""
    values = [each.expected if each.op == CAS else each.result for each in operations if each.op in (GET, CAS)]
    return [value for value in values if value is not None]


def _register(operations: Sequence[Operation]) -> Problem:
    told = {frozen(value) for value in _distinguished(operations)}

    def state(value: Any) -> State:
        whole = frozen(value)
        return whole if whole is ABSENT or whole in told else UNSEEN

    steps = [_step(each, state) for each in operations]
    known, unknown = _split(steps)
    return Problem(
        known, unknown, extended=lambda found, argument: found, pruning=RegisterPruning, within=_by_cas(unknown)
    )


def _by_cas(unknown: Sequence[Step]) -> Callable[[State, frozenset[State]], bool]:
    """Return a predicate: whether unanswered cas operations, each reusable, can take a state to a goal state."""
    leading_to: dict[State, set[State]] = {}
    for step in unknown:
        leading_to.setdefault(step.argument, set()).update(step.finds or ())

    @cache
    def sources(goal: State) -> frozenset[State]:
        found, fresh = {goal}, [goal]
        while fresh:
            more = leading_to.get(fresh.pop(), set()) - found
            found |= more
            fresh += more
        return frozenset(found)

    return lambda state, goals: any(state in sources(goal) for goal in goals)


def _kv(operations: Sequence[Operation]) -> Problem:
    if all(each.op in (GET, APPEND) for each in operations):
        return _growing(operations, lambda value: value, lambda value: value)
    words = Words(_distinguished(operations))

    def state(value: Any) -> State:
        return ABSENT if value is None else words.state(value)

    steps = [Step(each, None, EXTEND, each.value) if each.op == APPEND else _step(each, state) for each in operations]
    known, unknown = _split(steps, words.hold)
    by_cas = _by_cas([step for step in unknown if step.effect == SET])
    extends = any(step.effect == EXTEND for step in unknown)
    sets = any(step.finds is not None for step in unknown)

    def within(state: State, goals: frozenset[State]) -> bool:
        if extends and (sets or state is ABSENT):
            return True
        if not extends:
            return by_cas(state, goals)
        return leads(state, goals)

    def leads(state: State, goals: frozenset[State]) -> bool:
        return state in goals or any(goal is not ABSENT and words.begins(goal, state) for goal in goals)

    pruning = partial(WordPruning, words=words)
    return Problem(known, unknown, words.extended, pruning, within=within, leads=leads)


def _list(operations: Sequence[Operation]) -> Problem:
    """Return the search problem for a list, treated as a string with one character per appended value."""
    letters: dict[State, str] = {}
    for each in operations:
        if each.op == APPEND:
            letters.setdefault(frozen(each.value), chr(_NEVER_APPENDED + 1 + len(letters)))

    def word(values: Any) -> str | None:
        return "".join(letters.get(frozen(value), chr(_NEVER_APPENDED)) for value in values) if values else None

    return _growing(operations, word, lambda value: letters[frozen(value)])


def _growing(operations: Sequence[Operation], read: Callable[[Any], str | None], part: Callable[[Any], str]) -> Problem:
    """Return the search problem for an append-only value: every read returns a prefix of the longest read."""
    reads = {id(each): read(each.result) for each in operations if each.op == GET}
    longest = max((word for word in reads.values() if word is not None), key=lambda word: (len(word), word), default="")
    words = Words([longest])

    def step(each: Operation) -> Step:
        if each.op == APPEND:
            return Step(each, None, EXTEND, part(each.value))
        word = reads[id(each)]
        if word is None:
            return Step(each, _is(ABSENT), KEEP)
        state = words.state(word)
        return Step(each, NOWHERE if state == UNSEEN else _is(state), KEEP)

    steps = [step(each) for each in operations]
    return Problem(*_split(steps, words.hold), words.extended, GrowingPruning)


def _counter(operations: Sequence[Operation]) -> Problem:
    def step(each: Operation) -> Step:
        if each.op == ADD and each.result is None:
            return Step(each, None, EXTEND, int(each.value))
        if each.op == ADD:
            total = int(each.result)
            return Step(each, _counted(total - int(each.value)), SET, total)
        return Step(each, _is(ABSENT) if each.result is None else _counted(int(each.result)), KEEP)

    def extended(found: State, argument: State) -> State:
        assert isinstance(argument, int)
        return argument + (found if isinstance(found, int) else 0)

    added = [int(each.value) for each in operations if each.op == ADD]
    in_doubt = [int(each.value) for each in operations if each.op == ADD and each.end is None]
    only_up, only_down = min(in_doubt, default=0) >= 0, max(in_doubt, default=0) <= 0

    def within(state: State, goals: frozenset[State]) -> bool:
        assert isinstance(state, int)
        totals = [goal for goal in goals if isinstance(goal, int)]
        return bool(totals) and (not only_up or state <= max(totals)) and (not only_down or state >= min(totals))

    pruning = CounterPruning if min(added, default=0) >= 0 else Pruning
    known, unknown = _split([step(each) for each in operations])
    return Problem(known, unknown, extended, pruning, commutes=True, within=within)


def _counted(total: int) -> frozenset[State]:
    """Return the states in which a counter reads as `total`; an absent counter reads as 0."""
    return frozenset((ABSENT, 0)) if total == 0 else _is(total)


_MODELS = {REGISTER: _register, KV: _kv, LIST: _list, COUNTER: _counter}
