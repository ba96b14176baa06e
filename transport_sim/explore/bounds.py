"""The bounds of an exploration."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, fields

from quorate.raft.config import Config
from quorate.raft.errors import PortableError
from quorate.raft.features import BASE_LEVEL

# The timeouts are small because only their relative order matters.
ELECTION_TIMEOUT_MS = 12
HEARTBEAT_INTERVAL_MS = 4

# (name, minimum, maximum)
_LIMITS = {
    "nodes": (1, 4),
    "max_terms": (1, 8),
    "max_timeouts": (0, 16),
    "max_heartbeats": (0, 16),
    "max_commands": (0, 8),
    "max_crashes": (0, 8),
    "max_drops": (0, 8),
    "max_duplicates": (0, 8),
    "past_terms": (0, 3),
    "append_entries": (1, 8),
}

# The event counters of a world, in this order; each has a `max_…` bound.
COUNTED = ("timeouts", "heartbeats", "commands", "crashes", "drops", "duplicates")


class InvalidBounds(PortableError, ValueError):
    """A bound is not an integer, or out of range.

    Attributes:
        field: the name of the bound.
        value: the invalid value.
        bound: a description of the valid values.
    """

    def __init__(self, field: str, value: object, bound: str) -> None:
        super().__init__(f"{field} is {value!r} and must be {bound}")
        self.field = field
        self.value = value
        self.bound = bound


@dataclass(frozen=True)
class Bounds:
    """The bounds of an exhaustive state-space exploration: which events may happen, and how often.

    Attributes:
        nodes: number of members, 1 to 4.
        max_terms: number of terms that may start.
        max_timeouts: number of election timeouts, over all members.
        max_heartbeats: number of heartbeat rounds that leaders send, excluding the first round of each term.
        max_commands: number of commands proposed.
        max_crashes: number of crashes. A crashed member may restart.
        max_drops: number of lost messages. A message that never arrives is equivalent to a lost one, so 0 still covers
            every loss.
        max_duplicates: number of messages that are delivered but stay in the network, to be delivered again.
        past_terms: number of terms before the exploration begins; they do not count towards `max_terms`. The
            exploration starts from empty disks, and from every disk state that these terms can produce (see
            `space.py`).
        append_entries: maximum number of entries in an append. With 1, a follower needs one step for each missing
            entry.

    Raises:
        InvalidBounds: a bound is invalid.
    """

    nodes: int = 3
    max_terms: int = 2
    max_timeouts: int = 3
    max_heartbeats: int = 1
    max_commands: int = 1
    max_crashes: int = 1
    max_drops: int = 0
    max_duplicates: int = 1
    past_terms: int = 0
    append_entries: int = 2

    def __post_init__(self) -> None:
        for name, (smallest, largest) in _LIMITS.items():
            value = getattr(self, name)
            if type(value) is not int or not smallest <= value <= largest:
                raise InvalidBounds(name, value, f"an integer from {smallest} to {largest}")

    @property
    def limits(self) -> tuple[int, ...]:
        """The maximum count of each kind of event in `COUNTED`."""
        return tuple(getattr(self, f"max_{name}") for name in COUNTED)

    @property
    def last_term(self) -> int:
        """The highest term that members may enter."""
        return self.past_terms + self.max_terms

    @property
    def config(self) -> Config:
        """The config of every node: no leases, no quiescence, and never a snapshot."""
        return Config(
            feature_level=BASE_LEVEL,  # a higher level would only add the entry that raises the feature level
            election_timeout_ms=ELECTION_TIMEOUT_MS,
            heartbeat_interval_ms=HEARTBEAT_INTERVAL_MS,
            commit_delay_ms=0,
            max_append_entries=self.append_entries,
        )

    @property
    def members(self) -> tuple[str, ...]:
        """The ids of the members."""
        return tuple(f"n{number}" for number in range(1, self.nodes + 1))

    def as_object(self) -> dict[str, int]:
        """Return the bounds as a JSON object."""
        return asdict(self)

    @classmethod
    def of_object(cls, given: object) -> Bounds:
        """Build the bounds from the output of `as_object`.

        Raises:
            InvalidBounds: a field is missing, unknown or invalid.
        """
        if not isinstance(given, Mapping):
            raise InvalidBounds("bounds", given, "an object")
        names = [field.name for field in fields(cls)]
        for name in given:
            if name not in names:
                raise InvalidBounds(
                    str(name), given[name], f"omitted, as it is not a known bound: the bounds are {', '.join(names)}"
                )
        for name in names:
            if name not in given:
                raise InvalidBounds(name, None, "an integer")
        return cls(**given)
