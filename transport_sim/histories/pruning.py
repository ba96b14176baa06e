"""Detects dead ends by comparing the states that are still needed with those that can still occur.

Otherwise the search often notices a wrong move only much later, when some read turns out to be impossible. A check at
each move costs little. It may miss a dead end, but must never report a false one.

The taken steps are given by two numbers, as in `search`: all steps below `first`, and those whose bits are set in
`mask`, which starts at `first`. A set of steps is therefore an integer, and two bitwise operations find the remaining
steps.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from .steps import ABSENT, EXTEND, SET, UNSEEN, State, Step, UnknownSteps, Used

NEVER = -math.inf


class Pruning:
    """Detects dead ends in the linearizability search, from the values that operations require and produce.

    This base class never prunes.
    """

    def __init__(self, known: Sequence[Step], unknown: UnknownSteps) -> None:
        self._known = known
        self._calls = [step.call for step in known]
        self._unknown = unknown
        self._needing: defaultdict[State, int] = defaultdict(int)  # state -> bit set of the steps that need it
        self._doing: defaultdict[tuple[int, State], int] = defaultdict(
            int
        )  # (effect, argument) -> bit set of the steps with that effect
        for index, step in enumerate(known):
            if step.finds is not None and not step.excluded:
                self._needing[self._need(step.finds)] |= 1 << index
            self._doing[step.effect, step.argument] |= 1 << index

    def _need(self, finds: frozenset[State]) -> State:
        """Return a step's precondition: the single state that it accepts, or the set if there are several."""
        return next(iter(finds)) if len(finds) == 1 else finds

    def first_impossible_step(self) -> Step | None:
        """Return the first operation, in response order, that can never be linearized, or None."""
        impossible = [
            step
            for step in self._known
            if step.finds is not None and not step.excluded and not self._can_begin(step.finds)
        ]
        return min(impossible, key=lambda step: (step.end, step.operation.line), default=None)

    def _can_begin(self, finds: frozenset[State]) -> bool:
        return bool(finds)

    def lose(self, before: State, index: int, after: State, used: Used, first: int, mask: int) -> bool:
        """Whether this move makes a value unreachable that a remaining operation still requires.

        Args:
            before: the current state.
            index: the index of the answered step that changes the state, possibly after some unanswered steps. This
                step does not count as linearized yet.
            after: the resulting state.
            used: number of unanswered steps linearized after the move, by kind.
            first: together with `mask`, the answered steps linearized so far; see the module docstring.
            mask: see `first`.
        """
        return False

    def _needed_by(self, state: State, index: int, first: int, mask: int) -> float:
        """Return the end time of the first remaining operation, other than `index`, that needs `state`, or `NEVER`."""
        needing = self._needing.get(state, 0) >> first & ~(mask | 1 << (index - first))
        return self._known[first + (needing & -needing).bit_length() - 1].end if needing else NEVER

    def _can_come(self, effect: int, argument: State, used: Used, first: int, mask: int, by: float) -> bool:
        """Whether an operation with this effect, not yet linearized, starts by time `by`."""
        in_time = (1 << max(0, bisect_right(self._calls, by) - first)) - 1
        is_known = self._doing.get((effect, argument), 0) >> first & ~mask & in_time != 0
        return is_known or self._unknown.have(effect, argument, used, by)


class RegisterPruning(Pruning):
    """Pruning for registers: an overwritten value can return only if another operation writes it."""

    def _can_begin(self, finds: frozenset[State]) -> bool:
        return ABSENT in finds or any(
            self._can_come(SET, state, self._unknown.none_used, 0, 0, math.inf) for state in finds
        )

    def lose(self, before: State, index: int, after: State, used: Used, first: int, mask: int) -> bool:
        by = self._needed_by(before, index, first, mask)
        return before != after and by != NEVER and not self._can_come(SET, before, used, first, mask, by)


class GrowingPruning(Pruning):
    """Pruning for append-only values: once the value is a prefix of no read result, no read can succeed."""

    def __init__(self, known: Sequence[Step], unknown: UnknownSteps) -> None:
        super().__init__(known, unknown)
        self._readers = sum(1 << index for index, step in enumerate(known) if step.finds is not None)

    def lose(self, before: State, index: int, after: State, used: Used, first: int, mask: int) -> bool:
        return after == UNSEEN and self._readers >> first & ~mask != 0


class CounterPruning(Pruning):
    """Pruning for monotonic counters: a skipped value can never be reached later."""

    def __init__(self, known: Sequence[Step], unknown: UnknownSteps) -> None:
        super().__init__(known, unknown)
        self._totals = sorted({self._need(step.finds) for step in known if step.finds is not None})

    def _need(self, finds: frozenset[State]) -> int:
        return max(_total(state) for state in finds)

    def lose(self, before: State, index: int, after: State, used: Used, first: int, mask: int) -> bool:
        place = bisect_left(self._totals, _total(before))
        end = bisect_left(self._totals, _total(after), place)
        return any(self._needed_by(total, index, first, mask) != NEVER for total in self._totals[place:end])


