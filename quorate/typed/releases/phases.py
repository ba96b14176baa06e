"""The phase of a switch, as its leader sees it. `Switching` replaces its `Phase` at each transition.

| from           | when                                                        | to       |
|----------------|-------------------------------------------------------------|----------|
| (a new leader) | its predecessor's last plan had a switch in progress        | Resuming |
| (a new leader) | otherwise                                                   | Open     |
| Resuming       | it takes its first step                                     | Open     |
| Open           | a switch is due, and it logs a `Mark`, or finds one         | Marked   |
| Marked         | it logs the `Seal` of a certain state, or of a replay       | Sealed   |
| Sealed         | a quorum has saved that state, and it logs the `Switch`     | Switched |
| Marked         | the feature level has risen, so it needs another `Mark`     | Open     |
| Marked, Sealed | the fence times out, or the switch is no longer due         | Open     |
| not Switched   | a holder vetoes, and no healthy quorum overrules it         | Vetoed   |
| Vetoed         | that is over                                                | Open     |
| Switched       | it has applied that entry                                   | Open     |

The leader appends commands only while it is `Open`. No phase is replicated, so there is nothing to abort.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass
class Fence:
    """The `Mark` behind which commands wait, and the times from which its timeout follows.

    Attributes:
        level: the feature level at the mark.
        since_ms: when its timeout started. That restarts while no replica could serve commands anyway.
        committed_ms: when the leader saw that the mark is committed.
        digest_ms: how long the leader's digest has taken since then. The timeout grows with it.
    """

    mark_index: int
    level: int
    began_ms: int
    since_ms: int
    committed_ms: int | None = None
    digest_ms: int = 0


class Open:
    """No switch is in progress."""


class Resuming:
    """Commands wait until the leader has judged whether to continue its predecessor's switch."""


class Vetoed:
    """Commands wait, and no state is offered, because the code in force has not repeated what it did."""


@dataclass
class Marked:
    """The replicas compute their digests."""

    fence: Fence


@dataclass
class Sealed:
    """The replicas match or fetch the sealed state, and save it."""

    fence: Fence
    seal_index: int


@dataclass
class Switched:
    """The `Switch` is in the log, and waits for its commit."""

    fence: Fence
    seal_index: int
    switch_index: int


Fenced = Marked | Sealed | Switched
Phase = Open | Resuming | Vetoed | Fenced
