"""States of growing values: strings, and lists as words over an alphabet of their elements.

A history of one key with 5,000 appends passes through 5,000 long values, in many possible orders. Building and
comparing them all would cost more than the search. But only values that some read returned can be distinguished, and
only their prefixes matter along the way. So a state is a pair: the position of the first word that begins with the
value, in the sorted list of returned words, and the value's length. If no word begins with the value, the state is
`UNSEEN`: however the value grows, it can never match a read.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator

from .steps import ABSENT, UNSEEN, State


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
