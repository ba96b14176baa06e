"""Wire versions between members. Every program reads all versions up to its own, and sends one that all members read.

Members are upgraded one by one, so they run different programs for a while. Two members cannot agree on a version
between themselves: a frame may be in flight when its receiver is restarted with the earlier program. So the version
depends on the feature level in force (contract M10), which all members support for good.

To add a version, enter it here with the feature level from which on it is sent. `frame.split` and `codec` then learn it
from the header, and continue to read the earlier ones.
"""

from __future__ import annotations

from functools import cache

from raft.features import BASE_LEVEL
from raft.members.machine_versions import MACHINE_LEVEL
from raft.members.removal import NOT_MEMBER_LEVEL

OLDEST = 1
CLIENT_ADDRESSES = 3
"""The first version whose header has the client address of the sender."""

SENT_FROM = {OLDEST: BASE_LEVEL, 2: NOT_MEMBER_LEVEL, CLIENT_ADDRESSES: 3, 4: MACHINE_LEVEL}
"""By version: the feature level from which on it is sent. Both only ever increase."""


@cache
def version_at(feature_level: int) -> int:
    """Return the wire version for a feature level."""
    return max(version for version, level in SENT_FROM.items() if level <= feature_level)
