"""Wire versions between members. A release reads all versions up to its own, and sends one that all members can read.

During a rolling upgrade, members run different releases. Two members cannot negotiate a version between themselves,
because a frame may be in flight while its receiver restarts with the older release. So the version follows the active
feature level, which every member supports from then on (contract M10).

To add a version, enter it here with the first feature level at which it is sent. `frame.split` and `codec` read the
version from the header, and must keep reading the earlier ones.
"""

from __future__ import annotations

from functools import cache

from quorate.raft.features import BASE_LEVEL, RELEASE_LEVEL, SCHEMA_LEVEL
from quorate.raft.members.machine_versions import MACHINE_LEVEL
from quorate.raft.members.removal import NOT_MEMBER_LEVEL

OLDEST = 1
CLIENT_ADDRESSES = 3
"""The first version whose header has the sender's client address."""

SENT_FROM = {
    OLDEST: BASE_LEVEL,
    2: NOT_MEMBER_LEVEL,
    CLIENT_ADDRESSES: 3,
    4: MACHINE_LEVEL,
    5: SCHEMA_LEVEL,
    6: RELEASE_LEVEL,
}
"""The first feature level at which each wire version is sent. Versions and levels only increase."""


@cache
def version_at(feature_level: int) -> int:
    """Return the wire version for a feature level."""
    return max(version for version, level in SENT_FROM.items() if level <= feature_level)
