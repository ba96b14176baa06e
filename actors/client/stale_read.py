"""The result of a read that a node serves from its local state."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class StaleRead[T]:
    """A `value` read from one node's local state, and a bound on its age.

    Attributes:
        staleness_s: seconds since the node was last known to have every committed entry, by the node's clock; None if
            it was never up to date. The value reflects everything that was acknowledged before that moment. On a
            follower the bound is approximate: a deposed leader may continue for up to an election timeout before it
            notices, and its heartbeats take time to arrive.
    """

    value: T
    staleness_s: float | None
