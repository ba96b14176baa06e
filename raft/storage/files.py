"""The names of the files in a data directory. The storage never touches any other file."""

from . import ballot, closing, identity, snapshots
from .log import SPARE
from .segment import number_of

BALLAST = "ballast"
"""A file that only reserves space, deleted when a snapshot needs its space."""

_NAMES = (ballot.FILE, closing.FILE, identity.FILE, identity.NEW_FILE, SPARE, BALLAST)


def is_ours(name: str) -> bool:
    """Whether the storage uses a file of this name."""
    return name in _NAMES or number_of(name) is not None or snapshots.is_snapshot(name) or snapshots.is_part(name)
