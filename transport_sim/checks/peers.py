"""The record that the rules of a leader keep of each follower."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(slots=True)
class Unanswered:
    """The last append to a follower, while nothing but heartbeat responses have come back."""

    prev_index: int
    sent_ms: int
    repeats: int = 0


@dataclass(slots=True)
class Peer:
    """What a follower has told the leader in this term. Times are by the leader's clock."""

    heard_ms: int  # when `round` began
    round: int = 0  # the newest that it has answered
    feature_level: int = 0
    match_index: int = 0
    highest_index: int = 0  # that it has ever acknowledged
    matched_round: int = 0  # the leader's round when `match_index` last rose
    trusted_round: int = 0  # acknowledgements from before it may be of entries that were lost since
    in_flight: list[tuple[int, int]] = field(default_factory=list)  # the last index and size of each append
    blocked: tuple[object, int] | None = None  # since when the leader waits for a response, and with which snapshot
    unanswered: Unanswered | None = None
    hint_index: int | None = None  # of a rejection that the leader has yet to act on
    may_be_full: bool = False  # whether it has reported a full disk, and has stored nothing since
    rounds_since_restore: int = 0  # that it has answered since it last reported on a snapshot
