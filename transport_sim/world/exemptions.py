"""Every case in which the simulator suspends a check or withholds a fault, so that a correct product passes.

`docs/contract.md` gives the assumption behind each, under "Exemptions".
"""

from enum import Enum, unique


@unique
class Exemption(Enum):
    """The value says what the simulator leaves out."""

    NO_ABLE_GROUP = "progress, while no majority is healthy and linked to a member that can win"
    CAPTURED = "progress, while a troubled leader or candidate occupies a member of the majority"
    ASTRAY = "progress over a link whose ends cannot find each other"
    TROUBLED_LEADER = "stable leadership, after a fault of the leader, its majority or a rival"
    HANDOVER = "stable leadership, after the leader had a reason to hand over"
    DISTURBED_LINK = "promptness, after a fault of a link or of one of its ends"
    SPLIT_CLUSTER = "progress and recovery, where the members may have formed a second cluster"

    def covers(self, condition: object = True) -> bool:
        """Return whether the condition holds. Code that makes an exception asks this, and so names its reason."""
        return bool(condition)
