"""How far one replica's state can be trusted. `ReleaseInForce` replaces its `Trust` at each transition.

| from                   | when                                                      | to            |
|------------------------|-----------------------------------------------------------|---------------|
| Authoritative          | a `Switch` names other code                               | Certain       |
| Certain                | a `Switch` names its code                                 | Authoritative |
| Certain                | its class runs a command, an alarm or a migration         | Provisional   |
| any but Contradicted   | it differs from a `Seal`, which does not show it is wrong | Lost          |
| Lost                   | it differs from an adopted replay, and a `Switch` follows | Contradicted  |
| any                    | a record, a `Seal` or a majority shows that it is wrong   | Contradicted  |
| Authoritative          | its own replay contradicts its own records                | Vetoing       |
| any                    | it restores a snapshot, or matches a `Seal` that binds it | Certain       |

In the last row, a holder becomes `Authoritative`.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import ClassVar, NamedTuple


class Contradiction(NamedTuple):
    """Evidence that a state is wrong: the entry, and a description of what differs there."""

    at_index: int
    what: str


class Trust:
    """What every kind of trust says about the state.

    Attributes:
        is_certain: whether it is the one that the log defines.
        is_authoritative: whether it may answer commands.
        is_lost: whether only a transfer can make it certain.
        base_index: the last entry up to which it was certain; 0 if it still is.
        unconfirmed: how it differs from an adopted replay, which a later seal may still overrule.
        contradiction: the earliest check that has failed. Later failures may only be its consequences.
        contradicted_index: the entry of the latest check that has failed, or 0.
        min_base_index: normally 0. If its class has contradicted a result from before the first switch, the index of
            that switch. Replicas do not report their results for those entries, so nothing could check another replay
            of them.
    """

    is_certain: ClassVar[bool] = False
    is_authoritative: ClassVar[bool] = False
    is_lost: ClassVar[bool] = False
    base_index: int = 0
    unconfirmed: str = ""
    contradiction: Contradiction | None = None
    contradicted_index: int = 0
    min_base_index: int = 0

    def doubted(self, index: int) -> Trust:
        """Return the trust after other code than that in force has run an entry."""
        return Provisional(index - 1) if self.is_certain else self

    def lost(self, index: int, unconfirmed: str) -> Trust:
        """Return the trust after a seal that the state has not matched."""
        return Lost(self.doubted(index).base_index, unconfirmed)

    def contradicted(self, found: Contradiction) -> Contradicted:
        """Return the trust after a check has shown the state to be wrong."""
        return Contradicted(self.doubted(found.at_index).base_index, self.unconfirmed, found, found.at_index)


class Certain(Trust):
    """The state is the one that the log defines. Only such a state is saved, sent or read linearizably."""

    is_certain = True


class Authoritative(Certain):
    """The state is certain, and the replica's class is the code in force."""

    is_authoritative = True


@dataclass
class Provisional(Trust):
    """Other code has applied the entries after `base_index`. The next `Seal` decides whether it was right."""

    base_index: int


@dataclass
class Lost(Provisional):
    """The state could not be checked, or differs in a way that may be harmless."""

    is_lost = True
    unconfirmed: str


@dataclass
class Contradicted(Lost):
    """The state is known to be wrong."""

    contradiction: Contradiction
    contradicted_index: int
    min_base_index: int = 0

    def lost(self, index: int, unconfirmed: str) -> Trust:
        return replace(self, unconfirmed=unconfirmed)

    def contradicted(self, found: Contradiction) -> Contradicted:
        earliest = min(self.contradiction, found, key=lambda each: each.at_index)
        return replace(self, contradiction=earliest, contradicted_index=max(self.contradicted_index, found.at_index))


class Vetoing(Contradicted):
    """The code in force has not repeated what it did. Other holders may be as wrong, so it takes a majority's state."""
