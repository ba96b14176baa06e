"""The history of a world, and the invariants over it.

Elections and commits must be recorded outside the members, because every member that knows of them may crash. The
history also counts the events that `Bounds` limits.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

from quorate.transport_sim.world.checker_state import InvariantError

from .bounds import COUNTED
from .canonical import Log, Names
from .turn import Turn


@dataclass(frozen=True)
class Elected:
    """An elected leader, with its log at the time of the election."""

    term: int
    leader: str
    log: Log


@dataclass(frozen=True)
class History:
    """The elections, commits and event counts that led to an explored cluster state.

    Attributes:
        spent: the value of each `COUNTED` counter.
        elected: all leaders, by term.
        committed: the committed log.
        committed_in: for each committed entry, the term of the leader that committed it first.
    """

    spent: tuple[int, ...] = (0,) * len(COUNTED)
    elected: tuple[Elected, ...] = ()
    committed: Log = ()
    committed_in: tuple[int, ...] = ()

    def value(self, names: Names) -> object:
        """Return the history in canonical form, with members renamed."""
        elected = [(one.term, names[one.leader], one.log) for one in self.elected]
        return self.spent, elected, self.committed, self.committed_in

    def as_object(self) -> list[Any]:
        """Return the history as a JSON value."""
        elected = [[one.term, one.leader, _as_object(one.log)] for one in self.elected]
        return [list(self.spent), elected, _as_object(self.committed), list(self.committed_in)]

    @classmethod
    def of_object(cls, given: list[Any]) -> History:
        """Build a history from the output of `as_object`."""
        spent, elected, committed, committed_in = given
        leaders = [Elected(term, leader, _of_object(log)) for term, leader, log in elected]
        return cls(tuple(spent), tuple(leaders), _of_object(committed), tuple(committed_in))

    def count(self, what: int) -> History:
        """Return a copy of the history with one more event of a kind in `COUNTED`."""
        spent = list(self.spent)
        spent[what] += 1
        return replace(self, spent=tuple(spent))

    def after(self, turn: Turn) -> History:
        """Return a copy of the history that includes any election or commit in a `Turn`.

        Raises:
            InvariantError: an election (S1, S4) or a commit (S4, S5) violates an invariant.
        """
        history, won, committed = self, turn.won, turn.committed
        if won is not None:
            history = history._after_election(turn.after.id, *won)
        if committed is not None:
            history = history._after_commit(turn.after.id, *committed)
        return history

    def _after_election(self, id: str, term: int, log: Log) -> History:
        for other in self.elected:
            if other.term == term:
                raise InvariantError("S1", f"{other.leader} and {id} were both elected in term {term}")
        index = len(self.committed)
        while index and self.committed_in[index - 1] >= term:
            index -= 1
        if log[:index] != self.committed[:index]:
            raise InvariantError("S4", f"{id} was elected in term {term} without the committed entry {index}")
        elected = sorted([*self.elected, Elected(term, id, log)], key=lambda one: one.term)
        return replace(self, elected=tuple(elected))

    def _after_commit(self, id: str, log: Log, led: int | None) -> History:
        known = min(len(log), len(self.committed))
        if log[:known] != self.committed[:known]:
            raise InvariantError("S5", f"{id} commits entries up to {len(log)} that differ from those committed before")
        if len(log) == known:
            return self
        if led is None:
            raise InvariantError("R2", f"follower {id} commits entry {len(log)} before any leader has committed it")
        for one in self.elected:
            if one.term > led and one.log[: len(log)] != log:
                raise InvariantError(
                    "S4",
                    f"entry {len(log)}, committed in term {led}, "
                    f"is missing from the log of the leader of term {one.term}",
                )
        committed_in = self.committed_in + (led,) * (len(log) - known)
        return replace(self, committed=log, committed_in=committed_in)


def _as_object(log: Log) -> list[Any]:
    return [[term, kind, data.hex()] for term, kind, data in log]


def _of_object(log: list[Any]) -> Log:
    return tuple([(term, kind, bytes.fromhex(data)) for term, kind, data in log])
