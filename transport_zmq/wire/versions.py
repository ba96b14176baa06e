"""Wire versions between members. A release reads all versions up to its own, and sends one that the last release reads.

During a rolling upgrade, members run different releases. Two members cannot negotiate a version between themselves,
because a frame may be in flight while its receiver restarts with the older release. So the version follows the active
feature level, which every member supports from then on (contract M10).

Releases before 0.4.0 refuse `FIRST_SENT`, and log that. So they get no vote, acknowledgement or call from this release,
and never form a quorum with it. Probes and reports travel as `OLDEST`: a new member must learn of such a cluster, or it
might bootstrap another. 0.4.0 sends the earlier versions too, until it has learned the level after a restart.

To add a version, enter it in `SENT_FROM`. `frame.split` and `codec` read the version from the header.
"""

from __future__ import annotations

from functools import cache

from quorate.raft.features import BASE_LEVEL

OLDEST = 1
CLIENT_ADDRESSES = 3
"""The first version whose header has the sender's client address."""
FIRST_SENT = 6

SENT_FROM = {FIRST_SENT: BASE_LEVEL}
"""The first feature level at which each wire version is sent. Versions and levels only increase."""


def readable() -> range:
    """Return the wire versions that this release reads."""
    return range(OLDEST, max(SENT_FROM) + 1)


@cache
def version_at(feature_level: int) -> int:
    """Return the wire version for a feature level."""
    return max(version for version, level in SENT_FROM.items() if level <= feature_level)