def _total(state: State) -> int:
    return state if isinstance(state, int) else -1  # an absent counter sorts before a total of 0


class WordPruning(Pruning):
    """Pruning for strings: a value can return only if a prefix of it is written, or appended to an absent key."""

    LOOKED_AT = 8  # words checked per move; the first to become unreachable are among them

    def __init__(self, known: Sequence[Step], unknown: UnknownSteps, words: Words) -> None:
        super().__init__(known, unknown)
        self._words = words
        self._beginnings: defaultdict[int, list[tuple[int, State]]] = defaultdict(
            list
        )  # word -> the effects that produce a prefix of it
        for effect, argument in dict.fromkeys((step.effect, step.argument) for step in [*known, *unknown.all]):
            prefix = argument if effect == EXTEND else words.value(argument)
            for word in words.beginning_with(prefix) if isinstance(prefix, str) else ():
                self._beginnings[word].append((effect, argument))

    def _can_begin(self, finds: frozenset[State]) -> bool:
        none = self._unknown.none_used
        return all(state is ABSENT or self._can_come_back(state, ABSENT, none, 0, 0, math.inf) for state in finds)

    def _can_come_back(self, word: State, now: State, used: Used, first: int, mask: int, by: float) -> bool:
        assert isinstance(word, tuple)
        from_nothing = now is ABSENT or self._can_come(SET, ABSENT, used, first, mask, by)
        return any(
            (effect == SET or from_nothing) and self._can_come(effect, argument, used, first, mask, by)
            for effect, argument in self._beginnings[word[0]]
        )

    def lose(self, before: State, index: int, after: State, used: Used, first: int, mask: int) -> bool:
        if before in (after, UNSEEN):
            return False
        if before is ABSENT:
            by = self._needed_by(ABSENT, index, first, mask)
            return by != NEVER and not self._can_come(SET, ABSENT, used, first, mask, by)
        for word in self._words.from_prefix(before, self.LOOKED_AT):
            by = self._needed_by(word, index, first, mask)
            if by == NEVER or self._words.begins(word, after):
                continue
            if not self._can_come_back(word, after, used, first, mask, by):
                return True
        return False


# States of growing values: strings, and lists as words over an alphabet of their elements.
#
# A history of one key with 5,000 appends passes through 5,000 long values, in many possible orders. Building and
# comparing them all would cost more than the search. But only values that some read returned can be distinguished, and
# only their prefixes matter along the way. So a state is a pair: the position of the first word that begins with the
# value, in the sorted list of returned words, and the value's length. If no word begins with the value, the state is
# `UNSEEN`: however the value grows, it can never match a read.


class Words:
    """An index of the strings that reads of one key returned, which encodes values as compact search states."""

    def __init__(self, seen: Iterable[str]) -> None:
        self._seen = sorted(set(seen))
        self._extended: dict[tuple[State, State], State] = {}

    def state(self, word: str) -> State:
        """Return the search state of a key that holds this string."""
        index = bisect_left(self._seen, word)
        if index < len(self._seen) and self._seen[index].startswith(word):
            return (index, len(word))
        return UNSEEN

    def extended(self, state: State, suffix: State) -> State:
        """Return the state after appending a suffix."""
        then = self._extended.get((state, suffix))
        if then is None:
            assert isinstance(suffix, str)
            value = "" if state is ABSENT else self.value(state)
            then = UNSEEN if value is None else self.state(value + suffix)
            self._extended[state, suffix] = then
        return then

    def hold(self, part: State) -> bool:
        """Whether any read result contains `part` as a substring."""
        assert isinstance(part, str)
        return any(part in word for word in self._seen)

    def value(self, state: State) -> str | None:
        """Return the string that a search state stands for; None for `ABSENT` and `UNSEEN`."""
        if state is ABSENT or state == UNSEEN:
            return None
        assert isinstance(state, tuple)
        index, length = state
        return self._seen[index][:length]

    def beginning_with(self, prefix: str) -> range:
        """Return the positions of the read results that begin with a prefix."""
        first = last = bisect_left(self._seen, prefix)
        while last < len(self._seen) and self._seen[last].startswith(prefix):
            last += 1
        return range(first, last)

    def from_prefix(self, state: State, limit: int) -> Iterator[State]:
        """Yield the states of the first `limit` read results that begin with a state's value, which must exist."""
        assert isinstance(state, tuple)
        prefix = self.value(state) or ""
        for index in range(state[0], min(state[0] + limit, len(self._seen))):
            if not self._seen[index].startswith(prefix):
                return
            yield (index, len(self._seen[index]))

    def begins(self, word: State, state: State) -> bool:
        """Whether some read result begins with a state's value; False if the state has no value."""
        assert isinstance(word, tuple)
        value = self.value(state)
        return value is not None and self._seen[word[0]].startswith(value)
